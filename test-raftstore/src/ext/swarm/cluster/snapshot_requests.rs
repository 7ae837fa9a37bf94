//! A follower requests a snapshot from its leader, although its log is up to date.
//!
//! A store serves such a request, but never makes one. So this workload sends it in the follower's name, and the
//! follower behaves like one that has restarted since. `make sim-raft` has the follower's half.

use proto::eraftpb::{Message, MessageType};
use proto::raft_serverpb::RaftMessage;

use super::Pace;
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::sim::store::SimStore;
use crate::view::{DurableEntry, PeerKey, PeerRole};

pub(super) struct SnapshotRequests {
    pace: Pace,
    /// It repeats its request, because the leader forgets one that it cannot serve at once.
    follower: Option<PeerKey>,
}

impl SnapshotRequests {
    pub(super) fn new(pace: Pace) -> Self {
        Self { pace, follower: None }
    }
}

/// The message of `RawNode::request_snapshot`, if the peer could send it now.
fn request_of(sim: &Simulation, key: PeerKey) -> Option<RaftMessage> {
    let peer = sim.view.peers.get(&key).filter(|peer| peer.role == PeerRole::Follower)?;
    let store = sim.stores.get(&key.store)?;
    // The request acknowledges the whole log.
    if store.durable().entry(key.region, peer.peer, peer.last) != DurableEntry::Term(peer.term) {
        return None;
    }
    let region = store.regions().into_iter().find(|region| region.id == key.region)?;
    let member = |id| region.peers.iter().find(|member| member.id == id).copied();
    let request = Message {
        msg_type: MessageType::MsgAppendResponse as i32,
        from: peer.peer,
        to: peer.leader,
        term: peer.term,
        reject: true,
        index: peer.commit,
        reject_hint: peer.last,
        log_term: peer.term,
        request_snapshot: peer.last,
        ..Default::default()
    };
    Some(RaftMessage {
        region_id: region.id,
        region_epoch: region.region_epoch,
        from_peer: Some(member(peer.peer)?),
        to_peer: Some(member(peer.leader)?),
        message: Some(request),
        ..Default::default()
    })
}

/// Whether this store leads the region, and has a follower's request.
pub(in crate::ext::swarm) fn has_request(store: &SimStore, region: u64) -> bool {
    store.running.iter().any(|running| {
        (0..running.pollers.len()).any(|poller| {
            running.pollers.with(poller, |poller| {
                let own = poller.peers().filter(|peer| peer.region_id() == region);
                own.flat_map(|peer| peer.node().raft.tracker().iter()).any(|(_, it)| it.requested_snapshot > 0)
            })
        })
    })
}

impl Workload for SnapshotRequests {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if self.pace.is_due(sim) {
            let peer = self.pace.rng.pick(&Vec::from_iter(sim.view.peers.keys().copied())).copied();
            self.follower = peer.filter(|_| self.follower.is_none());
        }
        let follower = self.follower.filter(|_| sim.phase == RunPhase::Faults && self.pace.rng.chance(300));
        match follower.and_then(|key| Some((key.store, request_of(sim, key)?))) {
            Some((store, request)) => sim.send(store, request),
            None => Ok(()),
        }
    }
}
