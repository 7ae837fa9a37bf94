//! Applies admin commands. The outcome depends only on replicated state and the entry, so it is the same on every replica.

use std::sync::Arc;

use proto::{
    eraftpb::{ConfChangeV2, Entry},
    raft_cmdpb::{
        AdminCmdType, AdminRequest, AdminResponse, BatchSplitResponse, ChangePeerResponse, ChangePeerV2Response,
        CompactLogRequest, CompactLogResponse, FinishFlashbackResponse, PrepareFlashbackResponse,
    },
    raft_serverpb::{PeerState, RaftTruncatedState},
};
use storage::Engine;

use super::{ApplyRegion, ApplyWorker, execute::corrupted};
use crate::{
    assignment,
    consistency::is_marker,
    error::Result,
    event::{Cause, Change, What},
    flashback,
    membership::changes_of,
    merge,
    records::put_region,
    refusal::Refusal,
};

impl<E: Engine> ApplyWorker<E> {
    /// Executes an admin command whose epoch was checked.
    ///
    /// The inner error is the outcome on all replicas, and means that the command changed nothing.
    ///
    /// # Errors
    /// [`Error::Corrupted`](crate::Error::Corrupted) for a command that this release cannot apply; the engine's errors.
    pub(super) fn execute_admin(
        &mut self,
        region: &mut ApplyRegion,
        entry: &Entry,
        request: AdminRequest,
        raft: Option<ConfChangeV2>,
    ) -> Result<Result<AdminResponse, Refusal>> {
        if !merge::allows(region.prepared_at, &request) {
            return Ok(Err(merge::frozen(region.region.id)));
        }
        if assignment::is_command(&request) {
            return self.assign(region, entry);
        }
        let mut response = AdminResponse { cmd_type: request.cmd_type, ..Default::default() };
        if let Some(step) = merge::Step::of(&request) {
            return Ok(self.merge(region, entry, step)?.map(|()| response));
        }
        if let (Some(changes), Some(raft)) = (changes_of(&request), raft) {
            let after = match self.change_members(region, entry, changes, raft) {
                Ok(after) => Some((*after).clone()),
                Err(refused) => return Ok(Err(refused)),
            };
            match request.cmd_type() {
                AdminCmdType::ChangePeer => response.change_peer = Some(ChangePeerResponse { region: after }),
                _ => response.change_peer_v2 = Some(ChangePeerV2Response { region: after }),
            }
            return Ok(Ok(response));
        }
        match (request.cmd_type(), request.compact_log, &request.splits) {
            (AdminCmdType::CompactLog, Some(compact), _) => {
                match is_marker(&compact) {
                    true => self.reach_marker(region, entry.index, compact.compact_term)?,
                    false => compact_log(region, entry, &compact),
                }
                response.compact_log = Some(CompactLogResponse {});
            }
            (AdminCmdType::BatchSplit, _, Some(split)) => {
                self.check_new_ids(&region.region, split)?;
                match self.split(region, entry, split)? {
                    Ok(parts) => {
                        let regions = parts.iter().map(|part| (**part).clone()).collect();
                        response.splits = Some(BatchSplitResponse { regions });
                    }
                    Err(refused) => return Ok(Err(refused)),
                }
            }
            (AdminCmdType::PrepareFlashback | AdminCmdType::FinishFlashback, ..) => {
                self.close_or_open(region, entry, &request);
                response.prepare_flashback = request.prepare_flashback.map(|_| PrepareFlashbackResponse {});
                response.finish_flashback = request.finish_flashback.map(|_| FinishFlashbackResponse {});
            }
            (cmd_type, _, _) => {
                let what = format!("admin command {} cannot be applied", cmd_type.as_str_name());
                return Err(corrupted(region, entry, &what));
            }
        }
        Ok(Ok(response))
    }

    /// Starts or ends a flashback. The region state is synced, so that the epoch never decreases after a crash.
    fn close_or_open(&mut self, region: &mut ApplyRegion, entry: &Entry, request: &AdminRequest) {
        let before = region.region.clone();
        let after = Arc::new(flashback::region_after(&before, request));
        put_region(&mut self.batch, &after, PeerState::Normal);
        self.must_sync = true;
        region.region = after.clone();
        region.tell(entry, What::Changed(Change { cause: Cause::Flashback, before, after }));
    }
}

/// Moves the truncated index. The entries themselves are deleted later, in the background.
///
/// A command whose index is already compacted changes nothing.
fn compact_log(region: &mut ApplyRegion, entry: &Entry, request: &CompactLogRequest) {
    // lab:begin 2C apply::compact_log  hint="if compact_index is above the truncated index and below this entry's, it becomes the truncated state and a LogCompacted event is recorded; otherwise nothing changes"
    let truncated = region.state.truncated_state.unwrap_or_default();
    if request.compact_index <= truncated.index || request.compact_index >= entry.index {
        return;
    }
    let truncated = RaftTruncatedState { index: request.compact_index, term: request.compact_term };
    region.state.truncated_state = Some(truncated);
    region.tell(entry, What::LogCompacted(truncated));
    // lab:end
}
