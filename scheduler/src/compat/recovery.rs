//! Recovery without the stores' GC state.

use proto::metapb::{Region, Store};
use proto::recoverypb::RestoreRequest;
use storage::Engine;

use crate::ext::recovery::rebuild;
use crate::state::Result;

/// What the stores have said.
#[derive(Clone, Debug, Default)]
#[deprecated(note = "use `ext::recovery::recover_from`")]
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

/// `recover_from` without the stores' GC state. The barriers are lost, and the safe points are 0 until stores of
/// format 4 republish them.
///
/// # Errors
/// Those of `recover_from`.
#[deprecated(note = "use `ext::recovery::recover_from`")]
pub fn recover<E: Engine>(engine: E, found: Recovered, with_holes: bool) -> Result<Vec<Region>> {
    let Recovered { cluster_id, largest_id, stores, regions, timestamp_ms } = found;
    rebuild(engine, RestoreRequest { cluster_id, largest_id, stores, regions, timestamp_ms, with_holes }, None)
}
