//! Bug hunts: `make hunt` copies a solved tree and plants a bug in its given code, and `make test-hunt` runs the copy.
//!
//! | file | what it holds |
//! |---|---|
//! | `catalogue.rs`, `source.rs` | the hunts, in a handout and in the repository |
//! | `copy.rs` | copies the tree and its build |
//! | `workload.rs` | runs the seeds |
//! | `check.rs` | `make check-hunts` |
//!
//! Invariant: a hunt starts only if its seeds pass without the bug and fail with it, on the student's own solution.

mod catalogue;
#[cfg(feature = "full")]
pub mod check;
mod copy;
#[cfg(feature = "full")]
pub mod source;
#[cfg(all(test, feature = "full"))]
mod tests;
pub mod workload;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use self::{catalogue::Group, workload::Workload};
use crate::{
    error::{Error, Result, at},
    labs::{Labs, Project, is_in_group},
    release::quoted,
    test_project::{Runner, wrap::wrapped},
    tree,
};

/// Marks a copy as a hunt. It holds a [`Group`] with that hunt alone, and without its edits.
const CURRENT: &str = "lab/hunt.pack";

#[derive(clap::Subcommand)]
#[non_exhaustive]
pub enum Command {
    /// Copy this tree, and plant a bug in the given code of a project that you have solved.
    #[non_exhaustive]
    Hunt {
        /// The project, such as `2a` or `3b`.
        project: String,
        /// Selects the bug: 1 is the easiest, and after the hardest they repeat.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Leave out the hints of `make hint`.
        #[arg(long)]
        no_hints: bool,
        /// The directory of the copy, which must be new or empty.
        #[arg(long)]
        out: PathBuf,
    },
    /// In such a copy: show what a client saw, or explain the bug once it is fixed.
    #[non_exhaustive]
    TestHunt {
        /// Replay this seed with its trace.
        #[arg(long)]
        seed: Option<u64>,
        /// First reduce the seed to the steps that it needs to fail.
        #[arg(long)]
        shrink: bool,
        /// Run only these faults and operations of a cluster, as printed after shrinking.
        #[arg(long)]
        only: Option<String>,
    },
    /// In such a copy: narrow the bug down in steps. In a lab: show the hints of the current exercise.
    #[non_exhaustive]
    HuntHint {
        /// How many hints to show.
        #[arg(long, default_value_t = 1)]
        step: usize,
    },
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Hunt { project, seed, no_hints, out } => start(&project, seed, !no_hints, &out),
        Command::TestHunt { seed, shrink, only } => test(seed, shrink, only),
        Command::HuntHint { step } => hint(step),
    }
}

/// Refuses the commands for graded work in a hunt: they would point at the bug, and work done there would be lost.
pub fn admit(command: &crate::Command) -> Result<()> {
    use Command::{HuntHint, TestHunt};
    let belongs =
        matches!(command, crate::Command::Hint { .. } | crate::Command::Hunt(TestHunt { .. } | HuntHint { .. }));
    if belongs || !tree::root().join(CURRENT).exists() {
        return Ok(());
    }
    let remedy = "use `make test-hunt` and `make hint` here, and this command in your own lab";
    Err(Error::Usage(format!("this directory is a bug hunt; {remedy}")))
}

/// The lines of `make progress` that offer the hunts of the finished projects.
pub fn offers(root: &Path, labs: &Labs, is_done: impl Fn(&Project) -> bool) -> Result<String> {
    let mut groups = catalogue::load(root)?;
    groups.retain(|it| it.projects(labs, &labs.projects).is_some_and(|own| own.into_iter().all(&is_done)));
    let offer = |Group { project, hunt, .. }: &Group| {
        let command = format!("make hunt PROJECT={project} SEED=1 OUT=../hunt-{project}-1");
        format!("bug hunts, from SEED=1 (easy) to {} (hard): {command}\n", hunt.len())
    };
    Ok(groups.iter().map(offer).collect())
}

/// The group of `project`, with only the hunt that `seed` selects.
fn choose(groups: &[Group], project: &str, seed: u64) -> Result<Group> {
    let Some(group) = groups.iter().find(|it| is_in_group(&project.to_lowercase(), &it.project)) else {
        let known = Vec::from_iter(groups.iter().map(|it| it.project.as_str())).join(", ");
        let remedy = if known.is_empty() { "they start after project 2a".to_owned() } else { format!("use {known}") };
        return Err(Error::Usage(format!("this release has no hunts for project `{project}`; {remedy}")));
    };
    let index = seed.wrapping_sub(1) % group.hunt.len() as u64;
    Ok(Group { hunt: vec![group.hunt[index as usize].clone()], ..group.clone() })
}

fn start(project: &str, seed: u64, has_hints: bool, out: &Path) -> Result<()> {
    let (root, copy) = (tree::root(), std::path::absolute(out).map_err(at(out))?);
    let mut group = choose(&catalogue::load(root)?, project, seed)?;
    tree::must_be_empty(out)?;
    let graded = format!("`make test-project{}`", group.project);
    let edited = format!("the bug goes into given code that you have edited; undo the changes that {graded} lists");
    let planted = group.hunt[0].planted(root)?.ok_or(Error::Usage(edited))?;

    eprintln!("checking that your solution passes {} seeds without the bug", group.seeds);
    let own = Workload::build(&group, Runner::here())?.failures(|_| true)?.into_iter().next();
    if own.as_ref().is_some_and(|it| it.report.contains("not yet implemented")) {
        let needed = format!("a hunt needs project {} and those that it builds on", group.project);
        return Err(Error::Usage(format!("{needed}, but an exercise is not written; see `make progress`")));
    }

    eprintln!("copying the tree and its build, and compiling the copy");
    let names = if crate::student::is_handout(root) { tree::walk(root)? } else { tree::files()? };
    // An interrupted copy must not pass for a lab.
    catalogue::pack(&copy.join(CURRENT), &None::<Group>)?;
    copy::sources(root, &names, &copy, &if own.is_none() { planted } else { Default::default() })?;
    let profiles = group.cargo.windows(2).filter(|pair| pair[0] == "--profile").map(|pair| pair[1].as_str());
    for profile in BTreeSet::from_iter(profiles.chain(["debug"]).filter(|it| tree::target().join(it).exists())) {
        copy::build(&tree::target().join(profile), &copy.join("target").join(profile)).map_err(at(out))?;
    }
    // The compiler's incremental state does not survive a copy. This level halves the build, and runs as fast.
    if group.runs_clusters() {
        let level = |package| format!("--config=profile.lab.package.{package}.opt-level=1");
        group.cargo.extend(["raftstore", "test-raftstore"].map(level));
    }
    copy::touch_changed(&copy)?;
    let runner = Runner::of_copy(&copy, &copy.join("target"));
    if own.is_none() && Workload::build(&group, runner)?.failures(|_| true)?.is_empty() {
        tree::remove(&copy)?;
        return Err(Error::Usage("this bug does no harm with your solution; choose another SEED".to_owned()));
    }
    group.hunt[0].edits.clear();
    group.hunt[0].hints.retain(|_| has_hints);
    group.hunt.retain(|_| own.is_none());
    catalogue::pack(&copy.join(CURRENT), &group)?;
    let next = format!("Next: cd {} && make test-hunt", quoted(out));
    if own.is_some() {
        let found = "no bug was planted, because your own solution fails the hunt's tests.";
        let remedy = format!("If {graded} passes, hunt that bug in the copy, and then fix it here.");
        return Err(Error::TestsFailed(format!("{found}\n{remedy}\n{next}")));
    }
    println!("The given code of the copy has one bug. Your exercises and the tests are unchanged.");
    println!("docs/lab/debugging.md shows the method.\n{next}");
    Ok(())
}

fn test(seed: Option<u64>, shrinks: bool, only: Option<String>) -> Result<()> {
    let (root, remedy) = (tree::root(), "start one with `make hunt PROJECT=2a OUT=dir` in your lab");
    let group: Option<Group> = catalogue::unpack(&root.join(CURRENT))?;
    let group = group.ok_or_else(|| Error::Usage(format!("this directory is not a complete bug hunt; {remedy}")))?;
    if seed.is_none() && (shrinks || only.is_some()) {
        return Err(Error::Usage("add the SEED that `make test-hunt` reports".to_owned()));
    }
    if only.is_some() && !group.runs_clusters() {
        return Err(Error::Usage("ONLY is for the hunts on a cluster; use SHRINK=1 instead".to_owned()));
    }
    copy::touch_changed(root)?;
    // Never a shared target directory: cargo would take the bug's build for the student's own.
    let workload = Workload::build(&group, Runner::of_copy(root, &root.join("target")))?;
    if let Some(seed) = seed {
        let workload = only.map_or(workload.clone(), |only| workload.with("HUNT_ONLY", only));
        if !workload.replay(seed, shrinks)? {
            let tip = if shrinks { "" } else { "; add SHRINK=1 for a shorter run that fails" };
            return Err(Error::TestsFailed(format!("seed {seed} fails{tip}")));
        }
        println!("Seed {seed} passes. `make test-hunt` runs all seeds.");
        return Ok(());
    }
    if let Some(failure) = workload.search()? {
        if !failure.is_visible {
            println!("No client saw a wrong result in {} seeds, but the code is still wrong:\n", group.seeds);
        }
        println!("{}\n", failure.report);
        return Err(Error::TestsFailed("the bug is still there; replay the seed, or run `make hint`".to_owned()));
    }
    println!("Solved: {} seeds pass with every invariant checked.\n", group.seeds);
    match group.hunt.first() {
        Some(hunt) => {
            println!("{}", paragraph(&hunt.explanation));
            hunt.incident.iter().for_each(|it| println!("\n{}", paragraph(&format!("The same kind of bug: {it}"))));
        }
        None => println!("The bug was your own. Make the same fix in your lab."),
    }
    Ok(())
}

fn hint(step: usize) -> Result<()> {
    let Some(group) = catalogue::unpack::<Group>(&tree::root().join(CURRENT))? else {
        return crate::student::hint(step);
    };
    let hints = Vec::from_iter(group.hunt.iter().flat_map(|hunt| &hunt.hints));
    for (number, hint) in (1..=step).zip(&hints) {
        println!("{}\n", paragraph(&format!("Hint {number} of {}: {hint}", hints.len())));
    }
    if hints.is_empty() {
        println!("This hunt has no hints.");
    } else if step < hints.len() {
        println!("For the next one: make hint STEP={}", step + 1);
    }
    Ok(())
}

fn paragraph(text: &str) -> String {
    wrapped(&text.trim().replace('\n', " ")).replace("\n  ", "\n")
}
