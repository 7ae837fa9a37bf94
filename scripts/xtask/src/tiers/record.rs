//! The last result of each part of `make test-all`, in `target/test-all`, so that a run can resume.
//!
//! Invariant: a pass counts for a commit only if the tree was that commit, without changes, before and after the part.
//! A part that is interrupted has no result.

use std::{fs, path::PathBuf, time::Instant};

use serde::{Deserialize, Serialize};

use super::manifest::Part;
use crate::{error::Result, tree};

/// Follows the commit of a tree with changes.
const MODIFIED: &str = "+changes";

#[derive(Deserialize, Serialize)]
struct Record {
    passed: bool,
    commit: String,
    seconds: u64,
    /// What ran, and whether that is the whole part.
    steps: Vec<String>,
    is_whole: bool,
}

/// The results for the tree in `root`, with one file for each part in `directory`.
pub struct Records {
    pub root: PathBuf,
    pub directory: PathBuf,
}

impl Records {
    /// The commit of the tree, and whether the tree has changes.
    pub fn commit(&self) -> Result<String> {
        let head = tree::git(&self.root, &["rev-parse", "--short=8", "HEAD"])?.unwrap_or_default();
        let is_clean = tree::git(&self.root, &["status", "--porcelain"])?.is_some_and(|it| it.is_empty());
        Ok(String::from_utf8_lossy(&head).trim().to_owned() + if is_clean { "" } else { MODIFIED })
    }

    fn read(&self, part: &str) -> Option<Record> {
        toml::from_str(&fs::read_to_string(self.directory.join(part)).ok()?).ok()
    }

    /// Whether the part has passed with these steps, on the tree as it is now.
    pub fn has_passed(&self, part: &str, steps: &[String]) -> Result<bool> {
        let commit = self.commit()?;
        let counts = |record: Record| record.passed && record.commit == commit && record.steps == steps;
        Ok(!commit.ends_with(MODIFIED) && self.read(part).is_some_and(counts))
    }

    /// Runs a part, and records and returns whether it passed.
    pub fn run(&self, part: &str, steps: &[String], is_whole: bool, passes: impl FnOnce() -> bool) -> Result<bool> {
        let (file, mut commit, begin) = (self.directory.join(part), self.commit()?, Instant::now());
        tree::write(&file, "")?;
        let passed = passes();
        if !commit.ends_with(MODIFIED) && self.commit()? != commit {
            commit += MODIFIED;
        }
        let record = Record { passed, commit, seconds: begin.elapsed().as_secs(), steps: steps.to_vec(), is_whole };
        tree::write(&file, &toml::to_string(&record).expect("invariant: a record can be serialised"))?;
        Ok(passed)
    }

    /// The last result of each of these parts, and the time of each run of parts from one suite.
    pub fn table(&self, parts: &[&Part]) -> String {
        let mut table = String::new();
        for suite in parts.chunk_by(|one, next| one.suite == next.suite) {
            let records = Vec::from_iter(suite.iter().map(|part| (&part.name, self.read(&part.name))));
            let total: u64 = records.iter().flat_map(|(_, record)| record).map(|record| record.seconds).sum();
            table += &format!("{:<25}{total:>7} s\n", suite[0].suite);
            for (name, record) in records {
                table += &record.map_or(format!("  {name:<19}not run\n"), |it| {
                    let (result, form) =
                        (if it.passed { "pass" } else { "FAIL" }, if it.is_whole { "" } else { "  *" });
                    format!("  {name:<19}{result}{:>7} s  {}{form}\n", it.seconds, it.commit)
                });
            }
        }
        if table.contains("*\n") {
            table += "* with SHORT=1 or another BUDGET\n";
        }
        table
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
        let (steps, edited) = (["step".to_owned()], root.path().join("edited"));
        let has_passed = |part| records.has_passed(part, &steps).unwrap();
        let run = |part, passes: &dyn Fn() -> bool| records.run(part, &steps, part != "b", passes).unwrap();
        git("init");
        commit();
        assert!(run("a", &|| true) && !run("b", &|| false));
        run("c", &|| fs::write(&edited, "").is_ok());
        assert_eq!(["a", "c"].map(has_passed), [false, false]);
        fs::remove_file(&edited).unwrap();
        assert_eq!(["a", "b", "c", "d"].map(has_passed), [true, false, false, false]);
        assert!(!records.has_passed("a", &["a longer step".to_owned()]).unwrap());

        let part = |name| toml::from_str::<Part>(&format!("name = '{name}'\nsuite = 'sim'\nabout = ''")).unwrap();
        let table = records.table(&["a", "b", "d"].map(part).each_ref());
        let rows = Vec::from_iter(table.lines().skip(1).take(3).map(|it| (&it[21..25], it.ends_with('*'))));
        assert_eq!(rows, [("pass", false), ("FAIL", true), ("not ", false)]);

        assert!(run("a", &|| !has_passed("a")), "an interrupted part has no result");
        commit();
        assert!(!has_passed("a"));
    }
}
