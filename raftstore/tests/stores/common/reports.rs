//! A mock scheduler, which records the stores' reports and responds as the test tells it to.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use proto::{metapb::Region, pdpb};
use raftstore::{KnownRegion, ProbeCallback, RegionCallback, SchedulerLink, SplitIdsCallback};

/// Remembers the reports to the scheduler.
#[derive(Default)]
pub struct Reports {
    pub regions: Mutex<Vec<pdpb::RegionHeartbeatRequest>>,
    pub stores: Mutex<Vec<pdpb::StoreStats>>,
    /// Splits that were reported, each with all its parts.
    pub splits: Mutex<Vec<Vec<Region>>>,
    /// Questions for ids that were not answered because of `silent`.
    pub questions: Mutex<Vec<(Region, u32, SplitIdsCallback)>>,
    /// Ids handed out so far.
    pub ids: AtomicU64,
    /// Questions wait.
    pub silent: AtomicBool,
    /// No start of a store is let in.
    pub away: AtomicBool,
    /// The regions as the scheduler knows them, for peers that ask.
    pub known: Mutex<BTreeMap<u64, Region>>,
    /// All stores that there ever were.
    pub all: Mutex<BTreeSet<u64>>,
    /// Those that were removed for good, as it tells them.
    pub removed: Mutex<Vec<u64>>,
}

impl Reports {
    pub fn new_ids(&self, region: &Region, count: u32) -> Vec<pdpb::SplitId> {
        let next = || 1000 + self.ids.fetch_add(1, Ordering::Relaxed);
        let id =
            |_| pdpb::SplitId { new_region_id: next(), new_peer_ids: region.peers.iter().map(|_| next()).collect() };
        (0..count).map(id).collect()
    }

    /// Answers what waits.
    pub fn answer_questions(&self) -> usize {
        let questions = std::mem::take(&mut *self.questions.lock().unwrap());
        let count = questions.len();
        for (region, count, callback) in questions {
            callback(Ok(self.new_ids(&region, count)));
        }
        count
    }
}

impl SchedulerLink for Reports {
    fn region_heartbeat(&self, heartbeat: pdpb::RegionHeartbeatRequest) {
        self.regions.lock().unwrap().push(heartbeat);
    }

    fn store_heartbeat(&self, stats: pdpb::StoreStats) {
        self.stores.lock().unwrap().push(stats);
    }

    fn ask_split(&self, region: Region, new_regions: u32, callback: SplitIdsCallback) {
        if self.silent.load(Ordering::Relaxed) {
            return self.questions.lock().unwrap().push((region, new_regions, callback));
        }
        callback(Ok(self.new_ids(&region, new_regions)));
    }

    fn ask_region(&self, asked: &Region, callback: RegionCallback) {
        let known = self.known.lock().unwrap().clone();
        if let Some(region) = known.get(&asked.id) {
            let removed_stores = self.removed.lock().unwrap().clone();
            let stores = self.all.lock().unwrap().iter().copied().filter(|id| !removed_stores.contains(id)).collect();
            let starts_before_end = |a: &Region, b: &Region| b.end_key.is_empty() || a.start_key < b.end_key;
            let mut heirs: Vec<_> = known.values().filter(|heir| heir.region_epoch.is_some()).cloned().collect();
            heirs.retain(|heir| starts_before_end(heir, asked) && starts_before_end(asked, heir));
            heirs.sort_by(|a, b| a.start_key.cmp(&b.start_key));
            callback(KnownRegion { region: region.clone(), removed_stores, stores, heirs });
        }
    }

    fn report_split(&self, parts: Vec<Region>) {
        self.splits.lock().unwrap().push(parts);
    }

    fn has_admitted(&self) -> bool {
        !self.away.load(Ordering::Relaxed)
    }
}

/// One store's link to the shared [`Reports`].
pub struct Link {
    pub store_id: u64,
    pub reports: Arc<Reports>,
    pub with_scheduler: Arc<Mutex<BTreeSet<u64>>>,
}

impl SchedulerLink for Link {
    fn region_heartbeat(&self, heartbeat: pdpb::RegionHeartbeatRequest) {
        self.reports.region_heartbeat(heartbeat);
    }

    fn store_heartbeat(&self, stats: pdpb::StoreStats) {
        self.reports.store_heartbeat(stats);
    }

    fn ask_split(&self, region: Region, new_regions: u32, callback: SplitIdsCallback) {
        self.reports.ask_split(region, new_regions, callback);
    }

    fn ask_region(&self, asked: &Region, callback: RegionCallback) {
        self.reports.ask_region(asked, callback);
    }

    fn report_split(&self, parts: Vec<Region>) {
        self.reports.report_split(parts);
    }

    fn has_admitted(&self) -> bool {
        self.reports.has_admitted()
    }

    fn probe(&self, on_success: ProbeCallback) {
        if self.with_scheduler.lock().unwrap().contains(&self.store_id) {
            on_success();
        }
    }
}
