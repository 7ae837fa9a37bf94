//! `make check-plain PROJECTS="2aa 2b"`: graded tests ask for the protocol, and not for the way in which this tree keeps it.
//!
//! `lab/plain` has a second solution: pieces as somebody writes them who has read the chapter and thinks of the rules alone. There is a file for each project, with the
//! markers of the tree, and the hint says what is done in another way. Where that would be no other way, the tree's own piece is taken. All of them are put into one
//! copy of the tree, as students take their code from project to project, and the copy has to pass what students have to pass.
//!
//! With `MISTAKES=1` it is the other way round: a typical mistake is put into that solution, and a graded test has to notice it (`mistakes.rs`).

mod mistakes;
mod page;

use std::{collections::BTreeMap, fs};

use self::mistakes::Mistakes;
use crate::{
    error::{Error, Result, at},
    labs::{Labs, Project, Test},
    markers::{Markers, Region, pieces_of},
    snapshot::Snapshot,
    test_project::{Runner, graded, limit_of, report},
    tree,
};

/// Where the pieces are. Their markers are not those of the tree.
pub const FOLDER: &str = crate::markers::SECOND_SOLUTION;

/// Pieces by their tags and names.
pub type Pieces = BTreeMap<(String, String), String>;

/// Runs the graded tests of the projects with these ids, of all if there are none; with `mistakes`, once for each typical mistake.
pub fn check(ids: &[String], mistakes: bool) -> Result<()> {
    let labs = Labs::load()?;
    ids.iter().try_for_each(|id| labs.project(id).map(drop))?;
    let folder = tree::Scratch::claim("plain")?;
    let (copy, build) = (folder.join("tree"), folder.join("build"));
    let markers = Markers::load(&labs)?;
    let plain = load(&markers)?;
    println!(
        "{}: the second solution replaces {} of {} exercises",
        copy.display(),
        plain.len(),
        markers.regions().count()
    );
    let solution = solution(&markers, plain);
    let known = Mistakes::load(&solution)?;
    let built = known.built_into(&solution);
    Snapshot::of_tree()?.filled(&markers, |_| "", |_, region| built.get(&key(region)).cloned()).write(&copy)?;
    let runner = Runner::of_copy(&copy, &build);
    let projects = labs.projects.iter().filter(|project| ids.is_empty() || ids.contains(&project.id));
    let outcome = if mistakes { known.are_noticed(&runner, projects) } else { passes(&runner, projects) };
    let again = format!("make -C {} CARGO_TARGET_DIR={} replay-test TEST=...", copy.display(), build.display());
    outcome.inspect_err(|_| println!("\nto rerun one test: {again}{}", if mistakes { " MISTAKE=\"...\"" } else { "" }))
}

/// The second solution with one typical mistake in each project.
pub fn with_mistakes(markers: &Markers) -> Result<Pieces> {
    let solution = solution(markers, load(markers)?);
    Ok(Mistakes::load(&solution)?.one_per_project(solution))
}

/// Whether the solution passes the tests of projects.
fn passes<'a>(runner: &Runner, projects: impl Iterator<Item = &'a Project>) -> Result<()> {
    let mut failed = Vec::new();
    for project in projects {
        println!("\nproject {}: {}\n", project.id, project.title);
        let run = graded(runner, project, limit_of(project))?;
        let tests: Vec<&Test> = project.tests.iter().collect();
        failed.extend(report::print(project, &tests, &run).err().map(|error| error.to_string()));
    }
    if failed.is_empty() { Ok(()) } else { Err(Error::TestsFailed(failed.join("; "))) }
}

/// The key of an exercise in [`Pieces`].
pub fn key(region: &Region) -> (String, String) {
    (region.tag.clone(), region.name.clone())
}

/// All pieces: the plain ones, and of the others those of the tree.
fn solution(markers: &Markers, plain: Pieces) -> Pieces {
    let own = markers.files().flat_map(|file| pieces_of(&file.text));
    own.chain(plain).collect()
}

/// All plain pieces. Each belongs to a piece of the tree.
fn load(markers: &Markers) -> Result<Pieces> {
    let mut pieces = Pieces::new();
    for name in tree::files()?.into_iter().filter(|name| name.starts_with(FOLDER)) {
        let path = tree::root().join(&name);
        pieces.extend(pieces_of(&fs::read_to_string(&path).map_err(at(&path))?));
    }
    let is_known = |(tag, name): &(String, String)| markers.regions().any(|r| (&r.tag, &r.name) == (tag, name));
    let lost = pieces.keys().filter(|key| !is_known(key));
    let problems: Vec<String> =
        lost.map(|(tag, name)| format!("{FOLDER}: the tree has no exercise {tag} {name}")).collect();
    if problems.is_empty() { Ok(pieces) } else { Err(Error::Markers { problems }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_plain_piece_belongs_to_one_of_the_tree_and_every_mistake_to_one_of_them() {
        let markers = Markers::load(&Labs::load().unwrap()).unwrap();
        let plain = load(&markers).unwrap_or_else(|error| panic!("{error}"));
        let solution = solution(&markers, plain);
        Mistakes::load(&solution).unwrap_or_else(|error| panic!("{error}"));
    }
}
