//! `make mutants`: compiles the known bugs into a copy of the tree, and checks that each is detected.
//!
//! The tests that a bug names run first, then its simulation, and then the graded tests of its project. The command
//! fails if a bug does not compile, if it survives, or if what detected it also fails without the bug.
//!
//! | file | what it holds |
//! |---|---|
//! | `catalogue.rs` | the bugs |
//! | `build.rs` | the copy, and its programs |
//! | `checks.rs` | runs tests and simulations |
//! | `trial.rs` | decides whether a bug is detected |

mod build;
mod catalogue;
mod checks;
mod trial;

use std::collections::BTreeMap;

use lab_tools::bugs::Texts;

use self::{
    build::Build,
    catalogue::{Mutant, RAFT},
    checks::{NO_BUG, Selection},
    trial::Trial,
};
use crate::error::{Error, Result, ToolError};

/// The program with the graded cluster tests.
const GRADED: &str = "test-raftstore/lab";

/// Runs the bugs with these names, of one catalogue or of all; every bug if no name is given. With `runs_all_checks`, a
/// bug also meets the checks after the one that has detected it.
pub fn run(names: &[String], of: Option<&str>, runs_all_checks: bool) -> Result<()> {
    if let Some(unknown) = of.filter(|of| !catalogue::names().contains(of)) {
        let known = catalogue::names().join(", ");
        return Err(ToolError::Usage(format!("{unknown} has no mutants; choose from: {known}")).into());
    }
    let is_chosen = |mutant: &Mutant| of.is_none_or(|of| of == mutant.of);
    let (mut mutants, correct) = catalogue::load()?;
    if let Some(name) = names.iter().find(|name| !mutants.iter().any(|it| is_chosen(it) && it.name == **name)) {
        return Err(Error::UnknownBug { name: name.clone(), of: of.unwrap_or("*").to_owned() });
    }
    println!("compiling {} bugs into one copy of the tree", mutants.len());
    let build = Build::new(&mutants, &correct)?;
    build.compile_with(&Texts::new())?;
    mutants.retain(|mutant| is_chosen(mutant) && (names.is_empty() || names.contains(&mutant.name)));
    if names.is_empty() && of.is_none_or(|of| of == RAFT.package) {
        mutants.extend(broken_promises(&build)?);
    }

    println!("{}", trial::HEAD);
    let (switched, separate): (Vec<_>, Vec<_>) = mutants.iter().partition(|mutant| build.is_switched(mutant));
    let mut trials = try_bugs(&build, &switched, runs_all_checks)?;
    for mutant in separate {
        match build.compile_with(&mutant.edited).and_then(|()| try_bugs(&build, &[mutant], runs_all_checks)) {
            Ok(tried) => trials.extend(tried),
            Err(error) => {
                let mut trial = Trial::new(mutant);
                trial.invalid = Some(error.to_string());
                println!("{}", trial.row());
                trials.push(trial);
            }
        }
    }
    run_control(&build, &mut trials)?;

    let failure = |trial: &Trial| Some(format!("{}: {}", trial.mutant.name, trial.verdict().err()?));
    let names = Vec::from_iter(trials.iter().filter_map(failure));
    println!("{} of {} bugs detected by the expected invariant or test", trials.len() - names.len(), trials.len());
    if names.is_empty() { Ok(()) } else { Err(ToolError::BugsSurvived { names }.into()) }
}

/// The bugs that the Raft simulator injects itself, into the code that drives its nodes.
fn broken_promises(build: &Build) -> Result<Vec<Mutant>> {
    let output = checks::simulate(build, RAFT, NO_BUG, "--list-broken")?;
    let listed: Option<Vec<_>> =
        String::from_utf8_lossy(&output.stdout).lines().map(Mutant::of_broken_promise).collect();
    let unusable =
        || ToolError::TestsFailed("`sim-raft --list-broken` must list bugs with their invariants".to_owned());
    Ok(listed.filter(|listed| output.status.success() && !listed.is_empty()).ok_or_else(unusable)?)
}

/// Runs the checks of bugs that the build has now, and prints a row for each.
fn try_bugs<'a>(build: &Build, mutants: &[&'a Mutant], runs_all_checks: bool) -> Result<Vec<Trial<'a>>> {
    let mut trials = BTreeMap::from_iter(mutants.iter().map(|it| (it.name.as_str(), Trial::new(it))));
    let named = mutants
        .iter()
        .flat_map(|mutant| mutant.tests.iter().map(|(program, part)| Selection { bug: &mutant.name, program, part }));
    checks::run_tests(build, &Vec::from_iter(named), |bug, findings| {
        trials.get_mut(bug).expect("invariant: a test runs with the bug that names it").add_named(findings);
    })?;
    for trial in trials.values_mut() {
        let mutant = trial.mutant;
        let continues = |trial: &Trial| runs_all_checks || trial.verdict().is_err() && !mutant.rules.is_empty();
        if continues(trial) {
            trial.add(checks::search(build, mutant)?);
            trial.was_simulated = true;
        }
        if let Some(project) = mutant.project.as_ref().filter(|_| continues(trial)) {
            let graded = Selection { bug: &mutant.name, program: GRADED, part: &format!("_{project}") };
            checks::run_tests(build, &[graded], |_, findings| trial.add(findings))?;
        }
        println!("{}", trial.row());
    }
    Ok(trials.into_values().collect())
}

/// Repeats every failed test and seed without a bug. One that fails then has detected nothing.
fn run_control(build: &Build, trials: &mut [Trial]) -> Result<()> {
    let failed = trials.iter().flat_map(Trial::failures).map(|failure| &failure.check).collect();
    println!("\nrepeating the failed tests and seeds without a bug");
    build.compile_with(&Texts::new())?;
    let failing = checks::failing_anyway(build, &failed)?;
    for trial in trials {
        let check = trial.failures().map(|failure| &failure.check).find(|check| failing.contains(check));
        if let Some(reason) = check.map(|check| format!("{check} also fails without the bug")) {
            trial.invalid = Some(reason);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_crate_is_an_error() {
        assert!(run(&[], Some("storge"), false).unwrap_err().to_string().contains("storge has no mutants"));
    }
}
