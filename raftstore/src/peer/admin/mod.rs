//! Validates and proposes admin commands.
//!
//! Each admin command is an entry of its own, and records the epoch of its proposal. The leader tracks a command that
//! changes the epoch until it is applied. Meanwhile, writes that would fail after it wait, and such admin commands are
//! rejected.

use prost::Message;
use proto::raft_cmdpb::{AdminCmdType, AdminRequest};
use storage::Engine;

use super::{Effects, Peer};
use crate::{
    assignment,
    command::AdminCommand,
    consistency::is_marker,
    entry,
    epoch::EpochRule,
    error::Result,
    membership::{self, changes_of},
    merge,
    message::{Proposal, Waiting},
    refusal::Refusal,
};

impl<E: Engine> Peer<E> {
    pub(super) fn on_admin(&mut self, command: AdminCommand, effects: &mut Effects<E>) {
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
    pub(super) fn check_admin(
        &self,
        mut request: AdminRequest,
        header: &crate::RequestHeader,
    ) -> Result<AdminRequest, Refusal> {
        let rule = EpochRule::of_admin(&request);
        let rule = rule.ok_or_else(|| self.admin_refused("this version does not support the command".to_owned()))?;
        self.check_header(header, rule)?;
        if assignment::is_command(&request) {
            return self.check_assignment();
        }
        match merge::Step::of(&request) {
            Some(merge::Step::Prepare(target)) => {
                self.check_space_for_merge()?;
                return self.check_merge(target).map(|()| request);
            }
            Some(_) => return Ok(request), // from the source on this store
            None => {}
        }
        if let Some(changes) = changes_of(&request) {
            self.check_space_for_conf_change(changes)?;
            return Ok(request); // check_conf_change validates the changes
        }
        match (request.cmd_type(), &mut request.compact_log) {
            (AdminCmdType::CompactLog, Some(compact)) if is_marker(compact) => {}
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
            (AdminCmdType::PrepareFlashback | AdminCmdType::FinishFlashback, _) => {}
            (cmd_type, _) => {
                return Err(self.admin_refused(format!("{} is unsupported or incomplete", cmd_type.as_str_name())));
            }
        }
        Ok(request)
    }

    /// Returns the command if the region can be assigned, and if every member of the cluster can apply it.
    fn check_assignment(&self) -> Result<AdminRequest, Refusal> {
        assignment::keyspace_for(&self.region)?;
        match self.context.meta.features().require_format(proto::format::SECOND, "keyspaces") {
            Ok(()) => Ok(assignment::command()),
            // The scheduler's order shows that the format is raised, and this store will learn it soon.
            Err(error) => Err(Refusal::ServerIsBusy { reason: error.to_string() }),
        }
    }

    pub(super) fn admin_refused(&self, reason: String) -> Refusal {
        Refusal::AdminRefused { region_id: self.region.id, reason }
    }

    /// Proposes an admin command that passed its checks.
    pub(super) fn propose_admin(&mut self, request: AdminRequest, waiting: Waiting) {
        let rule = EpochRule::of_admin(&request).expect("invariant: only known admin commands are proposed");
        if let Some(index) = self.proposals.changes.overtaking(rule) {
            let reason = format!("region {} has a pending epoch change at index {index}", self.region.id);
            return waiting.refuse(Refusal::ServerIsBusy { reason });
        }
        if let Err(refusal) = self.check_space_for_admin() {
            return waiting.refuse(refusal);
        }
        if !merge::allows(self.prepared_at(), &request) {
            return waiting.refuse(merge::frozen(self.region.id));
        }
        let compact_index = request.compact_log.map_or(0, |compact| compact.compact_index);
        self.merges.compacting_to = self.merges.compacting_to.max(compact_index);
        if rule.moves_version {
            self.log_locks();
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
                self.hurry_changes();
                self.proposals.proposed.push_back(Proposal { index, term, waiting });
            }
            Err(error) => waiting.refuse(self.proposal_error(&error)),
        }
        // lab:end
    }

    /// Makes the leader announce commits at once while an epoch change is pending, so that followers do not keep stale
    /// region metadata.
    pub(super) fn hurry_changes(&mut self) {
        self.node.set_skip_commit_broadcast(self.proposals.changes.is_empty());
    }
}
