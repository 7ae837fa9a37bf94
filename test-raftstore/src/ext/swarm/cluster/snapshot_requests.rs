//! The followers on one store request snapshots from their leaders, although their logs are up to date.
//!
//! A store serves such a request, but never makes one. So this workload sends it in the follower's name, and the
//! follower behaves like one that has restarted since. `make sim-raft` has the follower's half.

use std::rc::Rc;

use proto::eraftpb::{Message, MessageType};
use proto::raft_serverpb::RaftMessage;

use super::super::run::Run;
use super::Pace;
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::view::{DurableEntry, PeerKey, PeerRole};

pub(super) struct SnapshotRequests {
    run: Rc<Run>,
    pace: Pace,
    /// Its followers repeat their requests, because a leader forgets one that it cannot serve at once.
    store: Option<u64>,
}

impl SnapshotRequests {
    pub(super) fn new(run: &Rc<Run>, pace: Pace) -> Self {
        Self { run: run.clone(), pace, store: None }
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

impl Workload for SnapshotRequests {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if self.pace.is_due(sim) {
            let store = self.pace.rng.pick(&Vec::from_iter(sim.stores.keys().copied())).copied();
            self.store = store.filter(|_| self.store.is_none());
        }
        let store = self.store.filter(|_| sim.phase == RunPhase::Faults);
        let peers = sim.view.peers.keys().filter(|key| Some(key.store) == store && self.pace.rng.chance(300));
        let requests = Vec::from_iter(peers.filter_map(|key| Some((key.store, request_of(sim, *key)?))));
        self.run.requesting.replace(requests.iter().map(|(_, request)| request.region_id).collect());
        requests.into_iter().try_for_each(|(store, request)| sim.send(store, request))
    }
}
