//! Decides when a store may reset its Raft log, which gives up all its replicas.
//!
//! The other stores may have the same damage, so a membership list proves nothing. The store stays stopped and reports
//! the replicas as corrupted, until each region has committed the removal of its replica. Only a live quorum can do
//! that, and the evidence cannot become stale. Until then, restoring the damaged files undoes everything.
//!
//! Owner: the driver, while the store is stopped. Invariant: this module only reads the engines.

use proto::{
    metapb::Region,
    pdpb::StoreStats,
    raft_serverpb::{PeerState, StoreIdent},
};
use storage::{Cf, Engine};

use super::{
    last_copies::is_majority_removed,
    repair::{log_error, unknown_peers},
};
use crate::{
    config::Config,
    env::{Engines, KnownRegion},
    error::{Error, Result},
    ext::merge::is_merged_away,
    keys,
    peer_storage::PeerStorage,
    records::{largest_id_in, read, region_states},
    region::peer_on_store,
};

/// The replicas that a repair would give up, and that their regions may still need.
#[derive(Clone, Debug)]
pub struct Clearance {
    store_id: u64,
    largest_id: u64,
    pending: Vec<Region>,
}

impl Clearance {
    /// For the reset of the Raft log, which affects every replica.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn for_log<E: Engine>(kv: &E) -> Result<Self> {
        let ident: StoreIdent = read(kv, Cf::Raft, keys::STORE_IDENT)?.unwrap_or_default();
        let records = region_states(kv)?;
        let largest_id = records.iter().map(largest_id_in).fold(ident.store_id, u64::max);
        // An unavailable replica needs its log if it is reinstated.
        let replicas = records.into_iter().filter(|record| record.state() != PeerState::Tombstone);
        let pending = replicas.filter_map(|record| record.region).collect();
        Ok(Self { store_id: ident.store_id, largest_id, pending })
    }

    /// Adds the peers that the scheduler's `regions` list on this store, and that an outdated KV engine does not know.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn add_unknown_peers<E: Engine>(&mut self, kv: &E, regions: &[Region]) -> Result<()> {
        self.pending.extend(unknown_peers(kv, self.store_id, regions.iter().cloned())?);
        Ok(())
    }

    /// The regions to look up at the scheduler. The repair may run once there is none.
    pub fn pending(&self) -> &[Region] {
        &self.pending
    }

    /// Handles the scheduler's record of a pending region.
    pub fn on_region_known(&mut self, known: &KnownRegion) {
        let is_cleared =
            |region: &Region| is_removed(region, self.store_id, known) || is_majority_removed(region, known);
        // The directory of a removed store is the operator's last resort.
        if !known.removed_stores.contains(&self.store_id) {
            self.pending.retain(|region| region.id != known.region.id || !is_cleared(region));
        }
    }

    /// The store heartbeat that makes the scheduler replace the pending replicas, and place nothing else here.
    pub fn heartbeat(&self) -> StoreStats {
        StoreStats {
            store_id: self.store_id,
            largest_id: self.largest_id,
            is_stopping: true,
            damaged_regions_id: self.pending.iter().map(|region| region.id).collect(),
            ..Default::default()
        }
    }
}

/// Whether a committed conf change or merge has ended this store's replica of `region`.
pub(super) fn is_removed(region: &Region, store_id: u64, known: &KnownRegion) -> bool {
    let conf_ver = |region: &Region| region.region_epoch.unwrap_or_default().conf_ver;
    let peer_id = |region: &Region| peer_on_store(region, store_id).map(|peer| peer.id);
    (conf_ver(&known.region) > conf_ver(region) && peer_id(&known.region) != peer_id(region))
        || is_merged_away(region, known)
}

/// Checks that the log has all that the replicas need to start. A start writes to the Raft engine, after which
/// restored files no longer fit, so the driver calls this first.
///
/// # Errors
/// [`Error::LogLost`] if it has not; the errors of the engines.
pub fn check_log<E: Engine>(engines: &Engines<E>) -> Result<()> {
    let config = Config::default();
    for record in region_states(&engines.kv)? {
        let (PeerState::Normal | PeerState::Merging, Some(region)) = (record.state(), record.region) else { continue };
        // Corruption of the KV engine must not count as a lost log.
        engines.kv.get(Cf::Raft, &keys::apply_state(region.id))?;
        PeerStorage::load(engines, &config, &region)
            .and_then(|(log, applied)| log.largest_id_after(applied))
            .map_err(|error| if let Error::Engine(error) = error { log_error(error) } else { error })?;
    }
    Ok(())
}
