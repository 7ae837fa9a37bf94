//! Hooks in a peer's tick, and at the end of its round.

use std::sync::Arc;

use storage::Engine;

use crate::{
    batch::{PeerMailbox, Router},
    error::Result,
    message::{ApplyWork, PersistTask},
    peer::{Effects, Peer},
};

/// A tick has arrived.
pub(crate) fn intercept_tick<E: Engine>(peer: &mut Peer<E>, effects: &mut Effects<E>) -> bool {
    let is_asleep = peer.is_asleep();
    if is_asleep {
        peer.tick_hibernated(effects);
    }
    is_asleep
}

/// Whether Raft's clock advances.
pub(crate) fn may_tick_raft<E: Engine>(peer: &Peer<E>) -> bool {
    !peer.has_lost_entries() && !peer.awaits_admission() && !peer.waits_out_old_grants() && !peer.is_paused_by_disk()
}

/// How far the core is with a tick.
#[derive(Clone, Copy)]
pub(crate) enum TickStep {
    RaftTicked,
    ReadsExpired,
    JointChecked,
    SizeChecked,
    HeartbeatDue,
}

/// The periodic work. It alternates with the core's, because a proposal or transfer of one step can prevent the next.
pub(crate) fn on_tick<E: Engine>(peer: &mut Peer<E>, step: TickStep) {
    match step {
        TickStep::RaftTicked => peer.resend_read_index(),
        TickStep::ReadsExpired => {
            peer.expire_redirects();
            peer.renew_lease();
            peer.resume_memory_locks();
        }
        TickStep::JointChecked => {
            peer.remove_gone();
            peer.tick_merge();
            peer.track_silent_followers();
        }
        TickStep::SizeChecked => {
            peer.continue_drain();
            peer.transfer_if_cut_off();
            peer.avoid_slow_disk();
        }
        TickStep::HeartbeatDue => peer.log_corrupted_leader(),
    }
}

/// The core has handled a tick. The `missed` ones count towards hibernation, because only that relieves a store whose
/// regions were all woken.
pub(crate) fn after_tick<E: Engine>(peer: &mut Peer<E>, missed: u64, effects: &mut Effects<E>) {
    peer.measure_for_catch_up(effects);
    peer.compact_log_early();
    peer.track_current_voters();
    peer.maybe_hibernate(missed, effects);
}

/// The leader builds a region heartbeat, which includes the reads that bypassed the peer.
pub(crate) fn before_heartbeat<E: Engine>(peer: &mut Peer<E>) {
    peer.traffic.read(peer.ext.lease.take_reads());
    peer.traffic.scan(peer.context.meta.ext.read_load.collect(peer.region.id));
}

/// The round's messages are handled. This hook may stop the peer.
pub(crate) fn before_proposals<E: Engine>(peer: &mut Peer<E>, effects: &mut Effects<E>) -> Result<()> {
    peer.continue_merge(effects)
}

/// The round's proposals are in the log, and have not left the peer.
pub(crate) fn before_ready<E: Engine>(peer: &mut Peer<E>) {
    peer.pace_followers();
    peer.end_lease_before_a_change();
    peer.retry_forwarded_reads();
}

/// Whether a snapshot that Raft may have requested in this round can be generated now.
pub(crate) fn may_request_snapshot<E: Engine>(peer: &mut Peer<E>) -> bool {
    peer.charge_snapshots()
}

/// The index after which a periodic log compaction must keep the entries.
pub(crate) fn log_needed_after<E: Engine>(peer: &Peer<E>) -> u64 {
    peer.needed_by_catch_up().unwrap_or(u64::MAX)
}

/// Whether the next `Ready` may have committed entries.
pub(crate) fn may_apply<E: Engine>(peer: &mut Peer<E>) -> bool {
    peer.take_apply_turn()
}

/// A `Ready` has resulted in these tasks.
pub(crate) fn on_ready<E: Engine>(peer: &mut Peer<E>, persist: &[PersistTask], apply: &[ApplyWork]) {
    peer.charge_tasks(persist, apply);
}

/// The round's `Ready`s are handled.
pub(crate) fn after_ready<E: Engine>(peer: &mut Peer<E>) {
    peer.settle_memory();
    peer.finish_drain();
    peer.charge_followers();
    peer.record_milestones();
}

/// The poller is about to dispatch the round's effects.
pub(crate) fn before_effects<E: Engine>(peer: &Peer<E>, router: &Router<E>, mailbox: &Arc<PeerMailbox<E>>) {
    router.set_asleep(peer.region_id(), mailbox, peer.is_asleep());
}

/// Whether an apply worker may delay these tasks.
pub(crate) fn can_apply_wait(tasks: &[crate::message::ApplyWork]) -> bool {
    tasks.iter().all(crate::ext::lazy_apply::can_wait)
}

/// The poller has dispatched the round's effects, about which [`can_apply_wait`] was asked.
pub(crate) fn after_effects<E: Engine>(peer: &mut Peer<E>, router: &Router<E>, can_apply_wait: bool) {
    if let Some(command) = peer.take_command_for_target() {
        router.admin(*command);
    }
    router.wake_apply_waiter();
    router.hurry_apply(peer, can_apply_wait);
}
