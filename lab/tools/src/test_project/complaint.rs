//! Extracts the reason for a failure from a test's output.
//!
//! Invariant: the reason comes first, however much the student's code printed before it.

use super::assertion::{Check, reword};
use super::sources::{Location, Sources};

/// How many of the lines that were printed before the failure are kept.
const PRINTED: usize = 10;

/// The starts of the lines with which the test runner or the test program reports a failure that is no panic.
const ENDINGS: [&str; 4] = ["the test timed out ", "the test process was killed ", "Error: ", "thread '"];

/// Why a test failed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Complaint {
    /// The reason and its location, followed by the end of the test's other output.
    pub text: String,
    /// The reason in one line: the message of the last panic, which ended the test.
    pub cause: String,
    /// The exercise in which the code panicked, as in `2B peer::persist`.
    pub exercise: Option<String>,
}

/// A test's name, and its complaint if it failed.
pub type Tested<'a> = (&'a str, Option<&'a Complaint>);

impl Complaint {
    /// Whether the test reached an exercise that is not written yet. The text then names it.
    pub fn is_stub(&self) -> bool {
        self.text.contains("not yet implemented")
    }
}

/// Reads a test's output without looking at its source.
pub fn read(output: &str) -> Complaint {
    read_with(output, &Sources::default())
}

/// Reads a test's output, and explains failed assertions with their expressions from `sources`.
pub fn read_with(output: &str, sources: &Sources) -> Complaint {
    let lines = output.lines().skip_while(|line| line.is_empty() || line.starts_with("running "));
    let lines = lines.take_while(|line| !is_result(line)).filter(|line| !is_noise(line));
    let lines: Vec<&str> = lines.collect();
    let verdict = lines.iter().rposition(|line| is_verdict(line));
    let is_ending = |line: &&str| ENDINGS.iter().any(|ending| line.starts_with(ending));
    let first_panic = lines.iter().position(|line| location_of_panic(line).is_some());
    let ending = first_panic.or_else(|| lines.iter().position(is_ending));
    // A test that fails in another way prints its reason last.
    let last = lines.iter().rposition(|line| !line.is_empty()).unwrap_or_default();
    let start = verdict.or(ending).unwrap_or(last);
    let printed = first_panic.map_or(start, |panic| panic.min(start));

    let mut reader = Reader { sources, check: None, complaint: Complaint::default() };
    let earlier = reader.panics(&lines[printed..start]);
    let mut text = if verdict.is_some() { reader.verdict(&lines[start..]) } else { reader.panics(&lines[start..]) };
    if verdict.is_some() && lines[start].contains("  TEST-PANIC  ") {
        // The verdict repeats the panic's message, but not its location.
        let location = earlier.iter().rfind(|line| line.starts_with("at "));
        let end = text.iter().position(|line| is_command(line)).unwrap_or(text.len());
        text.splice(end..end, location.map(|location| format!("  {location}")));
    } else {
        text.extend(earlier);
    }
    text.retain(|line| !line.trim().is_empty());
    if text.is_empty() {
        text.push("the test did not finish and printed nothing".to_owned());
    }
    // The verdicts of a design test's lesser causes are not the student's prints.
    text.extend(last_printed(lines[..printed].split(|line| is_verdict(line)).next().unwrap_or_default()));
    let Complaint { cause, exercise, .. } = reader.complaint;
    Complaint { cause: if cause.is_empty() { text[0].clone() } else { cause }, text: text.join("\n") + "\n", exercise }
}

/// The text of each verdict in a design test's output, the most harmful first.
pub fn read_each(output: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    for line in output.split_inclusive('\n') {
        if is_verdict(line) && parts[0].lines().any(is_verdict) {
            parts.insert(0, String::new());
        }
        parts[0] += line;
    }
    parts.iter().map(|part| read(part).text).collect()
}

/// Whether a line of a verdict is one of a node's last inputs, or their heading.
pub fn is_input(line: &str) -> bool {
    line.starts_with("  the last inputs of ") || line.starts_with("    step ")
}

/// Whether a line of a verdict says how to look at the failure again.
pub fn is_command(line: &str) -> bool {
    ["  trace   ", "  replay  ", "  shrink  "].iter().any(|label| line.starts_with(label))
}

struct Reader<'a> {
    sources: &'a Sources,
    /// The code of the last panic.
    check: Option<Check>,
    complaint: Complaint,
}

impl Reader<'_> {
    /// The lines, with each panic's message reworded and followed by its location.
    fn panics(&mut self, mut lines: &[&str]) -> Vec<String> {
        let mut text = Vec::new();
        while let [line, rest @ ..] = lines {
            lines = rest;
            let Some(location) = location_of_panic(line) else {
                text.push((*line).to_owned());
                continue;
            };
            let length = rest.iter().position(|line| location_of_panic(line).is_some()).unwrap_or(rest.len());
            lines = &rest[length..];
            let code = self.sources.test_code_at(&location);
            self.check = code.and_then(|(before, after)| Check::parse(&before, &after));
            let message = reword(rest[..length].join("\n").trim_end(), self.check.as_ref());
            self.complaint.cause =
                message.lines().take(2).filter(|line| !line.starts_with(' ')).collect::<Vec<_>>().join("; ");
            text.extend(message.lines().map(str::to_owned));
            text.push(self.place(&location));
        }
        text
    }

    /// The lines of a simulator's verdict. That of a panic has the message between its first line and its commands.
    fn verdict(&mut self, lines: &[&str]) -> Vec<String> {
        let mut text: Vec<String> = lines.iter().map(|&line| line.to_owned()).collect();
        if !lines[0].contains("PANIC  ") {
            return text;
        }
        let end = lines.iter().position(|line| is_command(line)).unwrap_or(lines.len());
        let details: Vec<&str> = lines[1..end].iter().map(|line| line.strip_prefix("  ").unwrap_or(line)).collect();
        let details = details.join("\n");
        // The simulator appends ` (FILE:LINE)` to a panic that it has caught.
        let caught = details.rsplit_once(" (").and_then(|(message, rest)| {
            let (location, rest) = rest.split_once(')')?;
            Some((message, Location::parse(location)?, rest))
        });
        let details = match caught {
            Some((message, location, rest)) => format!("{}\n{}{rest}", reword(message, None), self.place(&location)),
            None => reword(&details, self.check.as_ref()),
        };
        text.splice(1..end, details.lines().map(|line| format!("  {line}")));
        text
    }

    fn place(&mut self, location: &Location) -> String {
        let exercise = self.sources.exercise_at(location);
        let inside = exercise.as_ref().map_or_else(String::new, |exercise| format!(", in exercise {exercise}"));
        self.complaint.exercise = self.complaint.exercise.take().or(exercise);
        format!("at {}:{}{inside}", location.file, location.line)
    }
}

/// The last lines that a test printed before it failed, under a heading.
fn last_printed(lines: &[&str]) -> Vec<String> {
    let lines: Vec<&str> = lines.iter().copied().filter(|line| !line.is_empty()).collect();
    let heading = match lines.len() {
        0 => return Vec::new(),
        1..=PRINTED => "printed before the failure:".to_owned(),
        _ => format!("the last {PRINTED} lines printed before the failure:"),
    };
    let last = lines[lines.len().saturating_sub(PRINTED)..].iter().map(|line| format!("  {line}"));
    [heading].into_iter().chain(last).collect()
}

/// Whether a line is `FAIL NAME  seed N  step N  ID  (KIND)`.
fn is_verdict(line: &str) -> bool {
    line.starts_with("FAIL ") && line.contains("  seed ") && line.contains("  step ")
}

/// Whether a line is the test program's `test NAME ... FAILED`, after which it prints only a summary.
fn is_result(line: &str) -> bool {
    line.starts_with("test ") && (line.ends_with(" ... FAILED") || line.ends_with(" ... ok"))
}

/// Whether a line is the advice on backtraces, or a cluster test's announcement of its next seed.
fn is_noise(line: &str) -> bool {
    line.starts_with("note: run with `RUST_BACKTRACE=") || (line.contains("  seed ") && line.contains("  DRIVER="))
}

/// The location in `thread 'NAME' (ID) panicked at FILE:LINE:COLUMN:`.
fn location_of_panic(line: &str) -> Option<Location> {
    Location::parse(line.strip_prefix("thread '")?.split_once(" panicked at ")?.1.trim_end_matches(':'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree;

    const UNEQUAL: &str = "assertion `left == right` failed\n  left: 1\n right: 2";

    fn complaint(said: &str) -> Complaint {
        let end = "test a::one_2b ... FAILED\n\nfailures:\n\nfailures:\n    a::one_2b\n\ntest result: FAILED.\n";
        read_with(&format!("\nrunning 1 test\n{said}{end}"), &Sources::of(tree::root()))
    }

    /// A real assertion of this file, and the line with which its panic would start.
    fn an_assertion() -> (String, u32) {
        let (term, line) = (2, line!() + 1);
        assert_eq!(term, 2);
        (format!("thread 'a::one_2b' (83) panicked at {}:{line}:9:", file!()), line)
    }

    #[test]
    fn an_assertion_is_explained_from_its_source_before_what_was_printed() {
        let (panic, line) = an_assertion();
        let note = "note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace";
        let complaint = complaint(&format!("hello\n\n{panic}\n{UNEQUAL}\n{note}\n"));
        assert_eq!(complaint.cause, "`term` is 1, but should be 2");
        let text = format!("{}\nat {}:{line}\nprinted before the failure:\n  hello\n", complaint.cause, file!());
        assert_eq!(complaint.text, text);
    }

    #[test]
    fn a_verdict_precedes_any_number_of_prints() {
        let prints: String = (0..500).map(|line| format!("FAIL to append {line}\n")).collect();
        let verdict = "FAIL a_2b  seed 0  step 9  R-ORDER  (safety)\n  why\n  replay  make replay-test\n";
        let complaint = complaint(&format!("a_2b  seed 0  DRIVER=sim ENGINE=mem\n{prints}{verdict}"));
        let start = format!("{verdict}the last 10 lines printed before the failure:\n  FAIL to append 490\n");
        assert!(complaint.text.starts_with(&start), "{}", complaint.text);
    }

    #[test]
    fn several_verdicts_stay_apart() {
        let [lesser, worst] = ["A", "B"].map(|id| format!("FAIL a_rpc  seed 0  step 9  {id}  (safety)\n  why\n"));
        let output = format!("\nrunning 1 test\n{lesser}{worst}");
        assert_eq!(read(&output).text, worst);
        assert_eq!(read_each(&output), [worst, lesser]);
    }

    #[test]
    fn a_panic_in_a_verdict_is_reworded_too() {
        let verdict = |id: &str, details: &str| {
            let details = details.replace('\n', "\n  ");
            format!("FAIL a_2b  seed 0  step 9  {id}  (contract)\n  {details}\n  replay  make replay-test\n")
        };
        let (panic, line) = an_assertion();
        let of_test = complaint(&format!("{panic}\n{UNEQUAL}\n{}", verdict("TEST-PANIC", UNEQUAL)));
        let details = format!("`term` is 1, but should be 2\nat {}:{line}", file!());
        assert_eq!(of_test.text, verdict("TEST-PANIC", &details));
        let of_store = complaint(&verdict("PANIC", &format!("{UNEQUAL} (src/a.rs:7)")));
        assert_eq!(of_store.text, verdict("PANIC", "two values that should be equal differ: 1 and 2\nat src/a.rs:7"));
    }

    #[test]
    fn the_panic_that_ended_the_test_is_the_cause() {
        let said = "thread '<unnamed>' (1) panicked at b.rs:3:65:\ninner\n\nthread 'a::one_2b' (2) panicked at a.rs:3:89:\nouter\n";
        let complaint = complaint(said);
        assert_eq!((&*complaint.cause, &*complaint.text), ("outer", "inner\nat b.rs:3\nouter\nat a.rs:3\n"));
    }

    #[test]
    fn a_test_that_does_not_panic_says_something_too() {
        assert_eq!(complaint("Error: \"x\"\n").cause, "Error: \"x\"");
        assert_eq!(complaint("a table\nthe cost is too high\n").cause, "the cost is too high");
        assert_eq!(complaint("").cause, "the test did not finish and printed nothing");
        assert_eq!(read("again\nagain\n\nthe test timed out after 9 s\n").cause, "the test timed out after 9 s");
        let overflow = read(
            "\nrunning 1 test\n\nthread 'a' (8) has overflowed its stack\nfatal runtime error\n\nthe test process was killed by signal 6\n",
        );
        assert!(overflow.cause.contains("overflowed") && overflow.text.ends_with("signal 6\n"), "{overflow:?}");
    }
}
