//! The reference's exercises as they are before the steps that add to them.
//!
//! The tree has every addition. `lab/additions.toml` has an edit that takes each one out again, in the format of
//! [written bugs](crate::bugs).

use serde::Deserialize;

use crate::{
    bugs::{self, Texts},
    error::{Error, Result},
    markers::{Marked, Markers, Region},
    student, tree,
};

const FILE: &str = "lab/additions.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Owner {
    project: String,
}

/// What one step adds to an exercise.
pub struct Addition {
    /// The tag of the step's project.
    pub tag: String,
    /// The tag and name of the exercise, as in `2B peer::persist`.
    exercise: String,
    /// The exercise's code without the addition.
    pub before: String,
}

impl Addition {
    /// Whether it adds to this exercise.
    pub fn extends(&self, region: &Region) -> bool {
        self.exercise == format!("{} {}", region.tag, region.name)
    }

    /// The tag and name of its step, as in `2C +peer::persist`.
    pub fn step(&self) -> String {
        format!("{} +{}", self.tag, self.exercise.split_once(' ').unwrap_or_default().1)
    }
}

/// The additions to those exercises that `solution` has. A handout lists none.
pub fn load(solution: &Markers) -> Result<Vec<Addition>> {
    if student::is_handout(tree::root()) {
        return Ok(Vec::new());
    }
    let pieces = solution.files().flat_map(|file| file.regions.iter().map(move |it| (it, file.piece(it))));
    let pieces = Texts::from_iter(pieces.map(|(it, code)| (format!("{} {}", it.tag, it.name), code)));
    let mut additions = Vec::new();
    for edit in bugs::load::<Owner>(FILE, "addition")?.iter().filter(|it| pieces.contains_key(&it.edits[0].file)) {
        let tag = &edit.expected.project;
        let edited = edit.apply(&pieces).map_err(|error| Error::Usage(format!("{FILE}: {error}")))?;
        additions.extend(edited.into_iter().map(|(exercise, before)| Addition { tag: tag.clone(), exercise, before }));
    }
    Ok(additions)
}

/// The reference of an exercise, and the steps that it solves. It lacks its addition if `is_left_out` says so.
pub fn solution(
    additions: &[Addition],
    file: &Marked,
    region: &Region,
    is_left_out: impl Fn(&Addition) -> bool,
) -> (String, Vec<String>) {
    let own = format!("{} {}", region.tag, region.name);
    match additions.iter().find(|it| it.extends(region)) {
        Some(addition) if is_left_out(addition) => (addition.before.clone(), vec![own]),
        Some(addition) => (file.piece(region), vec![own, addition.step()]),
        None => (file.piece(region), vec![own]),
    }
}
