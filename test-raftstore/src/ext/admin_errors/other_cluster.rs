//! A store of a cluster that was given up, and somebody whom no region knows.
//!
//! The forgotten store has the id of a member, and regions and peers with the ids of this cluster: ids begin anew in every cluster. In its own
//! cluster it is the only voter, so it leads, in terms like those of here, writes, and sends its log to those whom it takes for its learners.
//! Whoever listened to it would follow another history. Its streams are refused by the rule that the server asks, too.
//!
//! The other one is there in case something gets past that rule. It belongs to no region, and says what would end a peer: that the
//! peer was removed, or that a younger one is wanted on its store. A peer without data goes by what it is told, so only others are told.

use prost::Message as _;
use proto::eraftpb::{HardState, Message, MessageType};
use proto::metapb::{Peer, PeerRole, Region, RegionEpoch};
use proto::raft_serverpb::{
    PeerState, RaftApplyState, RaftLocalState, RaftMessage, RaftTruncatedState, RegionLocalState,
};
use raftstore::region::{INITIAL_INDEX, INITIAL_TERM};
use raftstore::snapshot::MemDir;
use raftstore::store::bootstrap::write_ident;
use raftstore::{Engines, keys};
use storage::raw::value;
use storage::{Cf, Durability, Engine, Modify, WriteBatch};

use super::ident;
use super::outsider::Outsider;
use crate::rng::SeededRng;
use crate::sim::disk::SimDisk;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::settings::NOMINAL_TICK;
use crate::sim::store::SimStore;

const OTHER_CLUSTER: u64 = 2;
/// Store and peer that nobody knows.
const NON_MEMBER: Peer = Peer { id: 1 << 30, store_id: 1 << 30, role: PeerRole::Voter as i32, is_witness: false };

/// A write that nobody here has asked for.
pub(super) fn other_data(region: &Region) -> Modify {
    let key = [&region.start_key[..], b"k0"].concat().into();
    Modify::Put { cf: Cf::Raw, key, value: value::encode(b"of another cluster", value::NEVER) }
}

/// The region with this id in another cluster.
fn counterpart(region: &Region, store: u64, rng: &mut SeededRng) -> Region {
    let epoch = region.region_epoch.unwrap_or_default();
    let role = |peer: &Peer| if peer.store_id == store { PeerRole::Voter } else { PeerRole::Learner };
    let region_epoch =
        Some(RegionEpoch { conf_ver: rng.within(1..=epoch.conf_ver + 3), version: rng.within(1..=epoch.version + 3) });
    let peers = region.peers.iter().map(|peer| Peer { role: role(peer) as i32, ..*peer }).collect();
    Region { peers, region_epoch, ..region.clone() }
}

/// Writes the records of a region in this term, whose log is compacted up to its last entry.
fn found_region(
    engines: &Engines<SimDisk>,
    region: &Region,
    term: u64,
    last: RaftTruncatedState,
) -> storage::Result<()> {
    let state = PeerState::Normal as i32;
    let state = RegionLocalState { state, region: Some(region.clone()), ..Default::default() };
    let apply = RaftApplyState { applied_index: last.index, truncated_state: Some(last), ..Default::default() };
    let hard_state = Some(HardState { term, commit: last.index, ..Default::default() });
    let raft = RaftLocalState { hard_state, last_index: last.index };
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, keys::raft_state(region.id), raft.encode_to_vec());
    engines.raft.write(batch, Durability::Sync)?;
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raft, keys::region_state(region.id), state.encode_to_vec());
    batch.put(Cf::Raft, keys::apply_state(region.id), apply.encode_to_vec());
    engines.kv.write(batch, Durability::Sync)
}

impl Simulation {
    /// A store of another cluster has got through.
    pub(super) fn start_forgotten(&mut self, store: u64, lasts: u64) -> Result<(), Broken> {
        let engines = Engines { kv: SimDisk::new(None), raft: SimDisk::new(None) };
        let ident = ident(OTHER_CLUSTER, store);
        write_ident(&engines, &ident).expect("invariant: memory does not fail");
        let regions = self.scheduler.regions();
        for region in regions.iter().filter(|region| region.peers.iter().any(|peer| peer.store_id == store)) {
            let newest = self.view.region(region.id).map(|peer| peer.term).fold(INITIAL_TERM, u64::max);
            let last = self.draw_last_entry(region.id);
            let term = self.ext.admin_errors.rng.within(last.term..=newest.max(last.term) + 3);
            let region = counterpart(region, store, &mut self.ext.admin_errors.rng);
            found_region(&engines, &region, term, last).expect("invariant: memory does not fail");
        }
        let store = SimStore::on_disks(store, engines, MemDir::new(), NOMINAL_TICK);
        let outsider = Outsider { ident, store, until: self.clock.now() + lasts };
        self.start_outsider(outsider)
    }

    /// Where the log of another cluster's region ends: at its beginning, or by chance just like one of those here.
    fn draw_last_entry(&mut self, region: u64) -> RaftTruncatedState {
        let logs: Vec<_> = self.view.region(region).map(|peer| (peer.last, peer.log.term(peer.last))).collect();
        match self.ext.admin_errors.rng.pick(&logs) {
            Some((index, Some(term))) if *index > INITIAL_INDEX => RaftTruncatedState { index: *index, term: *term },
            _ => RaftTruncatedState { index: INITIAL_INDEX, term: INITIAL_TERM },
        }
    }

    /// Somebody tells all peers of a store that have data that they are not wanted any more.
    pub(super) fn slander(&mut self, store: u64) -> Result<(), Broken> {
        let Some(sim_store) = self.stores.get(&store) else { return Ok(()) };
        let Some(running) = &sim_store.running else { return Ok(()) };
        let states = sim_store.region_states();
        let whole = states.iter().filter(|state| state.state() == PeerState::Normal);
        for region in whole.filter_map(|state| state.region.as_ref()) {
            let Some(own) = region.peers.iter().find(|peer| peer.store_id == store) else { continue };
            running.parts.router.raft_message(draw_slander(region, own, &mut self.ext.admin_errors.rng));
            self.ext.admin_errors.counters.slanders += 1;
        }
        self.after_step(store, &[])
    }
}

/// What would end a peer if a member said it.
fn draw_slander(region: &Region, own: &Peer, rng: &mut SeededRng) -> RaftMessage {
    let epoch = region.region_epoch.unwrap_or_default();
    let newer = RegionEpoch { conf_ver: epoch.conf_ver + rng.within(1..=5), ..epoch };
    let told = RaftMessage {
        region_id: region.id,
        from_peer: Some(NON_MEMBER),
        to_peer: Some(*own),
        region_epoch: Some(newer),
        ..Default::default()
    };
    if rng.chance(500) {
        return RaftMessage { is_tombstone: true, ..told };
    }
    let younger = Peer { id: own.id + rng.within(1..=100), ..*own };
    let heartbeat = Message {
        msg_type: MessageType::MsgHeartbeat as i32,
        from: NON_MEMBER.id,
        to: younger.id,
        term: rng.within(1..=100),
        ..Default::default()
    };
    RaftMessage { to_peer: Some(younger), message: Some(heartbeat), ..told }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counterpart_has_the_ids_of_the_region_and_one_voter() {
        let peers = [1, 2, 3].map(|store_id| Peer { id: store_id + 10, store_id, ..Default::default() }).to_vec();
        let region = Region { id: 7, peers, ..Default::default() };
        let other = counterpart(&region, 2, &mut SeededRng::stream(1, "mistakes"));
        let ids = |region: &Region| region.peers.iter().map(|peer| (peer.id, peer.store_id)).collect::<Vec<_>>();
        assert_eq!((other.id, ids(&other)), (region.id, ids(&region)));
        let voters = other.peers.iter().filter(|peer| peer.role() == PeerRole::Voter);
        assert_eq!(voters.map(|peer| peer.store_id).collect::<Vec<_>>(), [2]);
    }
}
