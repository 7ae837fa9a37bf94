//! The hook for an entry that the apply worker cannot apply.

use std::collections::VecDeque;

use storage::Engine;

use crate::{
    apply::{ApplyRegion, ApplyWorker},
    error::{Error, Result},
    message::Proposal,
    refusal::Refusal,
};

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
