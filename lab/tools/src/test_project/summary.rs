//! Passes each outcome to `.github/points.py` or `make submission` at once, so that a stopped run keeps its points.
//!
//! The file that `TINYKV_OUTCOMES` names gets the lines `pass NAME` and `fail NAME`. With scoring by harm it also gets
//! `summary NAME JSON`, and `points JSON` with what each test earns so far. No line has text from a student's code.

use std::{collections::BTreeMap, env, fs::File, io::Write, time::Duration};

use serde_json::json;

use super::{Outcome, Run};
use crate::scoring::{Score, Summary};

/// Appends the outcome of a test.
pub fn record(name: &str, passed: bool, summary: Option<&Summary>) {
    append(&lines(name, passed, summary));
}

/// Appends the points, which replace all earlier ones.
pub fn record_points(score: &Score) {
    let points = BTreeMap::from_iter(score.entries.iter().map(|it| &it.test.name).zip(&score.points));
    append(&format!("points {}\n", json!(points)));
}

/// The outcomes in the text of such a file, without their output.
pub fn read(text: &str) -> Run {
    let mut run = Run::default();
    for line in text.lines() {
        let Some((verdict @ ("pass" | "fail"), name)) = line.split_once(' ') else { continue };
        let prefix = format!("summary {name} ");
        let summary = text.lines().find_map(|line| serde_json::from_str(line.strip_prefix(&prefix)?).ok());
        let outcome = Outcome { passed: verdict == "pass", took: Duration::ZERO, output: String::new(), summary };
        run.add(name.to_owned(), outcome);
    }
    run
}

fn lines(name: &str, passed: bool, summary: Option<&Summary>) -> String {
    let summary = summary.map(|it| format!("summary {name} {}\n", json!(it.without_text())));
    format!("{} {name}\n{}", if passed { "pass" } else { "fail" }, summary.unwrap_or_default())
}

fn append(lines: &str) {
    let Some(path) = env::var_os("TINYKV_OUTCOMES") else { return };
    if let Err(error) = File::options().append(true).open(&path).and_then(|mut it| it.write_all(lines.as_bytes())) {
        eprintln!("warning: the job summary will lack a result: {}: {error}", path.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scoring::tests::example;

    #[test]
    fn the_lines_keep_the_points() {
        let (project, run) = example();
        let outcomes = run.paths().map(|name| (name, run.of(name).unwrap()));
        let text = String::from_iter(outcomes.map(|(name, it)| lines(name, it.passed, it.summary.as_ref())));
        assert_eq!(read(&text).score(&project.tests).points, run.score(&project.tests).points);
    }
}
