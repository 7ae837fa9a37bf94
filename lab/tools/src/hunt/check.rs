//! `make check-hunts`: on both solutions, clients see every hunt's bug, and all seeds pass without it.
//!
//! The tree is a partial handout in which later projects are stubs, as a student has it. One build has all bugs of a
//! project that can be switched.

use super::{
    catalogue::{self, Group, Hunt},
    workload::Workload,
};
use crate::{
    bugs::switch::{MISTAKE, Switched},
    error::{Error, Result},
    handout,
    labs::Labs,
    markers::{Marked, Markers, Region, blank, tag_of},
    plain::{self, Pieces},
    snapshot::Snapshot,
    test_project::Runner,
    tree,
};

/// Another solution changes every run, so a bug must show in several seeds to show there too.
const MIN_VISIBLE: usize = 4;
/// The row of the control run.
const NO_BUG: &str = "none";

/// Checks the hunts of these projects, or all.
pub fn run(projects: &[String]) -> Result<()> {
    let (labs, mut groups) = (Labs::load()?, catalogue::load(tree::root())?);
    let chosen = projects.iter().map(|it| Ok(super::choose(&groups, it, 1)?.project)).collect::<Result<Vec<_>>>()?;
    groups.retain(|group| chosen.is_empty() || chosen.contains(&group.project));
    let scratch = tree::Scratch::claim("hunts")?;
    let files = handout::with_solution(Snapshot::of_tree()?, &labs, Some(&labs.projects))?;
    let (markers, mut survivors) = (files.course()?.1, Vec::new());
    println!("| solution | project | bug | seeds | failed | seen by clients |\n|---|---|---|---|---|---|");
    for (solution, pieces) in [("reference", Pieces::new()), ("second", plain::load(&Markers::load(&labs)?)?)] {
        for group in &groups {
            let later = &labs.projects[handout::partial::projects(&labs, &group.project)?.len()..];
            let piece =
                |file: &Marked, region: &Region| match later.iter().any(|it| tag_of(it) == file.owner(region).tag) {
                    true => Some(blank::todo(file, region)),
                    false => pieces.get(&plain::key(region)).cloned(),
                };
            let solved = files.filled(&markers, |_| "", piece);
            survivors.extend(check_group(&scratch, solution, &solved, group)?);
        }
    }
    if survivors.is_empty() { Ok(()) } else { Err(Error::BugsSurvived { names: survivors }) }
}

/// Prints the rows of one project on one solution, and returns the bugs that clients see too rarely.
fn check_group(scratch: &tree::Scratch, solution: &str, solved: &Snapshot, group: &Group) -> Result<Vec<String>> {
    let copy = Runner::in_scratch(scratch)?.folder().to_owned();
    let planted = |hunt: &Hunt| {
        let files = hunt.planted_in(|file| Ok(solved.text(file)?.clone()))?;
        files.ok_or_else(|| Error::Usage(format!("the bug {} does not fit a handout", hunt.bug)))
    };
    let planted = group.hunt.iter().map(planted).collect::<Result<Vec<_>>>()?;
    let bugs = Vec::from_iter(group.hunt.iter().map(|it| it.bug.as_str()).zip(&planted));
    let (switched, mut survivors) = (Switched::new(&solved.texts, bugs.iter().copied())?, Vec::new());
    for (bug, own_files) in [(NO_BUG, switched.files())].into_iter().chain(bugs) {
        let mut files = solved.clone();
        files.texts.extend(if switched.has(bug) { switched.files() } else { own_files }.clone());
        files.write(&copy)?;
        let workload = Workload::build(group, Runner::in_scratch(scratch)?).map_err(|error| switched.blame(error))?;
        let failures = workload.with(MISTAKE, bug).failures(|_| false)?;
        let visible = failures.iter().filter(|it| it.is_visible).count();
        println!("| {solution} | {} | {bug} | {} | {} | {visible} |", group.project, group.seeds, failures.len());
        match (bug, failures.first()) {
            (NO_BUG, Some(first)) => return Err(Error::TestsFailed(format!("without a bug: {}", first.report))),
            (NO_BUG, None) => {}
            _ => survivors.extend((visible < MIN_VISIBLE).then(|| format!("{bug} ({solution})"))),
        }
    }
    Ok(survivors)
}
