//! The search for neighbours that merge automatically.
//!
//! Invariant: nothing would split the merged region again. It stays below two thirds of its stores' split limits, and it is
//! not hot.

use proto::format;
use storage::Engine;

use super::MAX_RUNNING;
use super::plan::Plan;
use super::sizes::Size;
use crate::state::cluster::Cluster;
use crate::state::error::Result;
use crate::state::placement::view::View;
use crate::state::region::RegionInfo;

/// The most boundaries that one search inspects.
const BOUNDARIES_AT_A_TIME: usize = 1_000;

impl<E: Engine> Cluster<E> {
    /// Returns the sources of the merges that it has begun.
    pub(super) fn begin_small_merges(&mut self, now_ms: u64) -> Result<Vec<u64>> {
        let free = MAX_RUNNING.saturating_sub(self.merges.running.len());
        if free == 0 || !self.merges.settings.enabled || self.cluster_format() < format::CURRENT {
            return Ok(Vec::new());
        }
        let rules = self.merge_rules(now_ms)?;
        if rules.is_paused {
            return Ok(Vec::new());
        }
        let mut view = self.view();
        let mut pairs: Vec<(u64, u64)> = Vec::new();
        // The official raw client's scan never ends in the last region, so ordinary keys must stay out of it.
        let last_boundary = storage::codec::encode_bytes(&[0xff; 8]);
        let mut cursor = self.merges.cursor.clone();
        let regions = self.regions.scan(&self.merges.cursor, b"").chain(self.regions.iter());
        for left in regions.take(self.regions.len().min(BOUNDARIES_AT_A_TIME)) {
            cursor = left.meta.end_key.clone();
            let Some(right) = self.regions.find(&cursor).filter(|_| !cursor.is_empty()) else { continue };
            let is_taken = |id| pairs.iter().any(|pair| pair.0 == id || pair.1 == id);
            if cursor[..] == last_boundary[..] || is_taken(left.id()) || is_taken(right.id()) {
                continue;
            }
            for (source, target) in self.directions(&view, left, right, now_ms) {
                match self.plan_merge(&view, &rules, source, target) {
                    Plan::Order => {}
                    Plan::Move(kind) => view.take_in(source, kind),
                    Plan::Wait(_) | Plan::Impossible(_) => continue,
                }
                pairs.push((source.id(), target.id()));
                break;
            }
            if pairs.len() == free {
                break;
            }
        }
        self.merges.cursor = cursor;
        for (source_id, target_id) in &pairs {
            if let Some(source) = self.regions.get(*source_id) {
                self.merges.begin(source, *target_id, false, now_ms);
            }
        }
        Ok(pairs.into_iter().map(|(source_id, _)| source_id).collect())
    }

    /// The ways in which sizes, ages and load allow two neighbours to merge, as source and target. The smaller source is first.
    fn directions<'r>(
        &self,
        view: &View<'_>,
        left: &'r RegionInfo,
        right: &'r RegionInfo,
        now_ms: u64,
    ) -> Vec<(&'r RegionInfo, &'r RegionInfo)> {
        let settings = &self.merges.settings;
        let size = |region: &RegionInfo| {
            let interval_ms = settings.split_merge_interval_seconds.saturating_mul(1000);
            let size = self.merges.sizes.of_settled(region.id(), interval_ms, now_ms);
            size.filter(|_| view.is_at_rest(region, 0) && !view.scatter.has(region.id()))
        };
        let (Some(left_size), Some(right_size)) = (size(left), size(right)) else { return Vec::new() };
        let hot = view.schedule.hot_region_keys;
        if hot > 0 && left.traffic.saturating_add(right.traffic) >= hot {
            return Vec::new();
        }
        let is_small =
            |size: Size| size.bytes <= settings.max_region_mib << 20 && size.keys <= settings.max_region_keys;
        let mut ways = [(left_size, left, right), (right_size, right, left)];
        ways.sort_by_key(|(size, ..)| size.bytes);
        let joined = left_size.plus(right_size);
        let ways = ways.into_iter().filter(|(size, _, target)| is_small(*size) && self.stays_whole(target, joined));
        ways.map(|(_, source, target)| (source, target)).collect()
    }

    /// Whether a region of this size on the target's stores has room to grow before one of them splits it.
    fn stays_whole(&self, target: &RegionInfo, size: Size) -> bool {
        target.meta.peers.iter().all(|peer| {
            let limits = self.merges.split_limits.get(&peer.store_id);
            limits.is_some_and(|limits| size.bytes <= limits.max_bytes / 3 * 2 && size.keys <= limits.max_keys / 3 * 2)
        })
    }
}
