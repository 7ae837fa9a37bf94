//! A scheduled job under test, and what an operator can do to its destination.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use super::memory_cluster::Data;
use super::*;
use crate::format::names;

pub(super) const DAY: u64 = 24 * 3600;

/// A job's cluster and destination, and the data that each night should have saved.
pub(super) struct Job {
    pub(super) source: MemoryCluster,
    pub(super) files: MemoryFiles,
    pub(super) destination: Destination,
    pub(super) retention: Retention,
    pub(super) scope: Scope,
    pub(super) work: Work,
    pub(super) nights: Vec<Data>,
}

impl Job {
    pub(super) fn new(keep: u32, chain_length: u32) -> Self {
        let ((files, destination), source) = (MemoryFiles::new(), sample());
        source.delete(RAW, "session");
        let [keep, chain_length] = [keep, chain_length].map(|count| NonZeroU32::new(count).unwrap());
        let retention = Retention { keep, chain_length, ..Default::default() };
        Self { source, files, destination, retention, scope: Scope::Everything, work: small(), nights: Vec::new() }
    }

    pub(super) async fn night(&mut self) -> Result<Scheduled> {
        self.source.state().now += DAY;
        self.again().await
    }

    /// A run at the same time.
    pub(super) async fn again(&mut self) -> Result<Scheduled> {
        let now = self.source.state().now;
        self.source.put(TXN, "key07", now.to_string(), 0);
        let (scope, work) = (self.scope.clone(), self.work.clone());
        let options = BackupOptions { scope, work, resume_within: Some(Duration::ZERO), ..full() };
        let result = back_up_and_prune(&self.source, &self.destination, &options, self.retention).await;
        self.nights.extend(result.is_ok().then(|| self.source.data()));
        result
    }

    pub(super) async fn run(&mut self, nights: usize) -> Vec<(u32, u32)> {
        let mut results = Vec::new();
        for _ in 0..nights {
            let Scheduled { backup, pruned } = self.night().await.unwrap();
            results.push((backup.number, pruned.unwrap().kept));
        }
        results
    }

    /// Checks that every manifest restores, and that they are those of the last nights. Returns their number.
    pub(super) async fn restorable(&self) -> usize {
        let mut restored = Vec::new();
        for path in self.files.contents().keys().filter_map(|path| path.strip_suffix("/manifest.json")) {
            let ((chain, number), target) = (path.split_once('/').unwrap(), MemoryCluster::new(2));
            let options = RestoreOptions { backup: number.parse().ok(), ..everything() };
            restore(&target, &self.destination.join(chain), &options).await.unwrap();
            restored.push(target.data());
        }
        assert!(restored.iter().all(|data| self.nights.contains(data)));
        restored.iter().rev().zip(self.nights.iter().rev()).take_while(|(found, saved)| found == saved).count()
    }

    pub(super) fn lose_a_data_file(&self, directory: &str) {
        let is_victim = |path: &String| path.starts_with(directory) && path.ends_with(".data");
        let path = self.files.contents().into_keys().find(is_victim).unwrap();
        self.files.state().files.remove(&path);
    }

    pub(super) fn chains(&self) -> Vec<u32> {
        let number = |path: &String| names::chain_number_of(path.split_once('/')?.0);
        BTreeSet::from_iter(self.files.state().files.keys().filter_map(number)).into_iter().collect()
    }

    /// A chain's files, by their paths after its name.
    pub(super) fn files_of(&self, chain: u32) -> BTreeMap<String, Bytes> {
        let name = names::chain(chain);
        let inside = |(path, bytes): (&String, &Bytes)| Some((path.strip_prefix(&name)?.to_owned(), bytes.clone()));
        self.files.state().files.iter().filter_map(inside).collect()
    }

    pub(super) fn replace_chain(&self, chain: u32, files: &BTreeMap<String, Bytes>) {
        let (name, mut state) = (names::chain(chain), self.files.state());
        state.files.retain(|path, _| !path.starts_with(&name));
        state.files.extend(files.iter().map(|(path, bytes)| (format!("{name}{path}"), bytes.clone())));
    }

    /// What the last run has told the cluster's health.
    pub(super) fn problems(&self) -> String {
        self.source.state().pruning_record.escape_ascii().to_string()
    }

    pub(super) fn has(&self, directory: &str) -> bool {
        self.files.contents().keys().any(|path| path.starts_with(directory))
    }
}
