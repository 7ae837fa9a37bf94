//! Applies the entries whose writes have ids, and passes sessions on in splits and merges.
//!
//! Owner: the apply worker. Invariant: a session enters the batch after its write, because a compare-and-swap first
//! flushes the batch with the previous applied index.

use std::ops::Range;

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
    apply::{ApplyRegion, ApplyWorker, WriteResult},
    command::Write,
    error::Result,
    event::{ChangeCause, EventKind, RegionChange},
    refusal::Refusal,
};

/// The weight of sessions that one worker caches.
const CACHED_WEIGHT: u64 = 1 << 15;
/// Higher stamps are accepted only just above the horizon, so that no client can use them all up.
const MAX_STAMP: u64 = 1 << 63;

/// The ids of an entry, between [`skip_applied`] and [`record_applied`].
pub(crate) struct Admitted {
    /// The region's sessions. An error drops them, but also halts the replica or the store.
    table: Box<Table>,
    /// The entry's oldest stamp, or 0.
    now: u64,
    results: Results,
}

enum Results {
    /// They do not depend on the execution.
    Known(Vec<WriteResult>),
    /// The result is that of a compare-and-swap that is executed for the first time.
    OfSwap(Option<WriteId>),
}

/// Returns the part of an entry's write that was not applied before, which may be no changes at all. If the entry has
/// ids, the caller must call [`record_applied`] after it has executed that part.
pub(crate) fn skip_applied<E: Engine>(
    worker: &mut ApplyWorker<E>,
    region: &mut ApplyRegion,
    entry: &Entry,
    write: Write,
) -> Result<(Write, Option<Admitted>)> {
    let Some(writes) = writes_of(entry, &write) else { return Ok((write, None)) };
    let mut table = take_table(&worker.kv, region)?;
    let (write, results) = match (write, writes[0].id) {
        (Write::Changes(mut changes), _) => {
            let results = keep_new_changes(&worker.kv, &mut table, &writes, &mut changes)?;
            (Write::Changes(changes), Results::Known(results))
        }
        (Write::CompareAndSwap(swap), Some(id)) => match known_result(worker, region, &mut table, &id, &swap)? {
            Some(result) => (Write::Changes(Vec::new()), Results::Known(vec![result])),
            None => (Write::CompareAndSwap(swap), Results::OfSwap(Some(id))),
        },
        (swap, None) => (swap, Results::OfSwap(None)),
    };
    let now = writes.iter().filter_map(|write| write.id).map(|id| id.stamp).min().unwrap_or(0);
    Ok((write, Some(Admitted { table, now, results })))
}

/// Adds the entry's sessions to the batch, and returns the result of each of its writes. `swapped` is the result of the
/// execution.
pub(crate) fn record_applied<E: Engine>(
    worker: &mut ApplyWorker<E>,
    region: &mut ApplyRegion,
    Admitted { mut table, now, results }: Admitted,
    swapped: Option<CasOutcome>,
) -> Result<Vec<WriteResult>> {
    if let Results::OfSwap(Some(id)) = &results {
        let slot = admit(&worker.kv, &mut table, id)?.expect("invariant: the compare-and-swap was admitted");
        let (comparison, success) = items_of_swap(id);
        slot.insert(comparison);
        if swapped.as_ref().is_some_and(|outcome| outcome.succeeded) {
            slot.insert(success);
        }
    }
    table.save(&worker.kv, &mut worker.batch, now)?;
    put_table(worker, region, table);
    Ok(match results {
        Results::Known(results) => results,
        Results::OfSwap(_) => vec![Ok(swapped)],
    })
}

/// Removes the changes whose items were applied before, and marks the others as applied.
fn keep_new_changes(
    kv: &impl Reader,
    table: &mut Table,
    writes: &[EntryWrite],
    changes: &mut Vec<Modify>,
) -> Result<Vec<WriteResult>> {
    let (mut results, mut are_new) = (Vec::with_capacity(writes.len()), Vec::with_capacity(changes.len()));
    for write in writes {
        let positions = 0..write.requests as usize;
        let Some(id) = write.id.filter(|_| !positions.is_empty()) else {
            are_new.extend(positions.map(|_| true));
            results.push(Ok(None));
            continue;
        };
        let mut slot = admit(kv, table, &id)?;
        for items in positions.map(|position| items_of(&id, position)) {
            let fresh = slot.as_mut().ok().filter(|slot| !slot.has_any(&items));
            are_new.push(fresh.map(|slot| slot.insert(items)).is_some());
        }
        results.push(slot.map(|_| None));
    }
    let mut are_new = are_new.into_iter();
    changes.retain(|_| are_new.next() == Some(true));
    Ok(results)
}

/// A session stores no values: one item number records a swap's comparison, and the next its success.
fn items_of_swap(id: &WriteId) -> (Range<u64>, Range<u64>) {
    let comparison = items_of(id, 0);
    let success = comparison.end..comparison.end + 1;
    (comparison, success)
}

/// The result of a compare-and-swap that is rejected or repeated. The repetition of a mismatch reports the current
/// value. If that is the expected one, the client begins a new call.
fn known_result<E: Engine>(
    worker: &mut ApplyWorker<E>,
    region: &ApplyRegion,
    table: &mut Table,
    id: &WriteId,
    swap: &CompareAndSwap,
) -> Result<Option<WriteResult>> {
    let slot = match admit(&worker.kv, table, id)? {
        Ok(slot) => slot,
        Err(refusal) => return Ok(Some(Err(refusal))),
    };
    let (comparison, success) = items_of_swap(id);
    let outcome = if slot.has_any(&success) {
        CasOutcome { succeeded: true, previous: swap.previous.clone() }
    } else if slot.has_any(&comparison) {
        let (current, _) = worker.outcome_of_swap(region, swap.clone())?;
        CasOutcome { succeeded: false, ..current }
    } else {
        return Ok(None);
    };
    Ok(Some(Ok(Some(outcome))))
}

/// Copies the sessions to the new regions of the split that was just applied.
pub(crate) fn copy_to_new_regions<E: Engine>(worker: &mut ApplyWorker<E>, region: &mut ApplyRegion) -> Result<()> {
    let table = take_table(&worker.kv, region)?;
    if let Some(EventKind::Changed(RegionChange { cause: ChangeCause::Split(split), .. })) =
        region.events.last().map(|event| &event.kind)
    {
        let sessions = table.export(&worker.kv, split.parts.len().max(1))?;
        let is_new = |id: &u64| *id != region.region.id && !split.skipped.contains(id);
        for id in split.parts.iter().map(|part| part.id).filter(is_new) {
            table::put(&mut worker.batch, id, &sessions);
        }
    }
    put_table(worker, region, table);
    Ok(())
}

/// Adds the sessions of a merge's source, which is frozen and so has written them all.
pub(in crate::ext) fn absorb<E: Engine>(
    worker: &mut ApplyWorker<E>,
    target: &mut ApplyRegion,
    source_id: u64,
) -> Result<()> {
    let source = table::read(&worker.kv, source_id)?;
    let mut table = take_table(&worker.kv, target)?;
    table.absorb(&worker.kv, &mut worker.batch, source)?;
    put_table(worker, target, table);
    Ok(())
}

/// Deletes the sessions of destroyed peers, and bounds the caches. The batch must be written.
pub(crate) fn trim<E: Engine>(worker: &mut ApplyWorker<E>) -> Result<()> {
    if worker.ext.cached_sessions > CACHED_WEIGHT {
        worker.ext.cached_sessions = 0;
        worker.regions.values_mut().for_each(|region| region.ext.sessions = None);
    }
    worker.destroyed.iter().try_for_each(|(region_id, _)| table::delete_destroyed(&worker.kv, *region_id))
}

fn take_table(kv: &impl Reader, region: &mut ApplyRegion) -> Result<Box<Table>> {
    match region.ext.sessions.take() {
        Some(table) => Ok(table),
        None => Table::open(kv, region.region.id).map(Box::new),
    }
}

fn put_table<E: Engine>(worker: &mut ApplyWorker<E>, region: &mut ApplyRegion, mut table: Box<Table>) {
    worker.ext.cached_sessions += table.take_growth();
    region.ext.sessions = Some(table);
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
