//! The timestamp oracle: strictly increasing timestamps of milliseconds since 1970 and a logical counter.
//!
//! Invariants: a timestamp is larger than every one handed out before, over all streams, restarts and jumps of the
//! clock; its physical part is below the window end on disk; its logical part is below 2^18.
//!
//! The window is saved [`WINDOW_MS`] ahead, and a running scheduler renews it early, so that no request waits.
//! After a restart the physical part starts at the saved end: nothing at or above it was ever handed out. A clock that
//! went back therefore costs nothing but a physical part that is ahead of the clock for a while. (Percolator §3.2
//! reserves ranges the same way.)
//!
//! If it is ahead by more than a window, because the clock was wrong once, it moves on with the clock. If it stood
//! still, no lock of a dead client would expire. Within [`FAR_AHEAD_MS`] it moves at nine tenths of the clock's speed,
//! so that the clock catches up.
//!
//! The state may be an old backup, and the clock earlier than timestamps issued since. So each store takes a timestamp
//! with every heartbeat, and reports it in the next.

#[cfg(not(core_only))]
#[cfg(any(feature = "shell", test))]
pub(crate) mod renewal;

use proto::pdpb::Timestamp;
use storage::Engine;
use storage::mvcc::{physical, timestamp};

use super::error::{Error, Result};
use super::records::{Records, TSO_WINDOW};

/// How far ahead the window is saved, in milliseconds.
pub const WINDOW_MS: u64 = 3000;
/// The physical part slows down for a clock that is no further behind than this. It moves on by no more for one
/// timestamp.
pub const FAR_AHEAD_MS: u64 = 60_000;
/// The time skipped after a reported timestamp that the disk did not cover, because later ones may have been issued
/// too. The clock catches up within ten times as long.
const SKIP_MS: u64 = FAR_AHEAD_MS / 2;
/// A reported timestamp that is further ahead of the clock is rejected.
const MAX_LEAD_MS: u64 = 24 * 60 * 60 * 1000;
/// The logical part has 18 bits.
pub const MAX_LOGICAL: u64 = (1 << 18) - 1;
/// The physical part has 46.
const MAX_PHYSICAL: u64 = (1 << 46) - 1;

/// Hands out timestamps. It has the engine for itself under one key, so that timestamps need not wait for other state.
pub struct TimestampOracle<E> {
    records: Records<E>,
    /// Of the last timestamp handed out.
    physical: u64,
    logical: u64,
    /// What the clock said then.
    clock_ms: u64,
    /// Timestamps with a physical part below this one may be handed out without a write.
    saved_until: u64,
    /// [`WINDOW_MS`], or more on slow disks.
    window_ms: u64,
}

impl<E: Engine> TimestampOracle<E> {
    /// Continues after all timestamps that were issued before.
    pub fn load(engine: E) -> Result<Self> {
        let records = Records::new(engine);
        let saved_until = records.load_u64(TSO_WINDOW)?.unwrap_or(0);
        Ok(Self { records, physical: saved_until, logical: 0, clock_ms: u64::MAX, saved_until, window_ms: WINDOW_MS })
    }

    /// The largest of `count` new timestamps that share their physical part: the caller owns `logical - count + 1 ..=
    /// logical`. `now_ms` is the wall clock in milliseconds since 1970; it may jump.
    ///
    /// # Errors
    /// A count of 0 or above 2^18 - 1; a clock beyond 46 bits; a disk that fails. A failed call hands out nothing.
    pub fn generate(&mut self, count: u32, now_ms: u64) -> Result<Timestamp> {
        let count = u64::from(count);
        if count == 0 || count > MAX_LOGICAL {
            return Err(Error::invalid(format!(
                "{count} timestamps requested, but the count must be from 1 to {MAX_LOGICAL}"
            )));
        }
        let (mut physical, mut logical) = (self.physical, self.logical);
        let passed = now_ms.saturating_sub(self.clock_ms).min(FAR_AHEAD_MS);
        if now_ms > physical {
            (physical, logical) = (now_ms, 0);
        } else if physical - now_ms > FAR_AHEAD_MS && passed > 0 {
            (physical, logical) = (physical + passed, 0);
        } else if physical - now_ms > WINDOW_MS && passed > 0 {
            // Counting the clock's multiples of ten gives the same rate however often timestamps are requested.
            let advance = passed - (now_ms / 10 - (now_ms - passed) / 10);
            if advance > 0 {
                (physical, logical) = (physical + advance, 0);
            }
        }
        if logical + count > MAX_LOGICAL {
            // This millisecond is used up. Going one ahead of the clock is harmless; waiting for it would need a clock.
            (physical, logical) = (physical + 1, 0);
        }
        logical += count;
        if physical > MAX_PHYSICAL - WINDOW_MS {
            return Err(Error::ClockOutOfRange { now_ms });
        }
        if physical >= self.saved_until {
            let saved_until = physical + self.window_ms;
            self.records.commit_u64(TSO_WINDOW, saved_until)?;
            self.saved_until = saved_until;
        }
        (self.physical, self.logical, self.clock_ms) = (physical, logical, now_ms);
        Ok(Timestamp { physical: physical as i64, logical: logical as i64, suffix_bits: 0 })
    }

    /// Records a timestamp that a store has seen. If it exceeds all issued ones, the state is an old backup, and the
    /// oracle skips past it.
    ///
    /// # Errors
    /// One from the far future; a disk that fails.
    pub fn note(&mut self, taken: u64, now_ms: u64) -> Result<()> {
        // After a start nothing was given out from the window's end on.
        if taken <= timestamp(self.physical, self.logical) {
            return Ok(());
        }
        let taken_ms = physical(taken);
        if taken_ms > now_ms.saturating_add(MAX_LEAD_MS) {
            return Err(Error::invalid(format!(
                "the timestamp {taken} is more than a day ahead of the clock, and later than every allocated \
                 timestamp. If the clock is correct and the scheduler's data directory is an old backup, rebuild it: \
                 tinykv-ctl scheduler recover"
            )));
        }
        let next_ms = (taken_ms + SKIP_MS).max(self.saved_until + 1);
        self.records.commit_u64(TSO_WINDOW, next_ms)?;
        (self.physical, self.logical, self.saved_until) = (next_ms, 0, next_ms);
        Ok(())
    }
}
