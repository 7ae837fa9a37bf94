//! How long stores have been silent, on disk. The next scheduler goes on counting: a store that is down stays down, and the replicas of another one are rebuilt
//! when its time is up, however often the schedulers change.
//!
//! Only silent stores have a record, and it changes every half a minute. While all stores report there is nothing to write. Not synced: whoever finds an older
//! record waits a little longer.

use std::collections::BTreeMap;

use storage::{Cf, Durability, Engine, WriteBatch};

use super::cluster::Cluster;
use super::error::Result;
use super::records::{Records, SILENCES, key_of, put_message};

/// The record of a store.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Silence {
    #[prost(uint64, tag = "1")]
    store_id: u64,
    #[prost(uint64, tag = "2")]
    milliseconds: u64,
}

/// The silence of each store that was silent, in milliseconds.
pub(super) fn load<E: Engine>(records: &Records<E>) -> Result<BTreeMap<u64, u64>> {
    let silences = records.load_all::<Silence>(SILENCES)?;
    Ok(silences.into_iter().map(|silence| (silence.store_id, silence.milliseconds)).collect())
}

impl<E: Engine> Cluster<E> {
    /// Writes what has changed, now that a store was heard.
    pub(super) fn keep_silences(&mut self) -> Result<()> {
        let changed = self.stores.take_silences(self.max_down_ms());
        if changed.is_empty() {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        for (store_id, milliseconds) in changed {
            let key = key_of(SILENCES, store_id);
            match milliseconds {
                0 => batch.delete(Cf::Default, key),
                _ => put_message(&mut batch, key, &Silence { store_id, milliseconds }),
            }
        }
        self.records.commit(batch, Durability::Buffered)
    }
}
