//! `make check-plain`: the graded tests ask for the protocol, and not for the way in which this tree implements it.
//!
//! `lab/plain` has a second solution, with a file for each project. It takes the simplest design that each chapter
//! permits, and the tree's code where there is no other.
//!
//! | file | what it holds |
//! |---|---|
//! | `mistakes.rs`, `page.rs` | `MISTAKES=1`: a graded test detects each mistake |
//! | `steps.rs` | `MISTAKES=1`: each exercise makes a test pass |
//! | `switches.rs` | the build on which both run |

mod mistakes;
mod page;
mod steps;
pub mod switches;

use std::{collections::BTreeMap, fs};

use self::mistakes::Mistakes;
use crate::{
    error::{Error, Result, at},
    handout::additions,
    labs::Labs,
    markers::{FIELDS, Markers, Region, pieces_of},
    test_project::{Runner, find, find_in},
    tree,
};

/// Where the pieces are. Their markers are not those of the tree.
pub const FOLDER: &str = crate::markers::SECOND_SOLUTION;

/// Pieces by their tags and names.
pub type Pieces = BTreeMap<(String, String), String>;

/// Checks the steps and the mistakes of the projects with these ids, or of all. With `is_quick`, skips the typical
/// mistakes, which need the cluster tests.
pub fn check_mistakes(ids: &[String], is_quick: bool) -> Result<()> {
    let labs = Labs::load()?;
    ids.iter().try_for_each(|id| labs.project(id).map(drop))?;
    let folder = tree::Scratch::claim("plain")?;
    let runner = Runner::in_scratch(&folder)?;
    let markers = Markers::load(&labs)?;
    let (reference, second) = solutions(&markers)?;
    let mistakes = Mistakes::load(&reference, &second)?;
    let additions = additions::load(&markers)?;
    switches::write(&runner, &markers, [&reference, &second], &Vec::from_iter(mistakes.all()), &additions)?;
    let mut problems = Vec::new();
    for project in labs.projects.iter().filter(|project| ids.is_empty() || ids.contains(&project.id)) {
        println!("project {}: {}", project.id, project.title);
        let unit_tests = find_in(&runner, project, &project.stages(false)[0])?;
        problems.extend(steps::problems(&labs, project, &unit_tests)?);
        problems.extend(mistakes.uncovered_clauses(&markers, project));
        problems.extend(mistakes.undetected_by_their_test(project, &unit_tests)?);
        if !is_quick {
            let tests = find(&runner, project)?;
            problems.extend(steps::cluster_problems(&labs, project, &tests)?);
            problems.extend(mistakes.tabulate_typical(project, &tests)?);
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    let (copy, build) = (runner.folder().display(), runner.target().display());
    println!("\nto rerun one test: make -C '{copy}' CARGO_TARGET_DIR='{build}' replay-test TEST=... MISTAKE=...");
    Err(Error::Blanks { wrong: problems })
}

/// The second solution with one typical mistake in each project.
pub fn with_mistakes(markers: &Markers) -> Result<Pieces> {
    let (reference, second) = solutions(markers)?;
    Ok(Mistakes::load(&reference, &second)?.one_per_project(second))
}

/// The key of an exercise in [`Pieces`].
pub fn key(region: &Region) -> (String, String) {
    (region.tag.clone(), region.name.clone())
}

/// The tree's solution.
pub fn reference(markers: &Markers) -> Pieces {
    markers.files().flat_map(|file| pieces_of(&file.text)).filter(|((tag, _), _)| tag != FIELDS).collect()
}

/// The tree's solution and the second, each with all exercises.
fn solutions(markers: &Markers) -> Result<(Pieces, Pieces)> {
    let reference = reference(markers);
    Ok((reference.clone(), reference.into_iter().chain(load(markers)?).collect()))
}

/// All plain pieces. Each belongs to a piece of the tree.
pub fn load(markers: &Markers) -> Result<Pieces> {
    let mut pieces = Pieces::new();
    for name in tree::files()?.into_iter().filter(|name| name.starts_with(FOLDER)) {
        let path = tree::root().join(&name);
        pieces.extend(pieces_of(&fs::read_to_string(&path).map_err(at(&path))?));
    }
    let is_known = |wanted: &(String, String)| markers.files().flat_map(|it| &it.regions).any(|it| key(it) == *wanted);
    let lost = pieces.keys().filter(|key| !is_known(key));
    let problems: Vec<String> =
        lost.map(|(tag, name)| format!("{FOLDER}: the tree has no exercise {tag} {name}")).collect();
    if problems.is_empty() { Ok(pieces) } else { Err(Error::Markers { problems }) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_exercise_has_a_step_with_a_test_and_every_clause_a_mistake() {
        let labs = Labs::load().unwrap();
        let markers = Markers::load(&labs).unwrap();
        let (reference, second) = solutions(&markers).unwrap_or_else(|error| panic!("{error}"));
        let mistakes = Mistakes::load(&reference, &second).unwrap_or_else(|error| panic!("{error}"));
        for project in &labs.projects {
            let own = markers.regions().filter(|it| it.tag.eq_ignore_ascii_case(&project.id));
            let steps = BTreeSet::from_iter(project.exercises.iter().map(String::as_str));
            let exercises = steps.iter().copied().filter(|step| !step.starts_with(['+', '@']));
            assert_eq!(BTreeSet::from_iter(exercises), own.map(|it| it.name.as_str()).collect());
            assert_eq!(BTreeSet::from_iter(project.tests.iter().map(|it| project.step_of(it))), steps);
            // A handout has neither mistakes nor additions.
            if !crate::student::is_handout(tree::root()) {
                let tag = crate::markers::tag_of(project);
                let listed = steps.iter().filter(|step| step.starts_with('+')).map(|step| format!("{tag} {step}"));
                let added = additions::load(&markers).unwrap().into_iter().filter(|it| it.tag == tag);
                assert_eq!(BTreeSet::from_iter(added.map(|it| it.step())), listed.collect());
                assert_eq!(mistakes.uncovered_clauses(&markers, project), Vec::<String>::new());
            }
        }
    }
}
