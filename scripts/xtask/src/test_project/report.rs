//! What a student reads after `make test-project...`: a line for each test, one screen for the first that fails, and the points.

use super::{complaint, complaint::Complaint, runner::Run, single::Outcome};
use crate::{
    error::{Error, Result},
    labs::{Project, Test},
    mutants::verdict,
};

/// Lines that are shown of the first failure.
const SCREEN: usize = 40;

/// Prints all of it. An error unless all tests have passed.
pub fn print(project: &Project, tests: &[&Test], run: &Run) -> Result<()> {
    let (mut points, mut failed) = (0, Vec::new());
    let width = tests.iter().map(|test| test.name.len()).max().unwrap_or_default();
    for test in tests {
        let outcome = run.of(&test.name).expect("invariant: every selected test has run");
        let (earned, mark) = if outcome.passed { (test.points, "pass") } else { (0, "FAIL") };
        let seconds = outcome.took.as_secs_f64();
        println!("{earned:>4} of {:<3} {mark} {seconds:>5.1} s  {:<width$}  {}", test.points, test.name, test.title);
        points += earned;
        if !outcome.passed {
            failed.push((test.name.as_str(), complaint::read(&outcome.output)));
        }
    }
    let passed = tests.len() - failed.len();
    if let Some(at) = most_telling(&failed) {
        let (name, first) = failed.remove(at);
        println!("\n{}", screen(name, &first));
        others_in_short(&failed).iter().for_each(|line| println!("{line}"));
    }
    println!();
    let possible: u32 = tests.iter().map(|test| test.points).sum();
    let sum =
        format!("project {}: {passed} of {} tests passed, {points} of {possible} points", project.id, tests.len());
    if passed == tests.len() {
        println!("{sum}");
        return Ok(());
    }
    Err(Error::TestsFailed(sum))
}

/// Prints a failure while other tests are still to run.
pub fn first_failure(name: &str, outcome: &Outcome) {
    println!("{}", screen(name, &complaint::read(&outcome.output)));
    println!("This is the first failure. The remaining tests still run, to total the points; press Ctrl-C to stop.\n");
}

/// Prints the verdict of the tests that ran before the cluster tests, if any did.
pub fn before_clusters(run: &Run) {
    let (passed, all) = (run.paths().filter(|path| run.passed(path)).count(), run.paths().count());
    if all > 0 {
        println!("{passed} of {all} unit tests passed. Compiling and running the cluster tests.\n");
    }
}

/// Which failure is shown in full: the first that names a rule, as whole clusters do, which also leave a page of their run. Otherwise the first.
pub fn most_telling(failed: &[(&str, Complaint)]) -> Option<usize> {
    let names_a_rule = |(_, complaint): &(&str, Complaint)| verdict::rule_of(&complaint.text).is_some();
    failed.iter().position(names_a_rule).or((!failed.is_empty()).then_some(0))
}

/// A failure in full, as far as it fits on a screen.
fn screen(name: &str, complaint: &Complaint) -> String {
    let lines: Vec<&str> = complaint.text.lines().collect();
    let mut text = format!("{name} failed:\n");
    lines.iter().take(SCREEN).for_each(|line| text.push_str(&format!("  {line}\n")));
    if lines.len() > SCREEN {
        let omitted = lines.len() - SCREEN;
        text.push_str(&format!("  ... and {omitted} more {}\n", if omitted == 1 { "line" } else { "lines" }));
    }
    // A failure in the simulator has told the command with its seed.
    if !complaint.text.contains("make replay-test") {
        text.push_str(&format!("  rerun: make replay-test TEST={name}\n"));
    }
    text
}

/// A line for each further failure; those of one cause share it.
fn others_in_short(failed: &[(&str, Complaint)]) -> Vec<String> {
    let mut causes: Vec<(String, Vec<&str>)> = Vec::new();
    for (name, complaint) in failed {
        // A cluster test does not panic: its cause is the invariant that its verdict names.
        let rule = verdict::rule_of(&complaint.text);
        let cause = rule.map_or_else(|| complaint.cause.clone(), |rule| format!("{rule} is violated"));
        match causes.iter_mut().find(|(known, _)| *known == cause) {
            Some((_, names)) => names.push(name),
            None => causes.push((cause, vec![name])),
        }
    }
    let line = |(cause, names): &(String, Vec<&str>)| match names.as_slice() {
        [name] => format!("{name} failed: {cause}"),
        names => format!("{} more tests failed: {cause}", names.len()),
    };
    causes.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaint(cause: &str, text: String) -> Complaint {
        Complaint { cause: cause.to_owned(), text }
    }

    #[test]
    fn the_first_failure_takes_a_screen_and_no_more() {
        let text = (0..100).map(|line| format!("line {line}\n")).collect();
        let shown = screen("a_2b", &complaint("line 0", text));
        assert!(
            shown.contains("line 39\n") && !shown.contains("line 40\n") && shown.contains("60 more lines"),
            "{shown}"
        );
        assert!(shown.ends_with("rerun: make replay-test TEST=a_2b\n"), "{shown}");
        let told = screen("a_2b", &complaint("x", "x\nreplay  make replay-test TEST=a_2b SEEDS=3\n".to_owned()));
        assert_eq!(told.matches("make replay-test").count(), 1);
    }

    #[test]
    fn whoever_names_a_rule_is_shown() {
        let step = || ("a_step_2b", complaint("no answer", "no answer\n".to_owned()));
        let cluster =
            ("basic_2b", complaint("x", "FAIL basic_2b  seed 0  step 9  R-ORDER  (safety)\n  x\n".to_owned()));
        assert_eq!(most_telling(&[step(), step(), cluster]), Some(2));
        assert_eq!((most_telling(&[step(), step()]), most_telling(&[])), (Some(0), None));
    }

    #[test]
    fn cluster_failures_are_grouped_by_their_invariant() {
        let failed = ["a_2b", "b_2b"].map(|name| {
            let output =
                format!("{name}  seed 0  DRIVER=sim ENGINE=mem\nFAIL {name}  seed 0  step 9  R-ORDER  (safety)\n");
            (name, complaint::read(&output))
        });
        assert_eq!(others_in_short(&failed), ["2 more tests failed: R-ORDER is violated"]);
    }

    #[test]
    fn failures_of_one_cause_share_a_line() {
        let failed =
            ["a", "b", "c"].map(|name| (name, complaint(if name == "b" { "other" } else { "same" }, String::new())));
        assert_eq!(others_in_short(&failed), ["2 more tests failed: same", "b failed: other"]);
    }
}
