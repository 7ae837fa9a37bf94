//! The scheduler's part of a split: it allocates the new ids before, and records the resulting regions after.
//!
//! Owner: [`Cluster`]. The region's leader decides whether and where to split.

use proto::metapb::{self, Region};
use proto::pdpb::SplitId;
use storage::Engine;

use super::limits::MAX_SPLIT_COUNT;
use super::{Cluster, Error, RegionInfo, Result};

impl<E: Engine> Cluster<E> {
    /// Ids for a split of `region` into `split_count` more regions.
    ///
    /// # Errors
    /// [`Error::StaleRegion`] when the region is known at a newer epoch, so that the split would fail anyway.
    pub fn ask_split(&mut self, region: &Region, split_count: u32) -> Result<Vec<SplitId>> {
        self.require_bootstrapped()?;
        if split_count == 0 || split_count > MAX_SPLIT_COUNT {
            return Err(Error::invalid(format!(
                "split count is {split_count}, but must be from 1 to {MAX_SPLIT_COUNT}"
            )));
        }
        let asked = RegionInfo::without_leader(region.clone());
        asked.validate()?;
        if self.regions.get(asked.id()).is_none() && self.regions.find(&region.start_key).is_none() {
            return Err(Error::UnknownRegion { region_id: asked.id() });
        }
        (self.admit)(&self.regions, &asked)?;
        self.observe_region(&asked)?;
        let ids_per_region = 1 + region.peers.len() as u32;
        let count = split_count.saturating_mul(ids_per_region);
        let largest = self.alloc_ids(count)?;
        let mut ids = largest - u64::from(count) + 1..=largest;
        let split_id = |_| {
            let new_region_id = ids.next()?;
            Some(SplitId { new_region_id, new_peer_ids: ids.by_ref().take(region.peers.len()).collect() })
        };
        Ok((0..split_count).map_while(split_id).collect())
    }

    /// Records all regions of a split together, so that the map has no gap until their heartbeats arrive. A region that
    /// is known at the same or a newer epoch is skipped.
    pub fn report_split(&mut self, regions: Vec<Region>) -> Result<()> {
        self.require_bootstrapped()?;
        // One part keeps the parent's id. Look it up first, because the other parts displace it.
        let parent = regions.iter().find_map(|part| self.regions.get(part.id)).cloned();
        let parts: Vec<RegionInfo> =
            regions.into_iter().map(|part| self.with_inherited_state(part, parent.as_ref())).collect();
        for part in &parts {
            part.validate()?;
            self.observe_region(part)?;
        }
        for part in parts {
            if self.regions.get(part.id()).is_some_and(|known| known.epoch() == part.epoch()) {
                continue;
            }
            match self.put_region(part, None) {
                Ok(()) | Err(Error::StaleRegion { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Adds the likely leader and pending peers to new metadata. A new region inherits them from `parent` by store: its
    /// peer on the leader's store campaigns at once, and its peer on a lagging store has no data yet.
    fn with_inherited_state(&self, meta: Region, parent: Option<&RegionInfo>) -> RegionInfo {
        let known = self.regions.get(meta.id);
        let is_same = |peer: &metapb::Peer, before: &metapb::Peer| match known {
            Some(_) => peer.id == before.id,
            None => peer.store_id == before.store_id,
        };
        let Some(before) = known.or(parent) else { return RegionInfo::without_leader(meta) };
        let as_before = |those: &[metapb::Peer]| -> Vec<metapb::Peer> {
            meta.peers.iter().filter(|peer| those.iter().any(|before| is_same(peer, before))).copied().collect()
        };
        let leader = as_before(before.leader.as_slice()).pop();
        let (pending_peers, term) = (as_before(&before.pending_peers).into(), known.map_or(0, |known| known.term));
        RegionInfo { leader, pending_peers, term, meta, ..RegionInfo::default() }
    }
}
