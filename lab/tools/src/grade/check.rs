//! `make check-editions`: a class that hands in the solution of each edition earns every point.

use std::path::Path;

use super::{
    desk,
    edition::{Course, Edition, Editions},
};
use crate::{
    error::{Error, Result},
    labs::Labs,
    tree,
};

/// Grades the guided projects with these ids, or all.
pub fn run(mut ids: Vec<String>) -> Result<()> {
    if ids.is_empty() {
        ids = Labs::load()?.projects.into_iter().map(|project| project.id).collect();
    }
    let (editions, scratch) = (Editions::new(tree::root()), tree::Scratch::claim("editions")?);
    let (class, grades) = (scratch.join("class"), scratch.join("grades"));
    tree::remove(&grades)?;
    let students = [("first", Edition::First), ("full", Edition::Full), ("partial", Edition::Partial)];
    for (name, edition) in students {
        hand_in(editions.course(edition)?, &class.join(name))?;
    }
    for (sheet, (_, edition)) in desk::class(&class, ids, &grades)?.iter().zip(students) {
        if sheet.points == 0 || sheet.points != sheet.possible || sheet.edition != Some(edition.title()) {
            return Err(Error::TestsFailed(format!("expected all points in edition {}:\n{sheet}", edition.title())));
        }
    }
    Ok(())
}

/// Writes only the files with exercises, so that the grader has no stamp to go by.
fn hand_in(course: &Course, directory: &Path) -> Result<()> {
    let mut files = course.files.filled(&course.markers, |_| "", |_, _| None);
    files.retain(|name| course.markers.names().any(|marked| marked == name));
    files.write(directory)
}
