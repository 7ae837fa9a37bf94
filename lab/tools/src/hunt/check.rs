//! `make check-hunts`: on both solutions, clients see every hunt's bug, and all seeds pass without it.
//!
//! The tree is a partial handout in which later projects are stubs, as a student has it.

use super::{catalogue, workload::Workload};
use crate::{
    error::{Error, Result},
    handout,
    labs::Labs,
    markers::{Marked, Markers, Region, blank, tag_of},
    plain::{self, Pieces},
    tree,
};

/// Another solution changes every run, so a bug must show in several seeds to show there too.
const MIN_VISIBLE: usize = 4;

/// Checks the hunts of these projects, or all.
pub fn run(projects: &[String]) -> Result<()> {
    let (labs, mut groups) = (Labs::load()?, catalogue::load(tree::root())?);
    let chosen = projects.iter().map(|it| Ok(super::choose(&groups, it, 1)?.project)).collect::<Result<Vec<_>>>()?;
    groups.retain(|group| chosen.is_empty() || chosen.contains(&group.project));
    let scratch = tree::Scratch::claim("hunts")?;
    let (copy, target) = (scratch.join("tree"), scratch.join("build"));
    let files = handout::with_solution(&labs, Some(&labs.projects))?;
    let (markers, mut survivors) = (files.course()?.1, Vec::new());
    println!("| solution | project | bug | seeds | failed | seen by clients |\n|---|---|---|---|---|---|");
    for (solution, pieces) in [("reference", Pieces::new()), ("second", plain::load(&Markers::load(&labs)?)?)] {
        for group in &groups {
            let later = &labs.projects[handout::partial::projects(&labs, &group.project)?.len()..];
            let piece = |file: &Marked, region: &Region| match later.iter().any(|it| tag_of(it) == region.tag) {
                true => Some(blank::todo(file, region)),
                false => pieces.get(&plain::key(region)).cloned(),
            };
            let solved = files.filled(&markers, |_| "", piece);
            for hunt in [None].into_iter().chain(group.hunt.iter().map(Some)) {
                let (project, bug) = (&group.project, hunt.map_or("none", |it| &it.bug));
                solved.write(&copy)?;
                let planted = hunt.map_or(Ok(Some(Default::default())), |it| it.planted(&copy))?;
                let planted = planted.ok_or_else(|| Error::Usage(format!("the patch {bug} does not fit a handout")))?;
                planted.iter().try_for_each(|(name, text)| tree::write(&copy.join(name), text))?;
                let failures = Workload::build(group, &copy, &target)?.failures(|_| false)?;
                let visible = failures.iter().filter(|it| it.is_visible).count();
                println!("| {solution} | {project} | {bug} | {} | {} | {visible} |", group.seeds, failures.len());
                match (hunt, failures.first()) {
                    (None, Some(first)) => return Err(Error::TestsFailed(format!("without a bug: {}", first.report))),
                    (Some(_), _) if visible < MIN_VISIBLE => survivors.push(format!("{bug} ({solution})")),
                    _ => {}
                }
            }
        }
    }
    if survivors.is_empty() { Ok(()) } else { Err(Error::BugsSurvived { names: survivors }) }
}
