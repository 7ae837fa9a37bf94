//! What clients have asked of the store since its last report to the scheduler.

use std::sync::Arc;

use proto::pdpb::{QueryStats, StoreStats, TimeInterval};
use storage::raw::WallClock as _;

use crate::clock::SystemClock;
use crate::metrics::{Command, Metrics};
use crate::snapshots::SnapshotTraffic;

/// See the module's documentation.
pub(super) struct Load {
    metrics: Arc<Metrics>,
    snapshots: Option<SnapshotTraffic>,
    /// Unix seconds of the last report, and what had been counted by then.
    last: (u64, QueryStats),
}

impl Load {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        Self { last: (SystemClock.unix_seconds(), QueryStats::default()), metrics, snapshots: None }
    }

    /// Also reports the incoming snapshots that have advanced.
    pub(super) fn with_snapshots(self, snapshots: SnapshotTraffic) -> Self {
        Self { snapshots: Some(snapshots), ..self }
    }

    /// Completes a report that leaves now.
    pub(super) fn add_to(&mut self, stats: &mut StoreStats, now_seconds: u64) {
        let count = |commands: &[Command]| commands.iter().map(|command| self.metrics.count(*command)).sum::<u64>();
        let now = QueryStats {
            get: count(&[Command::RawGet, Command::RawBatchGet, Command::KvGet, Command::KvBatchGet]),
            scan: count(&[Command::RawScan, Command::RawBatchScan, Command::KvScan]),
            coprocessor: count(&[Command::Coprocessor]),
            put: count(&[Command::RawPut, Command::RawBatchPut, Command::RawCompareAndSwap]),
            delete: count(&[Command::RawDelete, Command::RawBatchDelete]),
            delete_range: count(&[Command::RawDeleteRange, Command::KvDeleteRange]),
            prewrite: count(&[Command::KvPrewrite]),
            acquire_pessimistic_lock: count(&[Command::KvPessimisticLock]),
            commit: count(&[Command::KvCommit]),
            rollback: count(&[Command::KvBatchRollback, Command::KvPessimisticRollback]),
            ..Default::default()
        };
        let (since, before) = std::mem::replace(&mut self.last, (now_seconds, now));
        stats.receiving_snap_count = self.snapshots.as_ref().map_or(0, SnapshotTraffic::take_advanced);
        stats.interval = Some(TimeInterval { start_timestamp: since, end_timestamp: now_seconds });
        stats.query_stats = Some(QueryStats {
            get: now.get - before.get,
            scan: now.scan - before.scan,
            coprocessor: now.coprocessor - before.coprocessor,
            put: now.put - before.put,
            delete: now.delete - before.delete,
            delete_range: now.delete_range - before.delete_range,
            prewrite: now.prewrite - before.prewrite,
            acquire_pessimistic_lock: now.acquire_pessimistic_lock - before.acquire_pessimistic_lock,
            commit: now.commit - before.commit,
            rollback: now.rollback - before.rollback,
            ..Default::default()
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_report_tells_what_came_after_the_one_before() {
        let metrics = Arc::new(Metrics::new());
        let mut load = Load::new(metrics.clone());
        let mut report = |gets: usize, now| {
            (0..gets).for_each(|_| metrics.observe(Command::RawGet, Instant::now(), false));
            let mut stats = StoreStats::default();
            load.add_to(&mut stats, now);
            (stats.query_stats.unwrap().get, stats.interval.unwrap().start_timestamp)
        };
        assert_eq!(report(3, 110).0, 3);
        assert_eq!([report(0, 120), report(2, 130)], [(0, 110), (2, 120)]);
    }
}
