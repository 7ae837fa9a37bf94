//! The tests that compiled programs contain, and the part of `make test-all` that each `#[ignore]` names.

use std::collections::BTreeMap;

use crate::{
    error::{Result, at},
    test_project::{Program, Runner},
};

/// What precedes the part's name in the reason of an `#[ignore]`.
pub const COMMAND: &str = "make test-all PARTS=";

/// A compiled test.
pub struct Test {
    /// The program that contains it.
    pub program: Program,
    /// Its path in that program.
    pub path: String,
    /// What decides its tiers.
    pub label: Label,
}

/// What decides a test's tiers.
#[derive(Clone)]
pub struct Label {
    /// `package/target::path`.
    pub id: String,
    /// If the test is ignored: the part that its reason names, or an empty name.
    pub part: Option<String>,
}

/// Compiles what these arguments of `cargo test` select, and returns the tests in the order of their ids.
pub fn build(arguments: &[String]) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for program in Runner::here().build(arguments)? {
        let mut parts = parts_of_ignored(&program)?;
        for path in program.list(&[])? {
            let label = Label { id: super::id(&program, &path), part: parts.remove(&path) };
            tests.push(Test { program: program.clone(), path, label });
        }
    }
    tests.sort_by(|one, other| one.label.id.cmp(&other.label.id));
    Ok(tests)
}

/// The part of each ignored test, by its path. Libtest prints a reason only when it skips the test.
fn parts_of_ignored(program: &Program) -> Result<BTreeMap<String, String>> {
    let ignored = program.list(&["--ignored"])?;
    if ignored.is_empty() {
        return Ok(BTreeMap::new());
    }
    let output = program.command().arg("--exact").args(&ignored).output().map_err(at(&program.file))?;
    let report = String::from_utf8_lossy(&output.stdout);
    Ok(ignored.iter().map(|path| (path.clone(), part_in(&report, path).to_owned())).collect())
}

fn part_in<'a>(report: &'a str, path: &str) -> &'a str {
    let line = report.lines().find(|line| line.split(' ').nth(1) == Some(path));
    line.and_then(|line| line.split_once(COMMAND)).map_or("", |(_, part)| part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_read_from_the_line_of_exactly_that_test() {
        let report = "running 3 tests\n\
                      test a::b_c ... ignored, slow: make test-all PARTS=ci\n\
                      test a::b ... ignored, needs Chromium: make test-all PARTS=browser\n\
                      test bare ... ignored\n";
        assert_eq!(["a::b", "a::b_c", "bare"].map(|path| part_in(report, path)), ["browser", "ci", ""]);
    }
}
