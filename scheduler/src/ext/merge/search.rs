//! The search for neighbours that merge automatically.
//!
//! Invariant: nothing would split the merged region again. It stays below two thirds of its stores' split limits, and
//! it is not hot.

use proto::format;
use storage::Engine;

use super::MAX_RUNNING;
use super::plan::Plan;
use super::sizes::Size;
use crate::state::placement::view::View;
use crate::state::{Cluster, RegionInfo, Result};

/// The most boundaries that one search inspects.
const BOUNDARIES_AT_A_TIME: usize = 1_000;

impl<E: Engine> Cluster<E> {
    /// Returns the sources of the merges that it has begun.
    pub(super) fn begin_small_merges(&mut self, now_ms: u64) -> Result<Vec<u64>> {
        let free = MAX_RUNNING.saturating_sub(self.ext.merges.running.len());
        if free == 0 || !self.merges_automatically() {
            return Ok(Vec::new());
        }
        let rules = self.merge_rules(now_ms)?;
        if rules.is_paused {
            return Ok(Vec::new());
        }
        let mut view = self.view();
        let mut pairs: Vec<(u64, u64)> = Vec::new();
        let mut cursor = self.ext.merges.cursor.clone();
        let regions = self.regions.scan(&self.ext.merges.cursor, b"").chain(self.regions.iter());
        for left in regions.take(self.regions.len().min(BOUNDARIES_AT_A_TIME)) {
            cursor = left.meta.end_key.clone();
            let Some(right) = self.regions.find(&cursor).filter(|_| !cursor.is_empty()) else { continue };
            let is_taken = |id| pairs.iter().any(|pair| pair.0 == id || pair.1 == id);
            if is_taken(left.id()) || is_taken(right.id()) {
                continue;
            }
            for (source, target) in self.directions(&view, left, right, now_ms).unwrap_or_default() {
                match self.plan_merge(&view, &rules, source, target) {
                    Plan::Merge => {}
                    Plan::Move(kind) => view.count_operator(source, kind),
                    Plan::Wait(_) | Plan::Impossible(_) => continue,
                }
                pairs.push((source.id(), target.id()));
                break;
            }
            if pairs.len() == free {
                break;
            }
        }
        self.ext.merges.cursor = cursor;
        for (source_id, target_id) in &pairs {
            if let Some(source) = self.regions.get(*source_id) {
                self.ext.merges.begin(source, *target_id, false, now_ms);
            }
        }
        Ok(pairs.into_iter().map(|(source_id, _)| source_id).collect())
    }

    /// Why the region and the next one have not merged, as a sentence to append. Empty before cluster format 3.
    pub(crate) fn explain_unmerged(&self, view: &View<'_>, left: &RegionInfo, now_ms: u64) -> Result<String> {
        let end = &left.meta.end_key;
        let is_possible = !end.is_empty() && self.cluster_format() >= format::THIRD;
        let Some(right) = self.regions.find(end).filter(|_| is_possible) else {
            return Ok(String::new());
        };
        let rules = self.merge_rules(now_ms)?;
        let obstacle = |(source, target)| match self.plan_merge(view, &rules, source, target) {
            Plan::Wait(reason) | Plan::Impossible(reason) => Some(reason),
            Plan::Merge | Plan::Move(_) => None,
        };
        let reason = match (self.reason_to_keep_apart(&rules, left, right), self.directions(view, left, right, now_ms))
        {
            (None, _) if !self.ext.merges.settings.enabled => {
                Some("automatic merges are off (tinykv-ctl scheduler set merge on)".to_owned())
            }
            (Some(reason), _) | (None, Err(reason)) => Some(reason.to_owned()),
            (None, Ok(ways)) => ways.into_iter().map(obstacle).reduce(Option::and).flatten(),
        };
        Ok(match reason {
            Some(reason) => format!(". It does not merge with the next region, {}: {reason}", right.id()),
            None => format!(". It should merge with the next region, {}", right.id()),
        })
    }

    fn merges_automatically(&self) -> bool {
        self.ext.merges.settings.enabled && self.cluster_format() >= format::THIRD
    }

    /// The ways in which sizes, ages and load allow two neighbours to merge, as source and target, or why there is
    /// none. The smaller source is first.
    fn directions<'r>(
        &self,
        view: &View<'_>,
        left: &'r RegionInfo,
        right: &'r RegionInfo,
        now_ms: u64,
    ) -> std::result::Result<Vec<(&'r RegionInfo, &'r RegionInfo)>, &'static str> {
        let settings = &self.ext.merges.settings;
        let size = |region: &RegionInfo| {
            let interval_ms = settings.split_merge_interval_seconds.saturating_mul(1000);
            let size = self.ext.merges.sizes.of_settled(region.id(), interval_ms, now_ms)?;
            let is_stable = view.is_stable(region, 0) && !view.ext.scatter.has(region.id());
            is_stable.then_some(size).ok_or("one of them is being moved, or has an unhealthy replica")
        };
        let (left_size, right_size) = (size(left)?, size(right)?);
        let hot = view.schedule.hot_region_keys;
        if hot > 0 && left.traffic.saturating_add(right.traffic) >= hot {
            return Err("the result would be hot (hot-region-keys)");
        }
        let is_small =
            |size: Size| size.bytes <= settings.max_region_mib << 20 && size.keys <= settings.max_region_keys;
        if !is_small(left_size) && !is_small(right_size) {
            return Err("both exceed max-merge-region-size or max-merge-region-keys");
        }
        let mut ways = [(left_size, left, right), (right_size, right, left)];
        ways.sort_by_key(|(size, ..)| size.bytes);
        let joined = left_size.plus(right_size);
        let ways = ways.into_iter().filter(|(size, _, target)| is_small(*size) && self.stays_whole(target, joined));
        let ways: Vec<_> = ways.map(|(_, source, target)| (source, target)).collect();
        if ways.is_empty() {
            return Err("the result might exceed two thirds of a store's region-max-size or region-max-keys");
        }
        Ok(ways)
    }

    /// Whether a region of this size on the target's stores has room to grow before one of them splits it.
    fn stays_whole(&self, target: &RegionInfo, size: Size) -> bool {
        target.meta.peers.iter().all(|peer| {
            let limits = self.ext.merges.split_limits.get(&peer.store_id);
            limits.is_some_and(|limits| size.bytes <= limits.max_bytes / 3 * 2 && size.keys <= limits.max_keys / 3 * 2)
        })
    }
}
