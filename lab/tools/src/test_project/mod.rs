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
mod assertion;
#[cfg(feature = "tester")]
pub mod built_in;
pub(crate) mod complaint;
pub(crate) mod guard;
pub(crate) mod losses;
mod programs;
mod progress;
pub(crate) mod report;
mod runner;
pub(crate) mod session;
pub(crate) mod settings;
pub(crate) mod single;
pub(crate) mod sources;
pub(crate) mod summary;
pub(crate) mod suspects;
mod syntax;
pub(crate) mod wrap;

use std::{collections::BTreeSet, env, time::Duration};

pub use self::programs::Program;
use self::{guard::Guard, session::Session};
pub use self::{
    programs::Runner,
    runner::{Run, run as run_tests, run_each, run_queues},
    single::Outcome,
};
use crate::{
    error::{Error, Result},
    labs::{Labs, Project, Stage, Test, is_in_group},
    scoring::SUMMARY,
    student::{self, Lab},
    tree,
};

/// Runs the tests of a project or group whose names contain `only`, in one milestone or all. Fails unless all pass.
pub fn run(id: &str, only: &str, milestone: Option<u32>) -> Result<()> {
    let labs = student::labs()?;
    let mut group = labs.group(id)?;
    if group.iter().any(|project| chosen(project, only, milestone).is_ok()) {
        group.retain(|project| chosen(project, only, milestone).is_ok());
    }
    let (lab, mut failures) = (Lab::open(tree::root(), &labs)?, Vec::new());
    for (index, project) in group.iter().enumerate() {
        print!("{}", if index > 0 { "\n" } else { "" });
        match run_chosen(lab.as_ref(), project, &chosen(project, only, milestone)?) {
            Err(Error::TestsFailed(total)) => failures.push(total),
            other => other?,
        }
    }
    let later = Vec::from_iter(labs.later.iter().filter(|it| is_in_group(it, id)).cloned());
    if !later.is_empty() {
        println!("\nnot tested, because they come with a later release: {}", later.join(", "));
        crate::release::how_to_continue(Some(id)).iter().for_each(|advice| println!("{advice}"));
    }
    if !failures.is_empty() {
        return Err(Error::TestsFailed(failures.join("\nerror: ")));
    }
    match lab {
        Some(lab) if only.is_empty() => student::progress::show_next(&lab)?,
        Some(_) => {}
        None => eprintln!("\n{}", student::NO_HANDOUT),
    }
    Ok(())
}

/// Runs the tests that pass once this step of a project or group, and those before it, are written.
pub(crate) fn run_exercise(id: &str, exercise: &str) -> Result<()> {
    let labs = student::labs()?;
    let (project, name) = Labs::step(&labs.group(id)?, exercise)?;
    let (lab, tests) = (Lab::open(tree::root(), &labs)?, project.tests_of(name));
    if tests.is_empty() {
        return Err(Error::Usage(format!("{name} has no test of its own; run `make {}`", project.make_target())));
    }
    run_chosen(lab.as_ref(), project, &tests)?;
    lab.as_ref().map_or(Ok(()), student::progress::show_next)
}

fn run_chosen(lab: Option<&Lab>, project: &Project, tests: &[&Test]) -> Result<()> {
    settings::check()?;
    settings::given_layers(project)?;
    println!("project {}: {}\n", project.id, project.title);
    let mut session = Session::new(lab, project, tests);
    let Some(lab) = lab else { return session.run(&Runner::here()).and_then(|()| session.report()) };
    let verdict = student::build::run(lab, project, false, |runner| session.run(runner).map(|()| session.report()));
    let verdict = verdict.inspect_err(|_| session.void())?;
    // A scored workflow has no time to spare.
    if let Some(test) = session.first_stopped().filter(|_| env::var_os("TINYKV_OUTCOMES").is_none()) {
        student::loops::report(lab, project, &test.name).unwrap_or_else(|error| eprintln!("warning: {error}"));
    }
    verdict
}

fn chosen<'a>(project: &'a Project, only: &str, milestone: Option<u32>) -> Result<Vec<&'a Test>> {
    let prefix = milestone.map_or_else(String::new, |number| format!("m{number}_"));
    let tests =
        Vec::from_iter(project.tests.iter().filter(|it| it.name.starts_with(&prefix) && it.name.contains(only)));
    let (id, pattern, target) = (&project.id, format!("{prefix}*{only}*").replace("**", "*"), project.make_target());
    let none = format!("no test of project {id} matches `{pattern}`; `make {target}` runs and lists them all");
    if tests.is_empty() { Err(Error::Usage(none)) } else { Ok(tests) }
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
        failed |= !single::show(&program, &path)?;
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
    print!("{}", complaint::read_each(&failure.ok_or_else(passes)?.output).join("\n"));
    Ok(())
}

/// Compiles a graded test of the project, and finds it for each engine. Its output is for a person, not for scoring.
fn named(project: &Project, name: &str) -> Result<Vec<(Program, String)>> {
    Lab::open(tree::root(), &Labs::load()?)?.iter().try_for_each(student::build::touch_restored_files)?;
    find_named(&Runner::here(), project, name)
}

/// The same in any tree.
pub(crate) fn find_named(runner: &Runner, project: &Project, name: &str) -> Result<Vec<(Program, String)>> {
    let stage = stages(project)?.into_iter().find(|stage| stage.tests.iter().any(|test| test.name == name));
    let mut tests = find_in(runner, project, &stage.expect("invariant: every test is in a stage"))?;
    tests.retain(|(_, path)| name_of(path) == name);
    tests.iter_mut().for_each(|(program, _)| program.variables.retain(|(name, _)| name != SUMMARY));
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
    let stall = project.stall_seconds.filter(|_| settings::are_simulated()).map(Duration::from_secs);
    for mut program in runner.build(stage.cargo)? {
        program.guard = Guard { stall, memory: (!program.locked_in).then_some(guard::MEMORY) };
        program.variables.extend(project.scoring.variables());
        let graded = program.list(&[])?.into_iter().filter(|path| path.ends_with(&tag));
        tests.extend(graded.map(|path| (program.clone(), path)));
    }
    // A student's own test may end in the tag too.
    if runner.folder() == tree::root() && student::is_handout(tree::root()) {
        tests.retain(|(_, path)| stage.tests.iter().any(|test| test.name == name_of(path)));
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
