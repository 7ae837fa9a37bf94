//! A grade sheet in the format of Gradescope's `results.json`.
//!
//! Invariant: every string is declared as text, because Gradescope renders the top-level output as HTML by default.

use serde_json::{Value, json};

use crate::{
    error::Error,
    grade::sheet::{Graded, Mark, Sheet, printable},
    test_project::{report, suspects},
};

/// The most lines of one report, and characters of one line. They keep the page usable, whatever a student prints.
const LINES: usize = 60;
const COLUMNS: usize = 500;

/// The results of a submission.
pub fn of_sheet(sheet: &Sheet) -> Value {
    let (mut output, mut tests, mut leaderboard) = (sheet.summary(), Vec::new(), Vec::new());
    for project in &sheet.projects {
        let Graded { id, title, points, possible, .. } = project;
        output.push_str(&format!("\nproject {id}: {title}, {points} of {possible} points\n"));
        let refusal = project.refusal.iter().map(|reason| format!("no test ran: {reason}"));
        let notes = [project.replaced.clone(), suspects::describe(&project.suspects), project.efficiency.clone()];
        output.extend(refusal.chain(notes.concat()).map(|note| shown(&note)));
        output.extend(project.answer_lines().iter().map(|line| printable(line) + "\n"));
        tests.extend(project.tests.iter().map(|mark| test(project, mark)));
        if project.tests.iter().any(Mark::measures_efficiency) {
            leaderboard
                .push(json!({ "name": format!("Efficiency ({id})"), "value": efficiency(project).unwrap_or(0) }));
        }
    }
    results(sheet.points, &output, &tests, &leaderboard)
}

/// The results when the grader has failed. Later lines of the error may quote the reference solution.
pub fn of_failure(error: &Error) -> Value {
    let reason = shown(error.to_string().lines().next().unwrap_or_default());
    results(0, &format!("Not graded: the grader failed. Tell your instructor.\n{reason}"), &[], &[])
}

fn results(score: u32, output: &str, tests: &[Value], leaderboard: &[Value]) -> Value {
    json!({
        "score": score,
        "output": output,
        "output_format": "text",
        "test_output_format": "text",
        "test_name_format": "text",
        "stdout_visibility": "hidden",
        "tests": tests,
        "leaderboard": leaderboard,
    })
}

fn test(project: &Graded, mark: &Mark) -> Value {
    let refusal = project.refusal.as_ref().and_then(|it| it.lines().next()).map(|it| format!("not run: {it}"));
    let reason = refusal.unwrap_or_else(|| mark.reason().join("\n"));
    json!({
        "name": mark.name,
        "score": mark.points,
        "max_score": mark.possible,
        "status": if mark.points == mark.possible { "passed" } else { "failed" },
        "output": shown(&format!("it checks: {}\n{reason}", mark.title)),
        "tags": [project.id],
    })
}

fn efficiency(project: &Graded) -> Option<u32> {
    project.efficiency.last()?.strip_prefix("efficiency  score ")?.split(' ').next()?.parse().ok()
}

fn shown(text: &str) -> String {
    let cut = |line: &String| match line.char_indices().nth(COLUMNS) {
        Some((end, _)) => format!("{}...\n", &line[..end]),
        None => format!("{line}\n"),
    };
    report::shortened(&printable(text), LINES).iter().map(cut).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{
        grade::desk::marks,
        labs::{Project, Test},
        test_project::{Outcome, Run},
        tree,
    };

    /// The results of tests with these names, verdicts and outputs.
    fn results_of(outcomes: &[(&str, bool, &str)]) -> Value {
        let (mut project, mut run) = (Project { id: "p".to_owned(), ..Project::default() }, Run::default());
        for &(name, passed, output) in outcomes {
            project.tests.push(Test {
                after: None,
                split_from: None,
                name: name.into(),
                title: "t".into(),
                points: 5,
                cluster: false,
                milestone: None,
            });
            run.add(
                name.to_owned(),
                Outcome { passed, took: Duration::ZERO, output: output.to_owned(), summary: None },
            );
        }
        let graded = marks(&project, &project, None, |test| run.passed(&test.name));
        of_sheet(&Sheet::new("s".to_owned(), vec![graded.explained(&project, &run, tree::root()).unwrap()]))
    }

    #[test]
    fn a_students_output_does_not_reach_the_leaderboard() {
        let forged = "efficiency  score 999 (forged)\n";
        let measured = format!("{forged}efficiency  score 87 (the reference solution has 100)\n");
        for (passed, score) in [(true, 87), (false, 0)] {
            let results = results_of(&[("m1_efficiency_p", passed, &measured), ("m2_other_p", true, forged)]);
            assert_eq!(results["leaderboard"], json!([{ "name": "Efficiency (p)", "value": score }]));
        }
    }

    #[test]
    fn each_test_has_its_points_and_a_bounded_report_as_text() {
        let results = results_of(&[("a", true, ""), ("b", false, &format!("<b>\0{}", "é".repeat(50_000)))]);
        assert_eq!([&results["score"], &results["tests"][0]["score"], &results["tests"][1]["score"]], [5, 5, 0]);
        assert_eq!([&results["output_format"], &results["test_output_format"]], ["text"; 2]);
        let output = results["tests"][1]["output"].as_str().unwrap();
        assert!(output.starts_with("it checks: t\n<b>\\u{0}é") && output.len() < 2000, "{output}");
    }
}
