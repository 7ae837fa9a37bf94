//! Replicas without usable state: a restore has failed, or their data or log was lost ([`mark_unavailable`]).
//!
//! Startup creates no peer for such a replica. The store reports it, and the scheduler replaces it. It is destroyed
//! when a message addresses a newer peer on this store, or the region no longer lists the store. Both follow from a
//! committed conf change. It keeps its apply state only if its data is complete, for `salvage.rs`.
//!
//! The tombstone and the deletion of the data are synced before the log is deleted (invariant WRITE-ORDER). The region
//! map stays locked during these writes: the replica's range is not in the map, so another region could otherwise take
//! keys that are about to be deleted.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::{ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use proto::{
    metapb::Region,
    raft_serverpb::{PeerState, RaftMessage, RegionLocalState},
};
use slog::info;
use storage::{Cf, Durability, Engine, Modify, WriteBatch};

use crate::{
    batch::Router,
    env::KnownRegion,
    error::Result,
    ext::{merge::is_merged_away, sessions},
    keys,
    message::Lookup,
    meta::StoreMeta,
    peer::PeerContext,
    records::{clear_region, put_region, put_tombstone, region_state},
    region::peer_on_store,
    store::{StoreMachine, Tombstone},
};

/// Whether a record without a peer belongs to an unavailable replica.
pub(crate) fn is_unavailable(record: Option<&RegionLocalState>) -> bool {
    record.is_some_and(|record| match record.state() {
        PeerState::Applying | PeerState::Unavailable => true,
        PeerState::Normal | PeerState::Merging | PeerState::Tombstone => false,
    })
}

/// Durably marks replicas whose data is incomplete as unavailable. The store must be stopped.
///
/// # Errors
/// Those of the engine.
pub fn mark_unavailable<E: Engine>(kv: &E, regions: impl Iterator<Item = RegionLocalState>) -> Result<()> {
    let mut batch = WriteBatch::new();
    for state in regions {
        let region = state.region.unwrap_or_default();
        put_region(&mut batch, &region, PeerState::Unavailable);
        batch.delete(Cf::Raft, keys::apply_state(region.id));
    }
    Ok(kv.write(batch, Durability::Sync)?)
}

/// Whether `younger` is a later peer than the record's. Peer ids only increase.
pub(crate) fn is_replaced_by(record: &RegionLocalState, store_id: u64, younger: u64) -> bool {
    let old = record.region.as_ref().and_then(|region| peer_on_store(region, store_id));
    old.map_or(0, |old| old.id) < younger
}

/// Ends the replica. Returns its tombstone.
pub(crate) fn destroy<E: Engine>(
    record: RegionLocalState,
    context: &PeerContext<E>,
    meta: &mut StoreMeta,
) -> Result<Option<RegionLocalState>> {
    let region = record.region.unwrap_or_default();
    let peer = peer_on_store(&region, context.store_id).copied().unwrap_or_default();
    info!(context.logger, "removing an unavailable replica"; "region" => region.id, "peer" => peer.id);
    let mut whole = WriteBatch::new();
    put_tombstone(&mut whole, &region, peer, (0, 0));
    let records = whole.into_ops().into_iter().filter(|op| !matches!(op, Modify::DeleteRange { .. }));
    let mut batch: WriteBatch = records.collect();
    sessions::table::delete(&context.engines.kv, &mut batch, region.id);
    meta.ext.salvage.remove(region.id);
    for (start, end) in meta.free_parts(&region.start_key, &region.end_key) {
        Cf::DATA.into_iter().for_each(|cf| batch.delete_range(cf, start.clone(), end.clone()));
    }
    context.engines.kv.write(batch, Durability::Sync)?;
    let mut log = WriteBatch::new();
    clear_region(&mut log, region.id);
    context.engines.raft.write(log, Durability::Sync)?;
    meta.remove_destroyed(region.id);
    context.metrics.peers_destroyed.inc();
    region_state(&context.engines.kv, region.id)
}

/// Destroys an unavailable replica if its region has merged away, or has a newer record without a peer on this store.
pub(crate) fn destroy_if_removed<E: Engine>(
    region_id: u64,
    lookup: &Lookup,
    router: &Router<E>,
    context: &PeerContext<E>,
) -> Result<()> {
    let record = region_state(&context.engines.kv, region_id)?;
    let Some(record) = record.filter(|record| is_unavailable(Some(record)) && !router.has_peer(region_id)) else {
        return Ok(());
    };
    let conf_ver = |region: &Region| region.region_epoch.unwrap_or_default().conf_ver;
    let own = record.region.as_ref().map(conf_ver);
    let is_removed = match lookup {
        Lookup::Known(region) => own < Some(conf_ver(region)) && peer_on_store(region, context.store_id).is_none(),
        Lookup::MergedAway(asked) => own <= Some(conf_ver(asked)),
        Lookup::Unknown(_) => false,
    };
    if is_removed {
        destroy(record, context, &mut context.meta.lock())?;
    }
    Ok(())
}

impl StoreMeta {
    /// The parts of `[start, end)` that no region of this store owns or has reserved. An empty `end` is unbounded.
    pub fn free_parts(&self, start: &Bytes, end: &Bytes) -> Vec<(Bytes, Bytes)> {
        let mut taken: Vec<&Arc<Region>> = self.regions.values().chain(self.reserved.values()).collect();
        taken.extend(self.ext.absorbed.values().map(|(source, _)| source));
        taken.extend(self.ext.salvage.regions());
        taken.sort_by(|a, b| a.start_key.cmp(&b.start_key));
        let is_before = |key: &Bytes, end: &Bytes| end.is_empty() || key < end;
        let (mut free, mut from) = (Vec::new(), start.clone());
        for region in taken.into_iter().filter(|region| region.end_key.is_empty() || region.end_key > *start) {
            if !is_before(&region.start_key, end) {
                break;
            }
            if from < region.start_key {
                free.push((from.clone(), region.start_key.clone()));
            }
            if region.end_key.is_empty() {
                return free;
            }
            from = from.max(region.end_key.clone());
        }
        if is_before(&from, end) {
            free.push((from, end.clone()));
        }
        free
    }
}

impl StoreMachine {
    /// Asks the scheduler whether the unavailable replicas are still members; they have no peer to do that.
    pub(in crate::ext) fn query_unavailable<E: Engine>(&self, router: &Router<E>) {
        for region_id in self.ext.corrupted.iter().filter(|id| !router.has_peer(**id)) {
            if router.meta().lock().ext.salvage.is_candidate(*region_id) {
                continue;
            }
            let router = router.clone();
            let callback = Box::new(move |known: KnownRegion| router.deliver_lookup(Lookup::of(known.region)));
            self.scheduler.ask_region(&Region { id: *region_id, ..Default::default() }, callback);
        }
    }

    /// Asks again, with the range, about a replica whose region the scheduler does not know: it may have merged away.
    pub(in crate::ext) fn ask_for_heirs<E: Engine>(&self, region_id: u64, router: &Router<E>, kv: &E) -> Result<()> {
        let Some(asked) = region_state(kv, region_id)?.and_then(|record| record.region) else { return Ok(()) };
        let (router, region) = (router.clone(), asked.clone());
        let callback = Box::new(move |known: KnownRegion| {
            if is_merged_away(&region, &known) {
                router.deliver_lookup(Lookup::MergedAway(Box::new(region)));
            }
        });
        self.scheduler.ask_region(&asked, callback);
        Ok(())
    }
}

/// A message may create a peer. Breaks with the response if it must not. May replace `record` by a tombstone.
pub(crate) fn admit_new_peer<E: Engine>(
    message: &RaftMessage,
    record: &mut Option<RegionLocalState>,
    context: &PeerContext<E>,
    meta: &mut StoreMeta,
) -> Result<ControlFlow<Option<RaftMessage>>> {
    if let Some(old) = record.take_if(|record| is_unavailable(Some(record))) {
        let to = message.to_peer.filter(|to| to.store_id == context.store_id).map_or(0, |to| to.id);
        if !is_replaced_by(&old, context.store_id, to) {
            if let Some(prompt) = meta.ext.salvage.prompt(message, context.store_id) {
                return Ok(ControlFlow::Break(Some(prompt)));
            }
            context.metrics.messages_dropped.inc();
            return Ok(ControlFlow::Break(None));
        }
        *record = destroy(old, context, meta)?;
    }
    let tombstone = record.as_ref().and_then(Tombstone::of_state);
    if meta.is_for_held_range(message) {
        context.metrics.messages_dropped.inc();
        return Ok(ControlFlow::Break(tombstone.and_then(|it| it.answer(message))));
    }
    let response = tombstone.and_then(|it| it.answer_stale_check(message));
    Ok(if response.is_some() { ControlFlow::Break(response) } else { ControlFlow::Continue(()) })
}
