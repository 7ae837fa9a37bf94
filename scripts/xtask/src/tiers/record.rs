//! The last result of each part of `make test-all`, in `target/test-all`, so that a run can resume.
//!
//! Invariant: a pass counts for a commit only if the tree was that commit, without changes, before and after the part.
//! A part that is interrupted has no result. A run that is not whole never replaces the result of one that is.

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
    steps: Vec<String>,
}

/// What a part does in one run.
pub struct Run<'a> {
    part: &'a Part,
    pub steps: Vec<String>,
    is_whole: bool,
}

impl<'a> Run<'a> {
    pub fn new(part: &'a Part, steps: Vec<String>, whole_steps: &[String]) -> Self {
        Self { part, is_whole: steps == whole_steps, steps }
    }
}

/// The results for the tree in `root`, with their files in `directory`.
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

    fn file(&self, run: &Run) -> PathBuf {
        self.directory.join(run.part.name.clone() + if run.is_whole { "" } else { ".sample" })
    }

    fn read(&self, run: &Run) -> Option<Record> {
        toml::from_str(&fs::read_to_string(self.file(run)).ok()?).ok()
    }

    /// Whether the part has passed with the same steps, on the tree as it is now.
    pub fn has_passed(&self, run: &Run) -> Result<bool> {
        let commit = self.commit()?;
        let counts = |record: Record| record.passed && record.commit == commit && record.steps == run.steps;
        Ok(!commit.ends_with(MODIFIED) && self.read(run).is_some_and(counts))
    }

    /// Runs a part, and records and returns whether it passed.
    pub fn run(&self, run: &Run, passes: impl FnOnce() -> bool) -> Result<bool> {
        let (file, mut commit, begin) = (self.file(run), self.commit()?, Instant::now());
        tree::write(&file, "")?;
        let passed = passes();
        if !commit.ends_with(MODIFIED) && self.commit()? != commit {
            commit += MODIFIED;
        }
        let record = Record { passed, commit, seconds: begin.elapsed().as_secs(), steps: run.steps.clone() };
        tree::write(&file, &toml::to_string(&record).expect("invariant: a record can be serialised"))?;
        Ok(passed)
    }

    /// The result of each of these runs, below the sum of their times for each suite.
    pub fn table(&self, runs: &[Run]) -> String {
        let mut table = String::new();
        for suite in runs.chunk_by(|one, next| one.part.suite == next.part.suite) {
            let records = Vec::from_iter(suite.iter().filter_map(|run| Some((run, self.read(run)?))));
            let total: u64 = records.iter().map(|(_, record)| record.seconds).sum();
            table += &format!("{:<25}{total:>7} s\n", suite[0].part.suite);
            for (run, Record { passed, commit, seconds, .. }) in records {
                let (result, mark) =
                    (if passed { "pass" } else { "FAIL" }, if run.is_whole { "" } else { "  not whole" });
                table += &format!("  {:<19}{result}{seconds:>7} s  {commit}{mark}\n", run.part.name);
            }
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
        let part = |name| toml::from_str::<Part>(&format!("name = '{name}'\nsuite = 'sim'\nabout = ''")).unwrap();
        let (parts, steps, edited) = (["a", "b", "c", "d"].map(part), ["all".to_owned()], root.path().join("edited"));
        let [a, b, c, d] = parts.each_ref().map(|part| Run::new(part, steps.to_vec(), &steps));
        let sample_of_b = |step: &str| Run::new(&parts[1], vec![step.to_owned()], &steps);
        let has_passed = |run: &Run| records.has_passed(run).unwrap();
        git("init");
        commit();
        assert!(records.run(&a, || true).unwrap() && !records.run(&b, || false).unwrap());
        records.run(&sample_of_b("some"), || true).unwrap();
        records.run(&c, || fs::write(&edited, "").is_ok()).unwrap();
        assert_eq!([&a, &c].map(has_passed), [false, false]);
        fs::remove_file(&edited).unwrap();
        assert_eq!([&a, &b, &c, &d].map(has_passed), [true, false, false, false]);
        assert_eq!([&sample_of_b("some"), &sample_of_b("others")].map(has_passed), [true, false]);

        let table = records.table(&[b, sample_of_b("some")]);
        let rows = Vec::from_iter(table.lines().skip(1).map(|it| (&it[21..25], it.ends_with("not whole"))));
        assert_eq!(rows, [("FAIL", false), ("pass", true)]);

        assert!(records.run(&a, || !has_passed(&a)).unwrap(), "an interrupted part has no result");
        commit();
        assert!(!has_passed(&a));
    }
}
