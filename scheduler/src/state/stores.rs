//! The registry of stores: who is in the cluster, at which address, and how they are.
//!
//! Invariants: of two stores that are not tombstones and have one address, one has moved and does not run yet at its new place; a tombstone never
//! changes again; one process at a time is a store.
//!
//! A data folder can be copied, and then two processes say that they are the same store. Each start draws a number, its incarnation, and
//! registers with it. A start at the address of the one before is a restart, because two processes cannot have one address. One at another
//! address may be a copy: it has to wait until the registered process has been silent for a while, and is refused as long as it is not.

use std::collections::BTreeMap;

use proto::metapb::{Leadership, NodeState, Store, StoreState};
use proto::pdpb::StoreStats;

use super::error::{Error, Result};
use super::limits::check_store;

/// Damaged regions that are remembered of a store's report. It repeats those that are still damaged then.
const MAX_DAMAGED: usize = 1024;
/// A store that has not been heard of for this long does not run any more, unless it reports rarely.
pub(super) const SILENCE_MS: u64 = 30_000;
/// So many reports have to be missing before anything is made of a store's silence.
const PAUSES: u64 = 3;
/// No store reports more rarely, whatever it says.
const LONGEST_PAUSE_MS: u64 = 60 * 60 * 1000;

/// A store, as registered and as last heard of.
#[derive(Debug, Clone, PartialEq)]
pub struct StoreInfo {
    /// What is on disk.
    pub meta: Store,
    /// From the last heartbeat; forgotten by a restart.
    pub stats: Option<StoreStats>,
    /// When the last heartbeat came, in milliseconds since 1970.
    pub last_heartbeat_ms: Option<u64>,
    /// Its process has said that it stops.
    has_stopped: bool,
    /// Another store has been started at its address.
    has_moved: bool,
    /// Milliseconds without a word from it, while others were heard; see [`StoreRegistry::pass_time`].
    silent_ms: u64,
    /// That, as far as it is on disk; see [`super::silence`].
    kept_silence_ms: u64,
    /// It has not taken a leadership that it was to have, and has not reported since.
    is_doubted: bool,
}

impl StoreInfo {
    pub(super) fn new(meta: Store) -> Self {
        let (stats, last_heartbeat_ms) = (None, None);
        Self {
            meta,
            stats,
            last_heartbeat_ms,
            has_stopped: false,
            has_moved: false,
            silent_ms: 0,
            kept_silence_ms: 0,
            is_doubted: false,
        }
    }

    /// Removed for good?
    pub fn is_tombstone(&self) -> bool {
        self.meta.state() == StoreState::Tombstone
    }

    /// The regions whose replica there is damaged, according to the last heartbeat.
    pub fn damaged_regions(&self) -> &[u64] {
        self.stats.as_ref().map(|stats| &stats.damaged_regions_id[..]).unwrap_or_default()
    }

    /// What lies between two of its reports, as it has said.
    fn pause_ms(&self) -> u64 {
        self.meta.report_every_ms.min(LONGEST_PAUSE_MS)
    }

    /// How long it may be silent while it runs.
    pub(crate) fn longest_silence_ms(&self) -> u64 {
        SILENCE_MS.max(PAUSES * self.pause_ms())
    }

    fn was_heard_within(&self, limit_ms: u64, now_ms: u64) -> bool {
        // The clock may have been set back since.
        !self.has_stopped && self.last_heartbeat_ms.is_some_and(|last| now_ms.abs_diff(last) < limit_ms)
    }

    /// Has it been heard of a moment ago?
    pub(crate) fn is_heard(&self, now_ms: u64) -> bool {
        self.was_heard_within(SILENCE_MS, now_ms)
    }

    /// Is it still to be expected to report?
    pub(crate) fn may_run(&self, now_ms: u64) -> bool {
        self.was_heard_within(self.longest_silence_ms(), now_ms)
    }

    /// How long nothing was heard of it while others were, in milliseconds.
    pub fn silent_ms(&self) -> u64 {
        self.silent_ms
    }

    /// Has it been silent for longer than usual, or said that it stops?
    pub(crate) fn is_silent(&self) -> bool {
        self.has_stopped || self.silent_ms >= self.longest_silence_ms()
    }

    /// Can it be trusted to take a leadership?
    pub(crate) fn may_lead(&self) -> bool {
        !self.is_silent() && !self.is_doubted
    }

    /// How long it may be silent before it is taken for lost. One that reports rarely gets more time.
    pub(crate) fn patience_ms(&self, max_down_ms: u64) -> u64 {
        max_down_ms.max(PAUSES * self.pause_ms())
    }

    /// Has it been silent for so long that it will not come back?
    pub(crate) fn is_down(&self, max_down_ms: u64) -> bool {
        self.silent_ms >= self.patience_ms(max_down_ms)
    }

    /// What the next scheduler has to know of its silence. It grows in steps, and no more once the store is down, so it is seldom written.
    fn silence_to_keep(&self, max_down_ms: u64) -> u64 {
        match self {
            _ if self.is_tombstone() => 0,
            _ if self.is_down(max_down_ms) => self.patience_ms(max_down_ms),
            _ if self.is_silent() => self.silent_ms - self.silent_ms % SILENCE_MS,
            _ => 0,
        }
    }

    /// Are these two starts of the store? Who tells no incarnation is taken for the one that is known.
    fn is_other_start(&self, incarnation: u64) -> bool {
        incarnation != 0 && self.meta.incarnation != 0 && incarnation != self.meta.incarnation
    }

    /// Has this process registered before? One that runs does so again and again, to tell how far it has come.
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
    /// When this registry was first used: stores that are on disk get the same time to be heard of as others to be silent.
    since_ms: Option<u64>,
    /// When time was last counted.
    counted_ms: Option<u64>,
}

impl StoreRegistry {
    /// Those on disk, with the silence of those that were silent.
    pub(crate) fn load(stores: Vec<Store>, silences: &BTreeMap<u64, u64>) -> Self {
        let info = |meta: Store| {
            let silent_ms = silences.get(&meta.id).copied().unwrap_or_default();
            (meta.id, StoreInfo { silent_ms, kept_silence_ms: silent_ms, ..StoreInfo::new(meta) })
        };
        Self { stores: stores.into_iter().map(info).collect(), since_ms: None, counted_ms: None }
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

    /// May a process register as this store, or does another one run as it?
    pub(crate) fn admit_start(&mut self, store: &Store, now_ms: u64) -> Result<()> {
        let has_just_begun = self.has_just_begun(now_ms);
        let Some(known) = self.stores.get(&store.id) else { return Ok(()) };
        let may_report_yet = |store: &StoreInfo| !store.has_stopped && store.last_heartbeat_ms.is_none();
        let may_run = |store: &StoreInfo| store.is_heard(now_ms) || (has_just_begun && may_report_yet(store));
        let is_elsewhere = known.is_other_start(store.incarnation) && known.meta.address != store.address;
        if is_elsewhere && may_run(known) {
            return Err(known.runs());
        }
        // Disks or ports were exchanged, say. Each store would wait for the other one to leave.
        for other in self.stores.values_mut().filter(|other| other.meta.id != store.id) {
            other.has_moved |= other.meta.address == store.address && !may_run(other);
        }
        Ok(())
    }

    /// May a store run although it is silent, because this scheduler has just begun? It may know that the store has stopped, and not that it has started
    /// again, or not know it at all.
    pub(crate) fn may_run_unheard(&mut self, store_id: u64, now_ms: u64) -> bool {
        self.has_just_begun(now_ms) && self.stores.get(&store_id).is_none_or(|store| store.last_heartbeat_ms.is_none())
    }

    /// Have stores not had the time to report since this scheduler was asked first? However rarely they do, they report when they find a scheduler.
    fn has_just_begun(&mut self, now_ms: u64) -> bool {
        now_ms.abs_diff(*self.since_ms.get_or_insert(now_ms)) < SILENCE_MS
    }

    /// Counts the silence of all stores up to now. To be called when one of them is heard, before its own silence ends: stores may report all together, and
    /// the time before that is not one of silence afterwards. No more is counted at a time than two of the longest usual pauses, or a quarter of the silence
    /// that ends a store. So a clock that jumps, or a scheduler that was cut off from everybody, makes no store a dead one.
    pub(crate) fn pass_time(&mut self, now_ms: u64, max_down_ms: u64) {
        let pause_ms = self.stores.values().map(StoreInfo::pause_ms).max().unwrap_or_default().min(max_down_ms);
        let longest_ms = (2 * pause_ms).max(max_down_ms / 4);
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

    /// What of the stores' silence has to be written now, by store; 0 = nothing is to be left of it. Next time it counts as written.
    pub(crate) fn take_silences(&mut self, max_down_ms: u64) -> Vec<(u64, u64)> {
        let mut changed = Vec::new();
        for (store_id, store) in &mut self.stores {
            let silent_ms = store.silence_to_keep(max_down_ms);
            if std::mem::replace(&mut store.kept_silence_ms, silent_ms) != silent_ms {
                changed.push((*store_id, silent_ms));
            }
        }
        changed
    }

    /// A store does not take a leadership. Until there is a sign of life it gets none.
    pub(crate) fn doubt(&mut self, store_id: u64) {
        if let Some(store) = self.stores.get_mut(&store_id) {
            store.is_doubted = true;
        }
    }

    /// A store has told something about a region that it leads.
    pub(crate) fn trust(&mut self, store_id: u64) {
        if let Some(store) = self.stores.get_mut(&store_id) {
            store.is_doubted = false;
        }
    }

    /// A store has registered just now.
    pub(crate) fn heard(&mut self, store_id: u64, now_ms: u64) {
        if let Some(store) = self.stores.get_mut(&store_id) {
            (store.silent_ms, store.is_doubted) = (0, false);
            (store.last_heartbeat_ms, store.has_stopped, store.has_moved) = (Some(now_ms), false, false);
        }
    }

    /// May this registration be made? Returns the record to keep: the state is the scheduler's to change, not the store's.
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
        // What people have set here stays, unless the store says something else.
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
            Some(known) => known.meta = meta,
            None => _ = self.stores.insert(meta.id, StoreInfo::new(meta)),
        }
    }

    pub(crate) fn on_heartbeat(&mut self, stats: StoreStats, now_ms: u64) -> Result<()> {
        let known = self.get_live(stats.store_id)?;
        if known.is_other_start(stats.incarnation) {
            return Err(known.runs());
        }
        if let Some(store) = self.stores.get_mut(&stats.store_id) {
            // One that says that it stops may come back at another address at once.
            (store.last_heartbeat_ms, store.has_stopped) = (Some(now_ms), stats.is_stopping);
            (store.silent_ms, store.is_doubted) = (0, false);
            store.stats = Some(without_lists(stats));
        }
        Ok(())
    }
}

/// Stores of other makes send long lists, which nobody reads here.
fn without_lists(mut stats: StoreStats) -> StoreStats {
    stats.damaged_regions_id.truncate(MAX_DAMAGED);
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
