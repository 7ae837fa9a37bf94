//! Rebuilds the scheduler's state from the stores' reports, after all schedulers' disks are lost.
//!
//! `docs/internals/scheduler.md` says for every record whether it is rebuilt, and what its loss means. A test
//! keeps that list complete.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;
use proto::featurepb::StoreReport;
use proto::metapb::Region;
use proto::recoverypb::{GcState, RestoreRequest};
use proto::{Extended, format};
use storage::{Cf, Durability, Engine, WriteBatch};

use crate::state::ids::ID_MARGIN;
use crate::state::records::{self, Records, key_of, put_message, put_u64};
use crate::state::region_tree::check_cover;
use crate::state::{Error, RegionInfo, RegionTree, Result};

/// The first id depends on the time, within this range. The ids of an earlier recovery may still be in flight, unknown
/// to every store, and a fixed margin would allocate them again.
const ID_SPREAD: u64 = 1_000_000;

/// Writes the state into an empty engine, atomically, and returns its regions in key order. They must cover all keys
/// unless `with_holes` is set; heartbeats then fill the gaps.
///
/// # Errors
/// [`Error::RangeNotCovered`] names a hole, [`Error::Overlap`] and [`Error::Moved`] regions that contradict each other.
/// Nothing is written then.
pub fn recover_from<E: Engine>(engine: E, request: Extended<RestoreRequest, GcState>) -> Result<Vec<Region>> {
    rebuild(engine, request.base, Some(request.extra))
}

/// Without `gc`, no GC records are written.
pub(crate) fn rebuild<E: Engine>(engine: E, found: RestoreRequest, gc: Option<GcState>) -> Result<Vec<Region>> {
    let records = Records::new(engine);
    if !records.is_empty()? {
        return Err(Error::ForeignData {
            reason: "the directory already holds a scheduler's state; use an empty directory".to_owned(),
        });
    }
    let regions = newest(found.regions)?;
    if !found.with_holes {
        check_cover(&regions.iter().collect::<Vec<_>>())?;
    }
    let mut batch = WriteBatch::new();
    put_u64(&mut batch, records::CLUSTER_ID, found.cluster_id);
    let margin = ID_MARGIN + found.timestamp_ms % ID_SPREAD;
    put_u64(&mut batch, records::ID_WINDOW, found.largest_id.saturating_add(margin));
    put_u64(&mut batch, records::TSO_WINDOW, found.timestamp_ms);
    batch.put(Cf::Default, records::BOOTSTRAPPED, Bytes::new());
    for store in &found.stores {
        put_message(&mut batch, key_of(records::STORES, store.id), store);
    }
    for region in &regions {
        put_message(&mut batch, key_of(records::REGIONS, region.id()), &region.meta);
    }
    let keyspaces = regions.iter().filter_map(|region| proto::keyspace::of_region(&region.meta));
    // Without a record, the format would stay at the first until every store has reported, even one that is down.
    let is_complete = gc.as_ref().is_some_and(|gc| gc.is_complete);
    let proven = is_complete.then_some(format::FOURTH).or(keyspaces.clone().next().map(|_| format::SECOND));
    if let Some(format) = proven {
        let with_peers = regions.iter().flat_map(|region| &region.meta.peers).map(|peer| peer.store_id);
        put_format(&mut batch, format, with_peers.chain(found.stores.iter().map(|store| store.id)).collect());
    }
    put_range_deletions(&mut batch, keyspaces.clone(), found.timestamp_ms);
    if let Some(gc) = gc {
        super::gc::put_recovered(&mut batch, gc, keyspaces, found.timestamp_ms);
    }
    records.commit(batch, Durability::Sync)?;
    Ok(regions.into_iter().map(|region| region.meta).collect())
}

/// The announcements are lost, so an interrupted backup or export must assume a range deletion up to now.
fn put_range_deletions(batch: &mut WriteBatch, keyspaces: impl Iterator<Item = u32>, now_ms: u64) {
    let until = proto::range_deletion_value(storage::mvcc::timestamp(now_ms, 0));
    let scopes: BTreeSet<_> = keyspaces.map(Some).chain([None]).collect();
    super::etcd::put_initial(batch, scopes.into_iter().map(|scope| (proto::range_deletion_key(scope), until.clone())));
}

/// Until a store reports, it counts as holding V1 transactions, which keeps exact splits off.
fn put_format(batch: &mut WriteBatch, format: u32, stores: BTreeSet<u64>) {
    put_u64(batch, records::FORMAT, format.into());
    for store_id in stores {
        let report = StoreReport { store_id, format, has_v1_transactions: true, ..Default::default() };
        put_message(batch, key_of(records::STORE_REPORTS, store_id), &report);
    }
}

/// The newest state of each region. Seen from the newest on, whatever overlaps what is known is older.
fn newest(regions: Vec<Region>) -> Result<Vec<RegionInfo>> {
    let mut regions: Vec<RegionInfo> = regions.into_iter().map(RegionInfo::without_leader).collect();
    regions.sort_by_key(|region| Reverse((region.epoch().version, region.epoch().conf_ver)));
    let mut tree = RegionTree::default();
    for region in regions {
        region.validate()?;
        match tree.admit(&region) {
            Ok(admission) => tree.put(region, &admission),
            Err(Error::StaleRegion { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(tree.iter().cloned().collect())
}

#[cfg(test)]
mod tests;
