//! What the scheduler keeps on disk, and under which keys.
//!
//! Everything lives in the default column family:
//!
//! | key | value |
//! |---|---|
//! | `cluster_id`, `id_window`, `tso_window`, `gc_safe_point` | u64, big-endian |
//! | `bootstrapped` | empty; present = yes |
//! | `config` | `metapb.Cluster`, only once a client has changed it |
//! | `schedule` | `operatorpb.Schedule`, only once somebody has changed it |
//! | `external_ts` | u64, once a client has set it |
//! | `merge_pause` | u64, when the pause of merges ends, in milliseconds |
//! | `merge_settings` | `operatorpb.MergeSettings`, only once an administrator has changed them |
//! | `label_rules` | all region label rules; kept by `ext::label_rules` |
//! | `store/` + id | `metapb.Store` |
//! | `region/` + id | `metapb.Region` |
//! | `silence/` + store id | how long a store has been silent; kept by [`super::downtime`] |
//! | `operator/` + region id | `operatorpb.OperatorRecord`, while the operator runs |
//! | `service/` + service id | a `ServiceSafePoint` of `ext::gc` |
//! | `format`, `exact_splits` | u64, the cluster format and a `featurepb.ExactSplits`; absent until they change |
//! | `report/` + store id | `featurepb.StoreReport` |
//! | `keyspace/` + id | a keyspace, or an id that a creation has used; kept by `ext::keyspaces` |
//! | `gc/requested` | u64, a GC safe point that an application has set; this and the next three are kept by `ext::gc` |
//! | `gc/keyspace/` + id | a keyspace's safe points |
//! | `gc/barrier/` + keyspace id + name | a keyspace's GC barrier |
//! | `gc/global/` + name | a global GC barrier |
//! | `member/` + id | `pdpb.Member`, a scheduler; kept by `group` |
//! | `etcd/version/` + revision and place in it | a version of a key of `ext::etcd` |
//! | `etcd/lease/` + id | a lease of it |
//! | `etcd/compacted` | u64, the revision up to which it is compacted |
//! | `etcd/open_revision` | u64, a revision that is only partly written |
//!
//! All writes go through [`Records::commit`], and from there through the log of the schedulers' group.

use bytes::Bytes;
use prost::Message;
use storage::{Cf, Cursor, Durability, Engine, WriteBatch};

use super::error::{Error, Result};

pub(crate) const CLUSTER_ID: &[u8] = b"cluster_id";
pub(crate) const ID_WINDOW: &[u8] = b"id_window";
pub(crate) const TSO_WINDOW: &[u8] = b"tso_window";
pub(crate) const GC_SAFE_POINT: &[u8] = b"gc_safe_point";
pub(crate) const BOOTSTRAPPED: &[u8] = b"bootstrapped";
pub(crate) const CONFIG: &[u8] = b"config";
pub(crate) const SCHEDULE: &[u8] = b"schedule";
pub(crate) const EXTERNAL_TS: &[u8] = b"external_ts";
pub(crate) const MERGE_PAUSE: &[u8] = b"merge_pause";
pub(crate) const MERGE_SETTINGS: &[u8] = b"merge_settings";
pub(crate) const LABEL_RULES: &[u8] = b"label_rules";
pub(crate) const STORES: &[u8] = b"store/";
pub(crate) const REGIONS: &[u8] = b"region/";
pub(crate) const SILENCES: &[u8] = b"silence/";
pub(crate) const OPERATORS: &[u8] = b"operator/";
pub(crate) const SERVICES: &[u8] = b"service/";
pub(crate) const FORMAT: &[u8] = b"format";
pub(crate) const EXACT_SPLITS: &[u8] = b"exact_splits";
pub(crate) const STORE_REPORTS: &[u8] = b"report/";
pub(crate) const KEYSPACES: &[u8] = b"keyspace/";
pub(crate) const GC_REQUESTED: &[u8] = b"gc/requested";
pub(crate) const GC_KEYSPACES: &[u8] = b"gc/keyspace/";
pub(crate) const GC_KEYSPACE_BARRIERS: &[u8] = b"gc/barrier/";
pub(crate) const GC_GLOBAL_BARRIERS: &[u8] = b"gc/global/";
pub(crate) const MEMBERS: &[u8] = b"member/";
pub(crate) const ETCD_VERSIONS: &[u8] = b"etcd/version/";
pub(crate) const ETCD_LEASES: &[u8] = b"etcd/lease/";
pub(crate) const ETCD_COMPACTED: &[u8] = b"etcd/compacted";
pub(crate) const ETCD_OPEN_REVISION: &[u8] = b"etcd/open_revision";

/// The engine, seen as the scheduler's records.
#[derive(Clone)]
pub(crate) struct Records<E> {
    engine: E,
}

impl<E: Engine> Records<E> {
    pub(crate) fn new(engine: E) -> Self {
        Self { engine }
    }

    pub(crate) fn commit(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        Ok(self.engine.write(batch, durability)?)
    }

    /// Writes one number, durably.
    pub(crate) fn commit_u64(&self, key: &'static [u8], value: u64) -> Result<()> {
        let mut batch = WriteBatch::new();
        put_u64(&mut batch, key, value);
        self.commit(batch, Durability::Sync)
    }

    pub(crate) fn load_u64(&self, key: &[u8]) -> Result<Option<u64>> {
        let Some(value) = self.engine.get(Cf::Default, key)? else { return Ok(None) };
        let bytes: [u8; 8] = value.as_ref().try_into().map_err(|_| corrupted(key, "the value is not 8 bytes long"))?;
        Ok(Some(u64::from_be_bytes(bytes)))
    }

    pub(crate) fn load_message<M: Message + Default>(&self, key: &[u8]) -> Result<Option<M>> {
        let Some(value) = self.engine.get(Cf::Default, key)? else { return Ok(None) };
        M::decode(value).map(Some).map_err(|error| corrupted(key, &error.to_string()))
    }

    pub(crate) fn exists(&self, key: &[u8]) -> Result<bool> {
        Ok(self.engine.get(Cf::Default, key)?.is_some())
    }

    /// Whether there is no record.
    pub(crate) fn is_empty(&self) -> Result<bool> {
        let mut cursor = self.engine.cursor(Cf::Default, None, None)?;
        cursor.seek_to_first();
        let empty = !cursor.valid();
        cursor.status()?;
        Ok(empty)
    }

    /// All messages whose keys start with `prefix`, in key order.
    pub(crate) fn load_all<M: Message + Default>(&self, prefix: &'static [u8]) -> Result<Vec<M>> {
        let mut cursor = self.engine.cursor(Cf::Default, Some(prefix), Some(&end_of(prefix)))?;
        cursor.seek_to_first();
        let mut messages = Vec::new();
        while cursor.valid() {
            let message = M::decode(cursor.value());
            messages.push(message.map_err(|error| corrupted(cursor.key(), &error.to_string()))?);
            cursor.next();
        }
        cursor.status()?;
        Ok(messages)
    }
}

/// The exclusive upper bound of the keys with a prefix. The prefixes end in '/', which '0' follows.
fn end_of(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}

/// The key of a numbered record.
pub(crate) fn key_of(prefix: &[u8], id: u64) -> Bytes {
    [prefix, &id.to_be_bytes()].concat().into()
}

pub(crate) fn put_u64(batch: &mut WriteBatch, key: &'static [u8], value: u64) {
    batch.put(Cf::Default, key, value.to_be_bytes().to_vec());
}

pub(crate) fn put_message<M: Message>(batch: &mut WriteBatch, key: Bytes, message: &M) {
    batch.put(Cf::Default, key, message.encode_to_vec());
}

fn corrupted(key: &[u8], reason: &str) -> Error {
    let message = format!("scheduler record {}: {reason}", key.escape_ascii());
    Error::Storage(storage::Error::Corrupted { message })
}
