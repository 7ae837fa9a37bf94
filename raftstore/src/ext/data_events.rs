//! Emits events for the writes to a region that has a subscription.
//!
//! An entry's writes are read from the batch. If the subscriber also wants the replaced values, the entry starts a new
//! batch, so that the engine has exactly those values.

use proto::eraftpb::Entry;
use storage::{Cf, Engine, Modify};

use crate::{
    apply::{ApplyRegion, ApplyWorker},
    batch::Router,
    command::Write,
    error::{Error, Result},
    event::{DataChange, EventKind, Interest},
    message::{ApplyWork, PeerMessage},
    peer::{Effects, Peer},
    records::put_apply_state,
    refusal::Refusal,
};

impl<E: Engine> Router<E> {
    /// Switches the events for a region's writes on or off. [`Followed`](crate::event::EventKind::Followed) gives their
    /// first index. A snapshot ends them, and the caller must then repeat the call.
    ///
    /// # Errors
    /// [`Refusal::RegionNotFound`].
    pub fn follow(&self, region_id: u64, interest: Interest) -> Result<(), Refusal> {
        self.deliver(region_id, PeerMessage::Follow(interest))
    }
}

/// Starts a subscription to the region's writes, unless a pending snapshot would end it at once.
pub(crate) fn subscribe<E: Engine>(peer: &mut Peer<E>, interest: Interest, effects: &mut Effects<E>) -> Result<()> {
    if !peer.is_initialized() || peer.node.raft.pending_snapshot().is_some() {
        return Ok(());
    }
    effects.apply.push(ApplyWork::Follow { region_id: peer.region.id, interest });
    peer.on_event(peer.local_event(EventKind::Followed { interest, after: peer.node.raft.applying() }), effects)
}

/// Sets how much detail the events for a region's writes have.
pub(crate) fn set_interest<E: Engine>(worker: &mut ApplyWorker<E>, region_id: u64, interest: Interest) -> Result<()> {
    if let Some(mut region) = worker.take_region(region_id)? {
        region.ext.interest = interest;
        worker.regions.insert(region_id, region);
    }
    Ok(())
}

/// If the region has a subscriber, returns where in the batch the changes of `write` will begin. A compare-and-swap
/// begins a new batch anyway.
pub(crate) fn begin_write<E: Engine>(
    worker: &mut ApplyWorker<E>,
    region: &ApplyRegion,
    write: &Write,
) -> Result<Option<usize>> {
    if region.ext.interest == Interest::Nothing {
        return Ok(None);
    }
    if region.ext.interest == Interest::Replaced || matches!(write, Write::CompareAndSwap(_)) {
        put_apply_state(&mut worker.batch, region.region.id, &region.state);
        worker.flush()?;
    }
    Ok(Some(worker.batch.ops().len()))
}

/// Emits the entry's writes, which are the batch's operations starting at `from`.
pub(crate) fn emit_writes<E: Engine>(
    worker: &mut ApplyWorker<E>,
    region: &mut ApplyRegion,
    entry: &Entry,
    from: usize,
) -> Result<()> {
    let kind = match writes(worker, region, from) {
        Ok(writes) => EventKind::Written(writes),
        // The entry itself needs nothing of what was there.
        Err(Error::Damaged { region_id, reason }) => {
            worker.router.damaged(region_id, region.peer.id, reason);
            region.ext.interest = Interest::Nothing;
            EventKind::Followed { interest: Interest::Nothing, after: entry.index - 1 }
        }
        Err(other) => return Err(other),
    };
    region.emit(entry, kind);
    Ok(())
}

fn writes<E: Engine>(worker: &ApplyWorker<E>, region: &ApplyRegion, from: usize) -> Result<Vec<DataChange>> {
    let own = &worker.batch.ops()[from..];
    let mut writes: Vec<DataChange> = Vec::with_capacity(own.len());
    // A sweep also writes the store's GC safe point, which is not data of the region.
    for op in own.iter().filter(|op| op.cf() != Cf::Raft) {
        let replaced = match op {
            Modify::Put { cf, key, .. } | Modify::Delete { cf, key } if region.ext.interest == Interest::Replaced => {
                match writes.iter().rev().find_map(|earlier| earlier.value_at(*cf, key)) {
                    Some(value) => value.cloned(),
                    None => worker.kv.get(*cf, key).map_err(|error| Error::from_data_of(region.region.id, error))?,
                }
            }
            _ => None,
        };
        writes.push(DataChange { op: op.clone(), replaced });
    }
    Ok(writes)
}
