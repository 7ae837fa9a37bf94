//! Stops splitting a hot range once that has proved useless, as it is for ascending keys.
//!
//! The scheduler knows a region's traffic, but not which keys have it. So it splits in the middle, and looks at the
//! result. A split has helped if the traffic is now divided, or confined to fewer keys, which a later split may divide.
//!
//! Owner: the [`Cluster`](crate::state::Cluster), in memory. Invariant: a range is tried again after a bounded time.

use std::collections::VecDeque;

use crate::state::{Author, Decision, OperatorKind, RegionInfo, RegionTree};

/// How long a split is remembered. By default its parts may have merged again by then.
const MEMORY_MS: u64 = 60 * 60 * 1000;
/// The pause after a split that the leader has not executed.
const RETRY_MS: u64 = 5 * 60 * 1000;
/// Bounds the splits that are remembered, and the parts that are inspected of each.
const LIMIT: usize = 1_000;

/// The recent splits of hot regions, the oldest first: each region as it was before, and the time.
#[derive(Debug, Default)]
pub(super) struct LoadSplits {
    recent: VecDeque<(RegionInfo, u64)>,
    now_ms: u64,
}

impl LoadSplits {
    pub(super) fn expire(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.recent.retain(|(_, at_ms)| now_ms.abs_diff(*at_ms) < MEMORY_MS);
    }

    pub(super) fn record(&mut self, regions: &RegionTree, decisions: &[Decision]) {
        let splits = decisions.iter().filter(|it| (it.author, it.kind) == (Author::BalanceLoad, OperatorKind::Split));
        self.recent.extend(splits.filter_map(|split| Some((regions.get(split.region_id)?.clone(), self.now_ms))));
        self.recent.drain(..self.recent.len().saturating_sub(LIMIT));
    }

    /// Whether the last split of this hot region's keys has helped, if there was one.
    pub(super) fn may_split(&self, regions: &RegionTree, region: &RegionInfo) -> bool {
        let Some((before, at_ms)) = self.recent.iter().rfind(|(before, _)| before.overlaps(region)) else {
            return true;
        };
        if region.epoch().version == before.epoch().version {
            return self.now_ms.abs_diff(*at_ms) >= RETRY_MS;
        }
        // Until it has measured again, the part that has kept the id reports half of the traffic.
        let is_measured = |part: &RegionInfo| part.id() != before.id() || part.traffic.abs_diff(before.traffic / 2) > 1;
        let parts = regions.scan(&before.meta.start_key, &before.meta.end_key).take(LIMIT);
        let others = parts.filter(|part| part.id() != region.id() && is_measured(part));
        let is_divided =
            others.map(|part| u64::from(part.traffic)).sum::<u64>() >= u64::from(region.traffic).div_ceil(4);
        // A half that receives new keys grows again.
        let is_confined = region.approximate_keys <= before.approximate_keys / 2 + before.approximate_keys / 50;
        is_divided || (is_confined && is_measured(region))
    }
}
