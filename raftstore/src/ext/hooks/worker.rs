//! Hooks in the log writer, the apply worker and the background workers.

use std::collections::VecDeque;

use proto::{eraftpb::Entry, raft_serverpb::RaftLocalState};
use storage::{Engine, WriteBatch};

use crate::{
    apply::{ApplyRegion, ApplyWorker, Outcome},
    batch::Router,
    command::Write,
    error::{Error, Result},
    event::Interest,
    ext::{recovery::new_log::copy_uninitialized_vote, safe_points},
    message::{ApplyWork, Proposal},
    refusal::Refusal,
};

/// The log writer persists a task. `kv` is synced before the log.
pub(crate) fn on_persist(kv: &mut WriteBatch, region_id: u64, state: Option<RaftLocalState>) {
    copy_uninitialized_vote(kv, region_id, state);
}

/// The apply worker begins a round. Returns how many tasks the extensions have executed from their own queues.
pub(crate) fn before_apply_round<E: Engine>(worker: &mut ApplyWorker<E>) -> usize {
    usize::from(worker.probe_disk())
}

/// Executes an extension's task, and returns any other.
pub(crate) fn on_apply_work<E: Engine>(worker: &mut ApplyWorker<E>, work: ApplyWork) -> Result<Option<ApplyWork>> {
    match &work {
        ApplyWork::Follow { region_id, interest } => worker.follow(*region_id, *interest)?,
        ApplyWork::SetAside { region_id, ranges } => worker.quarantine_last_copies(*region_id, ranges)?,
        ApplyWork::Entries(_) | ApplyWork::Snapshot(_) | ApplyWork::Reload(_) | ApplyWork::Destroy(_) => {
            return Ok(Some(work));
        }
    }
    Ok(None)
}

/// The size of a task, for [`after_apply_round`].
pub(crate) fn task_bytes(work: &ApplyWork) -> u64 {
    crate::ext::memory::Payload::payload_bytes(work)
}

/// The apply worker has finished tasks of this total size.
pub(crate) fn after_apply_round<E: Engine>(worker: &ApplyWorker<E>, bytes: u64) {
    worker.router.release_applied(bytes);
}

/// The apply worker is about to destroy a peer.
pub(crate) fn intercept_destroy<E: Engine>(worker: &mut ApplyWorker<E>, region_id: u64) -> Result<bool> {
    worker.destroy_source(region_id)
}

/// A write has passed its checks. Returns where it begins in the batch, if [`after_apply_write`] needs that.
pub(crate) fn before_apply_write<E: Engine>(
    worker: &mut ApplyWorker<E>,
    region: &ApplyRegion,
    write: &Write,
) -> Result<Option<usize>> {
    let is_followed = region.ext.interest != Interest::Nothing;
    let batch_start = is_followed.then(|| worker.begin_followed(region, write)).transpose()?;
    if let Write::Changes(changes) = write {
        safe_points::put_swept(&mut worker.batch, worker.router.concurrency(), &region.region, changes);
    }
    Ok(batch_start)
}

/// Executes a write, or the part of it that is not a repetition.
pub(crate) fn around_apply_write<E: Engine>(
    worker: &mut ApplyWorker<E>,
    region: &mut ApplyRegion,
    entry: &Entry,
    write: Write,
) -> Result<Outcome> {
    worker.execute_once(region, entry, write)
}

/// A split is in the batch.
pub(crate) fn after_apply_split<E: Engine>(worker: &mut ApplyWorker<E>, region: &mut ApplyRegion) -> Result<()> {
    worker.copy_sessions(region)
}

/// The round's batch is written, and the peers do not know that yet.
pub(crate) fn before_report<E: Engine>(worker: &mut ApplyWorker<E>) -> Result<()> {
    worker.trim_sessions()
}

/// A write is in the batch.
pub(crate) fn after_apply_write<E: Engine>(
    worker: &mut ApplyWorker<E>,
    region: &mut ApplyRegion,
    entry: &Entry,
    batch_start: Option<usize>,
) -> Result<()> {
    batch_start.map_or(Ok(()), |from| worker.emit_writes(region, entry, from))
}

/// An entry could not be applied. If it depends on corrupted data, the replica halts before it until it is replaced.
/// Any other error is returned, and stops the store.
pub(crate) fn on_apply_error<E: Engine>(
    worker: &ApplyWorker<E>,
    region: &mut ApplyRegion,
    error: Error,
    proposals: &mut VecDeque<Proposal>,
) -> Result<()> {
    // Before any proposal fails: the next command on its keys would read a snapshot that lacks the committed write.
    if let Some(term) = region.term {
        worker.router.leases().halt(region.region.id, term);
    }
    let Error::Damaged { region_id, reason } = error else { return Err(error) };
    let failed = proposals.partition_point(|proposal| proposal.index <= region.state.applied_index + 1);
    proposals.drain(..failed).for_each(|proposal| proposal.waiting.refuse(Refusal::OutcomeUnknown { region_id }));
    region.is_halted = true;
    worker.router.damaged(region_id, region.peer.id, reason);
    Ok(())
}

/// A background scan has failed. Returns the error unless it concerns only this replica.
pub(crate) fn on_scan_error<E: Engine>(router: &Router<E>, region_id: u64, error: Error) -> Result<()> {
    match Error::from_data_of(region_id, error) {
        Error::Damaged { reason, .. } => router.damaged(region_id, 0, reason),
        other => return Err(other),
    }
    Ok(())
}
