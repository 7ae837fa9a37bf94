//! How much the stores had to do, as they have reported it lately. In memory only: another scheduler that leads begins anew.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use proto::pdpb::StoreStats;

/// Reports that are remembered of a store: half an hour, if it reports every ten seconds.
const REMEMBERED: usize = 180;

/// What a store had to do until a moment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Load {
    /// Milliseconds since 1970.
    pub(crate) until_ms: u64,
    /// A second.
    pub(crate) reads: f32,
    /// A second.
    pub(crate) writes: f32,
}

impl Load {
    /// What a report says, which comes now; `None` if it does not say it.
    pub(crate) fn of(stats: &StoreStats, now_ms: u64) -> Option<Self> {
        let (interval, queries) = (stats.interval?, stats.query_stats?);
        let seconds = interval.end_timestamp.saturating_sub(interval.start_timestamp).max(1) as f32;
        let sum = |counts: &[u64]| counts.iter().map(|count| *count as f32).sum::<f32>();
        let reads = sum(&[queries.get, queries.scan, queries.coprocessor]);
        let writes = sum(&[queries.put, queries.delete, queries.delete_range, queries.prewrite]);
        Some(Self { until_ms: now_ms, reads: reads / seconds, writes: writes / seconds })
    }
}

/// See the module's documentation.
#[derive(Default)]
pub(crate) struct History(Mutex<BTreeMap<u64, VecDeque<Load>>>);

impl History {
    /// A store has reported.
    pub(crate) fn note(&self, store_id: u64, load: Option<Load>) {
        let (Some(load), mut stores) = (load, self.stores()) else { return };
        let loads = stores.entry(store_id).or_default();
        if loads.len() == REMEMBERED {
            loads.pop_front();
        }
        loads.push_back(load);
    }

    /// Of one store, the oldest first.
    pub(crate) fn of(&self, store_id: u64) -> Vec<Load> {
        self.stores().get(&store_id).map(|loads| loads.iter().copied().collect()).unwrap_or_default()
    }

    fn stores(&self) -> MutexGuard<'_, BTreeMap<u64, VecDeque<Load>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
