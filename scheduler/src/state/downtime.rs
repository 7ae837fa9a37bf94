//! Persists how long stores have been disconnected, so that a change of the scheduler leader does not delay the
//! rebuilding of their replicas.
//!
//! Only a disconnected store has a record, which changes every 30 seconds. Writes are not synced: an outdated record
//! only means a longer wait.

use std::collections::BTreeMap;

use storage::{Cf, Durability, Engine, WriteBatch};

use super::cluster::Cluster;
use super::error::Result;
use super::records::{Records, SILENCES, key_of, put_message};

/// The record of a store.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Downtime {
    #[prost(uint64, tag = "1")]
    store_id: u64,
    #[prost(uint64, tag = "2")]
    milliseconds: u64,
}

/// The downtime of each disconnected store, in milliseconds.
pub(super) fn load<E: Engine>(records: &Records<E>) -> Result<BTreeMap<u64, u64>> {
    let downtimes = records.load_all::<Downtime>(SILENCES)?;
    Ok(downtimes.into_iter().map(|downtime| (downtime.store_id, downtime.milliseconds)).collect())
}

impl<E: Engine> Cluster<E> {
    /// Writes the downtimes that have changed.
    pub(super) fn persist_downtimes(&mut self) -> Result<()> {
        let changed = self.stores.take_changed_downtimes(self.max_down_ms());
        if changed.is_empty() {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        for (store_id, milliseconds) in changed {
            let key = key_of(SILENCES, store_id);
            match milliseconds {
                0 => batch.delete(Cf::Default, key),
                _ => put_message(&mut batch, key, &Downtime { store_id, milliseconds }),
            }
        }
        self.records.commit(batch, Durability::Buffered)
    }
}
