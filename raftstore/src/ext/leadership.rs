//! The leadership policy: a trigger gives the [`Reason`] for a transfer, and [`Peer::choose_successor_for`] the target.
//!
//! Every reason compares voters by the same [`Faults`]. A leader that is leaving takes the best voter, however bad.
//!
//! Owner: the peer. Invariant: a leader that could stay never transfers to a voter with worse faults than its own, so
//! two triggers cannot pass a leadership back and forth.

use std::cmp::Reverse;

use proto::metapb::{self, Region};
use raft_core::progress::ProgressState;
use slog::{debug, warn};
use storage::Engine;

use super::{
    disk::{DiskCondition, DiskState},
    partition::contact::Contact,
};
use crate::{membership::conf_state, peer::Peer, refusal::Refusal};

/// Election timeouts between two attempts to escape a fault. An attempt that fails blocks writes for one.
const RETRY_TIMEOUTS: u64 = 4;

/// Why a leader looks for a successor.
#[derive(Clone, Copy)]
pub(in crate::ext) enum Reason<'a> {
    /// Its store shuts down, or its replica is corrupted.
    Drain,
    /// It has no vote in this region, the result of a conf change.
    ConfChange(&'a Region),
    /// Its store cannot reach the scheduler.
    CutOff,
    /// The disks of these voters are much faster.
    SlowDisk(&'a [metapb::Peer]),
    /// Clients reach these peers, but not the leader.
    Unreachable(&'a [u64]),
    /// The scheduler or an administrator has named this peer.
    Requested(u64),
}

impl Reason<'_> {
    fn text(self) -> &'static str {
        match self {
            Self::Drain => "this replica is stopping",
            Self::ConfChange(_) => "this replica loses its vote",
            Self::CutOff => "this store cannot reach the scheduler",
            Self::SlowDisk(_) => "this store's disk is slow or hung",
            Self::Unreachable(_) => "clients reach a follower but not this store",
            Self::Requested(_) => "it was requested",
        }
    }
}

/// What a peer could not do as a leader. Less is better, and an earlier field outweighs all later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Faults {
    is_hung: bool,
    is_unreachable: bool,
    /// It would serve no transactions, and no repair could reach it.
    is_cut_off: bool,
    /// It would reject writes.
    space: DiskState,
    is_slow: bool,
}

/// A leader's last attempt to transfer.
#[derive(Default)]
pub(crate) struct Attempts {
    /// Its term and target. If that term has not ended, the attempt has not succeeded.
    last: (u64, u64),
    /// How many attempts in a row could not begin, usually because the target lagged at that moment.
    rejections: usize,
    /// The earliest tick for the next call of [`Peer::escape_fault`] to act.
    next_escape: u64,
}

impl<E: Engine> Peer<E> {
    /// The voter that should lead instead of this peer, if any.
    pub(in crate::ext) fn choose_successor_for(&self, reason: Reason<'_>) -> Option<u64> {
        let tracker = self.node.raft.tracker();
        let (voters, salt) = match reason {
            Reason::ConfChange(next) => (conf_state(next).voters, None),
            Reason::Requested(id) => (vec![id], None),
            _ => (conf_state(&self.region).voters, Some(self.region.id)),
        };
        let voters = voters.into_iter().filter(|id| *id != self.peer.id && tracker.voters().contains(*id));
        let ranked = voters.filter_map(|id| {
            let (peer, progress) = (self.region.peers.iter().find(|peer| peer.id == id)?, tracker.get(id)?);
            let (own, faults) = self.compare_leader_faults(peer, reason);
            let can_help = progress.recent_active && !faults.is_hung && faults <= own;
            let is_eligible = match reason {
                Reason::Drain | Reason::ConfChange(_) => true,
                Reason::CutOff => can_help && self.is_connected(peer.store_id),
                Reason::SlowDisk(faster) => can_help && faster.contains(peer),
                Reason::Unreachable(reached) => can_help && reached.contains(&id),
                Reason::Requested(_) => faults <= own,
            };
            let is_untried = self.ext.transfers.last != (self.leadership.term, id);
            // A brief lag is no reason to prefer a faulty voter.
            let may_succeed =
                is_untried || (1..self.context.config.election_ticks).contains(&self.ext.transfers.rejections);
            // A silent store reports no faults.
            let responds = progress.state == ProgressState::Replicate && !self.is_on_silent_store(id);
            let log = (!self.is_on_lagging_store(id), progress.matched);
            // When a whole store gives up its leaderships, this spreads them over equally good successors.
            let spread = salt.map(|region_id| peer.store_id ^ region_id);
            is_eligible
                .then_some((id, (!faults.is_hung, may_succeed, responds, Reverse(faults), is_untried, log, spread)))
        });
        ranked.max_by_key(|(_, rank)| *rank).map(|(id, _)| id)
    }

    /// The faults of this peer, and those of `other`.
    fn compare_leader_faults(&self, other: &metapb::Peer, reason: Reason<'_>) -> (Faults, Faults) {
        let (mut own, mut other) = (self.leader_faults_of(&self.peer), self.leader_faults_of(other));
        // Stores notice an outage of the scheduler itself at different times.
        own.is_cut_off |= other.is_cut_off && !self.is_connected(self.context.store_id);
        if let Reason::Unreachable(_) = reason {
            (own.is_unreachable, other.is_unreachable) = (true, false);
        }
        (own, other)
    }

    fn leader_faults_of(&self, peer: &metapb::Peer) -> Faults {
        let (disks, condition) = (&self.context.meta.ext.disks, self.disk_condition_of(peer.id));
        Faults {
            is_hung: condition == DiskCondition::Hung,
            is_unreachable: self.was_unreachable_for_clients(peer.id),
            is_cut_off: matches!(self.context.living.contact(peer.store_id), Contact::CutOff | Contact::Recovering),
            space: if peer.id == self.peer.id { disks.local.state() } else { disks.state_of(peer).unwrap_or_default() },
            is_slow: condition != DiskCondition::Healthy,
        }
    }

    /// Starts a transfer, and remembers the target so that the next attempt prefers another one. Returns whether it
    /// has started.
    pub(in crate::ext) fn try_successor(&mut self, to: u64) -> bool {
        let (term, _) = std::mem::replace(&mut self.ext.transfers.last, (self.leadership.term, to));
        let rejections = if term == self.leadership.term { self.ext.transfers.rejections } else { 0 };
        // The writes that have already arrived get into the log before it closes.
        self.propose_waiting_writes();
        let started = self.begin_transfer(to);
        self.ext.transfers.rejections = if started.is_ok() { 0 } else { rejections + 1 };
        if let Err(error) = &started {
            debug!(self.logger, "cannot transfer leadership yet"; "to" => to, "reason" => %error);
        }
        started.is_ok()
    }

    /// Starts a transfer because of this store's fault, unless one is running or the last is too recent. Returns its
    /// target.
    pub(in crate::ext) fn escape_fault(&mut self, reason: Reason<'_>) -> Option<u64> {
        if self.is_transferring() || self.ticks.now() < self.ext.transfers.next_escape {
            return None;
        }
        let to = self.choose_successor_for(reason).filter(|to| self.try_successor(*to))?;
        warn!(self.logger, "transferring leadership because of a partition or a disk";
            "to" => to, "reason" => reason.text());
        self.ext.transfers.next_escape = self.ticks.now() + RETRY_TIMEOUTS * self.context.config.election_ticks as u64;
        Some(to)
    }
}

/// Rejects a requested transfer to a voter that would serve less than this one. The scheduler learns of faults
/// later than the stores do.
pub(crate) fn check_requested_successor<E: Engine>(leader: &Peer<E>, target: u64) -> Result<(), Refusal> {
    // The core handles all other targets.
    let is_other_voter = target != leader.peer.id && leader.node.raft.tracker().voters().contains(target);
    let reason = Reason::Requested(target);
    let is_rejected = is_other_voter && leader.choose_successor_for(reason).is_none();
    let Some(peer) = leader.region.peers.iter().find(|peer| peer.id == target && is_rejected) else { return Ok(()) };
    let problem = match leader.compare_leader_faults(peer, reason) {
        (_, other) if other.is_unreachable => "clients recently could not reach it; check its network",
        (own, other) if other.is_cut_off && !own.is_cut_off => {
            "its store cannot reach the scheduler; check its network"
        }
        (own, other) if other.space > own.space => "its disk is short of space; free some",
        _ => "its disk is slow or hung",
    };
    let reason = format!("region {}: peer {target} cannot lead yet: {problem}", leader.region.id);
    Err(Refusal::ServerIsBusy { reason })
}

/// The voter that should take over from a leader that has no vote in `next`.
pub(crate) fn successor_in<E: Engine>(peer: &Peer<E>, next: &Region) -> Option<u64> {
    peer.choose_successor_for(Reason::ConfChange(next))
}
