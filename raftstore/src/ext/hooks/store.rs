//! Hooks for a store's own ticks and messages, and for the tombstones that it finds at startup.

use std::{ops::ControlFlow, sync::Arc};

use proto::{
    pdpb::StoreStats,
    raft_serverpb::{RaftMessage, RegionLocalState},
};
use storage::Engine;

use crate::{
    batch::Router,
    error::Result,
    ext::{
        disk::DiskState, liveness::is_liveness_ping, merge::apply::delete_apply_state, recovery,
        recovery::replica_query,
    },
    message::{Lookup, StoreMessage},
    peer::PeerContext,
    store::StoreMachine,
};

/// Startup has found a tombstone.
pub(crate) fn on_tombstone_loaded<E: Engine>(
    context: &PeerContext<E>,
    region_id: u64,
    state: &RegionLocalState,
) -> Result<()> {
    crate::ext::sessions::table::delete_destroyed(&context.engines.kv, region_id)?;
    if state.merge_state.is_some() { delete_apply_state(context, region_id) } else { Ok(()) }
}

/// The store ticks. Returns the extensions' part of a store heartbeat, if one `is_due` or they need one now.
pub(crate) fn on_store_tick<E: Engine>(
    store: &mut StoreMachine,
    router: &Router<E>,
    is_due: bool,
) -> Option<StoreStats> {
    router.ext().watchdog.on_store_tick();
    router.meta().ext.catch_up.tick();
    let is_urgent = store.refresh_corrupted(router);
    let is_urgent = store.refresh_catch_up(router) || is_urgent;
    (is_due || is_urgent).then(|| StoreStats {
        damaged_regions_id: store.ext.corrupted.clone(),
        is_busy: router.disk().state() == DiskState::Full,
        is_apply_busy: store.ext.is_catching_up,
        ..Default::default()
    })
}

/// The store has ticked.
pub(crate) fn after_store_tick<E: Engine>(
    store: &mut StoreMachine,
    router: &Router<E>,
    was_heartbeat_due: bool,
    messages: &mut Vec<RaftMessage>,
) {
    if was_heartbeat_due {
        store.query_unavailable(router);
        store.ext.neighbours.set_members(router.meta().lock().stores());
    }
    store.tick_salvage(router, was_heartbeat_due, messages);
    let contact = store.ext.prober.tick(store.ticks, &*store.scheduler);
    store.ext.neighbours.set_contact(store.store_id, contact, router);
    messages.extend(store.ext.neighbours.tick(store.ticks, router));
    store.announce_catch_up(router, messages);
    let frozen = router.meta().lock().merge_sources();
    router.meta().ext.last_tick.publish(frozen);
}

/// Breaks with the response to an extension's message, or continues with a message for a region without a peer.
pub(crate) fn on_store_message<E: Engine>(
    store: &mut StoreMachine,
    message: StoreMessage,
    router: &Router<E>,
    context: &Arc<PeerContext<E>>,
) -> Result<ControlFlow<Option<RaftMessage>, Box<RaftMessage>>> {
    if crate::ext::recovery::salvage::on_message(&message, context) {
        return Ok(ControlFlow::Break(None));
    }
    match message {
        StoreMessage::Raft(message) if is_liveness_ping(&message) => {
            store.record_catch_up(router, &message);
            store.ext.neighbours.hear(&message, store.ticks, router)
        }
        StoreMessage::Raft(message) => {
            let Some(region_id) = replica_query::asked_for(&message) else {
                recovery::lost_state::create_forgotten_peer(&message, router, context)?;
                return Ok(ControlFlow::Continue(message));
            };
            return replica_query::respond(region_id, &message, context).map(ControlFlow::Break);
        }
        StoreMessage::RegionKnown(region) => recovery::on_lookup(store, Lookup::of(*region), router, context)?,
    }
    Ok(ControlFlow::Break(None))
}
