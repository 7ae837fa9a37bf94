//! The handout that a student's tree began as: its files, and the base of a three-way merge for each.
//!
//! The stamp tells exactly which files were edited. The handout's pack has their original text; without a pack, the last
//! upgrade or the git history may have it.

use std::path::Path;

use crate::{
    error::Result,
    grade::given::Texts,
    stamp::{self, Stamp},
    tree,
};

/// A student's tree, and its handout.
pub struct Origin<'a> {
    /// The student's tree.
    pub work: &'a Path,
    /// The handout's stamp.
    pub stamp: Stamp,
    /// The files in its pack, if it has an intact one.
    pub given: Texts,
}

impl Origin<'_> {
    /// The skeleton of a file as it was handed out, if it can be found. `new` is the new release's skeleton.
    pub fn base(&self, name: &str, new: &[u8]) -> Result<Option<Vec<u8>>> {
        let is_base = |skeleton: &Vec<u8>| self.stamp.matches(name, skeleton);
        let saved = tree::read_if_present(&self.work.join(super::journal::BASES).join(name))?;
        let packed = self.given.get(name).map(|text| stamp::skeleton(name, text.as_bytes()));
        if let Some(base) = packed.into_iter().chain(saved).chain([new.to_vec()]).find(is_base) {
            return Ok(Some(base));
        }
        let commits = tree::git(self.work, &["rev-list", "--full-history", "--reverse", "--all", "--", name])?;
        for commit in String::from_utf8_lossy(&commits.unwrap_or_default()).lines() {
            let contents = tree::git(self.work, &["cat-file", "blob", &format!("{commit}:./{name}")])?;
            if let Some(base) = contents.map(|it| stamp::skeleton(name, &it)).filter(is_base) {
                return Ok(Some(base));
            }
        }
        Ok(None)
    }
}
