//! What a student reads after `make test-project...`: a line for each test, one failure in full, the exercises that are
//! most likely at fault, and the points. A project that is scored by harm lists its causes instead of its failures.

use std::path::Path;

use super::suspects::{self, Symptoms};
use super::{
    complaint::{self, Complaint, Tested},
    losses::Losses,
    runner::Run,
    settings,
    single::Outcome,
    sources::Sources,
    wrap,
};
use crate::{
    error::{Error, Result},
    labs::{Project, Test},
    markers::taken::Taken,
    scoring::{Effect, Score, Scoring, Summary},
    tree, verdict,
};

/// How many lines of a failure are shown.
const SCREEN: usize = 40;

/// How many lines with a node's last inputs and with commands are shown beyond a limit.
const KEPT: usize = 16;

/// How many characters are shown of the cause of any other failure.
const CAUSE: usize = 160;

/// How many lines with efficiency figures are kept of one test. A student's code can print such lines too.
const FIGURES: usize = 20;

/// Prints the report, and fails unless all tests have passed.
pub fn print(project: &Project, tests: &[&Test], run: &Run, taken: &Taken, tree: &Path) -> Result<()> {
    let score = run.score(tests.iter().copied()).without(taken);
    println!("{}\n", lines(project, &score, run, &Sources::of(tree))?.join("\n"));
    if let Some(note) = taken.note().filter(|_| tests.iter().any(|test| taken.forfeits(&test.name))) {
        println!("{}\n", wrap::wrapped(&note));
    }
    let passed = score.entries.iter().filter(|it| it.passed).count();
    let (points, possible) = (score.total(), score.possible());
    let mut sum =
        format!("project {}: {passed} of {} tests passed, {points} of {possible} points", project.id, tests.len());
    if tests.len() < project.tests.len() {
        sum += &format!(" (the project has {} tests)", project.tests.len());
    }
    if let Some(given) = settings::given_layers(project)? {
        sum += &format!("\nwith GIVEN={given}, these points are not your grade: the grader runs without GIVEN");
    }
    if passed == tests.len() {
        println!("{sum}");
        return Ok(());
    }
    Err(Error::TestsFailed(sum))
}

/// The report without its total.
fn lines(project: &Project, score: &Score, run: &Run, sources: &Sources) -> Result<Vec<String>> {
    let outcome = |test: &Test| run.of(&test.name).expect("invariant: every selected test has run");
    let results = Vec::from_iter(score.entries.iter().map(|it| (it.test, outcome(it.test))));
    let figures = results.iter().flat_map(|(_, outcome)| efficiency(outcome)).collect();
    let mut sections = vec![table(project, &results, &score.points), figures];
    let failures = results.iter().filter(|(_, outcome)| !outcome.passed);
    let mut failed: Vec<(&str, Complaint)> =
        failures.map(|(test, outcome)| (test.name.as_str(), complaint::read_with(&outcome.output, sources))).collect();
    if project.scoring == Scoring::Harm {
        sections.extend(Losses::new(score, run).paragraphs());
        if score.charges.iter().any(|charge| charge.cost > 0) {
            sections.push(vec!["Causes cost points, also in tests that pass: docs/lab/design/scoring.md".to_owned()]);
        }
        // In a run of several tests, the first failure has shown what the student's code printed.
        if let ([(_, Outcome { summary: Some(_), .. })], [(_, complaint)]) = (&results[..], &failed[..]) {
            let printed = complaint.text.lines().skip_while(|line| !line.ends_with("printed before the failure:"));
            sections.push(printed.map(str::to_owned).collect());
        }
    } else if let Some(at) = most_telling(&failed) {
        // A design project's tests are in the order in which a student should make them pass.
        let at = if project.is_design() { 0 } else { at };
        let complaint = |test: &Test| failed.iter().find(|(name, _)| *name == test.name).map(|(_, it)| it);
        let tested: Vec<Tested> = results.iter().map(|(test, _)| (test.name.as_str(), complaint(test))).collect();
        let suspects = name_suspects(project, &tested, sources)?;
        let (name, first) = failed.remove(at);
        sections.extend([screen(project, name, &first), others_in_short(&failed), suspects]);
    }
    sections.retain(|section| !section.is_empty());
    Ok(fitted(project, sections.join(&String::new())))
}

/// The lines, wrapped in a guided project.
fn fitted(project: &Project, lines: Vec<String>) -> Vec<String> {
    if project.is_design() { lines } else { lines.iter().flat_map(|it| it.split('\n')).map(wrap::wrapped).collect() }
}

/// A row for each test, and a heading for each milestone. A guided test has its title on a second line.
fn table(project: &Project, results: &[(&Test, Outcome)], points: &[u32]) -> Vec<String> {
    let width = results.iter().map(|(test, _)| test.name.len()).max().unwrap_or_default();
    let (mut lines, mut points) = (Vec::new(), points.iter());
    for milestone in results.chunk_by(|(one, _), (next, _)| one.milestone == next.milestone) {
        if !lines.is_empty() {
            lines.push(String::new());
        }
        let earned: u32 = points.clone().take(milestone.len()).sum();
        let possible: u32 = milestone.iter().map(|(test, _)| test.points).sum();
        lines.extend(milestone[0].0.milestone.iter().map(|title| format!("{title} ({earned} of {possible} points)")));
        for ((Test { name, title, points, .. }, outcome), earned) in milestone.iter().zip(&mut points) {
            let mark = if outcome.passed { "pass" } else { "FAIL" };
            let seconds = outcome.took.as_secs_f64();
            let result = format!("{earned:>4} of {points:<3} {mark} {seconds:>5.1} s");
            match project.is_design() {
                true => lines.push(format!("{result}  {name:<width$}  {title}")),
                false => {
                    lines.extend([format!("{result}  {name}"), format!("{}    {title}", " ".repeat(result.len()))])
                }
            }
        }
    }
    lines
}

/// The efficiency figures that a test printed last, if its run reached the end. Otherwise they would be a student's.
pub fn efficiency(outcome: &Outcome) -> Vec<String> {
    let has_continued = |it: &Summary| it.causes.iter().map(|it| it.effect).max() == Some(Effect::Continued);
    let is_measured = outcome.passed || outcome.summary.as_ref().is_some_and(has_continued);
    let lines = outcome.output.lines().filter(|line| is_measured && line.starts_with("efficiency  "));
    let mut lines: Vec<String> = lines.map(str::to_owned).collect();
    lines.split_off(lines.len().saturating_sub(FIGURES))
}

fn name_suspects(project: &Project, tested: &[Tested], sources: &Sources) -> Result<Vec<String>> {
    let mut suspects = Symptoms::of(project, tree::root())?.rank(project, tested);
    suspects.iter_mut().for_each(|suspect| suspect.locate(|file| sources.read(file)));
    Ok(suspects::describe(&suspects))
}

/// Prints a failure while other tests are still to run.
pub fn first_failure(project: &Project, name: &str, outcome: &Outcome, tree: &Path) {
    let sources = Sources::of(tree);
    let complaint = complaint::read_with(&outcome.output, &sources);
    let suspects = name_suspects(project, &[(name, Some(&complaint))], &sources);
    let suspects = suspects.unwrap_or_else(|error| vec![error.to_string()]);
    println!("{}\n", fitted(project, [screen(project, name, &complaint), suspects].concat()).join("\n"));
    println!("This is the first failure. The other tests still run, to total the points; press Ctrl-C to stop.\n");
}

/// Prints the verdict of the tests that ran before the cluster tests, if any did.
pub fn before_clusters(run: &Run) {
    let (passed, all) = (run.paths().filter(|path| run.passed(path)).count(), run.paths().count());
    if all > 0 {
        println!("{passed} of {all} unit tests passed. Compiling and running the cluster tests.\n");
    }
}

/// Which failure is shown in full: the first that names an invariant, as cluster tests do, or else the first.
pub fn most_telling(failed: &[(&str, Complaint)]) -> Option<usize> {
    let names_a_rule = |(_, complaint): &(&str, Complaint)| verdict::rule_of(&complaint.text).is_some();
    failed.iter().position(names_a_rule).or((!failed.is_empty()).then_some(0))
}

/// A failure in full, as far as it fits on a screen.
fn screen(project: &Project, name: &str, complaint: &Complaint) -> Vec<String> {
    let test = project.tests.iter().find(|test| test.name == name);
    let mut lines = vec![format!("{name} failed:")];
    lines.extend(test.map(|test| format!("  it checks: {}", test.title)));
    lines.extend(shortened(&complaint.text, SCREEN).iter().map(|line| format!("  {line}")));
    // A verdict of the simulator has this command already, with its seed.
    if !complaint.text.contains("make replay-test") {
        lines.push(settings::rerun_line(name));
    }
    lines
}

/// The first `limit` lines of a complaint. The last inputs, the trace and the commands of a verdict are never cut off.
pub fn shortened(text: &str, limit: usize) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let is_kept = |line: &String| complaint::is_command(line) || complaint::is_input(line);
    let (kept, omitted): (Vec<_>, Vec<_>) = lines.split_off(limit.min(lines.len())).into_iter().partition(is_kept);
    match omitted.len() {
        0 => {}
        1 => lines.extend(omitted),
        count => lines.push(format!("... and {count} more lines")),
    }
    lines.extend(kept.into_iter().rev().take(KEPT).rev());
    lines
}

/// A line for each further failure; those of one cause share it.
fn others_in_short(failed: &[(&str, Complaint)]) -> Vec<String> {
    let mut causes: Vec<(String, Vec<&str>)> = Vec::new();
    for (name, complaint) in failed {
        // A cluster test does not panic: its cause is the invariant that its verdict names.
        let cause = match verdict::rule_of(&complaint.text).as_deref() {
            None => complaint.cause.clone(),
            Some("PANIC") => "the code panicked".to_owned(),
            Some(rule) => format!("{rule} is violated"),
        };
        match causes.iter_mut().find(|(known, _)| *known == cause) {
            Some((_, names)) => names.push(name),
            None => causes.push((cause, vec![name])),
        }
    }
    let line = |(cause, names): &(String, Vec<&str>)| match names.as_slice() {
        [name] => format!("{name} failed: {}", clipped(cause)),
        names => format!("{} more tests failed: {}", names.len(), clipped(cause)),
    };
    causes.iter().map(line).collect()
}

fn clipped(cause: &str) -> String {
    cause.char_indices().nth(CAUSE).map_or_else(|| cause.to_owned(), |(end, _)| format!("{}...", &cause[..end]))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::scoring::{
        Class,
        tests::{example, with},
    };

    fn complaint(cause: &str, text: String) -> Complaint {
        Complaint { cause: cause.to_owned(), text, exercise: None }
    }

    /// The report of a project whose tests have these names, milestones and outputs. Those that print `ok` pass.
    fn report(id: &str, tests: &[(&str, Option<&str>, &str)]) -> String {
        let mut text = format!("id = '{id}'\ntitle = 'p'\ncargo = []\nseconds = 1\n");
        for (name, milestone, _) in tests {
            text += &format!("[[tests]]\nname = '{name}'\ntitle = 'title of {name}'\npoints = 5\n");
            text.extend(milestone.map(|milestone| format!("milestone = '{milestone}'\n")));
        }
        let solution = id.starts_with("design-").then(String::new);
        let project = Project { solution, ..toml::from_str(&text).unwrap() };
        let outcome = |&(.., output): &(_, _, &str)| Outcome {
            passed: output.ends_with("ok"),
            took: Duration::ZERO,
            output: output.to_owned(),
            summary: None,
        };
        let mut run = Run::default();
        tests.iter().for_each(|test| run.add(test.0.to_owned(), outcome(test)));
        lines(&project, &run.score(&project.tests), &run, &Sources::of(tree::root())).unwrap().join("\n")
    }

    #[test]
    fn causes_come_safety_first_with_their_inputs_and_then_the_tests_that_earn_nothing() {
        let (project, run) = example();
        let shown = lines(&project, &run.score(&project.tests), &run, &Sources::default()).unwrap().join("\n");
        let expected = [
            "Milestone 2: M (61 of 80 points)\n  61 of 70  pass",
            "cause 1: p-2 (safety) costs 15 points\n  rule: It must hold\n  shown by: t1\n  FAIL t  seed",
            "more lines\n    the last inputs of node 1:\n      step 8: tick\n    trace   /x",
            "cause 2: p-9 (liveness) costs nothing more",
            "more lines\n    the last inputs of node 1:\n      step 8: tick\n    replay  again",
            "cause 3: p-1 (conformance) costs 2 points",
            "10 points lost in t3:\n  the test timed out after 1 s\n  rerun: make replay-test TEST=t3",
            "Milestone 3: M does not work, which costs 20 points. Its basic run fails:\n  no leader",
        ];
        assert!(expected.iter().try_fold(&*shown, |rest, part| Some(rest.split_once(part)?.1)).is_some(), "{shown}");
    }

    #[test]
    fn efficiency_is_shown_unless_the_run_ended_early() {
        for (effect, lines) in [(Effect::Continued, 1), (Effect::Ended, 0), (Effect::Forfeited, 0)] {
            let outcome = with(&[("p-1", Class::Conformance, effect)]);
            assert_eq!(efficiency(&Outcome { output: "efficiency  score 9".to_owned(), ..outcome }).len(), lines);
        }
    }

    #[test]
    fn a_long_verdict_keeps_its_start_and_its_commands() {
        let details: String = (1..100).map(|line| format!("  line {line}\n")).collect();
        let output = format!(
            "{}FAIL a_2b  seed 3  step 9  R-PROMISE  (safety)\n{details}  replay  make replay-test TEST=a_2b SEEDS=3\n",
            "a print\n".repeat(100)
        );
        let shown = report("2b", &[("a_2b", None, &output)]);
        assert!(shown.contains("\na_2b failed:\n  it checks: title of a_2b\n  FAIL a_2b  seed 3"), "{shown}");
        assert!(shown.contains("line 39\n  ... and 71 more lines\n    replay  make replay-test"), "{shown}");
        assert_eq!(shown.matches("make replay-test").count(), 1);
        assert!(
            shown.contains("\n  2B peer::persist ") && shown.contains(" raftstore/src/peer/raft/ready.rs:"),
            "{shown}"
        );
    }

    #[test]
    fn a_design_project_shows_milestones_efficiency_and_its_first_failure() {
        let shown = report(
            "design-raft",
            &[
                ("a", Some("Milestone 1"), "a print\nefficiency  score 90\nok"),
                ("b", Some("Milestone 1"), "too slow"),
                ("c", Some("Milestone 2"), "efficiency  score 1\nFAIL c  seed 0  step 9  R-ELECT  (safety)\n"),
            ],
        );
        let expected = "Milestone 1 (5 of 10 points)
   5 of 5   pass   0.0 s  a  title of a
   0 of 5   FAIL   0.0 s  b  title of b

Milestone 2 (0 of 5 points)
   0 of 5   FAIL   0.0 s  c  title of c

efficiency  score 90

b failed:
  it checks: title of b
  too slow
  rerun: make replay-test TEST=b

c failed: R-ELECT is violated";
        assert_eq!(shown, expected);
    }

    #[test]
    fn a_guided_report_fits_the_terminal_with_all_its_values() {
        let (name, values) = ("a".repeat(60), format!("{:?}", [777; 60]));
        let shown = report("2b", &[(&name, None, &values), ("b", None, &"word ".repeat(30))]);
        assert!(shown.lines().all(|line| line.chars().count() <= wrap::COLUMNS), "{shown}");
        assert_eq!(shown.matches("777").count(), 60, "{shown}");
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
