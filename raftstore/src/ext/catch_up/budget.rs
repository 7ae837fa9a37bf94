//! The budget of each destination store: the bytes in flight to it, and the requests that wait for room.
//!
//! Owner: shared by the peers and the log reader. Invariants: every counted byte belongs to a [`Charge`], which returns
//! it when dropped; a follower has at most one request, and cancels it by dropping it.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
};

use crossbeam_channel::Sender;
use proto::eraftpb::Entry;

use super::window::{MIN_PATIENCE, Window};
use crate::{config::Config, error::Result};

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("invariant: the lock is not poisoned")
}

/// The budgets of a store, by destination.
#[derive(Debug, Default)]
pub(crate) struct Budgets {
    /// Wakes the log reader. Without a reader, nothing is paced.
    pub(super) reader: OnceLock<Sender<()>>,
    by_store: Mutex<BTreeMap<u64, Arc<Budget>>>,
}

impl Budgets {
    pub(super) fn of(&self, store_id: u64, config: &Config) -> Option<Arc<Budget>> {
        let reader = self.reader.get()?;
        let new = || Arc::new(Budget::new(config, reader.clone()));
        Some(lock(&self.by_store).entry(store_id).or_insert_with(new).clone())
    }

    pub(super) fn all(&self) -> Vec<Arc<Budget>> {
        lock(&self.by_store).values().cloned().collect()
    }

    pub(crate) fn tick(&self) {
        lock(&self.by_store).retain(|_, budget| {
            let mut state = budget.state();
            state.window.tick();
            state.lagging_ticks = state.lagging_ticks.saturating_sub(1);
            state.waiting.iter_mut().for_each(|queue| queue.retain(|request| request.strong_count() > 0));
            Arc::strong_count(budget) > 1
        });
    }

    /// Records how long the syncs of another store's log take.
    pub(crate) fn record_sync_ticks(&self, store_id: u64, ticks: u32) {
        if let Some(budget) = lock(&self.by_store).get(&store_id) {
            budget.state().window.sync_ticks = ticks.into();
        }
    }

    /// The stores whose voters have lately needed bulk data from this one.
    pub(crate) fn lagging_stores(&self) -> Vec<u64> {
        lock(&self.by_store).iter().filter(|(_, budget)| budget.state().lagging_ticks > 0).map(|(id, _)| *id).collect()
    }
}

/// What a charge counts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Resource {
    /// Unacknowledged entries.
    Entries,
    /// Those of them that were already committed when they were sent.
    OldEntries,
    /// Snapshots that are being generated or sent.
    Snapshots,
}

/// Why a follower waits, in the order in which requests are granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// Its region cannot commit until it has caught up, because of its quorum or a leader transfer.
    Quorum,
    /// It lacks only uncommitted entries. The window does not apply to those.
    Current,
    /// It lacks few entries.
    Small,
    Bulk,
}

/// A request for one batch.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) region_id: u64,
    pub(super) priority: Priority,
    /// The entries that are only on disk. If there are none, it is empty, and still starts at the next index.
    pub(super) on_disk: Range<u64>,
    pub(super) result: Mutex<Option<(Grant, Result<Vec<Entry>>)>>,
}

/// Room for one batch.
#[derive(Debug)]
pub(super) struct Grant([Charge; 2]);

impl Grant {
    pub(super) fn bytes(&self) -> u64 {
        self.0[0].bytes
    }

    /// One entry can be larger than the batch that was granted.
    pub(super) fn raise_to(&mut self, bytes: u64) {
        self.0.iter_mut().for_each(|charge| charge.set(bytes.max(charge.bytes)));
    }
}

/// The budget of one destination.
#[derive(Debug)]
pub(super) struct Budget {
    limit: u64,
    max_batch: u64,
    /// The batches that fill the window. One follower must be able to have them all in flight, or it falls behind.
    batches: u64,
    /// By [`Resource`].
    used: [AtomicU64; 3],
    /// Lets current regions return bytes without a lock.
    has_requests: AtomicBool,
    reader: Sender<()>,
    state: Mutex<State>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) window: Window,
    /// By [`Priority`].
    waiting: [VecDeque<Weak<Request>>; 4],
    lagging_ticks: u64,
}

impl Budget {
    fn new(config: &Config, reader: Sender<()>) -> Self {
        let (limit, max_batch) = (config.max_inflight_bytes, config.max_message_bytes);
        let state = Mutex::new(State { window: Window::new(limit), waiting: Default::default(), lagging_ticks: 0 });
        let batches = config.max_inflight_messages.clamp(1, 4) as u64;
        Self {
            limit,
            max_batch,
            batches,
            used: Default::default(),
            has_requests: AtomicBool::new(false),
            reader,
            state,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(super) fn used(&self, resource: Resource) -> u64 {
        self.used[resource as usize].load(SeqCst)
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.used(Resource::Entries) >= self.limit
    }

    pub(super) fn charge(self: &Arc<Self>, resource: Resource) -> Charge {
        Charge { budget: self.clone(), resource, bytes: 0 }
    }

    pub(super) fn mark_lagging(&self) {
        self.state().lagging_ticks = MIN_PATIENCE;
    }

    pub(super) fn enqueue(&self, request: &Arc<Request>) {
        self.state().waiting[request.priority as usize].push_back(Arc::downgrade(request));
        self.has_requests.store(true, SeqCst);
        self.wake_reader();
    }

    pub(super) fn wake_reader(&self) {
        let _already_due = self.reader.try_send(());
    }

    /// Takes the first request for which there is room.
    pub(super) fn grant(self: &Arc<Self>) -> Option<(Arc<Request>, Grant)> {
        let mut state = self.state();
        self.has_requests.store(state.waiting.iter().any(|queue| !queue.is_empty()), SeqCst);
        let old = self.used(Resource::OldEntries);
        // Current entries that queue on the link shrink the window, and would starve the old ones.
        let window = state.window.bytes.max(self.used(Resource::Entries).saturating_sub(old).min(self.limit) / 2);
        let has_room =
            |priority| if priority == Priority::Current as usize { !self.is_exhausted() } else { old < window };
        let queues = state.waiting.iter_mut().enumerate().filter(|(priority, _)| has_room(*priority));
        let mut requests = queues.flat_map(|(_, queue)| std::iter::from_fn(|| queue.pop_front()));
        let request = requests.find_map(|request| request.upgrade())?;
        let mut grant = Grant([Resource::Entries, Resource::OldEntries].map(|resource| self.charge(resource)));
        grant.raise_to(window.div_ceil(self.batches).min(self.max_batch));
        Some((request, grant))
    }
}

/// Bytes that count against a budget until this is dropped.
#[derive(Debug)]
pub(super) struct Charge {
    budget: Arc<Budget>,
    resource: Resource,
    bytes: u64,
}

impl Charge {
    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(super) fn set(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes != before {
            self.budget.used[self.resource as usize].fetch_add(bytes.wrapping_sub(before), SeqCst);
        }
        if bytes < before && self.budget.has_requests.load(SeqCst) {
            self.budget.wake_reader();
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::{Priority::*, *};

    #[test]
    fn requests_wait_for_room_and_are_granted_by_priority() {
        let (config, (reader, wakeups)) = (Config::default(), crossbeam_channel::bounded(1));
        let budget = Arc::new(Budget::new(&config, reader));
        let request = |priority| Arc::new(Request { region_id: 1, priority, on_disk: 0..0, result: Mutex::default() });
        let requests = [Bulk, Small, Current, Quorum].map(request);
        requests.iter().for_each(|request| budget.enqueue(request));
        budget.enqueue(&request(Quorum)); // cancelled at once
        let granted = || Vec::from_iter(std::iter::from_fn(|| budget.grant()).map(|(request, _)| request.priority));

        let [mut all, mut old] = [Resource::Entries, Resource::OldEntries].map(|resource| budget.charge(resource));
        all.set(config.max_inflight_bytes);
        old.set(config.max_inflight_bytes);
        assert_eq!(granted(), []);
        wakeups.try_recv().unwrap();
        drop(all);
        wakeups.try_recv().expect("returned bytes wake the reader");
        assert_eq!(granted(), [Current]);
        drop(old);
        assert_eq!(granted(), [Quorum, Small, Bulk]);
        assert_eq!(budget.used(Resource::Entries), 0);
    }
}
