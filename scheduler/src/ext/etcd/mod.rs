//! The etcd-compatible API: keys with revisions, leases and watches. SQL layers use it to elect owners and to announce
//! schema changes.
//!
//! Revisions, versions and errors are etcd's, so that its clients work unchanged. It is a state machine of its own,
//! which shares only the engine with the rest of the scheduler.
//!
//! - `history.rs`: the keys with their versions, all of them in memory;
//! - `versions.rs`: how they are stored;
//! - `transaction.rs`: what a request reads and changes;
//! - `leases.rs`, `watch.rs`: leases and watches;
//! - `backlog.rs`: compacted changes that running watches may not have read yet;
//! - `serializable.rs`: serializable reads on any member;
//! - `usage.rs`: when a quota is full.
//!
//! A change is made in memory, written, and then sealed as a revision; a failed write undoes it. Automatic compaction
//! keeps memory and disk usage near the quota. The cluster's own keys have a separate limit, so that backups and
//! restores work when applications have exhausted theirs.

mod backlog;
mod history;
mod leases;
mod refusal;
mod serializable;
mod transaction;
mod usage;
mod versions;
mod watch;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, KeyValue, LeaseGrantRequest,
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, TxnRequest,
    TxnResponse, WatchCreateRequest,
};
use storage::{Cf, Durability, Engine, WriteBatch};

use self::backlog::Backlog;
use self::history::{History, Version};
use self::leases::{Grant, Leases};
use self::transaction::{Transaction, header};
use self::versions::VersionWriter;
use crate::state::Result;
use crate::state::records::{ETCD_COMPACTED, ETCD_LEASES, Records, key_of, put_message};

pub use self::refusal::Refusal;
pub use self::serializable::SerializableReader;
pub(crate) use self::usage::{MAX_QUOTA_MIB, Usage};
pub use self::watch::{News, Watch};
#[cfg(feature = "shell")]
pub(crate) use self::{
    history::{Keys, keys},
    leases::Deadlines,
};

/// Most bytes of a request.
pub const MAX_REQUEST_BYTES: usize = 3 << 19;
/// The default quota of the applications' current keys. Old versions may take half of this, whatever the quota.
pub const MAX_BYTES: usize = 64 << 20;
/// The memory limit of the reserved keys: 1 KiB for each of 65,536 keyspaces, which holds its three records.
const MAX_RESERVED_BYTES: usize = 65_536 << 10;
/// The prefix of the reserved keys in which stores list the ranges that they delete. `v1` or a keyspace's id follows.
pub(crate) const DELETED_RANGES_PREFIX: &str = "/tinykv/range-deletion/ranges/";
/// Their own memory limit. Stores can do without them, so they must not displace the other reserved keys.
const MAX_DELETED_RANGES_BYTES: usize = 16 << 20;
/// The longest time to live of a lease, in seconds.
pub const MAX_TTL: i64 = 9_000_000_000;
/// The shortest TTL. A shorter request is raised to it.
const MIN_TTL: i64 = 2;
const MAX_LEASES: usize = 100_000;
/// The revisions that automatic compaction keeps, unless they are large.
const KEPT_REVISIONS: i64 = 10_000;
/// Those that it keeps when many revisions fill the memory, as those of range deletions can. Paged reads need them.
const RECENT_REVISIONS: i64 = 512;

/// The keys and leases. Times are milliseconds of a monotonic clock.
pub struct Etcd<E> {
    records: Records<E>,
    writer: VersionWriter<E>,
    history: History,
    backlog: Backlog,
    leases: Leases,
    /// The memory limit of a response.
    largest_answer: usize,
    /// The memory limit of the applications' current keys.
    quota: usize,
}

impl<E: Engine> Etcd<E> {
    /// Loads the state. Every lease gets its full TTL again.
    ///
    /// # Errors
    /// A disk that fails, or whose records cannot be read.
    pub fn open(engine: E, now_ms: u64) -> Result<Self> {
        let records = Records::new(engine.clone());
        let compacted = records.load_u64(ETCD_COMPACTED)?.unwrap_or(0) as i64;
        let history = History::load(versions::load_from(&engine, 0)?, compacted);
        let mut leases = Leases::default();
        records.load_all(ETCD_LEASES)?.into_iter().for_each(|grant| leases.add(grant, now_ms));
        for kv in history.range(history::keys(&Bytes::new(), &Bytes::from_static(&[0])), i64::MAX) {
            leases.follow(None, kv);
        }
        Ok(Self {
            records,
            writer: VersionWriter::new(engine),
            history,
            backlog: Backlog::new(compacted),
            leases,
            largest_answer: usize::MAX,
            quota: MAX_BYTES,
        })
    }

    /// Sets the memory limit of a response. A request that needs more is rejected.
    pub fn limit_answers(&mut self, bytes: usize) {
        self.largest_answer = bytes;
    }

    /// Sets the quota. If the keys exceed it, they stay, and only writes that add to their size are rejected.
    #[cfg(feature = "shell")]
    pub(crate) fn with_quota(self, quota: usize) -> Self {
        Self { quota, ..self }
    }

    #[cfg(test)]
    pub(crate) fn with_piece_bytes(mut self, bytes: usize) -> Self {
        self.writer.piece_bytes = bytes;
        self
    }

    #[cfg(feature = "shell")]
    pub(crate) fn usage(&self) -> Usage {
        self.history.sizes().usage(self.quota)
    }

    /// The newest revision; it only grows.
    pub fn revision(&self) -> i64 {
        self.history.revision()
    }

    /// The memory used by the keys and their old versions.
    pub fn bytes(&self) -> (usize, usize) {
        let sizes = self.history.sizes();
        (sizes.live + sizes.reserved + sizes.deleted_ranges, sizes.past)
    }

    /// Reads keys.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse> {
        Ok(transaction::range(&self.history, request, &mut self.largest_answer.clone())?)
    }

    /// The current keys that have this prefix, regardless of the memory limit of responses.
    #[cfg(feature = "shell")]
    pub(crate) fn keys_with_prefix(
        &self,
        prefix: &'static str,
    ) -> impl Iterator<Item = &proto::etcdserverpb::KeyValue> {
        let onwards = history::keys(&prefix.into(), &Bytes::from_static(&[0]));
        self.history.range(onwards, i64::MAX).take_while(move |kv| kv.key.starts_with(prefix.as_bytes()))
    }

    /// Writes a key. Durable when it returns, as every change here.
    pub fn put(&mut self, request: &PutRequest) -> Result<PutResponse> {
        self.change(request.encoded_len(), |transaction| transaction.put(request))
    }

    /// Deletes keys.
    pub fn delete_range(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        self.change(request.encoded_len(), |transaction| transaction.delete_range(request))
    }

    /// Runs a transaction: its comparisons select a branch, which takes effect in one revision.
    pub fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse> {
        transaction::check_comparisons(request)?;
        transaction::check(request)?;
        self.change(request.encoded_len(), |transaction| transaction.txn(request))
    }

    /// Makes older revisions unreadable, and frees what only they had.
    pub fn compact(&mut self, request: &CompactionRequest) -> Result<CompactionResponse> {
        if request.revision > self.revision() {
            return Err(Refusal::FutureRevision.into());
        }
        if request.revision <= self.history.compacted() {
            return Err(Refusal::Compacted.into());
        }
        self.compact_to(request.revision)?;
        Ok(CompactionResponse { header: header(self.revision()) })
    }

    fn change<R>(
        &mut self,
        request_bytes: usize,
        run: impl FnOnce(&mut Transaction<'_>) -> std::result::Result<R, Refusal>,
    ) -> Result<R> {
        if request_bytes > MAX_REQUEST_BYTES {
            return Err(Refusal::TooLarge.into());
        }
        self.forget_old_revisions()?;
        self.change_with(WriteBatch::new(), run)
    }

    /// Changes keys, together with other records. With an error nothing has changed.
    fn change_with<R>(
        &mut self,
        batch: WriteBatch,
        run: impl FnOnce(&mut Transaction<'_>) -> std::result::Result<R, Refusal>,
    ) -> Result<R> {
        let outcome =
            run(&mut Transaction { history: &mut self.history, leases: &self.leases, room: self.largest_answer });
        let outcome = outcome.map_err(Into::into).and_then(|answer| self.seal(batch).map(|()| answer));
        if outcome.is_err() {
            self.history.undo();
        }
        outcome
    }

    /// Makes the open changes durable.
    fn seal(&mut self, batch: WriteBatch) -> Result<()> {
        if self.history.has_outgrown(|sizes| sizes.live, self.quota)
            || self.history.has_outgrown(|sizes| sizes.reserved, MAX_RESERVED_BYTES)
            || self.history.has_outgrown(|sizes| sizes.deleted_ranges, MAX_DELETED_RANGES_BYTES)
        {
            return Err(Refusal::NoSpace.into());
        }
        self.writer.write(&Vec::from_iter(self.history.open_changes().map(|(version, _)| version)), batch)?;
        for (version, before) in self.history.open_changes() {
            self.leases.follow(before, &version.kv);
        }
        self.history.seal();
        Ok(())
    }

    /// Compacts when the history has grown long, or takes much memory.
    fn forget_old_revisions(&mut self) -> Result<()> {
        let (revision, compacted) = (self.revision(), self.history.compacted());
        if self.history.sizes().past > MAX_BYTES / 2 {
            // If the kept revisions are the large ones, the next call removes them too.
            let kept = if revision - compacted > 2 * RECENT_REVISIONS { RECENT_REVISIONS } else { 0 };
            return self.compact_to(revision - kept);
        }
        if revision - compacted > 2 * KEPT_REVISIONS {
            return self.compact_to(revision - KEPT_REVISIONS);
        }
        Ok(())
    }

    /// Deletes each key's older versions first, so an interruption only leaves work for the next compaction.
    fn compact_to(&mut self, revision: i64) -> Result<()> {
        let obsolete = self.history.obsolete(revision);
        let mut pieces = obsolete.chunks(self.writer.deletions_per_piece());
        let first = pieces.next().unwrap_or_default();
        self.writer.compact(revision, first)?;
        let all = history::keys(&Bytes::new(), &Bytes::from_static(&[0]));
        self.backlog.save(self.history.events(&all, self.history.compacted(), usize::MAX).0, revision);
        self.history.compact(revision, first);
        for piece in pieces {
            self.writer.compact(revision, piece)?;
            self.history.compact(revision, piece);
        }
        Ok(())
    }

    /// Starts a watch. Later compactions do not cancel it as long as it keeps up.
    pub fn watch(&self, request: &WatchCreateRequest) -> Watch {
        Watch::start(request, &self.history)
    }

    /// The events that a watch has not received yet.
    pub fn news(&self, watch: &mut Watch) -> News {
        watch.news(&self.history, &self.backlog)
    }

    /// The keys that the newest revision has changed.
    #[cfg(feature = "shell")]
    pub(crate) fn last_changed_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.history.last_changed_keys()
    }

    /// Grants a lease. The caller chooses an unused id.
    pub fn grant(&mut self, request: &LeaseGrantRequest, now_ms: u64) -> Result<LeaseGrantResponse> {
        let (id, ttl) = (request.id, request.ttl.max(MIN_TTL));
        match id {
            0 => return Err(Refusal::LeaseNotFound.into()),
            _ if ttl > MAX_TTL => return Err(Refusal::TtlTooLarge.into()),
            _ if self.leases.get(id).is_some() => return Err(Refusal::LeaseExists.into()),
            _ if self.leases.ids().len() >= MAX_LEASES => return Err(Refusal::TooManyLeases.into()),
            _ => {}
        }
        let (grant, mut batch) = (Grant { id, ttl }, WriteBatch::new());
        put_message(&mut batch, lease_key(id), &grant);
        self.records.commit(batch, Durability::Sync)?;
        self.leases.add(grant, now_ms);
        Ok(LeaseGrantResponse { header: header(self.revision()), id, ttl, ..LeaseGrantResponse::default() })
    }

    /// Ends a lease, and deletes its keys.
    pub fn revoke(&mut self, id: i64) -> Result<LeaseRevokeResponse> {
        let lease = self.leases.get(id).ok_or(Refusal::LeaseNotFound)?;
        let (keys, mut batch) = (lease.keys.clone(), WriteBatch::new());
        batch.delete(Cf::Default, lease_key(id));
        self.change_with(batch, |transaction| {
            keys.into_iter().for_each(|key| transaction.history.delete(key));
            Ok(())
        })?;
        self.leases.remove(id);
        Ok(LeaseRevokeResponse { header: header(self.revision()) })
    }

    /// The expired leases, each of which needs a call of [`Etcd::expire`].
    pub fn overdue(&self, now_ms: u64) -> Vec<i64> {
        self.leases.deadlines.overdue(now_ms)
    }

    /// Revokes an expired lease, unless it was renewed after [`Etcd::overdue`] listed it.
    pub fn expire(&mut self, id: i64, now_ms: u64) -> Result<()> {
        if self.leases.deadlines.begin_expiry(id, now_ms) {
            self.revoke(id).inspect_err(|_| self.leases.deadlines.cancel_expiry(id))?;
        }
        Ok(())
    }

    #[cfg(feature = "shell")]
    pub(crate) fn deadlines(&self) -> Deadlines {
        self.leases.deadlines.clone()
    }

    /// Renews a lease. A TTL of 0 in the response means that it does not exist.
    pub fn keep_alive(&mut self, id: i64, now_ms: u64) -> LeaseKeepAliveResponse {
        let ttl = self.leases.deadlines.renew(id, now_ms).unwrap_or(0);
        LeaseKeepAliveResponse { header: header(self.revision()), id, ttl }
    }

    /// How long a lease still has, and its keys.
    pub fn time_to_live(&self, request: &LeaseTimeToLiveRequest, now_ms: u64) -> LeaseTimeToLiveResponse {
        let (header, id) = (header(self.revision()), request.id);
        let Some(lease) = self.leases.get(id) else {
            return LeaseTimeToLiveResponse { header, id, ttl: -1, ..LeaseTimeToLiveResponse::default() };
        };
        let ttl = (self.leases.deadlines.remaining_ms(id, now_ms) / 1000) as i64;
        let keys = if request.keys { lease.keys.iter().cloned().collect() } else { Vec::new() };
        LeaseTimeToLiveResponse { header, id, ttl, granted_ttl: lease.ttl, keys }
    }

    /// All leases.
    pub fn leases(&self) -> LeaseLeasesResponse {
        let leases = self.leases.ids().map(|id| LeaseStatus { id }).collect();
        LeaseLeasesResponse { header: header(self.revision()), leases }
    }
}

/// The newest revision on a disk. A member that does not lead knows it from there.
///
/// # Errors
/// As [`Etcd::open`].
pub fn newest_revision<E: Engine>(engine: E) -> Result<i64> {
    Ok(versions::load_newest(&engine.snapshot())?.map_or(1, |version| version.kv.mod_revision))
}

/// Adds the first keys to the state of a new scheduler, as one revision.
pub(super) fn put_initial(batch: &mut WriteBatch, pairs: impl IntoIterator<Item = (Bytes, Bytes)>) {
    for ((key, value), place) in pairs.into_iter().zip(0..) {
        // As in etcd, the empty store has revision 1.
        let kv = KeyValue { key, value, create_revision: 2, mod_revision: 2, version: 1, lease: 0 };
        versions::put_versions(batch, &[&Version { kv, place }]);
    }
}

fn lease_key(id: i64) -> Bytes {
    key_of(ETCD_LEASES, id as u64)
}

#[cfg(test)]
mod tests;
