//! The handout that a student's tree began as: its files, and the base of a three-way merge for each.
//!
//! A stamp tells exactly which files were edited, and the git history has their original text. Handouts of edition 1
//! have no stamp, so the commit that added the handout stands in for it.

use std::{collections::BTreeSet, path::Path};

use crate::{
    error::Result,
    grade::given,
    markers,
    stamp::{self, Stamp},
    tree,
};

/// A student's tree, and what is known of its handout.
pub struct Origin<'a> {
    /// The student's tree.
    pub work: &'a Path,
    /// The files that came with the handout.
    pub names: BTreeSet<String>,
    /// How edits are recognised.
    pub evidence: Evidence,
}

/// What tells a student's edits from the given text.
pub enum Evidence {
    /// The handout's stamp.
    Stamp(Stamp),
    /// The commit that added the handout, before any exercise was written.
    Commit(String),
    /// No more than a list of the source files whose code may have changed.
    Suspects(BTreeSet<String>),
}

impl<'a> Origin<'a> {
    /// Examines the tree in `work`.
    pub fn of(work: &'a Path, stamp: Option<Stamp>) -> Result<Self> {
        if let Some(stamp) = stamp {
            return Ok(Self { work, names: stamp.files.keys().cloned().collect(), evidence: Evidence::Stamp(stamp) });
        }
        let mut sources = given::sources(work)?;
        if let Some(commit) = first_commit(work)? {
            let listed = tree::git(work, &["ls-tree", "-rz", "--name-only", &commit])?.unwrap_or_default();
            // That commit may have files of the student too, which must not be removed as obsolete.
            let is_given =
                |name: &String| if given::is_source(name) { sources.is_empty() } else { name.starts_with("docs/") };
            let names = tree::names_in(&listed).into_iter().filter(is_given).chain(sources.keys().cloned()).collect();
            return Ok(Self { work, names, evidence: Evidence::Commit(commit) });
        }
        if sources.is_empty() {
            sources = tree::walk(work)?.into_iter().filter(|it| given::is_source(it)).map(|it| (it, true)).collect();
        }
        let edited = sources.iter().filter(|(_, edited)| **edited).map(|(name, _)| name.clone()).collect();
        Ok(Self { work, names: sources.into_keys().collect(), evidence: Evidence::Suspects(edited) })
    }

    /// The skeleton of a file as it was handed out, if it can be found. `mine` and `new` are the student's skeleton
    /// and the new release's.
    pub fn base(&self, name: &str, mine: &[u8], new: Option<&[u8]>) -> Result<Option<Vec<u8>>> {
        let in_commit = |commit: &str| Ok(show(self.work, commit, name)?.map(|it| stamp::skeleton(name, &it)));
        let digest = match &self.evidence {
            Evidence::Stamp(stamp) => stamp.files.get(name),
            Evidence::Commit(commit) => return in_commit(commit),
            Evidence::Suspects(edited) => {
                let is_own = given::is_source(name) && !self.names.contains(name);
                return Ok((!is_own && !edited.contains(name)).then(|| mine.to_vec()));
            }
        };
        let is_base = |skeleton: &[u8]| digest == Some(&stamp::digest(skeleton));
        if let Some(base) = [mine].into_iter().chain(new).find(|it| is_base(it)) {
            return Ok(Some(base.to_vec()));
        }
        let saved = tree::read_if_present(&self.work.join(super::journal::BASES).join(name))?;
        if let Some(base) = saved.filter(|it| is_base(it)) {
            return Ok(Some(base));
        }
        for commit in commits(self.work, "--all", name)? {
            if let Some(base) = in_commit(&commit)?.filter(|it| is_base(it)) {
                return Ok(Some(base));
            }
        }
        Ok(None)
    }
}

/// The commit that added the handout, unless work had begun by then.
fn first_commit(work: &Path) -> Result<Option<String>> {
    let Some(commit) = commits(work, "HEAD", "labs.toml")?.into_iter().next() else { return Ok(None) };
    let marked = tree::git(work, &["grep", "-lz", "^ *// lab:begin", &commit, "--", "*.rs"])?.unwrap_or_default();
    for found in tree::names_in(&marked) {
        let code = show(work, &commit, &found[commit.len() + 1..])?.unwrap_or_default();
        let pieces = markers::pieces_of(&String::from_utf8_lossy(&code));
        if !pieces.iter().all(|((tag, name), code)| markers::is_stub(tag, name, code)) {
            return Ok(None);
        }
    }
    Ok(Some(commit))
}

/// The commits that changed a file, oldest first.
fn commits(work: &Path, from: &str, name: &str) -> Result<Vec<String>> {
    let listed = tree::git(work, &["rev-list", "--full-history", "--reverse", from, "--", name])?;
    Ok(String::from_utf8_lossy(&listed.unwrap_or_default()).lines().map(str::to_owned).collect())
}

fn show(work: &Path, commit: &str, name: &str) -> Result<Option<Vec<u8>>> {
    tree::git(work, &["cat-file", "blob", &format!("{commit}:./{name}")])
}
