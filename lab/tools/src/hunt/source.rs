//! Reads the repository's hunts and their bugs, and packs them for a handout.

use std::path::Path;

use serde::{Deserialize, de::IgnoredAny};

use super::catalogue::{self, Group};
use crate::{
    bugs,
    error::{Error, Result},
    labs::{Labs, Project},
    tree,
};

/// The list, which handouts lack.
pub const FILE: &str = "lab/hunts.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct List {
    group: Vec<Group>,
}

pub fn load() -> Result<Vec<Group>> {
    let (mut groups, mutants) = (tree::read_toml::<List>(FILE)?.group, bugs::mutant_catalogues::<IgnoredAny>()?);
    for hunt in groups.iter_mut().flat_map(|group| &mut group.hunt) {
        let bug = mutants.values().flatten().find(|bug| bug.name == hunt.bug);
        let bug = bug.ok_or_else(|| Error::Usage(format!("{FILE}: tests/mutants has no bug {}", hunt.bug)))?;
        hunt.edits = bug.edits.clone();
    }
    Ok(groups)
}

/// Adds the hunts of the `released` projects to the handout in `out`.
pub fn hand_out(out: &Path, labs: &Labs, released: &[Project], has_hints: bool) -> Result<()> {
    let mut groups = catalogue::load(tree::root())?;
    groups.retain(|group| group.projects(labs, released).is_some());
    for hunt in groups.iter_mut().flat_map(|group| &mut group.hunt) {
        if hunt.planted(out)?.is_none() {
            let remedy = "each `right` must occur once, and outside all exercises";
            return Err(Error::Usage(format!("{FILE}: the bug {} does not fit the handout; {remedy}", hunt.bug)));
        }
        hunt.hints.retain(|_| has_hints);
    }
    catalogue::pack(&out.join(catalogue::PACK), &groups)
}
