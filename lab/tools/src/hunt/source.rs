//! Reads the repository's hunts and their patches, and packs them for a handout.

use std::{fs, path::Path};

use serde::Deserialize;

use super::catalogue::{self, Edit, Group};
use crate::{
    error::{Error, Result, at},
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
    let (mut groups, files) = (tree::read_toml::<List>(FILE)?.group, tree::files()?);
    for hunt in groups.iter_mut().flat_map(|group| &mut group.hunt) {
        let ending = format!("/{}.patch", hunt.bug);
        let patch = files.iter().find(|name| name.ends_with(&ending));
        let patch = patch.ok_or_else(|| Error::Usage(format!("{FILE}: there is no patch {}", hunt.bug)))?;
        hunt.edits = edits(&fs::read_to_string(tree::root().join(patch)).map_err(at(patch))?);
    }
    Ok(groups)
}

/// One edit for each hunk of a patch.
fn edits(patch: &str) -> Vec<Edit> {
    let mut edits = Vec::new();
    for diff in patch.split("\ndiff ").skip(1) {
        let file = diff.lines().find_map(|line| line.strip_prefix("+++ b/")).unwrap_or_default();
        for hunk in diff.split("\n@@ ").skip(1) {
            let without = |sign| {
                let lines = hunk.lines().skip(1).filter(|line| !line.starts_with(sign));
                lines.flat_map(|line| [line.get(1..).unwrap_or_default(), "\n"]).collect()
            };
            edits.push(Edit { file: file.to_owned(), old: without('+'), new: without('-') });
        }
    }
    edits
}

/// Adds the hunts of the `released` projects to the handout in `out`.
pub fn hand_out(out: &Path, labs: &Labs, released: &[Project], has_hints: bool) -> Result<()> {
    let mut groups = catalogue::load(tree::root())?;
    groups.retain(|group| group.projects(labs, released).is_some());
    for hunt in groups.iter_mut().flat_map(|group| &mut group.hunt) {
        if hunt.planted(out)?.is_none() {
            let remedy = "each hunk, with its context, must occur once and outside all exercises";
            return Err(Error::Usage(format!("{FILE}: the patch {} does not fit the handout; {remedy}", hunt.bug)));
        }
        hunt.hints.retain(|_| has_hints);
    }
    catalogue::pack(&out.join(catalogue::PACK), &groups)
}
