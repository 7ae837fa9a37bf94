//! A new state from what the stores say, when the disks of the old scheduler are gone.
//!
//! Stores know the cluster's id, their regions, and the largest id and the newest timestamp that they have taken. What is lost: settings that clients changed, safe
//! points of garbage collection and of services, and the names and configs of keyspaces, whose ids the regions' epochs keep.

use std::cmp::Reverse;

use bytes::Bytes;
use proto::metapb::{Region, Store};
use storage::{Cf, Durability, Engine, WriteBatch};

use super::error::{Error, Result};
use super::ids::ID_MARGIN;
use super::records::{self, Records, key_of, put_message, put_u64};
use super::region::RegionInfo;
use super::region_tree::{RegionTree, check_cover};

/// What the stores have said.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The cluster.
    pub cluster_id: u64,
    /// The largest id of a store, region or peer that any of them knows.
    pub largest_id: u64,
    /// Stores whose address is known. Others register when they start.
    pub stores: Vec<Store>,
    /// Regions as each store knows them, in any order; a store that was behind may tell an older state.
    pub regions: Vec<Region>,
    /// Timestamps begin here, in milliseconds since 1970.
    pub timestamp_ms: u64,
}

/// Writes the state into an empty engine, in one step. Returns the regions that it knows now, in key order. Regions have to cover all keys, unless
/// `with_holes`: what is missing is learnt when its leader reports.
///
/// # Errors
/// [`Error::RangeNotCovered`] names a hole, [`Error::Overlap`] and [`Error::Moved`] regions that contradict each other. Nothing is written then.
pub fn recover<E: Engine>(engine: E, found: Recovered, with_holes: bool) -> Result<Vec<Region>> {
    let records = Records::new(engine);
    if !records.is_empty()? {
        return Err(Error::ForeignData {
            reason: "the directory already holds a scheduler's state; use an empty directory".to_owned(),
        });
    }
    let regions = newest(found.regions)?;
    if !with_holes {
        check_cover(&regions.iter().collect::<Vec<_>>())?;
    }
    let mut batch = WriteBatch::new();
    put_u64(&mut batch, records::CLUSTER_ID, found.cluster_id);
    put_u64(&mut batch, records::ID_WINDOW, found.largest_id.saturating_add(ID_MARGIN));
    put_u64(&mut batch, records::TSO_WINDOW, found.timestamp_ms);
    batch.put(Cf::Default, records::BOOTSTRAPPED, Bytes::new());
    for store in &found.stores {
        put_message(&mut batch, key_of(records::STORES, store.id), store);
    }
    for region in &regions {
        put_message(&mut batch, key_of(records::REGIONS, region.id()), &region.meta);
    }
    records.commit(batch, Durability::Sync)?;
    Ok(regions.into_iter().map(|region| region.meta).collect())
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
