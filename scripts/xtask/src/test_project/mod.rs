//! `make test-project1`, which is `cargo run -p xtask -- test-project 1`: runs the graded tests of one project and adds up the points.
//!
//! The tests are found by the tag at the end of their names and compared with `labs.toml`, so that a test that was renamed, lost or
//! added without points is an error and never a silently smaller run.

pub mod complaint;
mod programs;
mod progress;
pub mod report;
mod runner;
mod single;

use std::{collections::BTreeSet, env, time::Duration};

pub use self::programs::Program;
pub use self::{
    programs::Runner,
    runner::{Run, run as run_tests},
};
use crate::{
    error::{Error, Result},
    labs::{Labs, Project, Test},
};

/// Runs the tests of project `id` whose names contain `only`; an error unless all of them pass.
pub fn run(id: &str, only: &str) -> Result<()> {
    let labs = Labs::load()?;
    let project = labs.project(id)?;
    let tests: Vec<&Test> = project.tests.iter().filter(|test| test.name.contains(only)).collect();
    if tests.is_empty() {
        return Err(Error::UnknownTest(only.to_owned()));
    }
    println!("project {id}: {}\n", project.title);
    let chosen = |path: &str| tests.iter().any(|test| test.name == name_of(path));
    let run = graded(&Runner::here(), project, limit_of(project), chosen)?;
    report::print(project, &tests, &run)
}

/// After what time a test is ended. Who asks for seeds may ask for many.
pub fn limit_of(project: &Project) -> Duration {
    if env::var_os("SEEDS").is_some() { Duration::MAX } else { project.limit() }
}

/// Runs those graded tests of a project in a tree whose paths are `chosen`, each for `limit` at the most.
pub fn graded(runner: &Runner, project: &Project, limit: Duration, chosen: impl Fn(&str) -> bool) -> Result<Run> {
    let mut tests = find(runner, project)?;
    tests.retain(|(_, path)| chosen(path));
    runner::run(tests, limit)
}

/// Runs one graded test and shows all that it prints. `SEEDS` and the other variables are the test's own.
pub fn replay(name: &str) -> Result<()> {
    let labs = Labs::load()?;
    let project = labs.project_of_test(name)?;
    let mut failed = false;
    for (program, path) in find(&Runner::here(), project)?.into_iter().filter(|(_, path)| name_of(path) == name) {
        let status = program.command().args(["--exact", &path, "--nocapture", "--test-threads", "2"]).status();
        failed |= !status.map_err(|error| Error::Cargo(error.to_string()))?.success();
    }
    if failed { Err(Error::TestsFailed(format!("{name} fails"))) } else { Ok(()) }
}

/// Compiles the graded tests of a project and finds them, each with its path.
pub fn find(runner: &Runner, project: &Project) -> Result<Vec<(Program, String)>> {
    let mut tests = Vec::new();
    for program in runner.build(project)? {
        tests.extend(program.graded(project)?.into_iter().map(|path| (program.clone(), path)));
    }
    compare(project, tests.iter().map(|(_, path)| name_of(path)).collect())?;
    Ok(tests)
}

/// The function's name in the path of a test.
fn name_of(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}

/// Fails unless the tree and `labs.toml` hold the same tests.
fn compare(project: &Project, found: BTreeSet<&str>) -> Result<()> {
    let graded: BTreeSet<&str> = project.tests.iter().map(|test| test.name.as_str()).collect();
    let only = |left: &BTreeSet<&str>, right| left.difference(right).map(|name| (*name).to_owned()).collect();
    let (missing, ungraded): (Vec<String>, Vec<String>) = (only(&graded, &found), only(&found, &graded));
    if missing.is_empty() && ungraded.is_empty() { Ok(()) } else { Err(Error::TestsDiffer { missing, ungraded }) }
}
