//! Adapts the writes of a restore to limits that the target does not publish: its request quota, and its largest
//! request.
//!
//! The bytes in flight follow TCP's congestion control, because a store that runs out of quota fails all requests of a
//! connection. Invariant: one entry can always be written, however large it is.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::model::Entry;
use crate::work::MIB;

/// It fits into a connection's share of the smallest quota.
const MIN_WINDOW: u64 = 128 << 10;
/// It fits into a connection's share of the default quota.
const MAX_WINDOW: u64 = 16 * MIB;
/// What a store charges for an entry, besides its key and value.
const ENTRY_OVERHEAD: u64 = 128;
/// Each overload makes the window grow this many times more slowly, up to [`SLOWEST_GROWTH`].
const GROWTH_STEP: u64 = 16;
const SLOWEST_GROWTH: u64 = 256;

/// See the module.
pub(super) struct Window {
    state: Mutex<State>,
    /// Queues the waiting writes, so that small ones do not starve a large one.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

struct State {
    limit: u64,
    max_limit: u64,
    max_batch: u64,
    in_flight: u64,
    /// The limit grows by the written bytes divided by this.
    growth_divisor: u64,
    /// Counts the overloads. All writes that were in flight report the same one.
    generation: u64,
}

/// A write in flight.
pub(super) struct Batch<'a> {
    window: &'a Window,
    /// The number of its entries.
    pub(super) len: usize,
    bytes: u64,
    generation: u64,
}

impl Window {
    /// `max_limit` is what the user's number of jobs allows.
    pub(super) fn new(max_limit: u64) -> Self {
        let (limit, max_limit) = (MIN_WINDOW, max_limit.clamp(MIN_WINDOW, MAX_WINDOW));
        let state = State { limit, max_limit, max_batch: u64::MAX, in_flight: 0, growth_divisor: 1, generation: 0 };
        Self { state: Mutex::new(state), turn: Default::default(), freed: Notify::new() }
    }

    /// Waits until some of the first `entries` may be written.
    pub(super) async fn admit(&self, entries: &[Entry]) -> Batch<'_> {
        let _turn = self.turn.lock().await;
        loop {
            if let Some(batch) = self.try_admit(entries) {
                return batch;
            }
            self.freed.notified().await;
        }
    }

    fn try_admit(&self, entries: &[Entry]) -> Option<Batch<'_>> {
        let (mut state, mut len, mut bytes) = (self.state(), 0, 0);
        for size in entries.iter().map(|entry| entry.size() + ENTRY_OVERHEAD) {
            if len > 0 && bytes + size > state.limit.min(state.max_batch) {
                break;
            }
            (len, bytes) = (len + 1, bytes + size);
        }
        if state.in_flight > 0 && state.in_flight + bytes > state.limit {
            return None;
        }
        state.in_flight += bytes;
        Some(Batch { window: self, len, bytes, generation: state.generation })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Batch<'_> {
    pub(super) fn succeeded(self) {
        let mut state = self.window.state();
        if state.generation == self.generation {
            state.limit = (state.limit + self.bytes / state.growth_divisor).min(state.max_limit);
        }
    }

    /// The write has timed out, or was very slow.
    pub(super) fn overloaded(self) {
        let mut state = self.window.state();
        if state.generation == self.generation {
            state.generation += 1;
            state.limit = (state.limit / 4).max(MIN_WINDOW);
            state.growth_divisor = (state.growth_divisor * GROWTH_STEP).min(SLOWEST_GROWTH);
        }
    }

    /// The target has rejected the write, perhaps for its size.
    pub(super) fn rejected(self) {
        let mut state = self.window.state();
        state.max_batch = state.max_batch.min(self.bytes / 2);
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        self.window.state().in_flight -= self.bytes;
        self.window.freed.notify_one();
    }
}
