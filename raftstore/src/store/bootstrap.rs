//! Bootstrap: the first start of a store and of a cluster.
//!
//! Every step is idempotent, so a crash between two steps is harmless:
//!
//! 1. The store gets an id from the scheduler and writes its identity durably to both engines.
//! 2. When enough stores are registered, one of them proposes the first regions ([`initial_regions`]). The scheduler
//!    accepts only the first proposal, so its record is authoritative.
//! 3. Every store fetches the regions and creates its peers of those that still have their initial epoch
//!    ([`create_initial_peer`]). A store without a record of a region has never voted or acknowledged an entry in it,
//!    so it may start with an empty log.

use bytes::Bytes;
use prost::Message;
use proto::{
    metapb::{Peer, Region},
    raft_serverpb::StoreIdent,
};
use storage::{Cf, Durability, Engine, WriteBatch};

use crate::{
    env::Engines,
    error::{Error, Result},
    keys,
    records::{put_first_state, read},
    region::{INITIAL_EPOCH, peer_on_store},
};

/// Returns the identity of the store that owns the engines, or `None` if they are new.
///
/// # Errors
/// [`Error::Corrupted`] if the two engines disagree in a way that no crash explains.
pub fn read_ident<E: Engine>(engines: &Engines<E>) -> Result<Option<StoreIdent>> {
    let kv: Option<StoreIdent> = read(&engines.kv, Cf::Raft, keys::STORE_IDENT)?;
    let raft: Option<StoreIdent> = read(&engines.raft, Cf::Default, keys::STORE_IDENT)?;
    match (kv, raft) {
        (Some(kv), Some(raft)) if kv == raft => Ok(Some(kv)),
        // An identity in the Raft engine alone was never used.
        (None, None) | (None, Some(_)) => Ok(None),
        (Some(kv), None) => Err(Error::Corrupted(format!(
            "the KV engine belongs to {} but the Raft engine is empty. Restore the store's complete, most recent data directory. If it is lost, remove the store \
             (tinykv-ctl store remove {} --force) and start with an empty directory to join as a new store",
            describe(&kv),
            kv.store_id
        ))),
        (Some(kv), Some(raft)) => Err(Error::Corrupted(format!(
            "the KV engine belongs to {}, but the Raft engine belongs to {}",
            describe(&kv),
            describe(&raft)
        ))),
    }
}

/// Writes the identity of a new store durably. Does nothing if the engines already have it.
///
/// # Errors
/// [`Error::IdentMismatch`] if the engines belong to another store or cluster; they are left unchanged.
pub fn write_ident<E: Engine>(engines: &Engines<E>, ident: &StoreIdent) -> Result<()> {
    if let Some(found) = read_ident(engines)? {
        return match found == *ident {
            true => Ok(()),
            false => Err(Error::IdentMismatch { found: describe(&found), expected: describe(ident) }),
        };
    }
    // lab:begin 2B bootstrap::write_ident  hint="both engines durably hold the identity; a crash or a failed write at any point leaves a state that read_ident accepts"
    // The Raft engine comes first: `read_ident` takes an identity there alone for a crash during bootstrap.
    for (engine, cf) in [(&engines.raft, Cf::Default), (&engines.kv, Cf::Raft)] {
        let mut batch = WriteBatch::new();
        batch.put(cf, keys::STORE_IDENT, ident.encode_to_vec());
        engine.write(batch, Durability::Sync)?;
    }
    Ok(())
    // lab:end
}

fn describe(ident: &StoreIdent) -> String {
    format!("store {} of cluster {}", ident.store_id, ident.cluster_id)
}

/// The boundary between the first two regions, above all user data. The official raw client restarts a scan that ends
/// in the cluster's last region, so that region is kept empty.
pub fn sentinel_key() -> Bytes {
    proto::merge::reserved_boundary().into()
}

/// The first two regions of a cluster, each with a peer on each of these stores.
///
/// `ids` must yield unused ids: one for each region and one for each peer.
pub fn initial_regions(store_ids: &[u64], ids: &mut impl Iterator<Item = u64>) -> Option<Vec<Region>> {
    let bounds = [(Bytes::new(), sentinel_key()), (sentinel_key(), Bytes::new())];
    bounds
        .into_iter()
        .map(|(start_key, end_key)| {
            let id = ids.next()?;
            let peer = |store_id: &u64| Some(Peer { id: ids.next()?, store_id: *store_id, ..Default::default() });
            let peers = store_ids.iter().map(peer).collect::<Option<Vec<_>>>()?;
            Some(Region { id, start_key, end_key, region_epoch: Some(INITIAL_EPOCH), peers, ..Default::default() })
        })
        .collect()
}

/// The number of ids that [`initial_regions`] needs for `stores` stores.
pub fn initial_id_count(stores: usize) -> usize {
    2 * (1 + stores)
}

/// Durably creates this store's peer of an initial region. Returns false and does nothing if the region has changed
/// since bootstrap, lists no peer on this store, or has ever had one here.
///
/// # Errors
/// The engine's errors.
pub fn create_initial_peer<E: Engine>(engines: &Engines<E>, store_id: u64, region: &Region) -> Result<bool> {
    if region.region_epoch != Some(INITIAL_EPOCH) || peer_on_store(region, store_id).is_none() {
        return Ok(false);
    }
    // lab:begin 2B bootstrap::create_initial_peer  hint="if this store has ever had a peer of the region, nothing changes and the result is false; otherwise the region's first records are durable and the result is true"
    // Any record counts, including a tombstone.
    if engines.kv.get(Cf::Raft, &keys::region_state(region.id))?.is_some() {
        return Ok(false);
    }
    let mut batch = WriteBatch::new();
    put_first_state(&mut batch, region);
    engines.kv.write(batch, Durability::Sync)?;
    Ok(true)
    // lab:end
}
