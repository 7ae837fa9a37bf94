//! The students' commands for a program that has its graded tests built in, as `tinykv-tester` has.
//!
//! Such a program runs each test by starting itself with the arguments of a libtest program. It needs no source tree.

use std::{
    env,
    io::{IsTerminal, stderr},
    time::Duration,
};

use super::{Program, Session, chosen, guard, run_each, settings, show_replay, show_shrunk, single::SLOWDOWN};
pub use crate::student::Command as HandoutCommand;
use crate::{
    design::{ProjectFile, Track},
    error::{Result, at},
    grade::given,
    labs::{Labs, Project},
    student::{self, Lab},
    tree,
};

/// The design projects whose `project.toml` files have these texts. The tree in the working directory selects their
/// scoring.
pub fn labs(files: &[&str]) -> Result<Labs> {
    let root = env::current_dir().map_err(at("."))?;
    let scoring = Track::scoring_in(&root, &given::read(&root)?.unwrap_or_default())?;
    let design = files.iter().map(|text| Ok(Project { scoring, ..ProjectFile::parse(text)? }));
    Ok(Labs { design: design.collect::<Result<_>>()?, ..Labs::default() })
}

/// Does what [`super::run`] does.
pub fn run(project: &Project, only: &str, milestone: Option<u32>) -> Result<()> {
    let labs = Labs::default();
    let lab = Lab::open(&env::current_dir().map_err(at("."))?, &labs)?.filter(|lab| !lab.is_rust());
    let tests = chosen(project, only, milestone)?;
    let program = Program { variables: project.scoring.variables(), ..this_program()? };
    println!("project {}: {}\n", project.id, project.title);
    let waiting = tests.iter().map(|test| (program.clone(), test.name.clone())).collect();
    let limit = super::limit_of(project).saturating_mul(SLOWDOWN);
    let limit = if env::var_os("CALL_TIMEOUT").is_some_and(|it| !it.is_empty()) { Duration::MAX } else { limit };
    let mut session = Session::new(lab.as_ref(), project, &tests);
    run_each(waiting, limit, |_, path, outcome| {
        // A whole project takes minutes, and a student may stop it early.
        if stderr().is_terminal() {
            eprintln!("    {} {path}", if outcome.passed { "pass" } else { "FAIL" });
        }
        session.record(path, outcome);
    })?;
    let verdict = session.report();
    if let Some(lab) = lab.filter(|_| settings::are_graded()) {
        student::program::check(&lab, project, &tests).inspect_err(|_| session.void())?;
    }
    verdict
}

/// Runs one of the commands that concern the whole handout in the working directory.
pub fn run_in_handout(labs: &Labs, command: HandoutCommand) -> Result<()> {
    student::run(&env::current_dir().map_err(at("."))?, labs, command)
}

/// Does what [`super::replay`] does. The test finds `SHOW_STDERR` set.
pub fn replay(name: &str) -> Result<()> {
    let mut program = this_program()?;
    program.variables.push(("SHOW_STDERR".to_owned(), "1".to_owned()));
    show_replay(name, vec![(program, name.to_owned())])
}

/// Does what [`super::shrink`] does.
pub fn shrink(name: &str) -> Result<()> {
    show_shrunk(name, vec![(this_program()?, name.to_owned())])
}

fn this_program() -> Result<Program> {
    settings::check()?;
    let (file, package) = (tree::running_program().map_err(at("the tester"))?, env::current_dir().map_err(at("."))?);
    // Each call of the student's program has its own timeout.
    let guard = guard::Guard { stall: None, memory: Some(guard::MEMORY) };
    Ok(Program {
        name: "tinykv-tester".to_owned(),
        file,
        package,
        locked_in: false,
        variables: Vec::new(),
        flags: &[],
        guard,
    })
}
