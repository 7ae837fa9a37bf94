//! Hooks for what happens to a peer: applied entries, region events, and its removal.

use proto::raft_serverpb::RaftMessage;
use storage::Engine;

use crate::{
    env::KnownRegion,
    error::Result,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    ext::ExtensionCause,
    message::ApplyReport,
    meta::StoreMeta,
    peer::{Effects, Peer},
};

/// A report of the apply worker has arrived.
pub(crate) fn before_applied<E: Engine>(peer: &mut Peer<E>, report: &ApplyReport) {
    peer.wake();
    peer.ext.unsplittable.iter_mut().for_each(|last| last.grow(report.growth));
    peer.context.meta.ext.new_expiries.note(peer.region.id, report.growth.ext.earliest_expiry);
}

/// The region map is about to handle the event, under the same lock.
pub(crate) fn before_region_map_update(meta: &mut StoreMeta, event: &RegionEvent) {
    let EventKind::Changed(RegionChange { cause: ChangeCause::Extension(cause), after, .. }) = &event.kind else {
        return;
    };
    if *cause == ExtensionCause::CommitMerge {
        meta.remove_absorbed_by(after);
    } else if cause.invalidates_range() {
        assert!(meta.region(after.id).is_some(), "invariant S-META-AGREE: region {} is not in the map", after.id);
    }
}

/// The peer's region reflects the event. For a split, `created` has the new peers.
pub(crate) fn on_event<E: Engine>(peer: &mut Peer<E>, event: &RegionEvent, created: &mut [Box<Peer<E>>]) -> Result<()> {
    match &event.kind {
        EventKind::Changed(RegionChange { cause: ChangeCause::Snapshot(_), .. }) => peer.clear_corruption(),
        EventKind::Changed(RegionChange { cause: ChangeCause::Split(_), .. }) => {
            peer.pass_losses_on(created);
            peer.pass_lost_entries_on(event.index, created);
            peer.traffic.scan(peer.context.meta.ext.read_load.collect(event.region_id));
        }
        EventKind::SteppedDown => peer.ext.deferred_reads.clear(),
        _ => {}
    }
    peer.update_merge(event)?;
    peer.ext.lease.on_event(event, &peer.context.leases);
    peer.update_memory_locks(event);
    peer.update_unsplittable(event);
    peer.context.meta.ext.read_load.on_event(event);
    if let EventKind::Changed(RegionChange { cause: ChangeCause::Split(_), .. }) = event.kind {
        peer.ext.last_split = Some(event.index);
    }
    Ok(())
}

/// A member says that this peer was removed. If the peer must stay for now, it will be notified again.
pub(crate) fn intercept_removal<E: Engine>(peer: &mut Peer<E>, notice: &RaftMessage, effects: &mut Effects<E>) -> bool {
    if peer.has_missed_a_split(notice) {
        peer.verify_removal_notice(notice, effects);
        return true;
    }
    peer.must_stay_for_merge()
}

/// The scheduler has sent its record of the region. Returns whether to destroy the peer: normally, if it `is_removed`.
pub(crate) fn on_region_known<E: Engine>(
    peer: &mut Peer<E>,
    known: &KnownRegion,
    is_removed: bool,
    effects: &mut Effects<E>,
) -> bool {
    if !is_removed && !peer.is_left_behind(known) {
        peer.ask_senders_if_unknown(known, effects);
        peer.ask_for_newer_replicas(known, effects);
        return false;
    }
    let is_destroyed = !peer.must_stay_for_merge();
    if is_destroyed {
        peer.keep_last_copies(known, effects);
    }
    is_destroyed
}

/// The peer has stopped serving.
pub(crate) fn on_stop<E: Engine>(peer: &mut Peer<E>) {
    peer.ext.lease.end(&peer.context.leases);
    peer.ext.drain = Default::default();
    drop(std::mem::take(&mut peer.ext.memory));
    std::mem::take(&mut peer.ext.followers);
    peer.withdraw_current_voters();
}
