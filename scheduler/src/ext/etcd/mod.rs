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
//! - `commits.rs`: how concurrent writes share log entries;
//! - `compaction.rs`: which old versions stay;
//! - `serializable.rs`: serializable reads on any member;
//! - `usage.rs`: when a quota is full.
//!
//! A change is made in memory and sealed as a revision. Reads and watches see it once it is committed. The cluster's own
//! keys have a separate limit, so that backups and restores work when applications have exhausted their quota.

mod commits;
mod compaction;
mod history;
mod leases;
mod refusal;
mod serializable;
mod transaction;
mod usage;
mod versions;
mod watch;

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest,
};
use storage::{Cf, Engine, WriteBatch};

use self::commits::Effect;
use self::history::{History, Version};
use self::leases::{Grant, Leases};
use self::transaction::{Transaction, header};
use self::versions::VersionWriter;
use crate::state::Result;
use crate::state::records::{ETCD_COMPACTED, ETCD_LEASES, Records, key_of, put_message};

#[cfg(any(feature = "shell", test))]
pub(crate) use self::commits::{Log, Receipt};
pub use self::refusal::Refusal;
pub use self::serializable::SerializableReader;
pub(crate) use self::usage::{MAX_QUOTA_MIB, Usage};
pub use self::watch::{News, Watch};
#[cfg(feature = "shell")]
pub(crate) use self::{
    history::{Keys, keys},
    leases::Deadlines,
    transaction::only_reads,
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

/// The keys and leases. Times are milliseconds of a monotonic clock.
pub struct Etcd<E> {
    writer: VersionWriter<E>,
    history: History,
    compaction: compaction::Progress,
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
        for grant in records.load_all::<Grant>(ETCD_LEASES)? {
            leases.add(grant.id, 0);
            leases.deadlines.start(grant, now_ms);
        }
        for kv in history.range(history::keys(&Bytes::new(), &Bytes::from_static(&[0])), i64::MAX) {
            leases.follow(None, kv);
        }
        Ok(Self {
            writer: VersionWriter::new(engine),
            history,
            compaction: compaction::Progress::new(compacted),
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
    #[cfg(any(feature = "shell", test))]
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

    /// The newest committed revision; it only grows.
    pub fn revision(&self) -> i64 {
        self.history.committed()
    }

    /// The memory used by the keys, and by their old versions that are not compacted.
    pub fn bytes(&self) -> (usize, usize) {
        let sizes = self.history.sizes();
        (sizes.live + sizes.reserved + sizes.deleted_ranges, self.history.past_bytes_from(self.history.compacted()))
    }

    /// Reads keys.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse> {
        Ok(transaction::range(&self.history, self.revision(), request, &mut self.largest_answer.clone())?)
    }

    /// The current keys that have this prefix, regardless of the memory limit of responses.
    #[cfg(feature = "shell")]
    pub(crate) fn keys_with_prefix(
        &self,
        prefix: &'static str,
    ) -> impl Iterator<Item = &proto::etcdserverpb::KeyValue> {
        let onwards = history::keys(&prefix.into(), &Bytes::from_static(&[0]));
        self.history.range(onwards, self.revision()).take_while(move |kv| kv.key.starts_with(prefix.as_bytes()))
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
        if transaction::only_reads(request) {
            check_size(request.encoded_len())?;
            return Ok(self.transaction(self.revision()).txn(request)?);
        }
        self.change(request.encoded_len(), |transaction| transaction.txn(request))
    }

    fn transaction(&mut self, base: i64) -> Transaction<'_> {
        Transaction { history: &mut self.history, leases: &self.leases, base, room: self.largest_answer }
    }

    fn change<R>(
        &mut self,
        request_bytes: usize,
        run: impl FnOnce(&mut Transaction<'_>) -> std::result::Result<R, Refusal>,
    ) -> Result<R> {
        check_size(request_bytes)?;
        self.trim_history()?;
        self.change_with(WriteBatch::new(), run)
    }

    /// Changes keys, together with other records. With an error nothing has changed.
    fn change_with<R>(
        &mut self,
        batch: WriteBatch,
        run: impl FnOnce(&mut Transaction<'_>) -> std::result::Result<R, Refusal>,
    ) -> Result<R> {
        let outcome = run(&mut self.transaction(self.history.sealed()));
        let outcome = outcome.map_err(Into::into).and_then(|answer| self.seal(batch).map(|()| answer));
        if outcome.is_err() {
            self.history.undo();
        }
        outcome
    }

    /// Writes the open changes.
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
        if self.history.has_open_changes() {
            self.history.seal();
            self.once_committed(Effect::Revision(self.history.sealed()));
        }
        Ok(())
    }

    /// Reveals an effect of the last write when that is durable.
    fn once_committed(&mut self, effect: Effect) {
        match &mut self.writer.commits {
            Some(commits) => commits.add_effect(effect),
            None => self.reveal(effect, 0),
        }
    }

    fn reveal(&mut self, effect: Effect, now_ms: u64) {
        match effect {
            Effect::Revision(revision) => self.history.commit(revision),
            Effect::Compaction(revision) => self.history.compact(revision),
            // Clients count the TTL from the response.
            Effect::Grant(grant, requested_ms) => self.leases.deadlines.start(grant, requested_ms.max(now_ms)),
            Effect::Revocation(id) => self.leases.deadlines.remove(id),
        }
    }

    /// Starts a watch. Later compactions do not cancel it as long as it keeps up.
    pub fn watch(&self, request: &WatchCreateRequest) -> Watch {
        // As in etcd, a client's compaction takes the previous versions of its revision. Kubernetes' tests expect that.
        Watch::start(request, &self.history, self.compaction.requested.filter(|it| *it == self.history.compacted()))
    }

    /// The events that a watch has not received yet.
    pub fn news(&self, watch: &mut Watch) -> News {
        self.news_up_to(watch, self.revision())
    }

    /// [`Etcd::news`] without the events after `revision`.
    pub(crate) fn news_up_to(&self, watch: &mut Watch, revision: i64) -> News {
        watch.news(&self.history, revision.min(self.revision()))
    }

    /// The keys that the committed revisions from `first` on have changed. `None` if some are forgotten.
    #[cfg(feature = "shell")]
    pub(crate) fn changed_keys(&self, first: i64) -> Option<impl ExactSizeIterator<Item = &Bytes>> {
        let is_known = (self.history.first()..=self.revision()).contains(&first);
        is_known.then(|| self.history.changed_keys(first..self.revision() + 1))
    }

    /// Grants a lease. The caller chooses an unused id.
    pub fn grant(&mut self, request: &LeaseGrantRequest, now_ms: u64) -> Result<LeaseGrantResponse> {
        let (id, ttl) = (request.id, request.ttl.max(MIN_TTL));
        match id {
            0 => return Err(Refusal::LeaseNotFound.into()),
            _ if ttl > MAX_TTL => return Err(Refusal::TtlTooLarge.into()),
            _ if self.leases.get(id).is_some() => return Err(Refusal::LeaseExists.into()),
            _ if self.leases.len() >= MAX_LEASES => return Err(Refusal::TooManyLeases.into()),
            _ => {}
        }
        let (grant, mut batch) = (Grant { id, ttl }, WriteBatch::new());
        put_message(&mut batch, lease_key(id), &grant);
        self.writer.write(&[], batch)?;
        self.leases.add(id, self.writer.commits.as_ref().map_or(0, |commits| commits.last()));
        self.once_committed(Effect::Grant(grant, now_ms));
        Ok(LeaseGrantResponse { header: header(self.history.sealed()), id, ttl, ..LeaseGrantResponse::default() })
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
        self.once_committed(Effect::Revocation(id));
        Ok(LeaseRevokeResponse { header: header(self.history.sealed()) })
    }

    /// The expired leases, each of which needs a call of [`Etcd::expire`].
    pub fn overdue(&self, now_ms: u64) -> Vec<i64> {
        self.leases.deadlines.overdue(now_ms)
    }

    /// Revokes an expired lease, unless it was renewed after [`Etcd::overdue`] listed it.
    pub fn expire(&mut self, id: i64, now_ms: u64) -> Result<()> {
        // Otherwise the deadline belongs to a lease whose revocation is being committed.
        let is_applied = |ticket| self.writer.commits.as_ref().is_none_or(|commits| commits.is_applied(ticket));
        let is_current = self.leases.get(id).is_some_and(|lease| is_applied(lease.granted_by));
        if is_current && self.leases.deadlines.begin_expiry(id, now_ms) {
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
        let Some((ttl, granted_ttl)) = self.leases.deadlines.time_to_live(id, now_ms) else {
            return LeaseTimeToLiveResponse { header, id, ttl: -1, ..LeaseTimeToLiveResponse::default() };
        };
        let keys = if request.keys { self.committed_keys_of(id) } else { Vec::new() };
        LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }
    }

    fn committed_keys_of(&self, id: i64) -> Vec<Bytes> {
        let uncommitted = self.history.changed_keys(self.revision() + 1..i64::MAX);
        let candidates = self.leases.get(id).into_iter().flat_map(|lease| &lease.keys).chain(uncommitted);
        let has_lease = |key: &&Bytes| self.history.get(key, self.revision()).is_some_and(|kv| kv.lease == id);
        BTreeSet::from_iter(candidates.filter(has_lease)).into_iter().cloned().collect()
    }

    /// All leases.
    pub fn leases(&self) -> LeaseLeasesResponse {
        let leases = self.leases.deadlines.ids().into_iter().map(|id| LeaseStatus { id }).collect();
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

fn check_size(request_bytes: usize) -> Result<()> {
    if request_bytes > MAX_REQUEST_BYTES { Err(Refusal::TooLarge.into()) } else { Ok(()) }
}

fn lease_key(id: i64) -> Bytes {
    key_of(ETCD_LEASES, id as u64)
}

#[cfg(test)]
mod tests;
