//! `make check-editions`: a class that hands in the solution of each edition earns every point, and a typical
//! mistake fails the same tests in the full handout as in a partial one. Released tests keep their points.

use std::{collections::BTreeMap, fs, path::Path};

use super::{
    class,
    desk::Selection,
    edition::{Course, Edition, Editions},
    points,
    sheet::Graded,
};
use crate::{
    error::{Error, Result, at},
    labs::Labs,
    plain::{self, Pieces},
    stamp::{self, Stamp},
    tree,
};

/// The releases for which `tests/released` has a correct submission against the last partial handout.
const RELEASES: [&str; 3] = ["a00e504a", "e74a79e8", "0ee7bfd4"];

/// Each hands in the solution of an edition, with a stamp or without.
const STUDENTS: [(&str, Edition, bool); 8] = [
    ("first", Edition::First, false),
    ("first-loose", Edition::First, false),
    ("second-full", Edition::SecondFull, true),
    ("second-full-unstamped", Edition::SecondFull, false),
    ("second-partial", Edition::SecondPartial, true),
    ("second-partial-unstamped", Edition::SecondPartial, false),
    ("third-full-unstamped", Edition::Full, false),
    ("third-partial", Edition::Partial, true),
];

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
    for edition in [Edition::First, Edition::SecondFull] {
        check_points(labs, &editions.course(edition)?.labs, &editions.title(edition))?;
    }

    // The editions in which each student may be graded.
    let mut expected = BTreeMap::new();
    for (name, edition, is_stamped) in STUDENTS {
        let (course, directory) = (editions.course(edition)?, class.join(name));
        hand_in(course, &Pieces::new(), &directory)?;
        let mut allowed = vec![edition];
        if edition.is_partial() && !editions.recognise(|_| Ok(&directory))?.contains(&edition) {
            return Err(Error::TestsFailed(format!("without a stamp, {name} is not tried as a partial handout")));
        }
        if is_stamped {
            let through = course.labs.projects.last().filter(|_| edition.is_partial()).map(|it| it.id.as_str());
            write_stamp(&directory, edition.number(), through)?;
        } else if edition.is_partial() {
            // Both handouts have the same code around the exercises, and the grader tries the full one first.
            allowed = Vec::from_iter(Edition::ALL.into_iter().filter(|it| it.number() == edition.number()));
        }
        expected.insert(name.to_owned(), allowed);
    }
    for release in RELEASES {
        let archive = tree::root().join(format!("tests/released/{release}/submission.tar.xz"));
        fs::copy(&archive, class.join(format!("released-{release}.tar.xz"))).map_err(at(&archive))?;
        expected.insert(format!("released-{release}"), vec![Edition::SecondPartial]);
    }
    let loose = class.join("first-loose");
    for name in editions.course(Edition::First)?.markers.names() {
        fs::rename(loose.join(name), loose.join(name.replace('/', "-"))).map_err(at(name))?;
    }
    let sheets = class::all(&class, &Selection::new(ids.clone(), None), &grades)?;
    for (name, allowed) in expected {
        let missing = || Error::TestsFailed(format!("{name} was not graded"));
        let sheet = sheets.iter().find(|sheet| sheet.student == name).ok_or_else(missing)?;
        let titles = Vec::from_iter(allowed.into_iter().map(|edition| editions.title(edition)));
        if sheet.points != total || !sheet.edition.as_ref().is_some_and(|title| titles.contains(title)) {
            return Err(Error::TestsFailed(format!(
                "expected all points in edition {}:\n{sheet}",
                titles.join(" or ")
            )));
        }
    }

    let (course, class) = (editions.course(Edition::Full)?, scratch.join("mistaken"));
    hand_in(course, &plain::with_mistakes(&course.markers)?, &class.join("mistakes"))?;
    let grade = |edition| class::all(&class, &Selection::new(ids.clone(), Some(edition)), &grades.join(edition));
    let (full, partial) = (grade("3-full")?.remove(0), grade("3-partial")?.remove(0));
    let points = |project: &Graded| project.tests.iter().map(|test| test.points).collect::<Vec<_>>();
    let is_detected = |project: &Graded| project.refusal.is_none() && project.points < project.possible;
    if !full.projects.iter().all(is_detected)
        || full.projects.iter().map(points).ne(partial.projects.iter().map(points))
    {
        return Err(Error::TestsFailed(format!("expected the same failed tests in every project:\n{full}\n{partial}")));
    }
    Ok(())
}

/// Fails unless `ours` gives each test of a released edition the points that it had there, in `theirs`.
pub(super) fn check_points(ours: &Labs, theirs: &Labs, title: &str) -> Result<()> {
    let mut changes = String::new();
    for project in &theirs.projects {
        let shares = points::shares(ours.project(&project.id)?, project);
        for test in &project.tests {
            let points = shares.iter().find(|share| share.name == test.name).map_or(0, |share| share.points);
            if points != test.points {
                changes += &format!("\n  {} has {points} points instead of {}", test.name, test.points);
            }
        }
    }
    let remedy = "correct `points`, `split_from` or `retired`";
    match changes.is_empty() {
        true => Ok(()),
        false => {
            Err(Error::TestsFailed(format!("labs.toml changes the points of edition {title}; {remedy}:{changes}")))
        }
    }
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
    let sheets = class::all(&class, &Selection::new(ids, Some("3-full")), &grades)?;
    match sheets.iter().find(|sheet| sheet.points == 0 || sheet.points != sheet.possible) {
        Some(sheet) => Err(Error::TestsFailed(format!("expected all points:\n{sheet}"))),
        None => Ok(()),
    }
}

/// Stamps a submission as a handout of this edition.
pub(super) fn write_stamp(directory: &Path, edition: u32, through: Option<&str>) -> Result<()> {
    Stamp::write(directory, None, through, false)?;
    let stamp = Stamp::read(directory)?.expect("invariant: the stamp was just written");
    tree::write(&directory.join(stamp::FILE), &Stamp { edition, ..stamp }.to_json())
}

/// Writes only the files with exercises, so that the grader has no stamp to go by. `pieces` replace the solution.
fn hand_in(course: &Course, pieces: &Pieces, directory: &Path) -> Result<()> {
    let mut files = course.files.filled(&course.markers, |_| "", |_, region| pieces.get(&plain::key(region)).cloned());
    files.retain(|name| course.markers.names().any(|marked| marked == name));
    files.write(directory)
}
