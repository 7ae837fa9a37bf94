//! The store registry: each store's address, state and liveness.
//!
//! Invariants: two live stores share an address only if one has moved and not yet restarted; a tombstone never changes;
//! at most one process runs as a store.
//!
//! A copied data directory lets two processes claim one store. So each start registers with a random *incarnation*. A
//! new incarnation at the same address is a restart. At another address it may be a copy, and is rejected until the
//! registered process has stopped sending heartbeats.

use std::collections::BTreeMap;

use proto::metapb::{Leadership, NodeState, Store, StoreState};
use proto::pdpb::StoreStats;

use super::error::{Error, Result};
use super::limits::check_store;

/// The most corrupted regions kept from one heartbeat. Later heartbeats repeat the others.
const MAX_CORRUPTED: usize = 1024;
/// The shortest time without a heartbeat after which a store is disconnected.
pub(super) const DISCONNECT_MS: u64 = 30_000;
/// How many heartbeats a store must miss to be disconnected or down.
const MISSED_HEARTBEATS: u64 = 3;
/// The cap on the heartbeat interval that a store declares.
const MAX_HEARTBEAT_INTERVAL_MS: u64 = 60 * 60 * 1000;
/// The most heartbeats for which balancing avoids a store that keeps missing leader transfers.
const MAX_TRANSFER_BACKOFF: u32 = 16;

/// A store's registration and last heartbeat.
#[derive(Debug, Clone, PartialEq)]
pub struct StoreInfo {
    /// What is on disk.
    pub meta: Store,
    /// From the last heartbeat; forgotten by a restart.
    pub stats: Option<StoreStats>,
    /// When the last heartbeat came, in milliseconds since 1970.
    pub last_heartbeat_ms: Option<u64>,
    /// Its last heartbeat said so, or it has restarted since.
    pub(crate) is_catching_up: bool,
    /// It has announced a graceful shutdown.
    has_stopped: bool,
    /// Another store has been started at its address.
    has_moved: bool,
    /// Since its last heartbeat, it has tried to start at another address.
    is_moving: bool,
    /// The number of its last contact; see [`StoreRegistry::last_contact`].
    last_contact: u64,
    /// Its downtime; see [`StoreRegistry::advance_downtimes`].
    silent_ms: u64,
    /// The downtime on disk; see [`super::downtime`].
    persisted_downtime_ms: u64,
    /// A leader transfer to it has timed out, and it has sent no heartbeat since.
    missed_transfer: bool,
    /// The heartbeats until balancing tries another transfer to it, each of which blocks a region's writes.
    transfer_backoff: u32,
    /// The initial value of that backoff, which doubles until a transfer succeeds.
    last_transfer_backoff: u32,
}

impl StoreInfo {
    pub(super) fn new(meta: Store) -> Self {
        let (stats, last_heartbeat_ms) = (None, None);
        Self {
            meta,
            stats,
            last_heartbeat_ms,
            is_catching_up: false,
            has_stopped: false,
            has_moved: false,
            is_moving: false,
            last_contact: 0,
            silent_ms: 0,
            persisted_downtime_ms: 0,
            missed_transfer: false,
            transfer_backoff: 0,
            last_transfer_backoff: 0,
        }
    }

    /// Whether it was removed permanently.
    pub fn is_tombstone(&self) -> bool {
        self.meta.state() == StoreState::Tombstone
    }

    /// The regions whose replica on this store is corrupted, according to the last heartbeat.
    pub fn corrupted_regions(&self) -> &[u64] {
        self.stats.as_ref().map(|stats| &stats.damaged_regions_id[..]).unwrap_or_default()
    }

    /// How many replicas it has, according to the last heartbeat. That of a stopping store does not count them.
    pub(crate) fn reported_replicas(&self) -> Option<u32> {
        self.stats.as_ref().filter(|stats| !stats.is_stopping).map(|stats| stats.region_count)
    }

    pub(crate) fn heartbeat_interval_ms(&self) -> u64 {
        self.meta.report_every_ms.min(MAX_HEARTBEAT_INTERVAL_MS)
    }

    /// The time without a heartbeat after which it is disconnected.
    pub(crate) fn disconnect_timeout_ms(&self) -> u64 {
        DISCONNECT_MS.max(MISSED_HEARTBEATS * self.heartbeat_interval_ms())
    }

    fn has_heartbeat_within(&self, limit_ms: u64, now_ms: u64) -> bool {
        // The clock may have been set back since.
        !self.has_stopped && self.last_heartbeat_ms.is_some_and(|last| now_ms.abs_diff(last) < limit_ms)
    }

    pub(crate) fn has_recent_heartbeat(&self, now_ms: u64) -> bool {
        self.has_heartbeat_within(DISCONNECT_MS, now_ms)
    }

    /// Whether its next heartbeat can still be expected.
    pub(crate) fn may_run(&self, now_ms: u64) -> bool {
        self.has_heartbeat_within(self.disconnect_timeout_ms(), now_ms)
    }

    /// How long it has sent no heartbeat while other stores did, in milliseconds.
    pub fn silent_ms(&self) -> u64 {
        self.silent_ms
    }

    /// Whether its heartbeats are overdue, or it has shut down.
    pub(crate) fn is_disconnected(&self) -> bool {
        self.has_stopped || self.silent_ms >= self.disconnect_timeout_ms()
    }

    /// Whether it is a suitable target for a leader transfer.
    pub(crate) fn may_lead(&self) -> bool {
        !self.is_disconnected() && !self.missed_transfer
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    pub(crate) fn has_missed_transfer(&self) -> bool {
        self.missed_transfer
    }

    pub(crate) fn is_in_transfer_backoff(&self) -> bool {
        self.transfer_backoff > 0
    }

    /// Whether an incoming snapshot advanced between its last two heartbeats. Earlier releases do not report that.
    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        !self.is_disconnected() && self.stats.as_ref().is_some_and(|stats| stats.receiving_snap_count > 0)
    }

    /// The downtime after which it is down. A long heartbeat interval extends it.
    pub(crate) fn down_timeout_ms(&self, max_down_ms: u64) -> u64 {
        max_down_ms.max(MISSED_HEARTBEATS * self.heartbeat_interval_ms())
    }

    /// Whether it has been disconnected for so long that its replicas are rebuilt.
    pub(crate) fn is_down(&self, max_down_ms: u64) -> bool {
        self.silent_ms >= self.down_timeout_ms(max_down_ms)
    }

    /// The downtime to persist. It is rounded, and stops growing once the store is down, to save writes.
    fn downtime_to_persist(&self, max_down_ms: u64) -> u64 {
        match self {
            _ if self.is_tombstone() => 0,
            _ if self.is_down(max_down_ms) => self.down_timeout_ms(max_down_ms),
            _ if self.is_disconnected() => self.silent_ms - self.silent_ms % DISCONNECT_MS,
            _ => 0,
        }
    }

    /// Whether `incarnation` belongs to another process. 0 means unknown, and matches any.
    fn is_other_incarnation(&self, incarnation: u64) -> bool {
        incarnation != 0 && self.meta.incarnation != 0 && incarnation != self.meta.incarnation
    }

    /// Whether this registration repeats that of the same process, which registers again to report its progress.
    pub fn is_start_of(&self, store: &Store) -> bool {
        (self.meta.start_timestamp, &self.meta.address) == (store.start_timestamp, &store.address)
    }

    fn runs(&self) -> Error {
        Error::StoreRunsElsewhere { store_id: self.meta.id, address: self.meta.address.clone() }
    }

    /// The record as clients get it, with the time of the last heartbeat in nanoseconds.
    pub fn to_wire(&self) -> Store {
        let mut store = self.meta.clone();
        let nanoseconds = self.last_heartbeat_ms.unwrap_or(0).saturating_mul(1_000_000);
        store.last_heartbeat = i64::try_from(nanoseconds).unwrap_or(i64::MAX);
        store
    }
}

/// All stores, by id.
#[derive(Debug, Default)]
pub struct StoreRegistry {
    stores: BTreeMap<u64, StoreInfo>,
    /// When the registry was first used. Stores loaded from disk get a grace period from then on.
    since_ms: Option<u64>,
    /// When the downtimes were last advanced.
    counted_ms: Option<u64>,
    last_contact: u64,
}

impl StoreRegistry {
    /// Builds the registry from the persisted stores and downtimes.
    pub(crate) fn load(stores: Vec<Store>, downtimes: &BTreeMap<u64, u64>) -> Self {
        let info = |meta: Store| {
            let silent_ms = downtimes.get(&meta.id).copied().unwrap_or_default();
            (meta.id, StoreInfo { silent_ms, persisted_downtime_ms: silent_ms, ..StoreInfo::new(meta) })
        };
        Self { stores: stores.into_iter().map(info).collect(), ..Self::default() }
    }

    /// The store with this id, tombstones included.
    pub fn get(&self, store_id: u64) -> Result<&StoreInfo> {
        self.stores.get(&store_id).ok_or(Error::UnknownStore { store_id })
    }

    /// The store with this id, unless it is a tombstone.
    pub fn get_live(&self, store_id: u64) -> Result<&StoreInfo> {
        let store = self.get(store_id)?;
        if store.is_tombstone() { Err(Error::StoreTombstone { store_id }) } else { Ok(store) }
    }

    /// All stores, ordered by id, tombstones included.
    pub fn iter(&self) -> impl Iterator<Item = &StoreInfo> {
        self.stores.values()
    }

    /// The number of the last heartbeat or health report of any store. Unlike a time, it is exact and never goes back.
    pub(crate) fn last_contact(&self) -> u64 {
        self.last_contact
    }

    pub(crate) fn record_contact(&mut self, store_id: u64) {
        self.last_contact += 1;
        self.stores.entry(store_id).and_modify(|store| store.last_contact = self.last_contact);
    }

    /// Whether a store was heard at or after the contact with this number.
    pub(crate) fn is_heard_since(&self, store_id: u64, contact: u64) -> bool {
        self.stores.get(&store_id).is_some_and(|store| store.last_contact >= contact.max(1))
    }

    /// Checks that no other process runs as this store.
    pub(crate) fn admit_start(&mut self, store: &Store, now_ms: u64) -> Result<()> {
        let is_in_grace_period = self.is_in_grace_period(now_ms);
        let may_report_yet = |store: &StoreInfo| !store.has_stopped && store.last_heartbeat_ms.is_none();
        let may_run =
            |store: &StoreInfo| store.has_recent_heartbeat(now_ms) || (is_in_grace_period && may_report_yet(store));
        let Some(known) = self.stores.get_mut(&store.id) else {
            // A new store waits for the same verdict as the store that is leaving its address.
            let is_leaving =
                |other: &&StoreInfo| other.is_moving && other.meta.address == store.address && may_run(other);
            return self.stores.values().find(is_leaving).map_or(Ok(()), |other| Err(other.runs()));
        };
        let is_elsewhere = known.is_other_incarnation(store.incarnation) && known.meta.address != store.address;
        if is_elsewhere && may_run(known) {
            known.is_moving = true;
            return Err(known.runs());
        }
        // Two stores may have swapped addresses. Without this, each would wait for the other to move.
        for other in self.stores.values_mut().filter(|other| other.meta.id != store.id) {
            other.has_moved |= other.meta.address == store.address && !may_run(other);
        }
        Ok(())
    }

    /// Whether a store may be running although this scheduler, which has just started, has no heartbeat from it.
    pub(crate) fn may_report_yet(&mut self, store_id: u64, now_ms: u64) -> bool {
        self.is_in_grace_period(now_ms)
            && self.stores.get(&store_id).is_none_or(|store| store.last_heartbeat_ms.is_none())
    }

    /// Whether stores may still be connecting. A store reports as soon as it finds a scheduler, whatever its interval.
    fn is_in_grace_period(&mut self, now_ms: u64) -> bool {
        now_ms.abs_diff(*self.since_ms.get_or_insert(now_ms)) < DISCONNECT_MS
    }

    /// Adds the elapsed time to every store's downtime. Call it on each heartbeat, before the sender's is reset.
    ///
    /// One call adds at most two heartbeat intervals or a quarter of `max_down_ms`, whichever is more. So neither a
    /// clock jump nor an isolated scheduler makes a store look down.
    pub(crate) fn advance_downtimes(&mut self, now_ms: u64, max_down_ms: u64) {
        let heartbeat_interval_ms =
            self.stores.values().map(StoreInfo::heartbeat_interval_ms).max().unwrap_or_default().min(max_down_ms);
        let longest_ms = (2 * heartbeat_interval_ms).max(max_down_ms / 4);
        let passed = now_ms.saturating_sub(self.counted_ms.unwrap_or(now_ms)).min(longest_ms);
        self.counted_ms = Some(now_ms);
        for store in self.stores.values_mut() {
            store.silent_ms = store.silent_ms.saturating_add(passed);
        }
    }

    /// Keeps the age of every heartbeat across a step of the cluster time.
    pub(crate) fn step_time(&mut self, step_ms: i64) {
        let heartbeats = self.stores.values_mut().map(|store| &mut store.last_heartbeat_ms);
        for time_ms in heartbeats.chain([&mut self.since_ms, &mut self.counted_ms]).flatten() {
            *time_ms = time_ms.saturating_add_signed(step_ms);
        }
    }

    /// Returns the downtimes that must be written, by store, and marks them as written. 0 deletes the record.
    pub(crate) fn take_changed_downtimes(&mut self, max_down_ms: u64) -> Vec<(u64, u64)> {
        let mut changed = Vec::new();
        for (store_id, store) in &mut self.stores {
            let silent_ms = store.downtime_to_persist(max_down_ms);
            if std::mem::replace(&mut store.persisted_downtime_ms, silent_ms) != silent_ms {
                changed.push((*store_id, silent_ms));
            }
        }
        changed
    }

    /// Excludes a store from leader transfers until its next heartbeat.
    pub(crate) fn mark_missed_transfer(&mut self, store_id: u64) {
        if let Some(store) = self.stores.get_mut(&store_id) {
            store.missed_transfer = true;
            if store.transfer_backoff == 0 {
                store.last_transfer_backoff = (2 * store.last_transfer_backoff).clamp(1, MAX_TRANSFER_BACKOFF);
                store.transfer_backoff = store.last_transfer_backoff;
            }
        }
    }

    /// Records that a leader transfer to this store has succeeded.
    pub(crate) fn end_transfer_backoff(&mut self, store_id: u64) {
        if let Some(store) = self.stores.get_mut(&store_id) {
            (store.transfer_backoff, store.last_transfer_backoff) = (0, 0);
        }
    }

    /// Records a region heartbeat from this store, which proves that it can lead.
    pub(crate) fn clear_missed_transfer(&mut self, store_id: u64) {
        if let Some(store) = self.stores.get_mut(&store_id) {
            store.missed_transfer = false;
        }
    }

    /// Records that a store has just started.
    pub(crate) fn on_start(&mut self, store_id: u64, now_ms: u64) {
        if let Some(store) = self.stores.get_mut(&store_id) {
            (store.silent_ms, store.missed_transfer, store.is_moving) = (0, false, false);
            (store.last_heartbeat_ms, store.has_stopped, store.has_moved) = (Some(now_ms), false, false);
        }
    }

    /// Validates a registration, and returns the record to keep. A store cannot change its own state.
    pub(crate) fn admit(&self, store: &Store) -> Result<Store> {
        let store_id = store.id;
        if store_id == 0 {
            return Err(Error::invalid("a store needs an id other than 0"));
        }
        let known = self.stores.get(&store_id);
        if known.is_some_and(StoreInfo::is_tombstone) {
            return Err(Error::StoreTombstone { store_id });
        }
        let same_address = |other: &&StoreInfo| {
            let is_there = !other.is_tombstone() && !other.has_moved;
            other.meta.id != store_id && is_there && other.meta.address == store.address
        };
        if let Some(other) = self.stores.values().find(same_address) {
            return Err(Error::DuplicateAddress { store_id, address: store.address.clone(), holder: other.meta.id });
        }
        let mut admitted = store.clone();
        // Labels that an administrator has set stay, unless the store overrides them.
        for label in known.iter().flat_map(|known| &known.meta.labels) {
            if store.labels.iter().all(|own| own.key != label.key) {
                admitted.labels.push(label.clone());
            }
        }
        check_store(&admitted)?;
        admitted.leadership = known.map_or(Leadership::Balanced as i32, |known| known.meta.leadership);
        admitted.last_heartbeat = 0;
        admitted.state = known.map_or(StoreState::Up as i32, |known| known.meta.state);
        admitted.node_state = known.map_or(NodeState::Serving as i32, |known| known.meta.node_state);
        Ok(admitted)
    }

    pub(crate) fn put(&mut self, meta: Store) {
        match self.stores.get_mut(&meta.id) {
            Some(known) => {
                known.is_catching_up |= known.meta.start_timestamp != meta.start_timestamp;
                known.meta = meta;
            }
            None => _ = self.stores.insert(meta.id, StoreInfo::new(meta)),
        }
    }

    pub(crate) fn on_heartbeat(&mut self, stats: StoreStats, now_ms: u64) -> Result<()> {
        let known = self.get_live(stats.store_id)?;
        if known.is_other_incarnation(stats.incarnation) {
            return Err(known.runs());
        }
        self.record_contact(stats.store_id);
        if let Some(store) = self.stores.get_mut(&stats.store_id) {
            // After a graceful shutdown, the store may restart at another address at once.
            (store.last_heartbeat_ms, store.has_stopped) = (Some(now_ms), stats.is_stopping);
            (store.silent_ms, store.missed_transfer, store.is_moving) = (0, false, false);
            store.transfer_backoff = store.transfer_backoff.saturating_sub(1);
            store.is_catching_up = stats.is_apply_busy;
            store.stats = Some(without_lists(stats));
        }
        Ok(())
    }
}

/// Drops the long lists that TiKV's stores send, and that nothing here reads.
fn without_lists(mut stats: StoreStats) -> StoreStats {
    stats.damaged_regions_id.truncate(MAX_CORRUPTED);
    StoreStats {
        cpu_usages: Vec::new(),
        read_io_rates: Vec::new(),
        write_io_rates: Vec::new(),
        op_latencies: Vec::new(),
        peer_stats: Vec::new(),
        network_slow_scores: Default::default(),
        ..stats
    }
}
