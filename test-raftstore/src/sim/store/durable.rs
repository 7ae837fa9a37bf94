//! What a power failure at this moment would leave of what a peer has promised.

use prost::Message;
use proto::eraftpb::{Entry, HardState};
use proto::raft_serverpb::{RaftApplyState, RaftLocalState, RegionLocalState};
use raftstore::{Engines, keys};
use storage::Cf;

use crate::sim::disk::SimDisk;
use crate::view::DurableEntry;

/// The disks of a store, as they would be found.
#[derive(Clone, Copy)]
pub struct Durable<'a> {
    /// The store.
    pub store: u64,
    /// Its disks.
    pub engines: &'a Engines<SimDisk>,
}

impl Durable<'_> {
    fn kv<M: Message + Default>(&self, key: &[u8]) -> Option<M> {
        self.engines.kv.durable(Cf::Raft, key).and_then(|value| M::decode(value).ok())
    }

    fn raft<M: Message + Default>(&self, key: &[u8]) -> Option<M> {
        self.engines.raft.durable(Cf::Default, key).and_then(|value| M::decode(value).ok())
    }

    /// Whether the tombstone of this peer is there, or a later peer in its place.
    pub fn is_destroyed(&self, region: u64, peer: u64) -> bool {
        let Some(state) = self.kv::<RegionLocalState>(&keys::region_state(region)) else { return false };
        let members = state.region.iter().flat_map(|region| &region.peers);
        let buried = state.removed_records.iter().any(|removed| removed.id >= peer);
        buried || members.into_iter().any(|member| member.store_id == self.store && member.id > peer)
    }

    /// Term and vote of a region's peer; `None` if it has written none.
    pub fn hard_state(&self, region: u64) -> Option<HardState> {
        self.raft::<RaftLocalState>(&keys::raft_state(region))?.hard_state
    }

    /// What stands at an index of the log of a region.
    pub fn entry(&self, region: u64, peer: u64, index: u64) -> DurableEntry {
        if self.is_destroyed(region, peer) {
            return DurableEntry::Buried;
        }
        let state: RaftApplyState = self.kv(&keys::apply_state(region)).unwrap_or_default();
        if state.truncated_state.unwrap_or_default().index >= index {
            return DurableEntry::Compacted;
        }
        let local: Option<RaftLocalState> = self.raft(&keys::raft_state(region));
        if local.is_none_or(|local| local.last_index < index) {
            return DurableEntry::Missing;
        }
        match self.raft::<Entry>(&keys::raft_log(region, index)) {
            Some(entry) => DurableEntry::Term(entry.term),
            None => DurableEntry::Missing,
        }
    }
}
