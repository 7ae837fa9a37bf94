//! Applies the entries whose writes have ids, and passes sessions on in splits and merges.
//!
//! Owner: the apply worker. Invariant: a session enters the batch after its write, because a compare-and-swap first
//! flushes the batch with the previous applied index.

use prost::Message;
use proto::{
    eraftpb::Entry,
    extpb::{EntryWrite, EntryWrites, WriteId},
};
use storage::{CasOutcome, CompareAndSwap, Engine, Modify, Reader};

use super::{
    expired, requests_of,
    session::{Slot, is_valid, items_of},
    table::{self, Table},
};
use crate::{
    apply::{ApplyRegion, ApplyWorker, Outcome, WriteResult},
    command::Write,
    error::{Error, Result},
    event::{ChangeCause, EventKind, RegionChange},
    records::put_apply_state,
    refusal::Refusal,
};

/// The weight of sessions that one worker caches.
const CACHED_WEIGHT: u64 = 1 << 15;
/// Higher stamps are accepted only just above the horizon, so that no client can use them all up.
const MAX_STAMP: u64 = 1 << 63;

impl<E: Engine> ApplyWorker<E> {
    /// Executes a write without the items that were applied before.
    pub(in crate::ext) fn execute_once(
        &mut self,
        region: &mut ApplyRegion,
        entry: &Entry,
        write: Write,
    ) -> Result<Outcome> {
        let Some(writes) = writes_of(entry, &write) else {
            return self.execute_write(region, write).map(Outcome::Written);
        };
        self.with_table(region, |worker, region, table| {
            let results = match (write, writes[0].id) {
                (Write::Changes(changes), _) => worker.change_once(region, table, &writes, changes)?,
                (Write::CompareAndSwap(swap), Some(id)) => vec![worker.swap_once(region, table, &id, swap)?],
                (swap, None) => vec![Ok(worker.execute_write(region, swap)?)],
            };
            let now = writes.iter().filter_map(|write| write.id).map(|id| id.stamp).min();
            table.save(&worker.kv, &mut worker.batch, now.unwrap_or(0))?;
            Ok(Outcome::Each(results))
        })
    }

    fn change_once(
        &mut self,
        region: &mut ApplyRegion,
        table: &mut Table,
        writes: &[EntryWrite],
        mut changes: Vec<Modify>,
    ) -> Result<Vec<WriteResult>> {
        let (mut results, mut are_new) = (Vec::with_capacity(writes.len()), Vec::with_capacity(changes.len()));
        for write in writes {
            let positions = 0..write.requests as usize;
            let Some(id) = write.id.filter(|_| !positions.is_empty()) else {
                are_new.extend(positions.map(|_| true));
                results.push(Ok(None));
                continue;
            };
            let mut slot = admit(&self.kv, table, &id)?;
            for items in positions.map(|position| items_of(&id, position)) {
                let fresh = slot.as_mut().ok().filter(|slot| !slot.has_any(&items));
                are_new.push(fresh.map(|slot| slot.insert(items)).is_some());
            }
            results.push(slot.map(|_| None));
        }
        let mut are_new = are_new.into_iter();
        changes.retain(|_| are_new.next() == Some(true));
        self.execute_write(region, Write::Changes(changes))?;
        Ok(results)
    }

    /// A session stores no values: one item number records the comparison, and the next its success. The repetition of
    /// a mismatch reports the current value. If that is the expected one, the client begins a new call.
    fn swap_once(
        &mut self,
        region: &mut ApplyRegion,
        table: &mut Table,
        id: &WriteId,
        swap: CompareAndSwap,
    ) -> Result<WriteResult> {
        let slot = match admit(&self.kv, table, id)? {
            Ok(slot) => slot,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let compared = items_of(id, 0);
        let swapped = compared.end..compared.end + 1;
        if slot.has_any(&swapped) {
            return Ok(Ok(Some(CasOutcome { succeeded: true, previous: swap.previous })));
        }
        if slot.has_any(&compared) {
            put_apply_state(&mut self.batch, region.region.id, &region.state);
            self.flush()?;
            let decided = storage::raw::compare_and_swap(&self.kv, swap);
            let (current, _) = decided.map_err(|error| Error::from_data_of(region.region.id, error))?;
            return Ok(Ok(Some(CasOutcome { succeeded: false, ..current })));
        }
        let outcome = self.execute_write(region, Write::CompareAndSwap(swap))?;
        slot.insert(compared);
        if outcome.as_ref().is_some_and(|outcome| outcome.succeeded) {
            slot.insert(swapped);
        }
        Ok(Ok(outcome))
    }

    /// Copies the sessions to the new parts of the split that was just applied.
    pub(in crate::ext) fn copy_sessions(&mut self, region: &mut ApplyRegion) -> Result<()> {
        self.with_table(region, |worker, region, table| {
            if let Some(EventKind::Changed(RegionChange { cause: ChangeCause::Split(split), .. })) =
                region.events.last().map(|event| &event.kind)
            {
                let sessions = table.export(&worker.kv, split.parts.len().max(1))?;
                let is_new = |id: &u64| *id != region.region.id && !split.skipped.contains(id);
                for id in split.parts.iter().map(|part| part.id).filter(is_new) {
                    table::put(&mut worker.batch, id, &sessions);
                }
            }
            Ok(())
        })
    }

    /// Adds the sessions of a merge's source, which is frozen and so has written them all.
    pub(in crate::ext) fn absorb_sessions(&mut self, target: &mut ApplyRegion, source_id: u64) -> Result<()> {
        let source = table::read(&self.kv, source_id)?;
        self.with_table(target, |worker, _, table| table.absorb(&worker.kv, &mut worker.batch, source))
    }

    /// Deletes the sessions of destroyed peers, and bounds the caches. The batch must be written.
    pub(in crate::ext) fn trim_sessions(&mut self) -> Result<()> {
        if self.ext.cached_sessions > CACHED_WEIGHT {
            self.ext.cached_sessions = 0;
            self.regions.values_mut().for_each(|region| region.ext.sessions = None);
        }
        self.destroyed.iter().try_for_each(|(region_id, _)| table::delete_destroyed(&self.kv, *region_id))
    }

    /// An error drops the cache, but also halts the replica or the store.
    fn with_table<T>(
        &mut self,
        region: &mut ApplyRegion,
        work: impl FnOnce(&mut Self, &mut ApplyRegion, &mut Table) -> Result<T>,
    ) -> Result<T> {
        let mut table = match region.ext.sessions.take() {
            Some(table) => table,
            None => Box::new(Table::open(&self.kv, region.region.id)?),
        };
        let result = work(self, region, &mut table)?;
        self.ext.cached_sessions += table.take_growth();
        region.ext.sessions = Some(table);
        Ok(result)
    }
}

/// The writes of an entry, if they have ids. No leader proposes malformed ids, and every replica would ignore them.
fn writes_of(entry: &Entry, all: &Write) -> Option<Vec<EntryWrite>> {
    let writes = EntryWrites::decode(&entry.data[..]).ok()?.writes;
    let is_well_formed = !writes.is_empty()
        && writes.iter().map(|write| u64::from(write.requests)).sum::<u64>() == requests_of(all) as u64
        && writes.iter().all(|write| write.id.is_none_or(|id| is_valid(&id, write.requests.max(1) as usize)));
    is_well_formed.then_some(writes)
}

/// The slot of a write, or the reason for which every replica rejects it.
fn admit<'t>(kv: &impl Reader, table: &'t mut Table, id: &WriteId) -> Result<Result<&'t mut Slot, Refusal>> {
    let horizon = table.horizon();
    if id.stamp <= horizon || id.stamp - 1 > horizon.max(MAX_STAMP) {
        return Ok(Err(expired(horizon)));
    }
    let session = table.change(kv, id.session)?;
    session.stamp = session.stamp.max(id.stamp);
    Ok(session.enter(id.slot as usize, id.call).ok_or(Refusal::StaleCommand))
}
