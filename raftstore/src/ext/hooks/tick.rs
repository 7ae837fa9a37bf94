//! Hooks in a peer's tick, and at the end of its round.

use storage::Engine;

use crate::{
    batch::Router,
    ext::recovery,
    peer::{Effects, Peer},
};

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
            recovery::remove_lost_member(peer);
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
    peer.report_lost_entries();
    peer.report_divergence();
    peer.maybe_hibernate(missed, effects);
}

/// The leader builds a region heartbeat, which includes the reads that bypassed the peer.
pub(crate) fn before_heartbeat<E: Engine>(peer: &mut Peer<E>) {
    peer.traffic.read(peer.ext.lease.take_reads());
    peer.traffic.scan(peer.context.meta.ext.read_load.collect(peer.region.id));
}

/// The round's proposals are in the log, and have not left the peer.
pub(crate) fn before_ready<E: Engine>(peer: &mut Peer<E>) {
    peer.pace_followers();
    peer.end_lease_before_a_change();
    peer.retry_forwarded_reads();
}

/// The round's `Ready`s are handled.
pub(crate) fn after_ready<E: Engine>(peer: &mut Peer<E>) {
    peer.settle_memory();
    peer.finish_drain();
    peer.charge_followers();
    peer.record_milestones();
}

/// The poller has dispatched the round's effects. `can_apply_wait` says whether an apply worker may delay them.
pub(crate) fn after_effects<E: Engine>(peer: &mut Peer<E>, router: &Router<E>, can_apply_wait: bool) {
    if let Some(command) = peer.take_command_for_target() {
        router.admin(*command);
    }
    router.wake_apply_waiter();
    router.hurry_apply(peer, can_apply_wait);
}
