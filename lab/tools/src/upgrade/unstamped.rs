//! Supplies the stamp of a design handout of commit a00e504a, which came without one.
//!
//! A file that the instructor had changed counts as a student's edit, so it is merged or kept.

use std::{collections::BTreeMap, path::Path};

use crate::{
    error::{Error, Result},
    stamp::{DESIGN_EDITION, Stamp},
    tree,
};

/// For each release of that commit, the digests of the files that it adds or changes.
pub const DIGESTS: &str = "lab/design/unstamped.json";

/// Where the handouts of that commit record their given code.
pub const GIVEN: &str = "lab/given.json";

/// The stamp of the tree in `work`, if it is such a handout. `source` is the new release or the repository.
pub fn stamp(source: &Path, work: &Path) -> Result<Option<Stamp>> {
    let has = |name: &str| work.join(name).is_file();
    // This rules out the repository, earlier handouts and later ones.
    if !has(GIVEN) || !has("lab/tools/Cargo.toml") || has(DIGESTS) {
        return Ok(None);
    }
    let Some(json) = tree::read_if_present(&source.join(DIGESTS))? else { return Ok(None) };
    let invalid = |error| Error::Usage(format!("{DIGESTS} is invalid ({error}); download the release again"));
    let releases: Vec<BTreeMap<String, String>> = serde_json::from_slice(&json).map_err(invalid)?;
    let last = releases.iter().rposition(|files| files.keys().any(|name| name.ends_with("/project.toml") && has(name)));
    Ok(last.map(|last| {
        let files = releases.into_iter().take(last + 1).flatten().filter(|(name, _)| tree::is_inside(name)).collect();
        Stamp {
            edition: DESIGN_EDITION,
            from: None,
            through: None,
            design: Some(last + 1),
            full_detail: false,
            bans_batch_calls: false,
            files,
        }
    }))
}
