//! The grader's view of a solution in another language: the given files, and the project's own directory.

use std::fs;

use super::{Lab, build, make};
use crate::{
    error::{Result, at},
    grade::view::Verdict,
    labs::Project,
    test_project::{Run, summary},
    tree::{self, Scratch},
};

/// After a run of `tests` in the student's tree, fails if given code was edited, or if the solution needs a file that
/// the grader does not take.
#[cfg(feature = "tester")]
pub fn check(lab: &Lab, project: &Project, tests: &[&crate::labs::Test]) -> Result<()> {
    let refuse = |why: String| Err(crate::error::Error::TestsFailed(format!("these points are not your grade: {why}")));
    let starter = lab.starter(project);
    let is_given =
        |name: &str| super::is_like(name, &starter) && !name.starts_with("rpc/") && !name.starts_with("raft/");
    if let Some((name, _)) = lab.given.iter().find(|(name, text)| is_given(name) && lab.read(name) != **text) {
        return refuse(format!("the grader discards your edits of {name}; undo them, or run `make submission`"));
    }
    let results = super::Results::load(lab, project);
    let mut credited = results.score(project).entries.into_iter().filter(|it| it.is_credited()).map(|it| it.test);
    let Some(test) = credited.find(|test| tests.iter().any(|it| it.name == test.name)) else { return Ok(()) };
    let directory = lab.source_directories(project).concat();
    match run(lab, project, &[&format!("TEST={}", test.name), "SEED=0"])? {
        Ok(run) if run.passed(&test.name) || results.passed(test) == Some(false) && run.score([test]).total() > 0 => {
            Ok(())
        }
        other => refuse(format!(
            "the grader takes only {directory}, with which {} fails\n{}",
            test.name,
            other.err().unwrap_or_default()
        )),
    }
}

/// Runs a project's target in a copy with only what the grader takes. Returns the outcomes, or why no test ran.
pub fn run(lab: &Lab, project: &Project, arguments: &[&str]) -> Result<Verdict<Run>> {
    let scratch = Scratch::claim(build::COPY)?;
    let copy = build::write(lab, &[lab.solution(project)], &scratch)?.folder().to_owned();
    // The pack has no programs.
    tree::write(&copy.join("bin/tester.sh"), "exec \"$TINYKV_TESTER\" \"$@\"\n")?;
    let (outcomes, tester) = (scratch.join("outcomes"), tree::running_program().map_err(at("the tester"))?);
    tree::write(&outcomes, "")?;
    let mut make = make(&copy);
    make.arg(project.make_target()).args(arguments).env_remove("PROGRAM");
    let output = make.env("TINYKV_TESTER", tester).env("TINYKV_OUTCOMES", &outcomes).output().map_err(at("make"))?;
    let outcomes = fs::read_to_string(&outcomes).map_err(at(&outcomes))?;
    if outcomes.is_empty() {
        return Ok(Err(String::from_utf8_lossy(&output.stderr).trim_end().to_owned()));
    }
    Ok(Ok(summary::read(&outcomes)))
}
