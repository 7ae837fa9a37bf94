//! A grade sheet in the format of Gradescope's `results.json`.
//!
//! Invariant: every string is declared as text, because Gradescope renders the top-level output as HTML by default.
//! That output and the leaderboard have no visibility of their own, so they hold nothing from hidden seeds.

use serde_json::{Value, json};

use crate::{
    error::Error,
    grade::sheet::{Graded, Mark, Sheet, printable},
    test_project::{report, suspects},
};

/// The most lines of one report, and characters of one line. They keep the page usable, whatever a student prints.
const LINES: usize = 60;
const COLUMNS: usize = 500;

const NOT_GRADED: &str = "Not graded: the grader failed. Tell your instructor.";

/// The results of a submission.
pub fn of_sheet(sheet: &Sheet) -> Value {
    let (mut output, mut tests, mut leaderboard) = (sheet.summary(), Vec::new(), Vec::new());
    for project in &sheet.projects {
        let Graded { id, title, points, possible, .. } = project;
        output.push_str(&format!("\nproject {id}: {title}, {points} of {possible} points\n"));
        let refusal = project.refusal.iter().map(|reason| format!("no test ran: {reason}"));
        let notes = [project.replaced.clone(), suspects::describe(&project.suspects), project.efficiency.clone()];
        output.extend(refusal.chain(notes.concat()).map(|note| shown(&note)));
        output.extend(project.loss_paragraphs().iter().map(|paragraph| shown(paragraph)));
        output.extend(project.answer_lines().iter().map(|line| printable(line) + "\n"));
        tests.extend(project.tests.iter().map(|mark| test(project, mark)));
        if let Some(mark) = project.tests.iter().find(|mark| mark.measures_efficiency()) {
            let value = efficiency(project).filter(|_| project.passed(mark)).unwrap_or(0);
            leaderboard.push(json!({ "name": format!("Efficiency ({id})"), "value": value }));
        }
    }
    results(sheet.points, &output, &tests, &leaderboard)
}

/// The results when the grader has failed. Later lines of the error may quote the reference solution.
pub fn of_failure(error: &Error) -> Value {
    let reason = shown(error.to_string().lines().next().unwrap_or_default());
    results(0, &format!("{NOT_GRADED}\n{reason}"), &[], &[])
}

/// Combines the results of the `public` seeds, which are visible and earn nothing, with those that are `graded`.
/// Gradescope hides the total as long as it hides a test.
pub fn with_hidden(public: &Value, graded: &Value, visibility: &str) -> Value {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let tests = |results: &Value| results["tests"].as_array().cloned().unwrap_or_default();
    let report = json!({ "name": "Report on your grade", "score": 0, "max_score": 0, "output": graded["output"] });
    let mut all = [vec![report], tests(graded)].concat();
    all.iter_mut().for_each(|test| test["visibility"] = visibility.into());
    for mut test in tests(public) {
        test["name"] = format!("{} (public seeds)", text(&test["name"])).into();
        (test["score"], test["max_score"], test["visibility"]) = (0.into(), 0.into(), "visible".into());
        all.push(test);
    }
    let preface = match tests(graded).is_empty() {
        true => NOT_GRADED,
        false => "Your grade comes from other seeds, whose results appear after the deadline.",
    };
    let mut results = public.clone();
    results["output"] =
        format!("{preface}\nThis is feedback from the public seeds:\n\n{}", text(&public["output"])).into();
    (results["score"], results["tests"]) = (graded["score"].clone(), all.into());
    results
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
    let is_charged = project.passed(mark) && mark.points < mark.possible;
    let share = is_charged.then(|| match project.scoring {
        Some(_) => "it passed, but shares the cost of a cause that other tests show".to_owned(),
        None => "it passed, but an exercise that was taken from the reference forfeits its points".to_owned(),
    });
    let reason = refusal.or(share).unwrap_or_else(|| mark.reason().join("\n"));
    json!({
        "name": mark.name,
        "score": mark.points,
        "max_score": mark.possible,
        "status": if project.passed(mark) { "passed" } else { "failed" },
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
        grade::desk::{explained, marks},
        labs::{Project, Test},
        scoring::tests::{example, run},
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
        let graded = marks(&project, &project, None, |name| run.passed(name));
        of_sheet(&Sheet::new("s".to_owned(), vec![graded.explained(&project, &run, tree::root()).unwrap()]))
    }

    fn scored(project: &Project, run: &Run) -> Value {
        of_sheet(&Sheet::new("s".to_owned(), vec![explained(project, project, run, tree::root()).unwrap()]))
    }

    fn sum(tests: &Value, key: &str) -> u64 {
        tests.as_array().unwrap().iter().map(|test| test[key].as_u64().unwrap()).sum()
    }

    #[test]
    fn a_test_that_shares_a_cost_has_still_passed() {
        let (project, run) = example();
        let results = scored(&project, &run);
        assert_eq!([&results["score"], &results["tests"][2]["score"]], [83, 61]);
        assert_eq!([&results["tests"][1]["status"], &results["tests"][2]["status"]], ["failed", "passed"]);
        assert_eq!(results["output"].as_str().unwrap().matches("step 8: tick").count(), 3);
    }

    #[test]
    fn nothing_visible_depends_on_the_hidden_seeds() {
        let (project, failing) = example();
        let (public, graded) = (scored(&project, &run(&project, 0, &[])), scored(&project, &failing));
        let all = with_hidden(&public, &graded, "after_due_date");
        assert_eq!([sum(&all["tests"], "score"), sum(&all["tests"], "max_score")], [83, 130]);
        assert!(all["score"] == 83 && all["tests"][0]["output"].to_string().contains("seed 5007"));
        let visible = |graded: &Value| {
            let mut results = with_hidden(&public, graded, "after_due_date");
            results["tests"].as_array_mut().unwrap().retain(|test| test["visibility"] != "after_due_date");
            results["score"].take();
            results.to_string()
        };
        assert_eq!(visible(&graded), visible(&public));
        let failed = visible(&of_failure(&Error::Usage("seed 5007".to_owned())));
        assert!(failed.contains(NOT_GRADED) && failed.contains("t0 (public seeds)") && !failed.contains("5007"));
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
