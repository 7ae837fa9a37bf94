//! What a store reports for `tinykv-ctl scheduler recover`, and how the reports are combined.
//!
//! Runs on the caller's thread, and only reads. Invariant: no id, timestamp or safe point of the result is below that
//! of any report.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use proto::{
    EpochVersion, Extended,
    metapb::{Region, Store},
    raft_serverpb::{PeerState, RegionLocalState, StoreIdent},
    recoverypb::{GcState, RestoreRequest},
};
use storage::{Cf, Reader, mvcc::physical};

use crate::{
    Error, Result,
    ext::safe_points,
    keys,
    records::{self, largest_id_in, region_states},
};

/// The input from which the scheduler rebuilds its state.
pub type Request = Extended<RestoreRequest, GcState>;

/// What one store knows.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// Its cluster.
    pub cluster_id: u64,
    /// Its id.
    pub store_id: u64,
    /// The largest store, region or peer id that it has seen.
    pub largest_id: u64,
    /// The newest timestamp that it has received.
    pub newest_timestamp: u64,
    /// The regions of its replicas.
    pub regions: Vec<Region>,
    /// Its addresses, if it is running: it does not register again.
    pub store: Option<Store>,
    /// Its GC safe points, and its copy of the barriers.
    pub gc: GcState,
}

impl Report {
    /// Reads a store's KV engine, which does not hold the `newest_timestamp`.
    ///
    /// # Errors
    /// [`Error::Corrupted`]; the engine's errors.
    pub fn read<R: Reader>(kv: &R, newest_timestamp: u64) -> Result<Self> {
        let no_id = || Error::Corrupted("the store has not been assigned an id yet".to_owned());
        let ident: StoreIdent = records::read(kv, Cf::Raft, keys::STORE_IDENT)?.ok_or_else(no_id)?;
        let states = region_states(kv)?;
        let has_peer = |state: &RegionLocalState| match state.state() {
            PeerState::Normal | PeerState::Applying | PeerState::Merging => true,
            // It may be salvaged or reinstated. A fenced peer has no version, and never had data here.
            PeerState::Unavailable => state.region.as_ref().is_some_and(|region| EpochVersion::of(region).get() > 0),
            PeerState::Tombstone => false,
        };
        Ok(Self {
            cluster_id: ident.cluster_id,
            store_id: ident.store_id,
            largest_id: states.iter().map(largest_id_in).max().unwrap_or(0),
            newest_timestamp,
            regions: states.into_iter().filter(has_peer).filter_map(|state| state.region).collect(),
            store: None,
            gc: safe_points::read(kv)?,
        })
    }
}

/// Combines the reports. Timestamps continue `margin_ms` above the clock, and above all that the stores know.
///
/// # Errors
/// The stores belong to different clusters.
pub fn combine(reports: Vec<Report>, now_ms: u64, margin_ms: u64, with_holes: bool) -> Result<Request, String> {
    let cluster_id = reports.first().map_or(0, |first| first.cluster_id);
    if let Some(other) = reports.iter().find(|other| other.cluster_id != cluster_id) {
        let (store, its) = (other.store_id, other.cluster_id);
        return Err(format!(
            "store {store} belongs to cluster {its}, but the first store given belongs to cluster {cluster_id}"
        ));
    }
    let gc = combine_gc(&reports);
    let safe_points = gc.safe_points.iter().map(|scope| scope.resolved.max(scope.requested));
    let newest = reports.iter().map(|report| report.newest_timestamp).chain(safe_points).fold(gc.copied_at, u64::max);
    let base = RestoreRequest {
        cluster_id,
        largest_id: reports.iter().map(|report| report.largest_id.max(report.store_id)).max().unwrap_or(0),
        stores: reports.iter().filter_map(|report| report.store.clone()).collect(),
        regions: reports.into_iter().flat_map(|report| report.regions).collect(),
        timestamp_ms: physical(newest).max(now_ms).saturating_add(margin_ms),
        with_holes,
    };
    Ok(Request { base, extra: gc })
}

/// One complete state covers what earlier releases deleted on any store, and each store covers its later deletions.
fn combine_gc(reports: &[Report]) -> GcState {
    let states = || reports.iter().map(|report| &report.gc);
    let safe_points = safe_points::highest(states().flat_map(|state| state.safe_points.iter().copied()));
    GcState {
        safe_points: safe_points.into_values().collect(),
        is_complete: states().any(|state| state.is_complete),
        ..states().max_by_key(|state| state.copied_at).cloned().unwrap_or_default()
    }
}
