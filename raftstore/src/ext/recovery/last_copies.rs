//! Keys that may be nowhere else when they are taken from this store.
//!
//! A store that was away while its region was split has the keys of all parts in one replica. Then each part goes its own way: the one with this replica's id may
//! be moved away, while another one still counts on this store, and has no replica here yet, as the old one is in its way. If the others of that part are lost,
//! these old pairs are the last ones. So they are set aside before they go ([`crate::store::aside`]).
//!
//! Only the scheduler knows the parts. Who has missed a split believes nobody else that it has to go.

use proto::{metapb::Region, raft_serverpb::RaftMessage};
use storage::Engine;

use crate::{
    message::ApplyWork,
    peer::{Effects, Peer},
    region::{common_range, peer_on_store},
};

impl<E: Engine> Peer<E> {
    /// Does the sender know more parts of the region than this peer?
    pub(crate) fn has_missed_a_split(&self, message: &RaftMessage) -> bool {
        let version = |epoch: Option<proto::metapb::RegionEpoch>| epoch.unwrap_or_default().version;
        self.is_initialized() && version(message.region_epoch) > version(self.region.region_epoch)
    }

    /// The peer is about to leave. `heirs` are the regions that have its keys now.
    pub(crate) fn keep_last_copies(&self, heirs: &[Region], effects: &mut Effects<E>) {
        if !self.is_serving() || !self.is_initialized() || self.snapshots.restoring.is_some() {
            return;
        }
        let counts_on_us = |heir: &&Region| peer_on_store(heir, self.context.store_id).is_some();
        let others = heirs.iter().filter(|heir| heir.id != self.region.id);
        let ranges: Vec<_> = others.filter(counts_on_us).map(|heir| common_range(&self.region, heir)).collect();
        if !ranges.is_empty() {
            effects.apply.push(ApplyWork::SetAside { region_id: self.region.id, ranges });
        }
    }
}
