//! The grader's view of a solution in another language: the given files, and the project's own directory.

use std::{env, fs, process::Stdio};

use super::{Lab, Results, build, make};
use crate::{
    error::{Error, Result, at},
    labs::Project,
    tree::{self, Scratch},
};

/// Fails if given code was edited, and warns of source files that the grader does not take.
#[cfg(feature = "tester")]
pub fn check(lab: &Lab, project: &Project) -> Result<()> {
    let starter = lab.starter(project);
    let is_solution = |name: &str| name.starts_with("rpc/") || name.starts_with("raft/");
    let sources = lab.list("").filter(|name| super::is_like(name, &starter) && !is_solution(name));
    let changed = sources.filter(|name| lab.given.get(name) != Some(&lab.read(name)));
    let (edited, mut added): (Vec<String>, Vec<String>) = changed.partition(|name| lab.given.contains_key(name));
    let remedy = "`make submission` shows the score without them";
    added.retain(|name| !name.contains("test") && !name.contains("/site-packages/"));
    if let Some(name) = added.first() {
        eprintln!("\nwarning: the grader does not take files such as {name}; {remedy}");
    }
    if edited.is_empty() {
        return Ok(());
    }
    Results::load(lab, project).make_stale();
    let edited = edited.join(", ");
    Err(Error::TestsFailed(format!("these points are not your grade: it ignores your edits of {edited}; {remedy}")))
}

/// Runs a project's tests in a copy with only what the grader takes, and saves their results.
pub fn test(lab: &Lab, project: &Project, results: &mut Results) -> Result<()> {
    let scratch = Scratch::claim(build::COPY)?;
    let copy = build::write(lab, &[lab.solution(project)], &scratch)?.folder().to_owned();
    // The handout's record has no programs.
    tree::write(&copy.join("bin/tester.sh"), "exec \"$TINYKV_TESTER\" \"$@\"\n")?;
    let (outcomes, tester) = (scratch.join("outcomes"), env::current_exe().map_err(at("the tester"))?);
    tree::write(&outcomes, "")?;
    let mut make = make(&copy);
    make.arg(project.make_target()).env("TINYKV_TESTER", tester).env("TINYKV_OUTCOMES", &outcomes);
    if make.stdout(Stdio::null()).status().map_err(at("make"))?.code().is_none() {
        return Err(Error::Usage("the tests were interrupted".to_owned()));
    }
    let outcomes = fs::read_to_string(&outcomes).map_err(at(&outcomes))?;
    for test in &project.tests {
        results.record(&test.name, outcomes.lines().any(|line| line.strip_prefix("pass ") == Some(&test.name)), "");
    }
    Ok(())
}
