//! Inspects the stores of a test, and sends requests to a single store.

use bytes::Bytes;
use proto::metapb::{Peer, Region};
use raft_core::Role;
use raftstore::peer::PeerStatus;
use raftstore::region::contains_key;
use storage::raw::value;
use storage::{CasOutcome, Cf};

use super::driver::{Pending, Reaction, header};
use super::{Cluster, PATIENCE};
use crate::history::{Operation, text};
use crate::show::Show;
use crate::sim::client::write_request;
use crate::sim::lab::regions_of;
use crate::verdict::FailureKind;

impl Cluster {
    /// The value of a key in a store's KV engine, even if the store is down. This bypasses Raft, so it may be stale.
    pub fn stored(&self, store: u64, key: &str) -> Option<String> {
        let stored = self.driver.stored(store, Cf::Raw, key.as_bytes())?;
        value::live(&stored, 1).ok().flatten().map(|value| text(&value))
    }

    /// Waits until a store's KV engine has the expected value for a key, or none.
    #[track_caller]
    pub fn wait_stored(&mut self, store: u64, key: &str, expected: Option<&str>) {
        let what = match expected {
            Some(value) => format!("store {store} does not have the value {value:?} for key {key:?}"),
            None => format!("store {store} still has a value for key {key:?}"),
        };
        self.wait("L-APPLY", &what, PATIENCE, |cluster| cluster.stored(store, key).as_deref() == expected);
    }

    /// Fails the run unless a store's data has this value for a key now. `role` says which store of the test that is.
    #[track_caller]
    pub fn expect_stored(&self, role: &str, store: u64, key: &str, expected: Option<&str>) {
        let what = format!("key {} on store {store} ({role})", key.show());
        self.expect_same(&what, self.stored(store, key).as_deref(), expected);
    }

    /// The region of a key, with the newest epoch that any store has.
    #[track_caller]
    pub fn region(&self, key: &str) -> Region {
        let all = self.stores().into_iter().flat_map(|store| self.regions_on(store));
        let newest = all.filter(|region| contains_key(region, key.as_bytes())).max_by_key(|region| {
            let epoch = region.region_epoch.unwrap_or_default();
            (epoch.version, epoch.conf_ver)
        });
        newest.unwrap_or_else(|| {
            self.fail(FailureKind::Safety, "S-COVER", format!("no store has a region that contains key {key:?}"))
        })
    }

    /// The regions that a store has peers of, in order of their ids.
    pub fn regions_on(&self, store: u64) -> Vec<Region> {
        regions_of(&self.driver.region_states(store))
    }

    /// The status of each running peer of a region.
    pub fn peers(&self, region: u64) -> Vec<PeerStatus> {
        let mut peers = self.driver.statuses();
        peers.retain(|status| status.region.id == region && self.driver.is_running(status.peer.store_id));
        peers
    }

    /// The store that leads the region of a key in the highest term, if any.
    pub fn leader_now(&self, key: &str) -> Option<u64> {
        let leading = |status: &PeerStatus| status.role == Role::Leader;
        let peers = self.peers(self.region(key).id);
        peers.into_iter().filter(leading).max_by_key(|status| status.term).map(|status| status.peer.store_id)
    }

    /// Waits until the region of a key has a leader, and says on which store.
    #[track_caller]
    pub fn leader(&mut self, key: &str) -> u64 {
        self.leader_among(key, &self.stores())
    }

    /// Waits until one of these stores leads the region of a key in the highest term, and says which.
    #[track_caller]
    pub fn leader_among(&mut self, key: &str, stores: &[u64]) -> u64 {
        let what = format!("none of the stores {stores:?} leads the region of key {key:?}");
        let mut leader = None;
        self.wait("L-LEADER", &what, PATIENCE, |cluster| {
            leader = cluster.leader_now(key).filter(|leader| stores.contains(leader));
            leader.is_some()
        });
        leader.unwrap_or_default()
    }

    /// The truncated index and the applied index in a store's `RaftApplyState` of a region.
    pub fn truncated_and_applied(&self, store: u64, region: u64) -> Option<(u64, u64)> {
        let state = self.driver.apply_state(store, region)?;
        Some((state.truncated_state.unwrap_or_default().index, state.applied_index))
    }

    /// Snapshots that have reached a store so far.
    pub fn snapshots(&self) -> u64 {
        self.driver.summary().snapshots
    }

    /// Writes until the leader of a key's region has compacted its log past the last entry that `store` can have. That
    /// store, which must be isolated or down, then needs a snapshot.
    #[track_caller]
    pub fn leave_behind(&mut self, store: u64, key: &str) {
        let leader = self.leader(key);
        let region = self.region(key).id;
        let all = self.peers(region).into_iter().find(|status| status.peer.store_id == leader);
        let behind = all.map_or(0, |status| status.last);
        let patience = 4 * self.setup.log_limit.unwrap_or_default() + 10;
        for number in 0..patience {
            let leader = self.leader(key);
            if self.truncated_and_applied(leader, region).is_some_and(|(truncated, _)| truncated > behind) {
                return;
            }
            self.put(&format!("filler{:02}", number % 10), &format!("{number} without store {store}"));
            self.advance(1);
        }
        let details = format!("after {patience} more writes, the leader has not compacted its log past index {behind}");
        let report = self.driver.describe();
        self.fail(FailureKind::Stuck, "L-LOG-GC", format!("{details}\n{report}"));
    }

    /// Sends a read with `region`'s epoch to one store, leader or not, and waits up to `ticks` for the response.
    pub fn read_at(&mut self, store: u64, region: &Region, key: &str, ticks: u64) -> Reaction<Option<Bytes>> {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let step = self.driver.read_at(store, header(region, store), key);
        let pending = self.must(step);
        self.await_answer(&pending, ticks)
    }

    /// Sends a write with `region`'s epoch to one store, leader or not, and waits up to `ticks` for the response.
    pub fn write_at(
        &mut self,
        store: u64,
        region: &Region,
        key: &str,
        value: &str,
        ticks: u64,
    ) -> Reaction<Option<CasOutcome>> {
        let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
        let write = write_request(&Operation::Put { key, value }).expect("invariant: a put is a write");
        let step = self.driver.write_at(store, header(region, store), write);
        let pending = self.must(step);
        self.await_answer(&pending, ticks)
    }

    /// Waits up to `ticks` for a response.
    pub fn await_answer<T: Send + 'static>(&mut self, pending: &Pending<T>, ticks: u64) -> Reaction<T> {
        for _ in 0..ticks {
            match pending.take() {
                Reaction::Silent => self.advance(1),
                answered => return answered,
            }
        }
        pending.take()
    }

    /// Bytes of a region's keys and values in a store's data.
    pub fn bytes_in(&self, store: u64, region: &Region) -> u64 {
        self.driver.bytes_in(store, region)
    }

    /// The regions that the scheduler knows, in key order.
    pub fn known_regions(&self) -> Vec<Region> {
        self.driver.scheduler().regions()
    }

    /// The leader of a region according to the scheduler.
    pub fn known_leader(&self, region: u64) -> Option<Peer> {
        self.driver.scheduler().leader(region)
    }
}

/// The end of the users' keys. The region after it stays empty.
pub fn end_of_data() -> Vec<u8> {
    proto::merge::reserved_boundary()
}
