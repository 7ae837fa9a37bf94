//! Every MVCC commit record that any store has applied, including those that GC has deleted since.
//!
//! Owner: the KV disks of a run, which report each batch. A store applies only committed Raft entries, so the log is
//! the true history unless a majority of a region's replicas is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use storage::mvcc::{Key, Write, WriteKind, split_versioned};
use storage::{Cf, Durability, Modify, Reader, WriteBatch};

use crate::sim::disk::{DiskInterceptor, SimDisk};

/// A put or a delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) start_ts: u64,
    pub(crate) value: Option<Bytes>,
}

/// The contents of a [`CommitLog`]. Keys are encoded like region boundaries.
#[derive(Default)]
pub(crate) struct Commits {
    /// By key and commit timestamp.
    versions: BTreeMap<Bytes, BTreeMap<u64, Version>>,
    /// The commit timestamps of each start timestamp.
    pub(crate) commit_ts: BTreeMap<u64, BTreeSet<u64>>,
    /// The long values that some store can no longer read.
    pub(crate) unreadable: BTreeMap<Bytes, Bytes>,
}

impl Commits {
    /// The versions of a key with their commit timestamps, oldest first.
    pub(crate) fn versions(&self, key: &Bytes) -> impl DoubleEndedIterator<Item = (u64, &Version)> + use<'_> {
        self.versions.get(key).into_iter().flatten().map(|(commit_ts, version)| (*commit_ts, version))
    }

    /// What a read at `ts` must return.
    pub(crate) fn value_at(&self, key: &Bytes, ts: u64) -> Option<Bytes> {
        self.versions.get(key)?.range(..=ts).next_back()?.1.value.clone()
    }

    fn long_value(&self, key: &Bytes, batch: &[Modify], engine: &impl Reader) -> Option<Bytes> {
        let in_batch = puts(batch, Cf::Default).rfind(|(written, _)| *written == key).map(|(_, value)| value.clone());
        in_batch.or_else(|| engine.get(Cf::Default, key).unwrap_or_else(|_| self.unreadable.get(key).cloned()))
    }
}

/// Clones share the log.
#[derive(Clone, Default)]
pub(crate) struct CommitLog(Arc<Mutex<Commits>>);

impl CommitLog {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Commits> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the commits of a batch that is about to be written to `engine`.
    pub(crate) fn record(&self, batch: &[Modify], engine: &impl Reader) {
        for (stored_key, record) in puts(batch, Cf::Write) {
            let (key, commit_ts) = split_versioned(stored_key).expect("invariant: a commit record has a timestamp");
            let (key, write) = (Key::from_encoded(key), Write::parse(record).expect("invariant: stores write records"));
            let (mut commits, start_ts) = (self.lock(), write.start_ts);
            if write.kind() != WriteKind::Rollback {
                commits.commit_ts.entry(start_ts).or_default().insert(commit_ts);
            }
            let value = match write.kind() {
                WriteKind::Put => write.short_value.or_else(|| commits.long_value(&key.at(start_ts), batch, engine)),
                WriteKind::Delete => None,
                WriteKind::Lock | WriteKind::Rollback => continue,
            };
            let versions = commits.versions.entry(key.encoded().clone()).or_default();
            versions.entry(commit_ts).or_insert(Version { start_ts, value });
        }
    }
}

fn puts(batch: &[Modify], wanted: Cf) -> impl DoubleEndedIterator<Item = (&Bytes, &Bytes)> {
    batch.iter().filter_map(move |op| match op {
        Modify::Put { cf, key, value } if *cf == wanted => Some((key, value)),
        _ => None,
    })
}

impl DiskInterceptor for CommitLog {
    fn write(&self, disk: &SimDisk, batch: WriteBatch, durability: Durability) -> storage::Result<()> {
        self.record(batch.ops(), disk.engine());
        disk.write_directly(batch, durability)
    }
}
