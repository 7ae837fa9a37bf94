//! The faults that a test can inject. A new fault replaces the previous one of its kind.

use std::collections::BTreeSet;

use super::{Cluster, SETTLING};
use crate::network::LinkQuality;

impl Cluster {
    /// Cuts the links between the stores of `side` and the rest, and restores all other links.
    pub fn partition(&mut self, side: &[u64]) {
        self.driver.partition(&side.iter().copied().collect());
    }

    /// Cuts all links of one store.
    pub fn isolate(&mut self, store: u64) {
        self.partition(&[store]);
    }

    /// Ends the partition. Random message loss continues.
    pub fn reconnect(&mut self) {
        self.driver.partition(&BTreeSet::new());
    }

    /// Drops `permille` of every thousand messages, and duplicates, delays or reorders some others.
    pub fn lose_messages(&mut self, permille: u32) {
        self.driver.set_links(LinkQuality {
            drop_permille: permille,
            duplicate_permille: permille / 5,
            reorder_permille: permille / 5,
            min_delay: 50,
            max_delay: 5_000,
        });
    }

    /// Crashes a store. Its unsynced writes may be lost.
    pub fn crash(&mut self, store: u64) {
        let step = self.driver.crash(store);
        self.must(step);
    }

    /// Restarts a store from its disks.
    pub fn start_store(&mut self, store: u64) {
        let step = self.driver.start(store);
        self.must(step);
    }

    /// All stores crash, one right after the other.
    pub fn crash_all(&mut self) {
        for store in self.running() {
            self.crash(store);
        }
    }

    /// Restarts every store that is down.
    pub fn start_all(&mut self) {
        for store in self.stores() {
            if !self.driver.is_running(store) {
                self.start_store(store);
            }
        }
    }

    /// Ids of the stores that run.
    pub fn running(&self) -> Vec<u64> {
        self.stores().into_iter().filter(|store| self.driver.is_running(*store)).collect()
    }

    /// Ends all faults, and restarts every store that is down.
    pub fn heal(&mut self) {
        self.driver.heal_network();
        self.start_all();
    }

    /// Waits until all replicas have converged, the scheduler's regions are current, and every request has a response.
    pub fn settle(&mut self) {
        self.wait("L-APPLY", "the replicas have not converged to the same state", SETTLING, |cluster| {
            cluster.driver.has_settled()
        });
        self.wait("S-CB-ONCE", "all entries are applied, but a request still has no response", SETTLING, |cluster| {
            cluster.driver.has_answered()
        });
    }
}
