//! Executes one entry. The outcome depends only on the entry, the region and the preceding data, so it is the same on
//! every replica (R-APPLY-SAME).

use proto::eraftpb::Entry;
use storage::{CasOutcome, CompareAndSwap, Engine, Modify};

use super::{ApplyRegion, ApplyWorker, Outcome};
use crate::{
    command::Write,
    entry::{self, Body, Command},
    error::{Error, Result},
    ext,
    records::put_apply_state,
    refusal::Refusal,
};

impl<E: Engine> ApplyWorker<E> {
    /// Executes an entry into the batch.
    ///
    /// The outer error is a failure of this store. The inner error is the entry's outcome on all replicas, and means
    /// that the entry changed nothing.
    pub(super) fn execute(&mut self, region: &mut ApplyRegion, entry: &Entry) -> Result<Result<Outcome, Refusal>> {
        assert!(
            region.removed_by.is_none(),
            "invariant S-APPLY-STOP: region {} peer {}: applying entry {} after the peer was removed at index {}",
            region.region.id,
            region.peer.id,
            entry.index,
            region.removed_by.map_or(0, |(index, _)| index)
        );
        region.term = Some(entry.term);
        if entry.data.is_empty() {
            return Ok(Ok(Outcome::Written(None))); // a new leader's no-op
        }
        let command = entry::decode(entry).map_err(|what| corrupted(region, entry, &what))?;
        if let Err(refusal) = check_command(region, &command) {
            return Ok(Err(refusal));
        }
        match command.body {
            Body::Admin(admin, raft) => {
                let before = region.region.region_epoch.unwrap_or_default();
                let response = match self.execute_admin(region, entry, *admin, raft)? {
                    Ok(response) => response,
                    Err(refusal) => return Ok(Err(refusal)),
                };
                let after = region.region.region_epoch.unwrap_or_default();
                command.rule.assert_moved(&before, &after, region.region.id);
                Ok(Ok(Outcome::Changed(Box::new(response))))
            }
            Body::Write(write) => self.apply_checked_write(region, entry, write).map(Ok),
        }
    }

    /// Applies a write that has passed its checks. Every write is applied here.
    fn apply_checked_write(&mut self, region: &mut ApplyRegion, entry: &Entry, write: Write) -> Result<Outcome> {
        let first_change = ext::data_events::begin_write(self, region, &write)?;
        if let Write::Changes(changes) = &write {
            ext::safe_points::put_swept(&mut self.batch, self.router.concurrency(), &region.region, changes);
        }
        // A client that gets no response sends its write again, with the same id.
        let (write, admitted) = ext::sessions::skip_applied(self, region, entry, write)?;
        let swapped = self.execute_write(region, write)?;
        let outcome = match admitted {
            Some(admitted) => Outcome::Each(ext::sessions::record_applied(self, region, admitted, swapped)?),
            None => Outcome::Written(swapped),
        };
        if let Some(first_change) = first_change {
            ext::data_events::emit_writes(self, region, entry, first_change)?;
        }
        Ok(outcome)
    }

    fn execute_write(&mut self, region: &mut ApplyRegion, write: Write) -> Result<Option<CasOutcome>> {
        if let Write::Changes(changes) = &write {
            changes.iter().for_each(|change| region.growth.change(change));
        }
        // lab:begin 2B apply::execute_write  hint="plain changes are in self.batch and the result is None; a compare-and-swap returns its outcome; data never reaches the engine without its applied index"
        match write {
            Write::Changes(changes) => {
                self.batch.extend(changes);
                Ok(None)
            }
            Write::CompareAndSwap(swap) => self.compare_and_swap(region, swap).map(Some),
        }
        // lab:end
    }

    /// Executes a compare-and-swap, which always has an entry of its own.
    fn compare_and_swap(&mut self, region: &mut ApplyRegion, swap: CompareAndSwap) -> Result<CasOutcome> {
        let (outcome, change) = self.outcome_of_swap(region, swap)?;
        change.iter().for_each(|change| region.growth.change(change));
        self.batch.extend(change);
        Ok(outcome)
    }

    /// The outcome of a compare-and-swap, and its change if it succeeds. It reads the engine, so it first flushes all
    /// earlier entries together with their apply state.
    pub(crate) fn outcome_of_swap(
        &mut self,
        region: &ApplyRegion,
        swap: CompareAndSwap,
    ) -> Result<(CasOutcome, Option<Modify>)> {
        put_apply_state(&mut self.batch, region.region.id, &region.state);
        self.flush()?;
        storage::raw::compare_and_swap(&self.kv, swap).map_err(|error| Error::from_data_of(region.region.id, error))
    }
}

/// Decides whether a committed command takes effect (S-EPOCH-APPLY, S-KEY-APPLY).
pub(super) fn check_command(region: &ApplyRegion, command: &Command) -> Result<(), Refusal> {
    // lab:begin 2B apply::check_command  hint="a command whose epoch does not fit the region at this point of the log is rejected with the current regions; otherwise a write with a key outside the region is rejected"
    let mismatch = |_| Refusal::EpochNotMatch { current: region.current_regions() };
    command.rule.check(&region.region, &command.epoch).map_err(mismatch)?;
    match &command.body {
        Body::Write(write) => write.check_keys(&region.region),
        Body::Admin(..) => Ok(()),
    }
    // lab:end
}

pub(super) fn corrupted(region: &ApplyRegion, entry: &Entry, what: &str) -> Error {
    Error::Corrupted(format!("region {} entry {} of term {}: {what}", region.region.id, entry.index, entry.term))
}
