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

impl<E: Engine> ApplyWorker<E> {
    /// Sets how much detail the events for a region's writes have.
    pub(crate) fn follow(&mut self, region_id: u64, interest: Interest) -> Result<()> {
        if let Some(mut region) = self.take_region(region_id)? {
            region.ext.interest = interest;
            self.regions.insert(region_id, region);
        }
        Ok(())
    }

    /// Returns where in the batch the changes of the next entry will begin. A compare-and-swap begins a new batch
    /// anyway.
    pub(in crate::ext) fn begin_followed(&mut self, region: &ApplyRegion, write: &Write) -> Result<usize> {
        if region.ext.interest == Interest::Replaced || matches!(write, Write::CompareAndSwap(_)) {
            put_apply_state(&mut self.batch, region.region.id, &region.state);
            self.flush()?;
        }
        Ok(self.batch.ops().len())
    }

    /// Emits the entry's writes, which are the batch's operations starting at `from`.
    pub(in crate::ext) fn emit_writes(&mut self, region: &mut ApplyRegion, entry: &Entry, from: usize) -> Result<()> {
        let kind = match self.writes(region, from) {
            Ok(writes) => EventKind::Written(writes),
            // The entry itself needs nothing of what was there.
            Err(Error::Damaged { region_id, reason }) => {
                self.router.damaged(region_id, region.peer.id, reason);
                region.ext.interest = Interest::Nothing;
                EventKind::Followed { interest: Interest::Nothing, after: entry.index - 1 }
            }
            Err(other) => return Err(other),
        };
        region.emit(entry, kind);
        Ok(())
    }

    fn writes(&self, region: &ApplyRegion, from: usize) -> Result<Vec<DataChange>> {
        let own = &self.batch.ops()[from..];
        let mut writes: Vec<DataChange> = Vec::with_capacity(own.len());
        // A sweep also writes the store's GC safe point, which is not data of the region.
        for op in own.iter().filter(|op| op.cf() != Cf::Raft) {
            let replaced = match op {
                Modify::Put { cf, key, .. } | Modify::Delete { cf, key }
                    if region.ext.interest == Interest::Replaced =>
                {
                    match writes.iter().rev().find_map(|earlier| earlier.value_at(*cf, key)) {
                        Some(value) => value.cloned(),
                        None => self.kv.get(*cf, key).map_err(|error| Error::from_data_of(region.region.id, error))?,
                    }
                }
                _ => None,
            };
            writes.push(DataChange { op: op.clone(), replaced });
        }
        Ok(writes)
    }
}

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

impl<E: Engine> Peer<E> {
    /// Starts a subscription to the region's writes, unless a pending snapshot would end it at once.
    pub(in crate::ext) fn on_follow(&mut self, interest: Interest, effects: &mut Effects<E>) -> Result<()> {
        if !self.is_initialized() || self.node.raft.pending_snapshot().is_some() {
            return Ok(());
        }
        effects.apply.push(ApplyWork::Follow { region_id: self.region.id, interest });
        self.on_event(self.local_event(EventKind::Followed { interest, after: self.node.raft.applying() }), effects)
    }
}
