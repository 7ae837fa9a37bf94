//! Counts the keys that a scan, batch get or query reads, and reports them as its region's load.
//!
//! A command charges its response quota for each pair that it returns, and checks for cancellation at each row that it
//! examines, so the quota does the counting. The pages of backups and exports are not reported: they read each key
//! once, and splitting the regions that they have passed would relieve no store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Receives a region id and the number of keys that one command has read there.
pub(super) type LoadSink = Arc<dyn Fn(u64, u64) + Send + Sync>;

/// The keys of one command. Only the thread that runs it writes, so no atomic addition is needed.
#[derive(Default)]
pub(super) struct KeyCount {
    returned: AtomicU64,
    examined: AtomicU64,
}

impl KeyCount {
    pub(super) fn add_returned(&self) {
        self.returned.store(self.returned.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    pub(super) fn add_examined(&self) {
        self.examined.store(self.examined.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    pub(super) fn clear(&self) {
        self.returned.store(0, Ordering::Relaxed);
        self.examined.store(0, Ordering::Relaxed);
    }

    /// Reports the larger count, because a query also examines the rows that it returns.
    pub(super) fn report(&self, sink: Option<&LoadSink>, region_id: u64) {
        if let Some(sink) = sink {
            sink(region_id, self.returned.load(Ordering::Relaxed).max(self.examined.load(Ordering::Relaxed)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use bytes::Bytes;
    use prost::Message as _;
    use proto::kvrpcpb::*;
    use proto::tipb;
    use storage::mvcc::{Key, Write, WriteKind};
    use storage::raw::Limits;
    use storage::{Cf, Durability, Engine as _, MemEngine, WriteBatch};

    use super::*;
    use crate::clock::SystemClock;
    use crate::metrics::Metrics;
    use crate::service::answers::AnswerMemory;
    use crate::service::raw::RawCommands;
    use crate::test_storage::TestStorage;

    #[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
    #[tokio::test]
    async fn every_kind_of_read_reports_its_keys_except_backups_and_gc() {
        let key = |handle: u64| Bytes::from([&b"t00000001_r"[..], &handle.to_be_bytes()].concat());
        let (engine, mut rows) = (MemEngine::new(), WriteBatch::new());
        for handle in 0..50 {
            let row = Write { short_value: Some(Bytes::new()), ..Write::new(WriteKind::Put, 1) };
            rows.put(Cf::Write, Key::new(&key(handle)).at(2), row.encode_to_vec());
        }
        engine.write(rows, Durability::Sync).unwrap();
        let (metrics, (sender, reports)) = (Arc::new(Metrics::new()), mpsc::channel());
        let memory = AnswerMemory::new(1 << 20, &metrics);
        let raw = RawCommands::new(TestStorage::new(engine), Limits::default(), Arc::new(SystemClock), 0, metrics)
            .with_load_sink(move |region_id, keys| sender.send((region_id, keys)).unwrap());
        let (txn, room) = (raw.transactions(), || memory.room(None));
        let context = || Some(Context { region_id: 7, ..Default::default() });
        let keys = |count: u64| (0..count).map(key).collect::<Vec<_>>();
        for key in keys(50) {
            raw.put(RawPutRequest { key, value: "v".into(), ..Default::default() }).await;
        }

        let scan = RawScanRequest { context: context(), limit: 10, ..Default::default() };
        assert_eq!(raw.scan_page(scan.clone(), 1 << 10, &room()).await.base.kvs.len(), 10);
        raw.scan(scan, &room()).await;
        let ranges = vec![KeyRange::default()];
        let scans = RawBatchScanRequest { context: context(), ranges, each_limit: 11, ..Default::default() };
        raw.batch_scan(scans, &room()).await;
        for keys in [keys(12), keys(200)] {
            raw.batch_get(RawBatchGetRequest { context: context(), keys, ..Default::default() }, &room()).await;
        }
        txn.run(ScanRequest { context: context(), limit: 13, version: 9, ..Default::default() }, &room()).await;
        let get = BatchGetRequest { context: context(), keys: keys(14), version: 9, ..Default::default() };
        txn.run(get, &room()).await;
        txn.run(ScanLockRequest { context: context(), max_version: 9, ..Default::default() }, &room()).await;
        assert_eq!(reports.try_iter().collect::<Vec<_>>(), [10, 11, 12, 50, 13, 14].map(|keys| (7, keys)));

        let executors = vec![tipb::Executor { tbl_scan: Some(Default::default()), ..Default::default() }];
        let data = tipb::DagRequest { executors, ..Default::default() }.encode_to_vec().into();
        let ranges = vec![Default::default()];
        let query = proto::coprocessor::Request { context: context(), tp: 103, data, ranges, start_ts: 9 };
        txn.run(coprocessor::Dag(query), &room()).await;
        assert_eq!(reports.try_recv(), Ok((7, 52)), "the rows, and both ends of the range");
    }
}
