//! `make check-editions`: a class that hands in the solution of each edition earns every point, and a typical
//! mistake fails the same tests in the full handout as in a partial one.

use std::{fs, path::Path};

use super::{
    class,
    desk::Selection,
    edition::{Course, Edition, Editions},
    sheet::Graded,
};
use crate::{
    error::{Error, Result, at},
    labs::Labs,
    plain::{self, Pieces},
    stamp::Stamp,
    tree,
};

/// The releases for which `tests/released` has a correct submission against the last partial handout.
const RELEASES: [&str; 3] = ["a00e504a", "e74a79e8", "0ee7bfd4"];

/// Grades the guided projects with these ids, or all.
pub fn run(mut ids: Vec<String>) -> Result<()> {
    if ids.is_empty() {
        ids = Labs::load()?.projects.into_iter().map(|project| project.id).collect();
    }
    let (editions, scratch) = (Editions::new(tree::root(), None)?, tree::Scratch::claim("editions")?);
    let (class, grades) = (scratch.join("class"), scratch.join("grades"));
    tree::remove(&class)?;
    tree::remove(&grades)?;
    let labs = &editions.course(Edition::Full)?.labs;
    let total = ids.iter().map(|id| Ok(labs.any_project(id)?.points())).sum::<Result<u32>>()?;
    let students = [
        ("first", Edition::First),
        ("first-loose", Edition::First),
        ("full", Edition::Full),
        ("partial", Edition::Partial),
    ];
    for (name, edition) in &students {
        hand_in(editions.course(*edition)?, &Pieces::new(), &class.join(name))?;
    }
    // Both handouts have the same code around the exercises. Without a stamp, the grader tries the full one first.
    let partial = class.join("partial");
    if !editions.recognise(&partial, || Ok(&partial))?.contains(&Edition::Partial) {
        return Err(Error::TestsFailed("without its stamp, a partial handout is not tried as one".to_owned()));
    }
    Stamp::write(&partial, None, labs.projects.last().map(|it| it.id.as_str()), false)?;
    for release in RELEASES {
        let archive = tree::root().join(format!("tests/released/{release}/submission.tar.xz"));
        fs::copy(&archive, class.join(format!("released-{release}.tar.xz"))).map_err(at(&archive))?;
    }
    let loose = class.join("first-loose");
    for name in editions.course(Edition::First)?.markers.names() {
        fs::rename(loose.join(name), loose.join(name.replace('/', "-"))).map_err(at(name))?;
    }
    let expected = students.map(|(_, edition)| edition).into_iter().chain(RELEASES.map(|_| Edition::Partial));
    for (sheet, edition) in class::all(&class, &Selection::new(ids.clone(), None), &grades)?.iter().zip(expected) {
        let title = editions.title(edition);
        if sheet.points != total || sheet.edition.as_ref() != Some(&title) {
            return Err(Error::TestsFailed(format!("expected all points in edition {title}:\n{sheet}")));
        }
    }

    let (course, class) = (editions.course(Edition::Full)?, scratch.join("mistaken"));
    hand_in(course, &plain::with_mistakes(&course.markers)?, &class.join("mistakes"))?;
    let grade = |edition| class::all(&class, &Selection::new(ids.clone(), Some(edition)), &grades.join(edition));
    let (full, partial) = (grade("2-full")?.remove(0), grade("2-partial")?.remove(0));
    let points = |project: &Graded| project.tests.iter().map(|test| test.points).collect::<Vec<_>>();
    let is_detected = |project: &Graded| project.refusal.is_none() && project.points < project.possible;
    if !full.projects.iter().all(is_detected)
        || full.projects.iter().map(points).ne(partial.projects.iter().map(points))
    {
        return Err(Error::TestsFailed(format!("expected the same failed tests in every project:\n{full}\n{partial}")));
    }
    Ok(())
}

/// Grades the second solution in the guided projects with these ids, or in all. Its Raft is also graded below the
/// reference's later projects, because a student chooses a design for each project.
pub fn second_solution(mut ids: Vec<String>) -> Result<()> {
    let (editions, scratch) = (Editions::new(tree::root(), None)?, tree::Scratch::claim("plain")?);
    let (course, class, grades) = (editions.course(Edition::Full)?, scratch.join("class"), scratch.join("grades"));
    if ids.is_empty() {
        ids = course.labs.projects.iter().map(|project| project.id.clone()).collect();
    }
    tree::remove(&grades)?;
    let mut pieces = plain::load(&course.markers)?;
    hand_in(course, &pieces, &class.join("all-projects"))?;
    pieces.retain(|(tag, _), _| tag.starts_with("2A"));
    hand_in(course, &pieces, &class.join("raft-only"))?;
    let sheets = class::all(&class, &Selection::new(ids, Some("2-full")), &grades)?;
    match sheets.iter().find(|sheet| sheet.points == 0 || sheet.points != sheet.possible) {
        Some(sheet) => Err(Error::TestsFailed(format!("expected all points:\n{sheet}"))),
        None => Ok(()),
    }
}

/// Writes only the files with exercises, so that the grader has no stamp to go by. `pieces` replace the solution.
fn hand_in(course: &Course, pieces: &Pieces, directory: &Path) -> Result<()> {
    let mut files = course.files.filled(&course.markers, |_| "", |_, region| pieces.get(&plain::key(region)).cloned());
    files.retain(|name| course.markers.names().any(|marked| marked == name));
    files.write(directory)
}
