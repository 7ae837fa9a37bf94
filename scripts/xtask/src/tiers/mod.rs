//! `make test` and `make test-all`: runs the tiers that `tests/tiers.toml` defines.
//!
//! Every test runs in a process of its own, as many at a time as there are cores, and as many again of those that
//! mostly wait. A run does not stop at a failure, so that one run shows all of them.

mod coverage;
mod effort;
mod listing;
mod manifest;
mod parts;
mod record;
mod tally;

use std::{collections::BTreeSet, env, time::Duration};

pub use self::parts::{Options, list_parts, test_all};
use self::{
    listing::{Label, Test},
    manifest::{CI, Selection, Tiers},
    tally::Tally,
};
use crate::{
    error::{Result, ToolError},
    test_project::{Program, run_queues},
    tree,
};

/// A test that runs longer than this hangs. The longest one takes a few minutes.
const LIMIT: Duration = Duration::from_secs(30 * 60);

/// Runs the tests of `make test`, or, if `filter` is not empty, the tests of any tier whose ids contain it.
pub fn test(filter: &str) -> Result<()> {
    let tiers = Tiers::load()?;
    let mut tests = listing::build(&tiers.test.cargo)?;
    if filter.is_empty() {
        return run_tests(&tiers.test, tests, |label| label.part.is_none());
    }
    // The rest of the workspace is compiled only if the filter may reach it. There, xtask has more tests.
    let package = filter.split_once('/').map(|(package, _)| package).filter(|package| *package != "xtask");
    if !tests.iter().any(|test| test.label.id.split('/').next() == package) {
        eprintln!("building the other packages' tests too; a filter that starts with PACKAGE/ can avoid that");
        tests = listing::build(&tiers.workspace)?;
    }
    run_tests(&tiers.test, tests, |label| tiers.matches(&label.id, filter))
}

/// The part [`CI`]: the tests of the workspace that `make test` leaves out, and that name no other part.
fn run_remainder(tiers: &Tiers) -> Result<()> {
    let quick = listing::build(&tiers.test.cargo)?;
    let quick: BTreeSet<String> = quick.into_iter().map(|test| test.label.id).collect();
    let tests = listing::build(&tiers.workspace)?;
    coverage::check(tiers, &tests)?;
    run_tests(&tiers.test, tests, |label| match &label.part {
        Some(part) => part == CI,
        None => !quick.contains(&label.id),
    })
}

fn run_tests(selection: &Selection, compiled: Vec<Test>, is_chosen: impl Fn(&Label) -> bool) -> Result<()> {
    let unset = selection.env.clone().into_iter().filter(|(name, _)| env::var_os(name).is_none());
    let mut variables: Vec<(String, String)> = unset.collect();
    if selection.release_programs {
        let directory = tree::root().join(tree::target()).join("release").display().to_string();
        // `server::ctl::recover_scheduler` looks for its program on the PATH.
        variables.push(("PATH".to_owned(), format!("{directory}:{}", env::var("PATH").unwrap_or_default())));
        variables.push(("TINYKV_PROGRAMS".to_owned(), directory));
    }
    let mut tests = Vec::new();
    for Test { mut program, path, .. } in compiled.into_iter().filter(|test| is_chosen(&test.label)) {
        (program.variables, program.flags) = (variables.clone(), &["--include-ignored"]);
        tests.push((program, path));
    }
    if tests.is_empty() {
        return Err(ToolError::TestsFailed(
            "no test matches; an id looks like raftstore/stores::split::NAME".to_owned(),
        )
        .into());
    }
    let mut tally = Tally::new(&tests);
    let (waiting, computing) = tests.into_iter().partition(|(program, _)| selection.waiting.contains(&program.name));
    run_queues(vec![waiting, computing], LIMIT, |program, path, outcome| tally.add(program, &path, &outcome))?;
    tally.finish()
}

fn id(program: &Program, path: &str) -> String {
    format!("{}::{path}", program.name)
}
