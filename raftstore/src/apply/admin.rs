//! Applies admin commands. The outcome depends only on replicated state and the entry, so it is the same on every
//! replica.

use std::sync::Arc;

use proto::{
    eraftpb::{ConfChangeV2, Entry},
    raft_cmdpb::{
        AdminCmdType, AdminRequest, AdminResponse, BatchSplitResponse, ChangePeerResponse, ChangePeerV2Response,
        CompactLogRequest, CompactLogResponse,
    },
    raft_serverpb::RaftTruncatedState,
};
use storage::Engine;

use super::{ApplyRegion, ApplyWorker, execute::corrupted};
use crate::{
    error::Result,
    event::EventKind,
    ext::{self, hooks},
    membership::changes_of,
    refusal::Refusal,
    split::parts_of,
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
        if let Some(outcome) = hooks::apply_admin(self, region, entry, &request)? {
            return Ok(outcome);
        }
        let mut response = AdminResponse { cmd_type: request.cmd_type, ..Default::default() };
        if let (Some(changes), Some(raft)) = (changes_of(&request), raft) {
            let after = match self.apply_conf_change(region, entry, changes, raft) {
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
                compact_log(region, entry, &compact);
                response.compact_log = Some(CompactLogResponse {});
            }
            (AdminCmdType::BatchSplit, _, Some(split)) => {
                let parent = ext::recovery::with_unseen_version(&region.region, entry.term);
                let parts = match ext::exact_split::is_exact(split) {
                    true => ext::exact_split::parts_of(&parent, split),
                    false => parts_of(&parent, split),
                };
                let regions = match parts {
                    Ok(parts) => parts,
                    Err(refused) => return Ok(Err(refused)),
                };
                self.split(region, entry, regions.iter().cloned().map(Arc::new).collect())?;
                ext::sessions::copy_to_new_regions(self, region)?;
                response.splits = Some(BatchSplitResponse { regions });
            }
            (cmd_type, _, _) => {
                let what = format!("admin command {} cannot be applied", cmd_type.as_str_name());
                return Err(corrupted(region, entry, &what));
            }
        }
        Ok(Ok(response))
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
    region.emit(entry, EventKind::LogCompacted(truncated));
    // lab:end
}
