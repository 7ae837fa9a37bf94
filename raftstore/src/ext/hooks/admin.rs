//! The extensions' admin commands, and the hooks in those of the core.
//!
//! To add a command, give [`Kind`] a variant and recognise it in [`Kind::of`]. The compiler then names the
//! matches that need an arm, all of them in this file.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::ops::ControlFlow;

use proto::{
    eraftpb::Entry,
    extpb::CheckPolicyExt,
    metapb::Region,
    pdpb::RegionHeartbeatResponse,
    raft_cmdpb::{AdminCmdType, AdminRequest, AdminResponse, CompactLogResponse},
};
use storage::Engine;

use crate::{
    apply::{ApplyRegion, ApplyWorker},
    epoch::EpochRule,
    error::Result,
    ext::{
        consistency::is_marker,
        keyspace, memory_locks,
        merge::{self, Step},
    },
    membership::changes_of,
    peer::Peer,
    refusal::Refusal,
};

/// An admin command of an extension.
#[derive(Clone, Copy)]
enum Kind {
    Merge,
    Flashback,
    AssignKeyspace,
    ConsistencyMarker { check_id: u64 },
}

impl Kind {
    /// The command in a request. `None` if it belongs to the core or is unknown.
    fn of(request: &AdminRequest) -> Option<Self> {
        match request.cmd_type() {
            AdminCmdType::PrepareMerge | AdminCmdType::CommitMerge | AdminCmdType::RollbackMerge => Some(Self::Merge),
            AdminCmdType::PrepareFlashback | AdminCmdType::FinishFlashback => Some(Self::Flashback),
            AdminCmdType::CompactLog => {
                let marker = request.compact_log.filter(is_marker)?;
                Some(Self::ConsistencyMarker { check_id: marker.compact_term })
            }
            // A number that kvproto does not have.
            AdminCmdType::InvalidAdmin if keyspace::is_command(request) => Some(Self::AssignKeyspace),
            AdminCmdType::InvalidAdmin
            | AdminCmdType::ChangePeer
            | AdminCmdType::ChangePeerV2
            | AdminCmdType::Split
            | AdminCmdType::BatchSplit
            | AdminCmdType::TransferLeader
            | AdminCmdType::ComputeHash
            | AdminCmdType::VerifyHash
            | AdminCmdType::BatchSwitchWitness
            | AdminCmdType::UpdateGcPeer => None,
        }
    }
}

/// The admin command of an extension that has changed a region. Each one increases the region's version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExtensionCause {
    /// A flashback started or ended.
    Flashback,
    /// The region was frozen as the source of a merge.
    PrepareMerge,
    /// The region has absorbed the source of a merge.
    CommitMerge,
    /// A merge was cancelled, in its source or its target.
    RollbackMerge,
    /// The region was assigned to a keyspace if it was empty. Otherwise only its version has changed.
    AssignKeyspace,
}

impl ExtensionCause {
    /// Whether the region's size must be measured again and its change feeds end, as after a split.
    pub(crate) fn invalidates_range(self) -> bool {
        match self {
            Self::Flashback => false,
            Self::PrepareMerge | Self::CommitMerge | Self::RollbackMerge | Self::AssignKeyspace => true,
        }
    }

    pub(crate) fn name(self, after: &Region) -> &'static str {
        match self {
            Self::Flashback => "flashback",
            Self::PrepareMerge => "prepare merge",
            Self::CommitMerge => "merge",
            Self::AssignKeyspace if proto::keyspace::of_region(after).is_some() => "assignment",
            Self::RollbackMerge | Self::AssignKeyspace => "cancelled merge or assignment",
        }
    }
}

/// Breaks with the command for an extension's operator step, or with `None` if that step is malformed.
pub(crate) fn command_of(response: &RegionHeartbeatResponse) -> ControlFlow<Option<AdminRequest>> {
    if let Some(step) = &response.merge {
        return ControlFlow::Break(step.target.clone().map(merge::prepare));
    }
    let assigns = response.split_region.as_ref().is_some_and(|split| split.policy == CheckPolicyExt::Assign as i32);
    // As for any split step, a conf change in the same response takes precedence.
    if assigns && response.change_peer.is_none() {
        return ControlFlow::Break(Some(keyspace::command()));
    }
    ControlFlow::Continue(())
}

/// Whether a request is an extension's command with all its arguments.
pub(crate) fn is_complete(request: &AdminRequest) -> bool {
    Kind::of(request).is_some_and(|command| match command {
        Kind::Merge => Step::of(request).is_some(),
        Kind::Flashback if request.cmd_type() == AdminCmdType::PrepareFlashback => request.prepare_flashback.is_some(),
        Kind::Flashback => request.finish_flashback.is_some(),
        Kind::AssignKeyspace | Kind::ConsistencyMarker { .. } => true,
    })
}

/// A command's row of the [epoch table](crate::epoch). It must never change.
pub(crate) fn epoch_rule(request: &AdminRequest) -> Option<EpochRule> {
    let like_split = EpochRule { checks_conf_ver: true, moves_version: true, ..EpochRule::DATA };
    Some(match Kind::of(request)? {
        Kind::Merge if request.cmd_type() == AdminCmdType::PrepareMerge => {
            EpochRule { moves_conf_ver: true, ..like_split }
        }
        Kind::Merge | Kind::AssignKeyspace => like_split,
        Kind::Flashback => EpochRule { moves_version: true, ..EpochRule::DATA },
        Kind::ConsistencyMarker { .. } => EpochRule::default(),
    })
}

/// The leader validates a command. Returns whether it is an extension's, which needs no further check.
pub(crate) fn check_admin<E: Engine>(peer: &Peer<E>, request: &mut AdminRequest) -> Result<bool, Refusal> {
    if let Some(changes) = changes_of(request) {
        peer.check_space_for_conf_change(changes)?;
    }
    let Some(command) = Kind::of(request).filter(|_| is_complete(request)) else { return Ok(false) };
    match command {
        Kind::AssignKeyspace => *request = peer.check_assignment()?,
        Kind::Merge => {
            // The other steps come from the source on this store.
            if let Some(Step::Prepare(target)) = Step::of(request) {
                peer.check_space_for_merge()?;
                peer.check_merge(target)?;
            }
        }
        Kind::Flashback | Kind::ConsistencyMarker { .. } => {}
    }
    Ok(true)
}

/// The leader is about to propose any admin command.
pub(crate) fn before_propose_admin<E: Engine>(
    peer: &mut Peer<E>,
    request: &AdminRequest,
    rule: EpochRule,
) -> Result<(), Refusal> {
    peer.check_space_for_admin()?;
    if !merge::allows(peer.prepared_at(), request) {
        return Err(merge::frozen(peer.region.id));
    }
    let compact_index = request.compact_log.map_or(0, |compact| compact.compact_index);
    peer.ext.merges.compacting_to = peer.ext.merges.compacting_to.max(compact_index);
    if rule.moves_version {
        memory_locks::propose_all(peer);
    }
    Ok(())
}

/// A committed command has passed the epoch check. Returns its outcome, or `None` if the core must execute it.
pub(crate) fn apply_admin<E: Engine>(
    worker: &mut ApplyWorker<E>,
    region: &mut ApplyRegion,
    entry: &Entry,
    request: &AdminRequest,
) -> Result<Option<Result<AdminResponse, Refusal>>> {
    if !merge::allows(region.ext.prepared_at, request) {
        return Ok(Some(Err(merge::frozen(region.region.id))));
    }
    if let (AdminCmdType::BatchSplit, Some(split)) = (request.cmd_type(), &request.splits) {
        worker.check_new_ids(&region.region, split)?;
    }
    let Some(command) = Kind::of(request) else { return Ok(None) };
    let response = AdminResponse { cmd_type: request.cmd_type, ..Default::default() };
    Ok(Some(match command {
        Kind::Merge => {
            let step = Step::of(request).expect("invariant: only complete commands are decoded");
            worker.merge(region, entry, step)?.map(|()| response)
        }
        Kind::Flashback => Ok(worker.apply_flashback(region, entry, request)),
        Kind::AssignKeyspace => worker.assign(region, entry)?,
        Kind::ConsistencyMarker { check_id } => {
            worker.reach_marker(region, entry.index, check_id)?;
            Ok(AdminResponse { compact_log: Some(CompactLogResponse {}), ..response })
        }
    }))
}
