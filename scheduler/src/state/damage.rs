//! Damaged replicas: stores report regions whose data they cannot read any more, and each such replica is replaced from the good ones.
//!
//! - On another store, if one has room: the new peer is there before the old one goes.
//! - Otherwise on the same store. There the old peer has to go first, so the region gets along with fewer voters for a while. That is done only
//!   if most of those that are left are healthy; until then the damaged replica keeps its vote.
//!
//! The store repeats its report, so nothing has to be remembered here. Operators that people have ordered come first.

use proto::metapb::{Peer, PeerRole};
use storage::Engine;

use super::cluster::Cluster;
use super::error::Result;
use super::operators::{Author, OperatorKind};
use super::placement::Decision;
use super::region::RegionInfo;

/// What is done about a damaged replica.
#[derive(Debug, PartialEq)]
pub struct Replacement {
    /// The region.
    pub region_id: u64,
    /// What was ordered; `None` if too few of the other replicas are healthy.
    pub ordered: Option<OperatorKind>,
}

impl<E: Engine> Cluster<E> {
    /// Has the damaged replicas of a store replaced, according to its last report, unless something is under way for their regions.
    ///
    /// # Errors
    /// Those of [`Cluster::add_operator`].
    pub fn replace_damaged(&mut self, store_id: u64, now_ms: u64) -> Result<Vec<Replacement>> {
        let damaged = self.stores.get(store_id)?.damaged_regions().to_vec();
        let mut replacements = Vec::new();
        for region_id in damaged {
            let Some(region) = self.regions.get(region_id).filter(|_| !self.operators.is_running(region_id)) else {
                continue;
            };
            let Some(old) = region.meta.peers.iter().find(|peer| peer.store_id == store_id) else { continue };
            let ordered = match self.view().place_for(region, Some(store_id)) {
                Some(to) => Some(OperatorKind::MovePeer { from: store_id, to: to.id }),
                None => self.can_do_without(region, old, now_ms).then_some(OperatorKind::ReplacePeer { store_id }),
            };
            if let Some(kind) = ordered {
                let why = format!("its replica on store {store_id} is corrupted");
                let decision = Decision { region_id, kind, author: Author::Repair, why };
                self.start_operator(decision, Vec::new(), now_ms)?;
            }
            replacements.push(Replacement { region_id, ordered });
        }
        Ok(replacements)
    }

    /// Are most of the voters healthy that are left when `old` goes?
    fn can_do_without(&self, region: &RegionInfo, old: &Peer, now_ms: u64) -> bool {
        let others = || region.meta.peers.iter().filter(|peer| peer.id != old.id && peer.role() == PeerRole::Voter);
        let is_healthy = |peer: &&Peer| {
            let lags = region.pending_peers.iter().any(|pending| pending.id == peer.id);
            let store = self.stores.get(peer.store_id);
            !lags && store.is_ok_and(|store| store.is_heard(now_ms) && !store.damaged_regions().contains(&region.id()))
        };
        2 * others().filter(is_healthy).count() > others().count()
    }
}
