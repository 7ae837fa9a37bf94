//! Conf changes: what a leader proposes, and what a peer does after one is applied.
//!
//! [`crate::membership`] validates a change and computes the new region, both here and when the entry is applied. The
//! leader adds two rules:
//!
//! - It never proposes its own removal or demotion. It transfers leadership first, and the client retries. So the
//!   leader that commits a removal stays in the region, and needs no election to continue.
//! - It leaves a joint configuration as soon as that is applied.
//!
//! Invariants: R-CONF-ONE (one change at a time, enforced by raft-core), R-CONF-KNOWN (Raft's configuration matches the
//! region at every log index) and S-MEMBER.

use proto::{
    eraftpb::ConfChangeV2,
    metapb::{PeerRole, Region},
    raft_cmdpb::{AdminCmdType, AdminRequest, ChangePeerV2Request},
};
use raft_core::membership::Configuration;
use slog::debug;
use storage::Engine;

use crate::{
    error::Result,
    ext,
    membership::{changes_of, conf_state, is_joint, region_after},
    message::Waiting,
    peer::Peer,
    refusal::Refusal,
    region::peer_on_store,
};

impl<E: Engine> Peer<E> {
    /// Handles a conf change that has passed the checks common to all admin commands.
    pub(crate) fn on_conf_change_request(&mut self, request: AdminRequest, waiting: Waiting) {
        let checked =
            if ext::recovery::exempts_conf_change(self, &request) { Ok(()) } else { self.check_conf_change(&request) };
        match checked {
            Ok(()) => self.propose_admin(request, waiting),
            Err(refusal) => {
                debug!(self.logger, "rejected a conf change"; "reason" => %refusal);
                waiting.refuse(refusal);
            }
        }
    }

    fn check_conf_change(&mut self, request: &AdminRequest) -> Result<(), Refusal> {
        // lab:begin 3B conf_change::check_conf_change  hint="Ok only for a valid change after which this leader is still a voter; if it would not be, a transfer to the best successor begins and the client is told to retry"
        let changes = changes_of(request).expect("invariant: the request is a conf change");
        let next = region_after(&self.region, changes)?;
        let votes = |role: PeerRole| matches!(role, PeerRole::Voter | PeerRole::IncomingVoter);
        if peer_on_store(&next, self.context.store_id).is_some_and(|own| votes(own.role())) {
            return Ok(());
        }
        let to = self.best_successor(&next).ok_or_else(|| {
            self.admin_refused("cannot remove or demote the leader: no other voter can take over".to_owned())
        })?;
        self.begin_transfer(to)?;
        let reason = format!("region {}: transferring leadership to peer {to} first; retry", self.region.id);
        Err(Refusal::ServerIsBusy { reason })
        // lab:end
    }

    /// The best target for a transfer, among the other peers that vote both now and in `next`. It prefers, in this
    /// order, a peer that was not just tried, is being replicated to, is on the healthiest store, and has the longest
    /// log.
    pub(crate) fn best_successor(&self, next: &Region) -> Option<u64> {
        ext::leadership::successor_in(self, next)
    }

    /// Makes a leader propose to leave a joint configuration. Called after entries are applied and on every tick, so a
    /// failed attempt is repeated.
    pub(crate) fn leave_joint(&mut self) {
        if !self.is_leader() || !is_joint(&self.region) || !self.proposals.changes.is_empty() {
            return;
        }
        let request = AdminRequest {
            cmd_type: AdminCmdType::ChangePeerV2 as i32,
            change_peer_v2: Some(ChangePeerV2Request::default()),
            ..Default::default()
        };
        self.on_conf_change_request(request, Waiting::Nobody);
    }

    /// Gives Raft an applied conf change. This precedes the report that its entry is applied.
    pub(crate) fn change_configuration(&mut self, change: &ConfChangeV2) {
        // lab:begin 3B conf_change::change_configuration  hint="Raft's configuration includes the change; an error from Raft violates R-CONF-KNOWN and panics"
        let applied = self.node.apply_conf_change(change.clone());
        applied.unwrap_or_else(|error| {
            panic!("invariant R-CONF-KNOWN: region {} peer {}: {error}", self.region.id, self.peer.id)
        });
        // lab:end
    }

    /// Checks R-CONF-KNOWN after all events are handled. It is skipped during a restore, because Raft adopts a
    /// snapshot's configuration before the region does.
    pub(crate) fn assert_configuration(&self) {
        if self.node.raft.pending_snapshot().is_some() || self.snapshots.restoring.is_some() {
            return;
        }
        let known = Configuration::from_conf_state(&conf_state(&self.region));
        let raft = self.node.raft.tracker().configuration();
        assert!(
            known == *raft,
            "invariant R-CONF-KNOWN: region {} peer {} at index {}: the region has {known}, but Raft has {raft}",
            self.region.id,
            self.peer.id,
            self.applied_index()
        );
    }
}
