//! Keeps the specification's promises about a safe point, and checks the space that a collection leaves.

use design_harness::{Broken, Checked, MILLISECOND, SECOND};
use txn_interface::Timestamp;

use crate::client::Key;
use crate::sim::{ClientId, PATIENCE, Sim};
use crate::workload::WITNESS;

pub const COLLECTOR: ClientId = 8;

impl Sim {
    /// Returns when all transactions below `safe_point` have ended, and their requests have been lost or handled.
    pub(crate) async fn await_safe_point(&self, safe_point: Timestamp) {
        // A transaction is recorded when the oracle's response reaches its client, which may be stalled.
        self.sleep(MILLISECOND).await;
        let stalled_until = self.state().faults.stalled_until.values().max().copied().unwrap_or(0);
        self.sleep(stalled_until.saturating_sub(self.now()) + 10 * MILLISECOND).await;
        while self.state().records.range(..safe_point).any(|(_, record)| record.ended.is_none()) {
            self.sleep(100 * MILLISECOND).await;
        }
        self.find_outcomes(safe_point, false).await;
        self.sleep(2 * SECOND).await;
        let deadline = self.now() + PATIENCE;
        while self.now() < deadline && self.state().shards.values().any(|shard| shard.is_handling_up_to(safe_point)) {
            self.sleep(100 * MILLISECOND).await;
        }
    }

    pub(crate) async fn new_safe_point(&self) -> Timestamp {
        let safe_point = self.timestamp().await;
        self.await_safe_point(safe_point).await;
        safe_point
    }

    pub(crate) async fn collect_up_to_now(&self) {
        self.collect_garbage(COLLECTOR, self.new_safe_point().await).await;
    }

    /// Writes the keys once with short values, collects, and returns the size of the engines. The past of a large run
    /// follows, so that this collection does not remove it.
    pub(crate) async fn fresh_size(&self, keys: &[Key]) -> Checked<u64> {
        self.load_keys_of_past().await?;
        let mut txn = self.begin(1).await;
        keys.iter().for_each(|key| txn.put_padded(key, 0));
        txn.must_commit("it was the only writer").await?;
        self.collect_up_to_now().await;
        let size = self.engine_size();
        self.add_past().await.map(|()| size)
    }

    /// Makes the audit end with a collection, which must free all that the run writes from now on.
    pub(crate) async fn audit_space(&self) -> Checked {
        let fresh = self.fresh_size(&[WITNESS]).await?;
        self.state().fresh_size = Some(fresh);
        Ok(())
    }

    /// Writes [`WITNESS`] alone before a check of space, because a version may keep its transaction's long primary key.
    pub(crate) async fn rewrite_witness(&self, client: ClientId) -> Checked {
        self.retry(client, &|txn| txn.put_padded(WITNESS, 0)).await
    }

    pub(crate) fn check_space(&self, fresh: u64) {
        let (size, limit) = (self.engine_size(), 2 * fresh + 512);
        if size <= limit {
            return;
        }
        let mut lines = vec![
            format!("the engines hold {size} bytes after a collection; the limit is {limit}"),
            format!("the keys that still exist took {fresh} bytes when they had no history"),
        ];
        lines.extend(self.state().shards.iter().filter_map(|(id, shard)| shard.describe_entries(*id)));
        let fullest = self.state().shards.iter().max_by_key(|(_, shard)| shard.size()).map_or(0, |(id, _)| *id);
        self.state().tolerate("txn-41", Broken::resource("X-SPACE", lines.join("\n")).at_node(fullest));
    }
}
