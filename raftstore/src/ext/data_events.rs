//! What is told of the data, to those who follow a region.
//!
//! The batch says what an entry has written. If what that has replaced is wanted as well, the entry begins a new batch, so that the engine says what was there
//! before.

use proto::eraftpb::Entry;
use storage::{Cf, Engine, Modify};

use super::{ApplyRegion, ApplyWorker};
use crate::{
    command::Write,
    error::{Error, Result},
    event::{DataChange, Interest, What},
    records::put_apply_state,
};

impl<E: Engine> ApplyWorker<E> {
    /// Somebody wants to know more of the data from now on, or less.
    pub(super) fn follow(&mut self, region_id: u64, interest: Interest) -> Result<()> {
        if let Some(mut region) = self.take(region_id)? {
            region.interest = interest;
            self.regions.insert(region_id, region);
        }
        Ok(())
    }

    /// Returns where in the batch the changes of the next entry will begin. A compare-and-swap begins a new batch anyway.
    pub(super) fn begin_followed(&mut self, region: &ApplyRegion, write: &Write) -> Result<usize> {
        if region.interest == Interest::Replaced || matches!(write, Write::CompareAndSwap(_)) {
            put_apply_state(&mut self.batch, region.region.id, &region.state);
            self.flush()?;
        }
        Ok(self.batch.ops().len())
    }

    /// Tells what the entry has written, which is all that the batch holds behind `from`.
    pub(super) fn tell_writes(&mut self, region: &mut ApplyRegion, entry: &Entry, from: usize) -> Result<()> {
        let what = match self.writes(region, from) {
            Ok(writes) => What::Written(writes),
            // The entry itself needs nothing of what was there.
            Err(Error::Damaged { region_id, reason }) => {
                self.router.damaged(region_id, region.peer.id, reason);
                region.interest = Interest::Nothing;
                What::Followed { interest: Interest::Nothing, after: entry.index - 1 }
            }
            Err(other) => return Err(other),
        };
        region.tell(entry, what);
        Ok(())
    }

    fn writes(&self, region: &ApplyRegion, from: usize) -> Result<Vec<DataChange>> {
        let own = &self.batch.ops()[from..];
        let mut writes: Vec<DataChange> = Vec::with_capacity(own.len());
        // A sweep also writes the store's GC safe point, which is not data of the region.
        for op in own.iter().filter(|op| op.cf() != Cf::Raft) {
            let replaced = match op {
                Modify::Put { cf, key, .. } | Modify::Delete { cf, key } if region.interest == Interest::Replaced => {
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
