//! Pairs that have become unreadable on the disk of a running store.
//!
//! Owner: the store's [`StoreState`](super::StoreState). Invariant: only the production code meets the corruption. The
//! checks read [`SimStore::intact_data`], so they judge a corrupted replica like any other.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::raft_serverpb::PeerState;
use raftstore::RegionSnapshot;
use raftstore::region::contains_key;
use storage::{Cf, Durability, Engine, Error, Reader, WriteBatch};

use crate::history::Operation;
use crate::sim::StoreSnapshot;
use crate::sim::disk::SimDisk;
use crate::sim::driver::Simulation;
use crate::sim::store::SimStore;

/// The values that the corrupted pairs had. Some of those pairs may have been overwritten or deleted since.
pub(super) type Originals = BTreeMap<(Cf, Bytes), Bytes>;

impl SimStore {
    /// Makes a pair of the KV engine unreadable. Like the flush of an SST file, that syncs the engine.
    pub(super) fn corrupt_pair(&mut self, cf: Cf, key: Bytes, value: Bytes) {
        self.engines.kv.engine().damage_pairs(cf, &key, &[&key[..], &[0]].concat());
        self.ext.originals.insert((cf, key), value);
    }

    /// The pairs that are still unreadable, with their values.
    pub(super) fn unreadable_pairs(&self) -> impl Iterator<Item = (Cf, &Bytes, &Bytes)> {
        let pairs = self.ext.originals.iter().map(|((cf, key), value)| (*cf, key, value));
        pairs.filter(|(cf, key, _)| matches!(self.engines.kv.get(*cf, key), Err(Error::Corrupted { .. })))
    }

    /// The KV engine as it would be without the corruption.
    pub(super) fn intact_data(&self) -> SimDisk {
        if self.unreadable_pairs().next().is_none() {
            return self.engines.kv.clone();
        }
        let copy = self.engines.kv.copied();
        self.write_originals(&copy);
        copy
    }

    /// Whether a raw read fails. Like the server, it reports that to the replica.
    pub(super) fn meets_corruption(&self, read: &Operation, view: &RegionSnapshot<StoreSnapshot>) -> bool {
        let is_read = |key: &Bytes| match read {
            Operation::Scan { start, end, .. } => start <= key && (end.is_empty() || key < end),
            other => other.key() == Some(key),
        };
        let mut keys = self
            .ext
            .originals
            .keys()
            .filter(|(cf, key)| *cf == Cf::Raw && is_read(key) && contains_key(&view.region, key));
        let Some(error) = keys.find_map(|(cf, key)| view.snapshot.get(*cf, key).err()) else { return false };
        self.running.iter().for_each(|running| running.parts.router.damaged(view.region.id, 0, error.to_string()));
        true
    }

    /// The operator restores the files of the stopped store.
    pub(super) fn restore_pairs(&mut self) {
        self.engines.kv.engine().faults().clear();
        self.write_originals(&self.engines.kv);
        self.ext.originals.clear();
    }

    fn write_originals(&self, disk: &SimDisk) {
        let mut batch = WriteBatch::new();
        self.unreadable_pairs().for_each(|(cf, key, value)| batch.put(cf, key.clone(), value.clone()));
        disk.engine().write(batch, Durability::Sync).expect("invariant: the disk has no faults");
    }
}

impl Simulation {
    /// Whether this error may stop a store: it has failed to quarantine a pair. Corruption in the range of a current
    /// replica must concern only that replica.
    pub(super) fn must_rebuild(&mut self, id: u64, error: &raftstore::Error) -> bool {
        let (raftstore::Error::Engine(Error::Corrupted { message }), newest) = (error, self.newest_regions()) else {
            return false;
        };
        let Some(store) = self.stores.get_mut(&id) else { return false };
        let states = store.region_states();
        let intact = states.iter().filter(|state| state.state() == PeerState::Normal).flat_map(|state| &state.region);
        let current = Vec::from_iter(intact.filter(|own| newest.contains(own)));
        let is_named = |key: &Bytes| message.contains(&format!("\"{}\"", key.escape_ascii()));
        let is_orphan = |key: &Bytes| !current.iter().any(|region| contains_key(region, key));
        let is_expected = store.unreadable_pairs().any(|(_, key, _)| is_named(key) && is_orphan(key));
        store.ext.must_rebuild |= is_expected;
        is_expected
    }
}
