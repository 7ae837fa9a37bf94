//! The last result of each part of `make test-all`, in `target/test-all`, so that a run can resume.
//!
//! Invariant: a pass counts for a commit only if the tree was that commit, without changes, before and after the part.
//! A part that is interrupted has no result.

use std::{fs, path::PathBuf, time::Instant};

use serde::{Deserialize, Serialize};

use crate::{error::Result, tree};

/// Follows the commit of a tree with changes.
const MODIFIED: &str = "+changes";

#[derive(Deserialize, Serialize)]
struct Record {
    passed: bool,
    commit: String,
    seconds: u64,
}

/// The results for the tree in `root`, with one file for each part in `directory`.
pub struct Records {
    pub root: PathBuf,
    pub directory: PathBuf,
}

impl Records {
    fn commit(&self) -> Result<String> {
        let head = tree::git(&self.root, &["rev-parse", "--short=8", "HEAD"])?.unwrap_or_default();
        let is_clean = tree::git(&self.root, &["status", "--porcelain"])?.is_some_and(|it| it.is_empty());
        Ok(String::from_utf8_lossy(&head).trim().to_owned() + if is_clean { "" } else { MODIFIED })
    }

    fn read(&self, part: &str) -> Option<Record> {
        toml::from_str(&fs::read_to_string(self.directory.join(part)).ok()?).ok()
    }

    /// Whether the part has passed on the tree as it is now.
    pub fn has_passed(&self, part: &str) -> Result<bool> {
        let commit = self.commit()?;
        Ok(!commit.ends_with(MODIFIED) && self.read(part).is_some_and(|it| it.passed && it.commit == commit))
    }

    /// Runs a part, and records and returns whether it passed.
    pub fn run(&self, part: &str, passes: impl FnOnce() -> bool) -> Result<bool> {
        let (file, mut commit, begin) = (self.directory.join(part), self.commit()?, Instant::now());
        tree::write(&file, "")?;
        let passed = passes();
        if !commit.ends_with(MODIFIED) && self.commit()? != commit {
            commit += MODIFIED;
        }
        let record = Record { passed, commit, seconds: begin.elapsed().as_secs() };
        tree::write(&file, &toml::to_string(&record).expect("invariant: a record can be serialised"))?;
        Ok(passed)
    }

    /// One row for each of these parts.
    pub fn table<'a>(&self, parts: impl Iterator<Item = &'a str>) -> String {
        let row = |part| match self.read(part) {
            Some(Record { passed, commit, seconds }) => {
                format!("{part:<19}{} {seconds:>6} s  {commit}\n", if passed { "pass" } else { "FAIL" })
            }
            None => format!("{part:<19}not run\n"),
        };
        parts.map(row).collect()
    }
}

#[cfg(all(test, feature = "upkeep"))]
mod tests {
    use super::*;

    #[test]
    fn only_a_pass_on_this_unchanged_commit_is_skipped() {
        let (root, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let records = Records { root: root.path().into(), directory: directory.path().into() };
        let git = |line: &str| tree::git(root.path(), &Vec::from_iter(line.split(' '))).unwrap().unwrap();
        let commit = || git("-c user.name=a -c user.email=a@b commit --no-gpg-sign --allow-empty -m m");
        let (has_passed, edited) = (|part| records.has_passed(part).unwrap(), root.path().join("edited"));
        git("init");
        commit();
        assert!(records.run("a", || true).unwrap() && !records.run("b", || false).unwrap());
        records.run("c", || fs::write(&edited, "").is_ok()).unwrap();
        assert_eq!(["a", "c"].map(has_passed), [false, false]);
        fs::remove_file(&edited).unwrap();
        assert_eq!(["a", "b", "c", "d"].map(has_passed), [true, false, false, false]);
        let table = records.table(["a", "b", "d"].into_iter());
        assert_eq!(Vec::from_iter(table.lines().map(|it| &it[19..23])), ["pass", "FAIL", "not "]);
        assert!(records.run("a", || !has_passed("a")).unwrap(), "an interrupted part has no result");
        commit();
        assert!(!has_passed("a"));
    }
}
