//! The id allocator: stores, regions and peers draw from one sequence that never repeats.
//!
//! Invariant: every id handed out is below the window end on disk. A restart continues at that end, so at most a window of ids is
//! lost and none is used twice.
//!
//! The disk may be older than the cluster: somebody has put a copy of it back. So every id that a report names counts as handed out, and
//! after a start none is handed out before the stores have told theirs (see [`super::hearing`]).

use storage::Engine;

use super::error::{Error, Result};
use super::records::{ID_WINDOW, Records};

/// Ids reserved ahead with one write.
const WINDOW: u64 = 1000;
/// More ids than one request may take.
pub const MAX_IDS_PER_REQUEST: u32 = 100_000;

/// Ids that are left out behind the largest that is known, when the disk does not know them all: a store that was not heard may know some more.
pub(super) const ID_MARGIN: u64 = 100_000;

/// How far above all known ids one that is reported may be. Nonsense must not use all ids up.
const FARTHEST: u64 = 1 << 40;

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

    /// Does the disk know that this id may have been handed out?
    pub(crate) fn is_reserved(&self, id: u64) -> bool {
        id <= self.reserved
    }

    /// Somebody has this id: only larger ones are handed out from now on.
    pub(crate) fn note<E: Engine>(&mut self, records: &Records<E>, id: u64) -> Result<()> {
        if id <= self.last {
            return Ok(());
        }
        if id - self.last > FARTHEST {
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
