//! Leader leases, under which any thread reads a region without a mailbox, a lock or a quorum.
//!
//! A follower that receives a leader's message withholds its vote for an election timeout. So once a quorum has
//! responded, no other leader can be elected until that long after the request was *sent*. The peer opens, extends and
//! ends the lease (`holder.rs`).
//!
//! A read finds the lease, takes the engine snapshot, and only then checks the time. A lease that is valid then was
//! valid at the snapshot. In the other order, the thread could pause after the check, and read data that a new leader
//! has overwritten.
//!
//! Reads that arrive together share a snapshot ([`View`]). They use only leases that were opened before it, because
//! another leader may have written between the snapshot and a later lease.
//!
//! Invariants:
//!
//! - S-LEASE: while a lease is valid, the region has no leader of a later term.
//! - S-READ-REGION: a lease ends before a proposal that changes its region leaves the peer. So every snapshot under it
//!   has the lease's region.
//! - A lease ends before a write of its term releases its latches without being applied here, because the other
//!   replicas may apply it.
//!
//! Settings may differ between stores. Each follower's response states the longest lease that it supports, and the
//! leader uses the shortest (`grants.rs`). Clock rates may differ by up to [`Config::max_clock_drift`]. A clock that
//! jumps ahead only ends leases early.

pub(super) mod grants;
pub(super) mod holder;

pub(crate) use holder::{extend, extend_by_writes, track_write};

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use proto::{extpb::Envelope, metapb};
use storage::Engine;

use super::flashback;
use crate::{
    batch::Router,
    command::{RegionSnapshot, RequestHeader},
    config::Config,
    env::Clock,
    epoch::EpochRule,
    error::Result,
    metrics::Metrics,
    records::region_in,
    refusal::Refusal,
};

/// The permission to read a region locally, in one term and one epoch. Its peer extends it. An ended lease is never
/// reopened.
#[derive(Debug)]
pub struct Lease {
    region: Arc<metapb::Region>,
    peer: metapb::Peer,
    term: u64,
    /// The expiry time, by the store's clock; 0 once the lease has ended.
    until: AtomicU64,
    /// Whether a read has used it since its peer last checked.
    used: AtomicBool,
    /// The number of reads under this lease since its peer's last region heartbeat.
    reads: AtomicU64,
}

impl Lease {
    pub(crate) fn new(region: Arc<metapb::Region>, peer: metapb::Peer, term: u64, until: u64) -> Self {
        Lease {
            region,
            peer,
            term,
            until: AtomicU64::new(until),
            used: AtomicBool::new(false),
            reads: AtomicU64::new(0),
        }
    }

    pub(crate) fn region_id(&self) -> u64 {
        self.region.id
    }

    /// Never shortens the lease, because responses may be reordered. Another thread may just have ended it.
    pub(crate) fn extend(&self, until: u64) {
        let extended = |before: u64| (before != 0).then_some(before.max(until));
        let _has_ended = self.until.try_update(Ordering::Release, Ordering::Relaxed, extended);
    }

    pub(crate) fn end(&self) {
        self.until.store(0, Ordering::Release);
    }

    /// Whether a read has used it since the last [`Lease::take_use`].
    pub(crate) fn is_used(&self) -> bool {
        self.used.load(Ordering::Relaxed)
    }

    /// Returns and resets [`Lease::is_used`].
    pub(crate) fn take_use(&self) -> bool {
        self.is_used() && self.used.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn take_reads(&self) -> u64 {
        self.reads.swap(0, Ordering::Relaxed)
    }

    fn is_good_at(&self, now: u64) -> bool {
        now < self.until.load(Ordering::Acquire)
    }

    /// Marks the lease as used. It writes only on a change, because all threads share this cache line.
    fn note_use(&self) {
        if !self.is_used() {
            self.used.store(true, Ordering::Relaxed);
        }
    }

    /// Whether the request matches this peer, term and region. If not, the peer itself returns the error.
    fn matches(&self, header: &RequestHeader) -> bool {
        let (target, own) = (&header.peer, &self.peer);
        (target.store_id == 0 || (target.store_id, target.id) == (own.store_id, own.id))
            && (header.term == 0 || header.term == self.term)
            && EpochRule::DATA.check(&self.region, &header.epoch).is_ok()
            && flashback::check(&self.region, header.flashback).is_ok()
    }
}

/// The leases of a store, and its engine.
#[derive(Clone)]
struct Readable<E> {
    kv: E,
    leases: OrdMap<u64, Arc<Lease>>,
    /// The regions and terms for which no lease may be opened any more.
    halted: OrdSet<(u64, u64)>,
}

impl<E: Engine> Readable<E> {
    /// The lease that allows a read.
    fn find(&self, header: &RequestHeader, metrics: &Metrics) -> Option<&Arc<Lease>> {
        let Some(lease) = self.leases.get(&header.region_id) else {
            metrics.reads_without_lease.inc();
            return None;
        };
        if !lease.matches(header) {
            metrics.reads_not_for_the_lease.inc();
            return None;
        }
        Some(lease)
    }
}

/// The leases at one moment, and a lazily taken engine snapshot. Reads that arrived before that moment share it.
pub struct View<E: Engine> {
    /// `None` if the store had stopped.
    readable: Option<Arc<Readable<E>>>,
    snapshot: OnceLock<E::Snapshot>,
}

struct Timing {
    clock: Arc<dyn Clock>,
    /// The length of a lease in nanoseconds, counted from the request that a quorum confirmed.
    length: u64,
    /// The encoded [`Envelope`] that grants a lease of that length to a leader on another store.
    grant: Bytes,
}

/// The lease state that all readers of a store share.
pub struct Leases<E: Engine> {
    /// Replaced as a whole when a lease is opened or closed. `None` once the store has stopped.
    readable: ArcSwapOption<Readable<E>>,
    timing: OnceLock<Timing>,
    /// The clock of `timing`, also if the settings leave no time for a lease.
    clock: OnceLock<Arc<dyn Clock>>,
    /// See [`Config::restart_delay_ticks`].
    restart_delay_ticks: OnceLock<u64>,
    metrics: Arc<Metrics>,
}

/// A read that has taken its snapshot. It may be served only if the lease is still valid.
pub struct LocalRead<S> {
    lease: Arc<Lease>,
    snapshot: S,
}

impl<E: Engine> Leases<E> {
    pub(crate) fn new(kv: E, metrics: Arc<Metrics>) -> Self {
        let readable = Readable { kv, leases: OrdMap::new(), halted: OrdSet::new() };
        let (timing, clock, restart_delay_ticks) = Default::default();
        Leases { readable: ArcSwapOption::from_pointee(readable), timing, clock, restart_delay_ticks, metrics }
    }

    /// The KV engine, until the store stops.
    pub(crate) fn engine(&self) -> Option<E> {
        self.readable.load().as_ref().map(|readable| readable.kv.clone())
    }

    /// Enables leases for a store with these settings whose tick takes `tick`. Call it before the first tick. Unlike
    /// [`Leases::start`], it is also safe if the store had a longer election timeout before its restart.
    pub fn start_with(&self, clock: Arc<dyn Clock>, config: &Config, tick: Duration) {
        let _ = self.restart_delay_ticks.set(config.restart_delay_ticks(tick));
        self.start(clock, config.lease(tick));
    }

    /// Enables leases of this length ([`Config::lease`]) for the store's leaders. Without this call, or with a zero
    /// length, they have none. A second call changes nothing.
    pub fn start(&self, clock: Arc<dyn Clock>, length: Duration) {
        let _ = self.clock.set(clock.clone());
        if !length.is_zero() {
            let length = length.as_nanos() as u64;
            let mut envelope = Envelope::default();
            envelope.lease_nanos = length;
            let grant = envelope.to_bytes();
            let _ = self.timing.set(Timing { clock, length, grant });
        }
    }

    pub(crate) fn restart_delay_ticks(&self) -> u64 {
        self.restart_delay_ticks.get().copied().unwrap_or(0)
    }

    /// What a follower on this store attaches to its responses. Empty if the store has no leases: then it grants none.
    pub(crate) fn grant(&self) -> Bytes {
        self.timing.get().map(|timing| timing.grant.clone()).unwrap_or_default()
    }

    /// The store's time; 0 without a clock.
    pub(crate) fn now(&self) -> u64 {
        self.timing.get().map_or(0, |timing| timing.clock.now())
    }

    /// The store's time for measurements, which does not depend on leases being enabled.
    pub(crate) fn clock_time(&self) -> u64 {
        self.clock.get().map_or(0, |clock| clock.now())
    }

    /// The longest lease that this store's settings allow, in nanoseconds; 0 if there are no leases.
    pub(crate) fn length(&self) -> u64 {
        self.timing.get().map_or(0, |timing| timing.length)
    }

    /// Whether less than half of a lease is left, so that it should be renewed.
    pub(crate) fn runs_out(&self, lease: &Lease) -> bool {
        self.timing.get().is_some_and(|timing| !lease.is_good_at(timing.clock.now() + timing.length / 2))
    }

    /// Whether a lease is valid now. Marks it as used.
    pub(crate) fn allows(&self, lease: &Lease) -> bool {
        lease.note_use();
        lease.is_good_at(self.now())
    }

    pub(crate) fn open(&self, lease: Arc<Lease>) {
        self.change(|readable| {
            if readable.halted.contains(&(lease.region.id, lease.term)) {
                lease.end();
            }
            readable.leases.insert(lease.region.id, lease.clone());
        });
    }

    pub(crate) fn close(&self, region_id: u64) {
        self.change(|readable| drop(readable.leases.remove(&region_id)));
    }

    /// Ends a region's leases for the rest of `term`, because its replica may never apply a write of that term. Any
    /// thread calls it, so the peer may still try to open or extend one.
    pub(in crate::ext) fn halt(&self, region_id: u64, term: u64) {
        self.change(|readable| {
            readable.halted.insert((region_id, term));
            if let Some(lease) = readable.leases.get(&region_id).filter(|lease| lease.term == term) {
                lease.end();
            }
        });
    }

    fn change(&self, change: impl Fn(&mut Readable<E>)) {
        self.readable.rcu(|readable| {
            let mut changed = Readable::clone(readable.as_ref()?);
            change(&mut changed);
            Some(Arc::new(changed))
        });
    }

    /// Ends all local reads and releases the engine.
    pub(crate) fn stop(&self) {
        self.readable.store(None);
    }

    /// The remaining time of a region's lease.
    pub fn left(&self, region_id: u64) -> Option<Duration> {
        let readable = self.readable.load();
        let until = readable.as_ref()?.leases.get(&region_id)?.until.load(Ordering::Acquire);
        until.checked_sub(self.now()).filter(|left| *left > 0).map(Duration::from_nanos)
    }

    /// The term of a region's lease, if it is valid now.
    pub fn term_of(&self, region_id: u64) -> Option<u64> {
        let readable = self.readable.load();
        let lease = readable.as_ref()?.leases.get(&region_id)?;
        lease.is_good_at(self.now()).then_some(lease.term)
    }

    /// Reads from a region, if it has a valid lease.
    pub fn read(&self, header: &RequestHeader) -> Option<RegionSnapshot<E::Snapshot>> {
        self.finish(self.begin(header)?)
    }

    /// Like [`Leases::read`], with a shared view.
    pub fn read_in(&self, view: &View<E>, header: &RequestHeader) -> Option<RegionSnapshot<E::Snapshot>> {
        self.finish(self.begin_in(view, header)?)
    }

    /// Reads the local replica, whether or not it leads, and however stale it is.
    ///
    /// # Errors
    /// The outer error is the engine's. The inner one is the reason why the region cannot be read here.
    pub fn read_own(&self, header: &RequestHeader) -> Result<Result<RegionSnapshot<E::Snapshot>, Refusal>> {
        let region_id = header.region_id;
        let gone = Refusal::RegionNotFound { region_id };
        let readable = self.readable.load();
        let Some(snapshot) = readable.as_ref().map(|readable| readable.kv.snapshot()) else { return Ok(Err(gone)) };
        let Some(region) = region_in(&snapshot, region_id)? else { return Ok(Err(gone)) };
        let checked = EpochRule::DATA.check(&region, &header.epoch);
        Ok(checked.map(|()| RegionSnapshot { snapshot, region: Arc::new(region), term: 0 }))
    }

    /// A view for the reads that have already arrived.
    pub fn view(&self) -> View<E> {
        View { readable: self.readable.load_full(), snapshot: OnceLock::new() }
    }

    /// The first half of a read: finds a lease that matches the request, and takes the snapshot.
    pub fn begin(&self, header: &RequestHeader) -> Option<LocalRead<E::Snapshot>> {
        let readable = self.readable.load();
        let readable = readable.as_ref()?;
        let lease = readable.find(header, &self.metrics)?.clone();
        Some(LocalRead { lease, snapshot: readable.kv.snapshot() })
    }

    /// Like [`Leases::begin`], with a shared view.
    pub fn begin_in(&self, view: &View<E>, header: &RequestHeader) -> Option<LocalRead<E::Snapshot>> {
        let readable = view.readable.as_ref()?;
        let lease = readable.find(header, &self.metrics)?.clone();
        Some(LocalRead { lease, snapshot: view.snapshot.get_or_init(|| readable.kv.snapshot()).clone() })
    }

    /// The second half of a read: checks that the lease was valid when the snapshot was taken.
    pub fn finish(&self, read: LocalRead<E::Snapshot>) -> Option<RegionSnapshot<E::Snapshot>> {
        let LocalRead { lease, snapshot } = read;
        lease.note_use();
        if !lease.is_good_at(self.now()) {
            self.metrics.reads_after_the_lease.inc();
            return None;
        }
        lease.reads.fetch_add(1, Ordering::Relaxed);
        self.metrics.reads_under_lease.inc();
        self.metrics.reads_served.inc();
        Some(RegionSnapshot { snapshot, region: lease.region.clone(), term: lease.term })
    }
}

impl<E: Engine> Router<E> {
    /// The leases of this store's leaders.
    pub fn leases(&self) -> &Leases<E> {
        &self.ext().leases
    }
}

#[cfg(test)]
mod tests {
    use storage::MemEngine;

    use super::*;

    #[test]
    fn a_halted_replica_cannot_extend_or_open_a_lease_in_that_term() {
        let leases = Leases::new(MemEngine::new(), Arc::default());
        let region = Arc::new(metapb::Region { id: 1, ..Default::default() });
        let lease_of = |term| Arc::new(Lease::new(region.clone(), metapb::Peer::default(), term, 100));
        let first = lease_of(5);
        leases.open(first.clone());
        leases.halt(1, 5);
        first.extend(200);
        assert!(!first.is_good_at(0), "a read that has found the lease earlier must not finish");
        leases.open(lease_of(5));
        assert_eq!(leases.term_of(1), None);
        leases.open(lease_of(6));
        leases.halt(1, 5);
        assert_eq!(leases.term_of(1), Some(6));
    }
}
