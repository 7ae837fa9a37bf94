//! What a member keeps on disk: its log and what belongs to it, in column family `raft`, beside the state in column family `default`.
//!
//! | key | value |
//! |---|---|
//! | `identity` | [`Identity`]; written once |
//! | `ballot` | term, vote and commit index |
//! | `entry/` + index | `eraftpb.Entry` |
//! | `truncated` | index and term of the last entry that is gone |
//! | `applied` | index up to which the state has the entries, and the voters and learners there |
//! | `acknowledged` | [`Acknowledged`]: how far each member's log is known to have reached |
//!
//! Both column families are written in one step ([`Update`]), so the state and the applied index are never apart, and a crash takes the newest
//! writes of both alike.
//!
//! Raft reads the log while an update is being written, so no read may depend on whether the engine shows it yet.

use std::ops::RangeInclusive;
use std::sync::OnceLock;

use bytes::Bytes;
use prost::Message;
use proto::pdpb;
use raft_core::eraftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};
use raft_core::{Error, RaftState, Storage, entry_size};
use storage::{Cf, Cursor, Durability, Engine, Reader, WriteBatch};

use super::lazy_batch::LazyBatch;
use super::outdated::Acknowledged;
use super::settings::{KEPT_ENTRIES, MAX_LOG_BYTES, MAX_NEEDED_LOG_BYTES};
use super::snapshots::{SnapshotBuilder, StateImage};
use super::terms::Terms;
use crate::state::records::{CLUSTER_ID, MEMBERS, key_of, put_message};
use crate::state::{self, Cluster, Options};

const IDENTITY: &[u8] = b"identity";
const HARD_STATE: &[u8] = b"ballot";
const TRUNCATED: &[u8] = b"truncated";
pub(crate) const APPLIED: &[u8] = b"applied";
pub(super) const ACKNOWLEDGED: &[u8] = b"acknowledged";
const ENTRIES: &[u8] = b"entry/";
/// The log of a founder begins behind this index and term: what a newcomer has to know of the time before comes with a snapshot.
const BEGINNING: u64 = 1;

/// Who the member on this disk is.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Identity {
    /// The cluster.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The member; never 0, and never used again by a member with another disk.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
}

#[cfg(all(feature = "shell", feature = "rocksdb"))]
impl Identity {
    /// Whether this value of the key [`APPLIED`] names no other voter or learner.
    pub(crate) fn is_alone_in(&self, applied: &[u8]) -> bool {
        let alone = ConfState { voters: vec![self.member_id], ..ConfState::default() };
        Applied::decode(applied).is_ok_and(|applied| applied.members == Some(alone))
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Applied {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(message, optional, tag = "2")]
    members: Option<ConfState>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Truncated {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
}

/// Who is on this disk; `None` if it belongs to no group yet.
pub fn identity<E: Engine>(engine: &E) -> storage::Result<Option<Identity>> {
    load(engine, IDENTITY)
}

/// Is there a scheduler's state already, of one that was alone?
pub fn has_state<E: Engine>(engine: &E) -> storage::Result<bool> {
    Ok(engine.get(Cf::Default, CLUSTER_ID)?.is_some())
}

/// Founds a group of one member, on the state that is there, or on that of a new cluster. The member's id must be a new one: what others still send to
/// one of before is not for this one.
///
/// # Errors
/// Those of [`Cluster::open`].
pub fn found<E: Engine>(engine: &E, options: Options, member: pdpb::Member) -> state::Result<Identity> {
    let cluster_id = Cluster::open(engine.clone(), options)?.cluster_id();
    let identity = Identity { cluster_id, member_id: member.member_id };
    let members = ConfState { voters: vec![identity.member_id], ..ConfState::default() };
    let mut batch = WriteBatch::new();
    put(&mut batch, IDENTITY, &identity);
    put(&mut batch, HARD_STATE, &HardState { term: BEGINNING, vote: 0, commit: BEGINNING });
    put(&mut batch, TRUNCATED, &Truncated { index: BEGINNING, term: BEGINNING });
    put(&mut batch, APPLIED, &Applied { index: BEGINNING, members: Some(members) });
    put_message(&mut batch, key_of(MEMBERS, identity.member_id), &member);
    engine.write(batch, Durability::Sync)?;
    Ok(identity)
}

/// Notes who this is, on the empty disk of a member that joins a group.
pub fn join<E: Engine>(engine: &E, identity: Identity) -> storage::Result<()> {
    let mut batch = WriteBatch::new();
    put(&mut batch, IDENTITY, &identity);
    engine.write(batch, Durability::Sync)
}

/// Where the log stands: what is in memory of it.
#[derive(Clone, Debug, Default)]
struct Standing {
    hard_state: HardState,
    truncated: Truncated,
    last: u64,
    terms: Terms,
    /// Of the entries, roughly: those from before a start are not counted.
    bytes: u64,
    applied: u64,
    members: ConfState,
}

/// See the module's documentation.
pub(super) struct Log<E> {
    engine: E,
    now: Standing,
    /// The first corruption that a read has found.
    corruption: OnceLock<storage::Error>,
    pub(super) snapshots: SnapshotBuilder,
}

/// Writes that belong together, and where the log stands behind them.
pub(super) struct Update {
    batch: LazyBatch,
    next: Standing,
}

impl<E: Engine> Log<E> {
    pub(super) fn open(engine: E) -> storage::Result<Self> {
        let truncated: Truncated = load(&engine, TRUNCATED)?.unwrap_or_default();
        let applied: Applied = load(&engine, APPLIED)?.unwrap_or_default();
        let mut newest = engine.cursor(Cf::Raft, Some(ENTRIES), Some(&end_of_entries()))?;
        newest.seek_to_last();
        let (mut last, mut terms) = (truncated.index, Terms::default());
        if newest.valid() {
            let entry: Entry = decode(newest.key(), newest.value())?;
            terms.append(&entry);
            last = entry.index;
        }
        newest.status()?;
        drop(newest);
        let now = Standing {
            hard_state: load(&engine, HARD_STATE)?.unwrap_or_default(),
            truncated,
            last,
            terms,
            bytes: 0,
            applied: applied.index,
            members: applied.members.unwrap_or_default(),
        };
        Ok(Self { engine, now, corruption: OnceLock::new(), snapshots: SnapshotBuilder::default() })
    }

    pub(super) fn corruption(&self) -> Option<&storage::Error> {
        self.corruption.get()
    }

    pub(super) fn mark_corrupted(&self, error: &storage::Error) {
        self.corruption.get_or_init(|| error.clone());
    }

    /// Raft only retries a failed read for a follower, so corruption is recorded here.
    fn failed(&self, error: storage::Error) -> Error {
        if matches!(error, storage::Error::Corrupted { .. }) {
            self.mark_corrupted(&error);
        }
        Error::Storage(Box::new(error))
    }

    pub(super) fn engine(&self) -> &E {
        &self.engine
    }

    pub(super) fn applied(&self) -> u64 {
        self.now.applied
    }

    pub(super) fn update(&self) -> Update {
        Update { batch: LazyBatch::default(), next: self.now.clone() }
    }

    /// Records that an update is written.
    pub(super) fn finish(&mut self, update: Update) {
        self.now = update.next;
    }

    /// Makes the update that is written next drop old applied entries, unless a follower needs those after
    /// `needed_after`. They count as compacted from now on.
    pub(super) fn truncate(&mut self, update: &mut Update, needed_after: u64) {
        let (from, applied) = (update.next.truncated.index, self.now.applied);
        let index = match () {
            () if applied <= from => return,
            () if applied >= from + 2 * KEPT_ENTRIES => applied - KEPT_ENTRIES,
            () if update.next.bytes > MAX_LOG_BYTES => from + (applied - from) / 2,
            () => return,
        };
        let index = match needed_after {
            _ if update.next.bytes > MAX_NEEDED_LOG_BYTES => index,
            // Each compaction is a range deletion, so it does not follow a slow follower in small steps.
            needed_after if needed_after < from.midpoint(index) => return,
            needed_after => needed_after.min(index),
        };
        let Ok(term) = self.term(index) else { return };
        update.next.truncated = Truncated { index, term };
        self.now.truncated = update.next.truncated;
        update.next.bytes -= update.next.bytes / (update.next.last - from) * (index - from);
        update.next.terms.forget_before(index);
        put(&mut update.batch, TRUNCATED, &update.next.truncated);
        update.batch.delete_range(Cf::Raft, entry_key(from), entry_key(index + 1));
    }

    fn check(&self, indices: RangeInclusive<u64>) -> raft_core::Result<()> {
        let Standing { truncated, last, .. } = &self.now;
        match () {
            () if *indices.start() <= truncated.index => {
                Err(Error::Compacted { index: *indices.start(), first: truncated.index + 1 })
            }
            () if indices.end() > last => Err(Error::Unavailable { index: *indices.end(), last: *last }),
            () => Ok(()),
        }
    }
}

impl Update {
    /// An empty update that is to be written after this one.
    pub(super) fn successor(&self) -> Self {
        Self { batch: LazyBatch::default(), next: self.next.clone() }
    }

    pub(super) fn batch(&self) -> &LazyBatch {
        &self.batch
    }

    /// Adds a write that reaches the disk and changes nothing.
    pub(super) fn add_probe(&mut self) {
        self.set_hard_state(self.next.hard_state);
    }

    /// Replaces the log and the state by a snapshot.
    pub(super) fn restore(&mut self, snapshot: &Snapshot) -> Result<(), prost::DecodeError> {
        let SnapshotMetadata { conf_state, index, term } = snapshot.metadata.clone().unwrap_or_default();
        self.batch.delete_range(Cf::Default, Bytes::new(), Bytes::new());
        self.batch.add_snapshot(snapshot.data.clone())?;
        self.batch.delete_range(Cf::Raft, ENTRIES, end_of_entries());
        (self.next.truncated, self.next.last) = (Truncated { index, term }, index);
        self.next.terms = Terms::default();
        put(&mut self.batch, TRUNCATED, &self.next.truncated);
        self.next.members = conf_state.unwrap_or_default();
        self.set_applied(index);
        Ok(())
    }

    /// Appends entries, in place of what stands at their indices and behind.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        let Some(last) = entries.last() else { return };
        for entry in entries {
            self.next.bytes += entry_size(entry);
            self.next.terms.append(entry);
            self.batch.put(Cf::Raft, entry_key(entry.index), entry.encode_to_vec());
        }
        if last.index < self.next.last {
            self.batch.delete_range(Cf::Raft, entry_key(last.index + 1), end_of_entries());
        }
        self.next.last = last.index;
    }

    pub(super) fn set_hard_state(&mut self, hard_state: HardState) {
        put(&mut self.batch, HARD_STATE, &hard_state);
        self.next.hard_state = hard_state;
    }

    pub(super) fn set_acknowledged(&mut self, acknowledged: &Acknowledged) {
        put(&mut self.batch, ACKNOWLEDGED, acknowledged);
    }

    pub(super) fn set_members(&mut self, members: ConfState) {
        self.next.members = members;
    }

    /// The state has everything up to `index`; to be called behind [`Update::set_members`].
    pub(super) fn set_applied(&mut self, index: u64) {
        self.next.applied = index;
        put(&mut self.batch, APPLIED, &Applied { index, members: Some(self.next.members.clone()) });
    }

    /// The writes to the state.
    pub(super) fn state(&mut self) -> &mut WriteBatch {
        &mut self.batch
    }

    /// Whether it may change the members or their addresses.
    pub(super) fn changes_members(&self) -> bool {
        let is_member = |key: &Bytes| key.is_empty() || key.starts_with(MEMBERS);
        self.batch.has_encoded_snapshot()
            || self.batch.ops().iter().any(|op| op.cf() == Cf::Default && is_member(op.key()))
    }
}

impl<E: Engine> Storage for Log<E> {
    fn initial_state(&self) -> raft_core::Result<RaftState> {
        Ok(RaftState { hard_state: self.now.hard_state, conf_state: self.now.members.clone() })
    }

    fn entries(&self, low: u64, high: u64, max_size: u64) -> raft_core::Result<Vec<Entry>> {
        if low >= high {
            return Ok(Vec::new());
        }
        self.check(low..=high - 1)?;
        let mut cursor = self
            .engine
            .cursor(Cf::Raft, Some(&entry_key(low)), Some(&entry_key(high)))
            .map_err(|error| self.failed(error))?;
        cursor.seek_to_first();
        let (mut entries, mut size) = (Vec::new(), 0);
        while cursor.valid() {
            let entry: Entry = decode(cursor.key(), cursor.value()).map_err(|error| self.failed(error))?;
            size += entry_size(&entry) as u64;
            if size > max_size && !entries.is_empty() {
                return Ok(entries);
            }
            entries.push(entry);
            cursor.next();
        }
        cursor.status().map_err(|error| self.failed(error))?;
        match entries.len() as u64 == high - low {
            true => Ok(entries),
            false => Err(self.failed(corrupted(ENTRIES, "the log has a gap"))),
        }
    }

    fn term(&self, index: u64) -> raft_core::Result<u64> {
        if index == self.now.truncated.index {
            return Ok(self.now.truncated.term);
        }
        self.check(index..=index)?;
        if let Some(term) = self.now.terms.get(index) {
            return Ok(term);
        }
        let entry: Option<Entry> = load(&self.engine, &entry_key(index)).map_err(|error| self.failed(error))?;
        entry.map(|entry| entry.term).ok_or_else(|| self.failed(corrupted(&entry_key(index), "the entry is missing")))
    }

    fn first_index(&self) -> raft_core::Result<u64> {
        Ok(self.now.truncated.index + 1)
    }

    fn last_index(&self) -> raft_core::Result<u64> {
        Ok(self.now.last)
    }

    fn snapshot(&self, request_index: u64, _: u64) -> raft_core::Result<Snapshot> {
        let image = self.snapshots.take(&self.engine).map_err(|error| self.failed(error))?;
        let StateImage { applied: Applied { index, members }, data } =
            image.ok_or(Error::SnapshotTemporarilyUnavailable)?;
        // During the build, the log may have been compacted, or the recipient may have joined.
        let has_old_members = index < self.now.applied && members.as_ref() != Some(&self.now.members);
        if index < request_index.max(self.now.truncated.index) || has_old_members {
            return Err(Error::SnapshotTemporarilyUnavailable);
        }
        let metadata = SnapshotMetadata { conf_state: members, index, term: self.term(index)? };
        Ok(Snapshot { data, metadata: Some(metadata) })
    }
}

fn entry_key(index: u64) -> Bytes {
    key_of(ENTRIES, index)
}

/// '0' comes right after the '/' in which the prefix ends.
fn end_of_entries() -> Bytes {
    Bytes::from_static(b"entry0")
}

fn put(batch: &mut WriteBatch, key: &'static [u8], message: &impl Message) {
    batch.put(Cf::Raft, key, message.encode_to_vec());
}

pub(super) fn load<M: Message + Default>(engine: &impl Reader, key: &[u8]) -> storage::Result<Option<M>> {
    engine.get(Cf::Raft, key)?.map(|value| decode(key, &value)).transpose()
}

fn decode<M: Message + Default>(key: &[u8], value: &[u8]) -> storage::Result<M> {
    M::decode(value).map_err(|error| corrupted(key, &error.to_string()))
}

fn corrupted(key: &[u8], reason: &str) -> storage::Error {
    storage::Error::Corrupted { message: format!("scheduler log, {}: {reason}", key.escape_ascii()) }
}
