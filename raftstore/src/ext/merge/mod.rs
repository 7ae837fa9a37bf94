//! Region merge: its three admin commands, and what each makes of a region.
//!
//! 1. `PrepareMerge` in the source's log *freezes* the source, and names the target with its epoch.
//! 2. When **every** source replica is durably frozen, `CommitMerge` in the target's log absorbs the source. So no
//!    store waits for the source when it applies that entry, and no data moves.
//! 3. If the target's epoch changes in any other way, `CommitMerge` can never succeed, and `RollbackMerge` in the
//!    source's log reopens the source. After a timeout, a `RollbackMerge` in the target's log causes such a change.
//!
//! The target's log alone decides the outcome (invariant S-MERGE). `docs/internals/regions.md#merges` has the argument.

pub(super) mod apply;
mod meta;
pub(super) mod source;
mod target;

pub(crate) use apply::{destroy_source, is_frozen};
pub(crate) use source::{advance, check_not_frozen, freeze, note_generated_snapshot};
pub(crate) use target::{release_sources, reserve_sources};

use prost::Message;
use proto::{
    extpb::ExtraMessageTypeExt,
    merge::{joined, obstacle},
    metapb::{Peer, Region, RegionEpoch},
    raft_cmdpb::{AdminCmdType, AdminRequest, CommitMergeRequest, PrepareMergeRequest, RollbackMergeRequest},
    raft_serverpb::{MergeState, PeerState, RegionLocalState},
};
use storage::{Cf, WriteBatch};

use super::recovery::with_unseen_version;
use crate::{env::KnownRegion, error::Result, keys, refusal::Refusal};

/// The `ExtraMessage.type` with which a replica tells the others that it is frozen at `index`.
pub const FROZEN: i32 = ExtraMessageTypeExt::MsgFrozen as i32;

/// The command that freezes a region, to merge it into `target`.
pub fn prepare(target: Region) -> AdminRequest {
    let prepare_merge = Some(PrepareMergeRequest { target: Some(target), ..Default::default() });
    AdminRequest { cmd_type: AdminCmdType::PrepareMerge as i32, prepare_merge, ..Default::default() }
}

/// The command that absorbs `source`, which was frozen at the log index `prepared_at`.
pub(crate) fn commit(source: Region, prepared_at: u64) -> AdminRequest {
    let commit_merge = Some(CommitMergeRequest { source: Some(source), commit: prepared_at, ..Default::default() });
    AdminRequest { cmd_type: AdminCmdType::CommitMerge as i32, commit_merge, ..Default::default() }
}

/// The command that reopens a source that was frozen at the log index `prepared_at`. With 0 it is for the target, whose
/// version it raises.
pub(crate) fn rollback(prepared_at: u64) -> AdminRequest {
    let rollback_merge = Some(RollbackMergeRequest { commit: prepared_at });
    AdminRequest { cmd_type: AdminCmdType::RollbackMerge as i32, rollback_merge, ..Default::default() }
}

/// A complete merge command.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Step<'a> {
    /// `PrepareMerge`, with the target.
    Prepare(&'a Region),
    /// `CommitMerge`, with the source and the index at which it was frozen.
    Commit(&'a Region, u64),
    /// `RollbackMerge`, with that index, or with 0 in the target's log.
    Rollback(u64),
}

impl<'a> Step<'a> {
    /// The step that a request is, if any.
    pub fn of(request: &'a AdminRequest) -> Option<Self> {
        Some(match request.cmd_type() {
            AdminCmdType::PrepareMerge => Self::Prepare(request.prepare_merge.as_ref()?.target.as_ref()?),
            AdminCmdType::CommitMerge => {
                let commit = request.commit_merge.as_ref()?;
                Self::Commit(commit.source.as_ref()?, commit.commit)
            }
            AdminCmdType::RollbackMerge => Self::Rollback(request.rollback_merge?.commit),
            _ => return None,
        })
    }

    /// The region after this step, in an entry of `term`.
    ///
    /// # Errors
    /// [`Refusal::AdminRefused`] if the two regions cannot merge.
    pub fn region_after(self, region: &Region, term: u64) -> Result<Region, Refusal> {
        let region = &with_unseen_version(region, term);
        let RegionEpoch { conf_ver, version } = region.region_epoch.unwrap_or_default();
        let raised = |conf_ver| {
            Ok(Region { region_epoch: Some(RegionEpoch { conf_ver, version: version + 1 }), ..region.clone() })
        };
        match self {
            // The higher conf_ver fails a conf change that a new leader proposes before it has applied this entry.
            Self::Prepare(target) => obstacle(region, target).map_or_else(|| raised(conf_ver + 1), Err),
            Self::Commit(source, _) => obstacle(source, region).map_or_else(|| Ok(joined(source, region)), Err),
            Self::Rollback(_) => raised(conf_ver),
        }
        .map_err(|reason| Refusal::AdminRefused { region_id: region.id, reason: format!("cannot merge: {reason}") })
    }
}

/// Whether a region that was frozen at `prepared_at`, or is not frozen, may execute an admin command.
///
/// A frozen region does not even compact its log, because it makes no snapshots: they would not say that it is frozen.
pub fn allows(prepared_at: Option<u64>, request: &AdminRequest) -> bool {
    match Step::of(request) {
        Some(Step::Rollback(index)) => index == prepared_at.unwrap_or(0),
        _ => prepared_at.is_none(),
    }
}

/// The error for a command that a region does not [allow](allows).
pub(crate) fn frozen(region_id: u64) -> Refusal {
    Refusal::AdminRefused { region_id, reason: "the region is being merged, or that merge is over".to_owned() }
}

/// Whether a record is the tombstone of a region that was absorbed by its target.
pub fn is_absorbed(record: &RegionLocalState) -> bool {
    record.state() == PeerState::Tombstone && record.merge_state.is_some()
}

/// Adds the record of a frozen region to a batch.
pub(crate) fn put_frozen(batch: &mut WriteBatch, region: &Region, merge: &MergeState) {
    let (region_id, region, merge_state) = (region.id, Some(region.clone()), Some(merge.clone()));
    let record = RegionLocalState { state: PeerState::Merging as i32, region, merge_state, ..Default::default() };
    batch.put(Cf::Raft, keys::region_state(region_id), record.encode_to_vec());
}

/// Turns the record of a frozen region into a tombstone. Its data stays, and its own peer deletes the other records.
pub(crate) fn put_absorbed(batch: &mut WriteBatch, frozen: RegionLocalState, store_id: u64) {
    let region = frozen.region.as_ref().expect("invariant: a frozen region's record has the region");
    let key = keys::region_state(region.id);
    let removed_records: Vec<Peer> = region.peers.iter().filter(|peer| peer.store_id == store_id).copied().collect();
    let record = RegionLocalState { state: PeerState::Tombstone as i32, removed_records, ..frozen };
    batch.put(Cf::Raft, key, record.encode_to_vec());
}

/// Whether the scheduler no longer knows `region`, and regions of higher versions hold all its keys.
pub(crate) fn is_merged_away(region: &Region, known: &KnownRegion) -> bool {
    let version = |region: &Region| region.region_epoch.unwrap_or_default().version;
    let (Some(first), Some(last)) = (known.heirs.first(), known.heirs.last()) else { return false };
    known.region.region_epoch.is_none()
        && first.start_key <= region.start_key
        && (last.end_key.is_empty() || (!region.end_key.is_empty() && region.end_key <= last.end_key))
        && known.heirs.windows(2).all(|pair| pair[0].end_key == pair[1].start_key)
        && known.heirs.iter().all(|heir| version(heir) > version(region))
}
