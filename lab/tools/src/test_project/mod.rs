//! `make test-project1`, which is `cargo run -p xtask -- test-project 1`: runs the graded tests of one project and adds up the points.
//!
//! The tests are found by the tag at the end of their names and compared with `labs.toml`, so that a test that was renamed, lost or
//! added without points is an error and never a silently smaller run.
//!
//! A student waits for this after every edit. So only the stages with a chosen test are compiled, the cheaper one first, and the first
//! failure of a long run is printed at once.

#[cfg(feature = "tester")]
#[cfg(target_os = "linux")]
mod affinity;
#[cfg(feature = "guided")]
mod assertion;
#[cfg(feature = "tester")]
pub mod built_in;
pub(crate) mod complaint;
mod programs;
mod progress;
pub(crate) mod report;
mod runner;
pub(crate) mod settings;
pub(crate) mod single;
pub(crate) mod sources;
mod summary;
#[cfg(feature = "guided")]
pub(crate) mod suspects;
#[cfg(feature = "guided")]
mod syntax;

use std::{collections::BTreeSet, env, time::Duration};

pub use self::programs::Program;
pub use self::{
    programs::Runner,
    runner::{Run, run as run_tests, run_each},
    single::Outcome,
};
use crate::{
    design::Solution,
    error::{Error, Result},
    grade::given,
    labs::{Labs, Project, Stage, Test},
    tree,
};

/// Runs the tests of project `id` whose names contain `only`, in one milestone or all; an error unless all of them pass.
pub fn run(id: &str, only: &str, milestone: Option<u32>) -> Result<()> {
    let labs = Labs::load()?;
    let project = labs.any_project(id)?;
    settings::given_layers(project)?;
    let tests = chosen(project, only, milestone)?;
    let is_chosen = |name: &str| tests.iter().any(|test| test.name == name);
    println!("project {}: {}\n", project.id, project.title);
    let is_long = tests.len() > 1 && tests.iter().any(|test| test.cluster || test.milestone.is_some());
    let mut run = Run::default();
    let record = |run: &mut Run, path, outcome| record(project, is_long, run, path, outcome);
    for stage in stages(project)?.iter().filter(|stage| stage.tests.iter().any(|test| is_chosen(&test.name))) {
        if stage.cluster {
            report::before_clusters(&run);
        }
        let mut waiting = find_in(&Runner::here(), project, stage)?;
        waiting.retain(|(_, path)| is_chosen(name_of(path)));
        if stage.cluster && is_long && settings::are_default() {
            waiting = try_first_seed(waiting, project.limit(), |path, outcome| record(&mut run, path, outcome))?;
        }
        run_each(waiting, limit_of(project), |_, path, outcome| record(&mut run, path, outcome))?;
    }
    let verdict = report::print(project, &tests, &run);
    // A project without a crate of its own is checked as one of its layers: a rejected one, if there is one.
    let owners = project.layers.iter().filter_map(|layer| labs.all().find(|it| it.solution.as_ref() == Some(layer)));
    let owner = owners.min_by_key(|it| it.packages().all(|package| Solution::accept(tree::root(), package).is_ok()));
    given::check(tree::root(), owner.unwrap_or(project)).and(verdict)
}

fn chosen<'a>(project: &'a Project, only: &str, milestone: Option<u32>) -> Result<Vec<&'a Test>> {
    let prefix = milestone.map_or_else(String::new, |number| format!("m{number}_"));
    let tests =
        Vec::from_iter(project.tests.iter().filter(|it| it.name.starts_with(&prefix) && it.name.contains(only)));
    let (id, pattern, target) = (&project.id, format!("{prefix}*{only}*").replace("**", "*"), project.make_target());
    let none = format!("no test of project {id} matches `{pattern}`; `make {target}` runs and lists them all");
    if tests.is_empty() { Err(Error::Usage(none)) } else { Ok(tests) }
}

/// Adds an outcome to `run`. The first failure of a long run is printed at once.
fn record(project: &Project, is_long: bool, run: &mut Run, path: String, outcome: Outcome) {
    if is_long && !outcome.passed && run.paths().all(|path| run.passed(path)) {
        report::first_failure(project, name_of(&path), &outcome);
    }
    summary::record(name_of(&path), outcome.passed);
    run.add(path, outcome);
}

/// Runs every test with seed 0 alone, records the failures, and returns the tests that passed.
///
/// Most bugs show in the first seed of some test, so this finds them in a tenth of the time. A failure is final: a whole run
/// would start with the same seed, and stop there.
fn try_first_seed(
    mut tests: Vec<(Program, String)>,
    limit: Duration,
    mut record: impl FnMut(String, Outcome),
) -> Result<Vec<(Program, String)>> {
    let mut trials = tests.clone();
    trials.iter_mut().for_each(|(program, _)| program.variables.push(("SEEDS".to_owned(), "0".to_owned())));
    run_each(trials, limit, |_, path, outcome| {
        if !outcome.passed {
            tests.retain(|(_, waiting)| *waiting != path);
            record(path, outcome);
        }
    })?;
    Ok(tests)
}

/// After what time a test is ended. Who asks for seeds may ask for many.
pub fn limit_of(project: &Project) -> Duration {
    if env::var_os("SEEDS").is_some() { Duration::MAX } else { project.limit() }
}

/// Runs the graded tests of a project in a tree, each for `limit` at the most.
pub fn graded(runner: &Runner, project: &Project, limit: Duration) -> Result<Run> {
    runner::run(find(runner, project)?, limit)
}

/// Runs one graded test and shows all that it prints. `SEEDS` and the other variables are the test's own.
pub fn replay(name: &str) -> Result<()> {
    show_replay(name, named(Labs::load()?.project_of_test(name)?, name)?)
}

fn show_replay(name: &str, tests: Vec<(Program, String)>) -> Result<()> {
    let mut failed = false;
    for (program, path) in tests {
        let status = program.command().args(["--exact", &path, "--nocapture", "--test-threads", "2"]).status();
        failed |= !status.map_err(|error| Error::Cargo(error.to_string()))?.success();
    }
    if failed { Err(Error::TestsFailed(format!("{name} failed"))) } else { Ok(()) }
}

/// Reduces the failure of a design project's test to the faults and operations that it needs, and shows the result.
pub fn shrink(name: &str) -> Result<()> {
    let labs = Labs::load()?;
    let project = labs.project_of_test(name)?;
    if !project.is_design() {
        return Err(Error::Usage(format!("only design projects can be shrunk; use `make replay-test TEST={name}`")));
    }
    show_shrunk(name, named(project, name)?)
}

fn show_shrunk(name: &str, mut tests: Vec<(Program, String)>) -> Result<()> {
    tests.iter_mut().for_each(|(program, _)| program.variables.push(("SHRINK".to_owned(), "1".to_owned())));
    let failure = run_tests(tests, Duration::MAX)?.of(name).filter(|outcome| !outcome.passed);
    let passes = || Error::Usage(format!("{name} passes with this seed; use the seed in the report of its failure"));
    print!("{}", complaint::read(&failure.ok_or_else(passes)?.output).text);
    Ok(())
}

/// Compiles a graded test of the project, and finds it for each engine.
fn named(project: &Project, name: &str) -> Result<Vec<(Program, String)>> {
    let stage = stages(project)?.into_iter().find(|stage| stage.tests.iter().any(|test| test.name == name));
    let mut tests = find_in(&Runner::here(), project, &stage.expect("invariant: every test is in a stage"))?;
    tests.retain(|(_, path)| name_of(path) == name);
    Ok(tests)
}

/// Compiles the graded tests of a project and finds them, each with its path.
pub fn find(runner: &Runner, project: &Project) -> Result<Vec<(Program, String)>> {
    let found: Result<Vec<_>> = stages(project)?.iter().map(|stage| find_in(runner, project, stage)).collect();
    Ok(found?.concat())
}

/// The same for one stage.
pub(crate) fn find_in(runner: &Runner, project: &Project, stage: &Stage) -> Result<Vec<(Program, String)>> {
    let (mut tests, tag) = (Vec::new(), format!("_{}", project.suffix()));
    for program in runner.build(stage.cargo)? {
        let graded = program.list(&[])?.into_iter().filter(|path| path.ends_with(&tag));
        tests.extend(graded.map(|path| (program.clone(), path)));
    }
    compare(stage, tests.iter().map(|(_, path)| name_of(path)).collect())?;
    Ok(tests)
}

fn stages(project: &Project) -> Result<Vec<Stage<'_>>> {
    settings::check()?;
    Ok(project.stages(env::var_os("ENGINE").is_some_and(|engine| engine == "rocksdb")))
}

/// The function's name in the path of a test.
pub fn name_of(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}

/// Fails unless the tree and `labs.toml` hold the same tests.
fn compare(stage: &Stage, found: BTreeSet<&str>) -> Result<()> {
    let graded: BTreeSet<&str> = stage.tests.iter().map(|test| test.name.as_str()).collect();
    let only = |left: &BTreeSet<&str>, right| left.difference(right).map(|name| (*name).to_owned()).collect();
    let (missing, ungraded): (Vec<String>, Vec<String>) = (only(&graded, &found), only(&found, &graded));
    if missing.is_empty() && ungraded.is_empty() { Ok(()) } else { Err(Error::TestsDiffer { missing, ungraded }) }
}
