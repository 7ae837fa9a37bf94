//! Leader transfers, conf changes and splits that a test requests.

use bytes::Bytes;
use proto::metapb::{PeerRole, Region};
use proto::raft_cmdpb::{
    AdminCmdType, AdminRequest, AdminResponse, BatchSplitRequest, SplitRequest, TransferLeaderRequest,
};
use raftstore::split::bound_for_raw;
use scheduler::state::OperatorKind;

use super::driver::{Reaction, header};
use super::{Cluster, ELECTION, PATIENCE, SETTLING};
use crate::verdict::FailureKind;

impl Cluster {
    /// Sends an admin command with `region`'s epoch to one store, and waits up to `ticks` for the response.
    pub fn admin_at(
        &mut self,
        store: u64,
        region: &Region,
        request: AdminRequest,
        ticks: u64,
    ) -> Reaction<AdminResponse> {
        let step = self.driver.admin_at(store, header(region, store), request);
        let pending = self.must(step);
        self.await_answer(&pending, ticks)
    }

    /// Sends one request to transfer the leadership of a key's region to `store`.
    #[track_caller]
    pub fn ask_transfer(&mut self, key: &str, store: u64) -> Reaction<AdminResponse> {
        let (leader, region) = (self.leader(key), self.region(key));
        let peer = region.peers.iter().find(|peer| peer.store_id == store).copied();
        let transfer_leader = Some(TransferLeaderRequest { peer, peers: Vec::new() });
        let cmd_type = AdminCmdType::TransferLeader as i32;
        self.admin_at(leader, &region, AdminRequest { cmd_type, transfer_leader, ..Default::default() }, ELECTION)
    }

    /// Transfers the leadership of a key's region to `store`. One request must suffice.
    #[track_caller]
    pub fn transfer_leader(&mut self, key: &str, store: u64) {
        let answer = self.ask_transfer(key, store);
        if !matches!(answer, Reaction::Answered(Ok(_))) {
            self.fail(
                FailureKind::Stuck,
                "L-CONF",
                format!("the request to transfer leadership to store {store} got {answer}"),
            );
        }
        let what = format!("store {store} has not become the leader of the region of key {key:?}");
        self.wait("L-CONF", &what, PATIENCE, |cluster| cluster.leader_now(key) == Some(store));
    }

    /// The stores of the voters of a key's region, in ascending order.
    pub fn members(&self, key: &str) -> Vec<u64> {
        let region = self.region(key);
        let voters = region.peers.iter().filter(|peer| peer.role() == PeerRole::Voter);
        let mut stores: Vec<u64> = voters.map(|peer| peer.store_id).collect();
        stores.sort_unstable();
        stores
    }

    /// Adds an operator, whose steps the scheduler sends in heartbeat responses. Returns whether it was accepted.
    pub fn order(&mut self, region: u64, kind: OperatorKind) -> bool {
        self.driver.scheduler().add_operator(region, kind, self.driver.now_ms())
    }

    /// Whether a region has a running operator.
    pub fn is_ordered(&self, region: u64) -> bool {
        self.driver.scheduler().running_operator(region).is_some()
    }

    #[track_caller]
    fn must_change(&mut self, key: &str, kind: OperatorKind, done: impl Fn(&Self) -> bool) {
        let what = format!("the scheduler's operator has not finished: {kind}");
        let mut ordered = false;
        self.wait("L-CONF", &what, SETTLING, |cluster| {
            let region = cluster.region(key).id;
            ordered = ordered || cluster.order(region, kind);
            ordered && !cluster.is_ordered(region) && done(cluster)
        });
    }

    /// Adds a peer on `store` to a key's region, and waits until it is a voter.
    #[track_caller]
    pub fn add_peer(&mut self, key: &str, store: u64) {
        let kind = OperatorKind::AddPeer { store_id: store, learner: false };
        self.must_change(key, kind, |cluster| cluster.members(key).contains(&store));
    }

    /// Removes the peer on `store` from a key's region, and waits until it is destroyed.
    #[track_caller]
    pub fn remove_peer(&mut self, key: &str, store: u64) {
        let region = self.region(key).id;
        self.must_change(key, OperatorKind::RemovePeer { store_id: store }, |cluster| {
            !cluster.members(key).contains(&store)
        });
        let what = format!("store {store} still has its removed peer of region {region}");
        self.wait("L-ORPHAN", &what, SETTLING, |cluster| cluster.regions_on(store).iter().all(|on| on.id != region));
    }

    /// Splits a region so that a new one begins at `key`, and waits until that is so.
    #[track_caller]
    pub fn split(&mut self, key: &str) -> Vec<Region> {
        let Some(bound) = bound_for_raw(key.as_bytes()) else {
            self.fail(FailureKind::Contract, "TEST", format!("{key:?} is not a valid split key"));
        };
        for _ in 0..PATIENCE / ELECTION {
            if self.region(key).start_key == bound {
                break;
            }
            let leader = self.leader(key);
            let region = self.region(key);
            // The response may be lost, so only the resulting regions count.
            self.admin_at(leader, &region, split_request(bound.clone()), ELECTION);
        }
        let leader = self.leader(key);
        let regions = self.regions_on(leader);
        if self.region(key).start_key != bound {
            let report = self.driver.describe();
            self.fail(FailureKind::Stuck, "L-SPLIT", format!("the region was not split at key {key:?}\n{report}"));
        }
        regions
    }
}

pub(crate) fn split_request(split_key: Bytes) -> AdminRequest {
    split_request_at(vec![split_key])
}

/// A request to split at these keys, or in the middle if there are none.
pub(crate) fn split_request_at(keys: Vec<Bytes>) -> AdminRequest {
    let requests = keys.into_iter().map(|split_key| SplitRequest { split_key, ..Default::default() }).collect();
    let splits = Some(BatchSplitRequest { requests, ..Default::default() });
    AdminRequest { cmd_type: AdminCmdType::BatchSplit as i32, splits, ..Default::default() }
}
