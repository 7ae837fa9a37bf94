//! Validates and proposes admin commands.
//!
//! Each admin command is an entry of its own, and records the epoch of its proposal. The leader tracks a command that
//! changes the epoch until it is applied. Meanwhile, writes that would fail after it wait, and such admin commands are
//! rejected.

mod conf_change;
pub(crate) mod log_gc;
pub(super) mod quorum_probe;
pub(crate) mod split;
pub(super) mod split_ids;
mod split_wait;
mod transfer;

use prost::Message;
use proto::raft_cmdpb::{AdminCmdType, AdminRequest};
use storage::Engine;

use super::{Effects, Peer};
use crate::{
    command::AdminCommand,
    entry,
    epoch::EpochRule,
    error::Result,
    ext::hooks,
    membership::{self, changes_of},
    message::{Proposal, Waiting},
    refusal::Refusal,
};

impl<E: Engine> Peer<E> {
    pub(crate) fn on_admin(&mut self, command: AdminCommand, effects: &mut Effects<E>) {
        match self.check_admin(command.request, &command.header) {
            Ok(AdminRequest { splits: Some(split), .. }) => self.on_split_request(split, command.callback, effects),
            Ok(AdminRequest { transfer_leader: Some(transfer), .. }) => {
                self.on_transfer_request(&transfer, command.callback);
            }
            Ok(request) if changes_of(&request).is_some() => {
                self.probe_quorum(AdminCommand { request, ..command });
            }
            Ok(request) => self.propose_admin(request, Waiting::Admin(command.callback)),
            Err(error) => {
                self.context.metrics.commands_refused.inc();
                (command.callback)(Err(error));
            }
        }
    }

    /// Validates a client's command, and fills in what only the leader knows.
    pub(crate) fn check_admin(
        &self,
        mut request: AdminRequest,
        header: &crate::RequestHeader,
    ) -> Result<AdminRequest, Refusal> {
        let rule = EpochRule::of_admin(&request);
        let rule = rule.ok_or_else(|| self.admin_refused("this version does not support the command".to_owned()))?;
        self.check_header(header, rule)?;
        if hooks::check_admin(self, &mut request)? {
            return Ok(request);
        }
        if changes_of(&request).is_some() {
            return Ok(request); // check_conf_change validates the changes
        }
        match (request.cmd_type(), &mut request.compact_log) {
            (AdminCmdType::CompactLog, Some(compact)) => {
                let index = compact.compact_index;
                let (truncated, applied) = (self.node.store().truncated().index, self.applied_index());
                let term = self.node.raft.log_term(index).filter(|_| truncated < index && index <= applied);
                compact.compact_term = term.ok_or_else(|| {
                    self.admin_refused(format!(
                        "compact index must be above truncated index {truncated} and at most applied index {applied}"
                    ))
                })?;
            }
            // `on_split_request` validates the keys and requests the ids.
            (AdminCmdType::BatchSplit, _) if request.splits.is_some() => {}
            (AdminCmdType::TransferLeader, _) if request.transfer_leader.is_some() => {}
            (cmd_type, _) => {
                return Err(self.admin_refused(format!("{} is unsupported or incomplete", cmd_type.as_str_name())));
            }
        }
        Ok(request)
    }

    pub(crate) fn admin_refused(&self, reason: String) -> Refusal {
        Refusal::AdminRefused { region_id: self.region.id, reason }
    }

    /// Proposes an admin command that passed its checks.
    pub(crate) fn propose_admin(&mut self, request: AdminRequest, waiting: Waiting) {
        let rule = EpochRule::of_admin(&request).expect("invariant: only known admin commands are proposed");
        if let Some(index) = self.proposals.changes.overtaking(rule) {
            let reason = format!("region {} has a pending epoch change at index {index}", self.region.id);
            return waiting.refuse(Refusal::ServerIsBusy { reason });
        }
        if let Err(refusal) = hooks::before_propose_admin(self, &request, rule) {
            return waiting.refuse(refusal);
        }
        self.context.meta.lock().note_id(entry::largest_id(&request));
        // lab:begin 2C peer::propose_admin  hint="the command is an entry of its own, recorded as a Proposal and in proposals.changes; if Raft rejects it, its callback gets the error. Project 3B adds conf changes"
        let command = entry::admin_command(&self.region, request);
        let proposed = match membership::encode(&command) {
            Some(change) => self.node.propose_conf_change(Default::default(), change),
            None => self.node.propose(Default::default(), command.encode_to_vec().into()),
        };
        match proposed {
            Ok((index, term)) => {
                self.context.metrics.entries_proposed.inc();
                self.proposals.changes.proposed(index, rule);
                self.update_commit_broadcast();
                self.proposals.proposed.push_back(Proposal { index, term, waiting });
            }
            Err(error) => waiting.refuse(self.proposal_error(&error)),
        }
        // lab:end
    }

    /// Makes the leader announce commits at once while an epoch change is pending, so that followers do not keep stale
    /// region metadata.
    pub(crate) fn update_commit_broadcast(&mut self) {
        self.node.set_skip_commit_broadcast(self.proposals.changes.is_empty());
    }
}
