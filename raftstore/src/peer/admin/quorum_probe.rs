//! Delays a conf change until a quorum of the new configuration has responded.
//!
//! The old quorum commits a conf change, so Raft would accept one that makes the region depend on a failed peer. If
//! that peer has lost its log, the region would never serve again. The scheduler's view is seconds old, so the leader
//! checks with a round of heartbeats.
//!
//! Owner: the leader. Invariant: at most one conf change waits, for at most an election timeout.

use proto::{
    eraftpb::{Message, MessageType},
    metapb::Region,
    raft_cmdpb::AdminRequest,
};
use storage::Engine;

use crate::{
    command::AdminCommand,
    epoch::EpochRule,
    ext,
    membership::{changes_of, conf_state, region_after},
    message::Waiting,
    peer::Peer,
    refusal::Refusal,
    region::has_quorum_without,
};

/// A conf change that waits for responses.
pub(crate) struct QuorumProbe {
    pub(crate) command: AdminCommand,
    /// The region after the change.
    next: Region,
    /// The other members that have not responded. A peer that the change creates cannot be probed.
    silent: Vec<u64>,
    /// The tick at which the change is rejected.
    deadline: u64,
}

impl QuorumProbe {
    fn has_quorum(&self) -> bool {
        has_quorum_without(&self.next, |peer| self.silent.contains(&peer.id))
    }
}

impl<E: Engine> Peer<E> {
    /// Proposes a conf change, after a probe if it needs one.
    pub(crate) fn probe_quorum(&mut self, command: AdminCommand) {
        if self.proposals.probe.is_some() {
            let reason = format!("region {} has a pending conf change", self.region.id);
            return (command.callback)(Err(Refusal::ServerIsBusy { reason }));
        }
        let Some(next) = self.region_to_probe(&command.request) else {
            return self.on_conf_change_request(command.request, Waiting::Admin(command.callback));
        };
        let silent = self.region.peers.iter().map(|peer| peer.id).filter(|id| *id != self.peer.id).collect();
        let deadline = self.ticks.now() + self.context.config.election_ticks as u64;
        self.proposals.probe = Some(Box::new(QuorumProbe { command, next, silent, deadline }));
        self.node.ping();
        self.finish_probe();
    }

    /// The region after a change, if this leader would propose the change now and the voters differ.
    fn region_to_probe(&self, request: &AdminRequest) -> Option<Region> {
        let will_be_rejected = self.proposals.changes.overtaking(EpochRule::of_admin(request)?).is_some();
        if will_be_rejected || ext::recovery::exempts_conf_change(self, request) {
            return None;
        }
        let next = region_after(&self.region, changes_of(request)?).ok()?;
        let voters = conf_state(&next).voters;
        (voters.contains(&self.peer.id) && voters != conf_state(&self.region).voters).then_some(next)
    }

    /// Records a follower's response to this leader.
    pub(crate) fn record_probe_response(&mut self, message: &Message) {
        if let Some(probe) = &mut self.proposals.probe
            && message.msg_type() == MessageType::MsgHeartbeatResponse
            && message.term == self.leadership.term
        {
            probe.silent.retain(|id| *id != message.from);
        }
    }

    /// Proposes the waiting change if its quorum has responded, or rejects it after its deadline.
    pub(crate) fn finish_probe(&mut self) {
        let now = self.ticks.now();
        let Some(probe) = self.proposals.probe.take_if(|probe| probe.has_quorum() || probe.deadline <= now) else {
            return;
        };
        if !probe.has_quorum() {
            let silent = probe.next.peers.iter().filter(|peer| probe.silent.contains(&peer.id));
            let (id, stores) = (self.region.id, Vec::from_iter(silent.map(|peer| peer.store_id)));
            let reason = format!(
                "region {id} would lose its quorum: its replicas on stores {stores:?} do not respond; \
                 start or replace them first"
            );
            slog::warn!(self.logger, "rejected a conf change"; "reason" => &reason);
            ext::findings::report_rejection(self, &probe.command.request, &reason);
            return (probe.command.callback)(Err(Refusal::ServerIsBusy { reason }));
        }
        // Check again, because a disk may have filled up during the probe.
        let AdminCommand { header, request, callback } = probe.command;
        match self.check_admin(request, &header) {
            Ok(request) => self.on_conf_change_request(request, Waiting::Admin(callback)),
            Err(refusal) => callback(Err(refusal)),
        }
    }
}
