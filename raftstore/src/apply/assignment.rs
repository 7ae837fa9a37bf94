//! Applies the assignment of a region to a keyspace ([`crate::assignment`]).
//!
//! Its event is a split into one part, so every component treats the new version as it treats that of a split.

use std::sync::Arc;

use proto::{
    eraftpb::Entry,
    keyspace::ASSIGN_COMMAND,
    raft_cmdpb::{AdminResponse, BatchSplitResponse},
    raft_serverpb::PeerState,
};
use storage::Engine;

use super::{ApplyRegion, ApplyWorker};
use crate::{
    assignment,
    error::{Error, Result},
    event::{Cause, Change, Split, What},
    records::{put_apply_state, put_region},
    refusal::Refusal,
};

impl<E: Engine> ApplyWorker<E> {
    /// Executes the command on a region whose epoch was checked.
    pub(super) fn assign(&mut self, region: &mut ApplyRegion, entry: &Entry) -> Result<Result<AdminResponse, Refusal>> {
        let before = region.region.clone();
        let keyspace = match assignment::keyspace_for(&before) {
            Ok(keyspace) => keyspace,
            Err(refusal) => return Ok(Err(refusal)),
        };
        // The check reads the engine, which must hold all earlier entries, together with their apply state.
        put_apply_state(&mut self.batch, before.id, &region.state);
        self.flush()?;
        let is_empty =
            assignment::is_empty(&self.kv, &before).map_err(|error| Error::from_data_of(before.id, error))?;
        let after = Arc::new(assignment::region_after(&before, entry.term, is_empty.then_some(keyspace)));
        put_region(&mut self.batch, &after, PeerState::Normal);
        self.must_sync = true; // the epoch must not decrease after a crash
        region.region = after.clone();
        let splits = Some(BatchSplitResponse { regions: vec![(*after).clone()] });
        let cause = Cause::Split(Split { parts: vec![after.clone()], skipped: Vec::new() });
        region.tell(entry, What::Changed(Change { cause, before, after }));
        Ok(Ok(AdminResponse { cmd_type: ASSIGN_COMMAND, splits, ..Default::default() }))
    }
}
