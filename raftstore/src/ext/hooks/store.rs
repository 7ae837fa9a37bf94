//! Hooks in a store's startup, its own ticks and messages, and its shutdown.

use std::{ops::ControlFlow, sync::Arc};

use proto::{
    metapb::Region,
    pdpb::StoreStats,
    raft_serverpb::{RaftMessage, RegionLocalState},
};
use storage::Engine;

use crate::{
    batch::{PeerMailbox, Router},
    env::Transport,
    error::Result,
    ext::{
        disk::DiskState,
        liveness::is_liveness_ping,
        merge::apply::delete_apply_state,
        recovery::{
            quarantine::{self, gaps},
            replica_query, unavailable,
        },
        safe_points,
    },
    message::{Lookup, StoreMessage},
    meta::StoreMeta,
    peer::{Peer, PeerContext},
    poller::RaftPoller,
    store::{StoreMachine, Tombstone},
};

/// The store starts, and has no peers yet.
pub(crate) fn before_load<E: Engine>(kv: &E, router: &Router<E>) -> Result<()> {
    safe_points::load(kv, router.concurrency())
}

/// A peer was loaded from this record at startup.
pub(crate) fn on_peer_loaded<E: Engine>(peer: &mut Peer<E>, state: RegionLocalState) {
    state.merge_state.into_iter().for_each(|merge| peer.freeze(merge));
}

/// Startup has found a tombstone.
pub(crate) fn on_tombstone_loaded<E: Engine>(
    context: &PeerContext<E>,
    region_id: u64,
    state: &RegionLocalState,
) -> Result<()> {
    crate::ext::sessions::table::delete_destroyed(&context.engines.kv, region_id)?;
    if state.merge_state.is_some() { delete_apply_state(context, region_id) } else { Ok(()) }
}

/// All `regions` are loaded, and the store does not serve yet.
pub(crate) fn after_load<E: Engine>(context: &PeerContext<E>, regions: Vec<Arc<Region>>) -> Result<()> {
    crate::ext::recovery::salvage::load(context, &regions)?;
    context.meta.lock().hold_ranges(&regions);
    context.metrics.sets_aside.add(quarantine::names(&context.engines.kv)?.len() as u64);
    quarantine::move_ranges(&context.engines.kv, &gaps(regions), &context.metrics, &context.logger)
}

/// The router ticks the peers in `due`.
pub(crate) fn on_router_tick<E: Engine>(router: &Router<E>, due: &mut Vec<Arc<PeerMailbox<E>>>) {
    router.add_hibernating_turns(due);
}

/// A tick that comes even while the disk hangs. It must not use an engine, the region map or a mailbox.
pub(crate) fn on_watchdog_tick<E: Engine>(router: &Router<E>) {
    router.expire_waits();
}

/// A poller is about to tick the store.
pub(crate) fn before_store_tick<E: Engine, T: Transport>(poller: &RaftPoller<E, T>) {
    poller.tick_disk_monitor();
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
            let Some(region_id) = replica_query::asked_for(&message) else { return Ok(ControlFlow::Continue(message)) };
            return replica_query::respond(region_id, &message, context).map(ControlFlow::Break);
        }
        StoreMessage::RegionKnown(region) => on_lookup(store, Lookup::of(*region), router, context)?,
    }
    Ok(ControlFlow::Break(None))
}

/// The scheduler has responded to the store.
pub(crate) fn on_lookup<E: Engine>(
    store: &StoreMachine,
    lookup: Lookup,
    router: &Router<E>,
    context: &Arc<PeerContext<E>>,
) -> Result<()> {
    let region_id = match &lookup {
        Lookup::Known(region) | Lookup::MergedAway(region) => region.id,
        Lookup::Unknown(region_id) => *region_id,
    };
    if store.take_turn(region_id, router, context)? {
        return Ok(());
    }
    match lookup {
        Lookup::Unknown(_) => store.ask_for_heirs(region_id, router, &context.engines.kv),
        _ => unavailable::destroy_if_removed(region_id, &lookup, router, context),
    }
}

/// A message may create a peer. Breaks with the response if it must not. May replace `record` by a tombstone.
pub(crate) fn before_create_peer<E: Engine>(
    message: &RaftMessage,
    record: &mut Option<RegionLocalState>,
    context: &PeerContext<E>,
    meta: &mut StoreMeta,
) -> Result<ControlFlow<Option<RaftMessage>>> {
    if let Some(old) = record.take_if(|record| unavailable::is_unavailable(Some(record))) {
        let to = message.to_peer.filter(|to| to.store_id == context.store_id).map_or(0, |to| to.id);
        if !unavailable::is_replaced_by(&old, context.store_id, to) {
            if let Some(prompt) = meta.ext.salvage.prompt(message, context.store_id) {
                return Ok(ControlFlow::Break(Some(prompt)));
            }
            context.metrics.messages_dropped.inc();
            return Ok(ControlFlow::Break(None));
        }
        *record = unavailable::destroy(old, context, meta)?;
    }
    let tombstone = record.as_ref().and_then(Tombstone::of_state);
    if meta.is_for_held_range(message) {
        context.metrics.messages_dropped.inc();
        return Ok(ControlFlow::Break(tombstone.and_then(|it| it.answer(message))));
    }
    let response = tombstone.and_then(|it| it.answer_stale_check(message));
    Ok(if response.is_some() { ControlFlow::Break(response) } else { ControlFlow::Continue(()) })
}
