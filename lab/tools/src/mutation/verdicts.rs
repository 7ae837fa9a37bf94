//! What is known about each mutant, cached in a file so that an interrupted or repeated run continues from there.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::Case;
use crate::error::{Result, at};

/// The outcome for one mutant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The compiler rejects it.
    NotCompiling,
    /// This graded test fails.
    KilledBy(String),
    /// It passed every test that was tried.
    Survived,
}

/// The verdicts, by [`Case::key`].
pub struct Verdicts {
    path: PathBuf,
    known: BTreeMap<String, Verdict>,
}

impl Verdicts {
    /// Reads the cache. A missing or unreadable one is empty, which only costs time.
    pub fn load(path: &Path) -> Self {
        let known = fs::read(path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self { path: path.to_owned(), known: known.unwrap_or_default() }
    }

    /// The verdict on a mutant, if it has one.
    pub fn of(&self, case: &Case) -> Option<&Verdict> {
        self.known.get(&case.key)
    }

    /// Drops a verdict, so that the mutant is tried again.
    pub fn forget(&mut self, case: &Case) {
        self.known.remove(&case.key);
    }

    /// Records a verdict and saves the cache.
    pub fn set(&mut self, case: &Case, verdict: Verdict) -> Result<()> {
        self.known.insert(case.key.clone(), verdict);
        let json = serde_json::to_vec_pretty(&self.known).expect("invariant: a map with string keys is valid JSON");
        let temporary = self.path.with_extension("new");
        fs::write(&temporary, json).and_then(|()| fs::rename(&temporary, &self.path)).map_err(at(&self.path))
    }
}
