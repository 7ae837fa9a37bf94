//! The id allocator: stores, regions and peers draw from one sequence that never repeats.
//!
//! Invariant: every allocated id is within the window that is reserved on disk. A restart continues after that window,
//! so no id is used twice.
//!
//! Every id in a heartbeat counts as allocated too; [`super::id_safety`] explains why.

use storage::Engine;

use super::error::{Error, Result};
use super::records::{ID_WINDOW, Records};

/// Ids reserved ahead with one write.
const WINDOW: u64 = 1000;
/// The most ids per request.
pub const MAX_IDS_PER_REQUEST: u32 = 100_000;

/// The ids skipped after the largest known one if the state is outdated. A disconnected store may know more.
pub(crate) const ID_MARGIN: u64 = 100_000;

/// The most by which a reported id may exceed all known ones, so that a bad report cannot exhaust the ids.
const MAX_JUMP: u64 = 1 << 40;

/// Hands out ids from 1 on.
pub(crate) struct IdAllocator {
    /// The largest id handed out.
    last: u64,
    /// Ids up to and with this one may be handed out without a write.
    reserved: u64,
}

impl IdAllocator {
    pub(crate) fn load<E: Engine>(records: &Records<E>) -> Result<Self> {
        let reserved = records.load_u64(ID_WINDOW)?.unwrap_or(0);
        Ok(Self { last: reserved, reserved })
    }

    /// Whether the id is within the window on disk.
    pub(crate) fn is_reserved(&self, id: u64) -> bool {
        id <= self.reserved
    }

    /// Records that an id is in use, so that only larger ones are allocated.
    pub(crate) fn note<E: Engine>(&mut self, records: &Records<E>, id: u64) -> Result<()> {
        if id <= self.last {
            return Ok(());
        }
        if id - self.last > MAX_JUMP {
            return Err(Error::invalid(format!(
                "id {id} is implausibly large: the largest allocated id is {}",
                self.last
            )));
        }
        if id > self.reserved {
            let reserved = id + WINDOW;
            records.commit_u64(ID_WINDOW, reserved)?;
            self.reserved = reserved;
        }
        self.last = id;
        Ok(())
    }

    /// The largest of `count` consecutive new ids; 0 counts as 1, as older clients leave the field out.
    pub(crate) fn alloc<E: Engine>(&mut self, records: &Records<E>, count: u32) -> Result<u64> {
        if count > MAX_IDS_PER_REQUEST {
            return Err(Error::invalid(format!(
                "{count} ids requested, but the limit is {MAX_IDS_PER_REQUEST} per request"
            )));
        }
        let exhausted = || Error::invalid("the id space is exhausted");
        let largest = self.last.checked_add(u64::from(count.max(1))).ok_or_else(exhausted)?;
        if largest > self.reserved {
            let reserved = largest.checked_add(WINDOW).ok_or_else(exhausted)?;
            records.commit_u64(ID_WINDOW, reserved)?;
            self.reserved = reserved;
        }
        self.last = largest;
        Ok(largest)
    }
}
