//! Requests that wait for the locks of other transactions.
//!
//! A request that is refused because of a lock enters the queue of the key while it still has its latches; whoever removes the lock needs
//! them, so nobody sleeps through that.
//!
//! Most locks end with a commit, and then nobody in the queue has any use for the key as it was: the clients have to come again, with a
//! newer `for_update_ts`. If all were told so when the key is free, whoever has just had the lock would be back before them, again and
//! again. So:
//!
//! 1. When a commit is about to be written, the oldest transaction in the queue is told of the conflict. By the time that the key is free its
//!    client is on its way back, ahead of everybody else.
//! 2. When a lock is gone, the oldest transaction that can use the key tries again.
//! 3. If there is none, the oldest one tries after `WAKE_UP_DELAY`: the client that was told to come may be gone. Whoever was called and leaves
//!    calls the next in the same way.
//!
//! Nobody is overtaken for long by this, whether clients keep their transaction after a conflict or begin a new one.
//!
//! Whoever takes the lock next is waited for by all who stay in the queue. If they wait for each other, the youngest gives up ([`crate::ext::lock_wait::wait_graph`]).
//!
//! A request waits for every holder of a shared lock. Shared requests wait while an exclusive one does, and retry together when none is left.
//! Between two requests of a writer, its reservation holds them back (`reservations.rs`).
//!
//! Waiting parks no thread: a request is a future, and time comes through a [`Timer`].

pub(super) mod retry;
pub mod wait_graph;

use std::{
    collections::BTreeMap,
    future::{Future, poll_fn},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Poll, Waker},
};

use bytes::Bytes;
use proto::{deadlock::WaitForEntry, kvrpcpb::LockInfo};

pub(super) use self::retry::retry_conflict;
use self::wait_graph::{Victim, WaitGraph};
use crate::ext::WaitPolicy;
use crate::ext::shared_locks::reservations::Reservations;
use crate::mvcc::{Key, LockRecord, Write, WriteKind, split_versioned};
use crate::{Cf, Modify};

/// Milliseconds for which the key is left to the client that was told to come.
pub(crate) const WAKE_UP_DELAY: u64 = 20;

/// The longest `resource_group_tag` that a wait keeps, in bytes.
const LONGEST_TAG: usize = 1024;

/// A future that ends when time has passed.
pub type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Lets time pass.
pub trait Timer: Send + Sync + 'static {
    /// Ends after this many milliseconds.
    fn sleep(&self, millis: u64) -> Sleep;
}

/// Is called whenever a wait has begun or ended, and must not block. Whoever looks for the deadlocks of a whole cluster takes that for a sign
/// to ask for [`LockWaits::all`] again.
pub type OnChange = Arc<dyn Fn() + Send + Sync>;

/// The queues of one store. Clones share everything.
#[derive(Clone, Default)]
pub struct LockWaits {
    state: Arc<Mutex<State>>,
    on_change: Option<OnChange>,
    pub(crate) reservations: Reservations,
}

#[derive(Default)]
struct State {
    /// The waiting requests by encoded key, the oldest transaction first.
    queues: BTreeMap<Bytes, BTreeMap<Place, Waiting>>,
    last: u64,
    /// Finds the deadlocks within this store.
    graph: WaitGraph,
}

/// The start of the transaction, and a number of the request.
type Place = (u64, u64);

struct Waiting {
    /// Its transaction, key and tag.
    request: WaitForEntry,
    /// The transactions that hold the key.
    owners: Vec<u64>,
    is_shared: bool,
    seen: u64,
    call: Call,
    waker: Option<Waker>,
}

/// What a waiting request is told.
#[derive(Clone)]
enum Call {
    Wait,
    Now,
    /// After the delay.
    Soon,
    /// The key is about to be written, too late for the request to have seen it.
    Conflict(Written),
    /// There is nothing to wait for: all of these wait for each other.
    Deadlock(Vec<WaitForEntry>),
}

/// A version that a transaction has committed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    pub(crate) start_ts: u64,
    pub(crate) commit_ts: u64,
}

/// How a wait ends.
pub(crate) enum Turn {
    /// The request has to try again.
    Again,
    TimedOut,
    Conflict(Written),
    Deadlock(Vec<WaitForEntry>),
}

impl LockWaits {
    /// Queues whose changes are made known.
    pub fn new(on_change: OnChange) -> Self {
        Self { on_change: Some(on_change), ..Self::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("invariant: the lock is not poisoned")
    }

    fn changed(&self) {
        if let Some(on_change) = &self.on_change {
            on_change();
        }
    }

    /// All waits of this store.
    pub fn all(&self) -> Vec<WaitForEntry> {
        self.state().graph.waits().cloned().collect()
    }

    /// Somebody has found a deadlock between stores, for which the last wait of `circle` has to end. Its request is given up, if it still waits.
    pub fn deadlock(&self, circle: Vec<WaitForEntry>) {
        let Some(last) = circle.last() else { return };
        let mut state = self.state();
        for waiting in state.waiting(Key::new(&last.key).encoded()).filter(|waiting| waiting.has(last)) {
            waiting.call(Call::Deadlock(circle.clone()));
        }
    }

    /// A request of the transaction `txn` waits for `lock`. It must hold the latch of the key.
    pub(crate) fn enter(
        &self,
        WaitPolicy { start_ts: txn, for_update_ts: seen, .. }: WaitPolicy,
        lock: &LockInfo,
        is_shared: bool,
        tag: &[u8],
    ) -> Waiter {
        let resource_group_tag = if tag.len() <= LONGEST_TAG { Bytes::copy_from_slice(tag) } else { Bytes::new() };
        let request = WaitForEntry { txn, key: lock.key.clone(), resource_group_tag, ..Default::default() };
        let owners = match &lock.shared_lock_infos[..] {
            [] => vec![lock.lock_version],
            holders => holders.iter().map(|holder| holder.lock_version).collect(),
        };
        let key = Key::new(&lock.key).encoded().clone();
        let is_reserved = is_shared && self.reservations.oldest_writer(&lock.key).is_some();
        let mut state = self.state();
        // If the writer does not come back, nothing else would wake this request.
        let call = if is_reserved && !state.has_exclusive_waiter(&key) { Call::Soon } else { Call::Wait };
        state.last += 1;
        let place = (txn, state.last);
        let waiting = Waiting { request, owners: owners.clone(), is_shared, seen, call, waker: None };
        state.queues.entry(key.clone()).or_default().insert(place, waiting);
        owners.into_iter().for_each(|owner| state.wait_for(&key, place, owner));
        drop(state);
        self.changed();
        Waiter { waits: self.clone(), key, place, blocker: lock.lock_version, calls_next: true }
    }

    /// Whether a request for an exclusive lock waits for the key.
    pub(crate) fn has_exclusive_waiter(&self, key: &Key) -> bool {
        self.state().has_exclusive_waiter(key.encoded())
    }

    /// What has to be dropped when `changes` have taken effect. Their keys are latched: nobody enters the queues until then.
    pub(crate) fn release(&self, changes: &[Modify]) -> Release {
        let (mut state, mut keys) = (self.state(), BTreeMap::new());
        let changes = if state.queues.is_empty() { &[] } else { changes };
        let (mut has_new_owners, mut commits) = (false, Vec::new());
        for change in changes {
            match change {
                Modify::Delete { cf: Cf::Lock, key } if state.queues.contains_key(key) => {
                    has_new_owners |= state.change_owners(key, &[]);
                    keys.entry(key.clone()).or_insert(0);
                }
                Modify::Put { cf: Cf::Lock, key, value } if state.queues.contains_key(key) => {
                    has_new_owners |= LockRecord::parse(value).is_ok_and(|record| state.lock(key, &record));
                }
                Modify::Put { cf: Cf::Write, key, value } => {
                    let (Ok((key, commit_ts)), Ok(write)) = (split_versioned(key), Write::parse(value)) else {
                        continue;
                    };
                    if write.kind() != WriteKind::Rollback && state.queues.contains_key(key) {
                        commits.push((Bytes::copy_from_slice(key), Written { start_ts: write.start_ts, commit_ts }));
                    }
                }
                _ => {}
            }
        }
        for (key, written) in commits {
            // A shared lock is only free after its last holder.
            if let Some(commit_ts) = keys.get_mut(&key) {
                state.invite(&key, written);
                *commit_ts = written.commit_ts.max(*commit_ts);
            }
        }
        drop(state);
        if has_new_owners {
            self.changed();
        }
        Release { waits: self.clone(), keys }
    }
}

impl State {
    /// Notes that a request waits for `owner`, unless it has been told to stop. Ends the waits that have to end for it.
    fn wait_for(&mut self, key: &[u8], place: Place, owner: u64) {
        let waiting = self.queues.get(key).and_then(|queue| queue.get(&place));
        let Some(wait) = waiting.filter(|waiting| waiting.is_open()).map(|waiting| waiting.edge(owner)) else { return };
        for Victim { source, circle } in self.graph.add(place.1, wait) {
            let victim = circle.last().expect("invariant: a deadlock cycle is not empty");
            let queue = self.queues.get_mut(Key::new(&victim.key).encoded());
            let waiting = queue.and_then(|queue| queue.get_mut(&(victim.txn, source)));
            // Who has been called already tries again, and finds out by itself.
            if let Some(waiting) = waiting.filter(|waiting| waiting.is_open()) {
                waiting.owners.iter().for_each(|owner| self.graph.remove(source, &waiting.edge(*owner)));
                waiting.call(Call::Deadlock(circle));
            }
        }
    }

    /// The key is about to get this record. False if its holders are the same as before.
    fn lock(&mut self, key: &[u8], record: &LockRecord) -> bool {
        let owners: Vec<u64> = record.holders().iter().map(|lock| lock.start_ts).collect();
        let is_new = self.change_owners(key, &owners);
        if is_new && record.is_shared() {
            self.call_shared(key);
        }
        is_new
    }

    /// The requests that wait for `key` wait for these transactions from now on. False if that is nothing new.
    fn change_owners(&mut self, key: &[u8], owners: &[u64]) -> bool {
        let (mut added, mut is_new) = (Vec::new(), false);
        let queue = self.queues.get_mut(key).into_iter().flatten();
        for (place, waiting) in queue.filter(|(_, waiting)| waiting.is_open() && waiting.owners != owners) {
            // Both lists are sorted.
            let before = std::mem::replace(&mut waiting.owners, owners.to_vec());
            for gone in before.iter().filter(|owner| owners.binary_search(owner).is_err()) {
                self.graph.remove(place.1, &waiting.edge(*gone));
            }
            let new = owners.iter().filter(|owner| before.binary_search(owner).is_err());
            added.extend(new.map(|owner| (*place, *owner)));
            if owners.contains(&place.0) {
                waiting.call(Call::Now); // the request has come twice
            }
            is_new = true;
        }
        added.into_iter().for_each(|(place, owner)| self.wait_for(key, place, owner));
        is_new
    }

    fn has_exclusive_waiter(&self, key: &[u8]) -> bool {
        self.queues.get(key).is_some_and(|queue| queue.values().any(|waiting| !waiting.is_shared))
    }

    /// If only shared requests wait for a locked key, they all try to join its holders.
    fn call_shared(&mut self, key: &[u8]) {
        if !self.has_exclusive_waiter(key) {
            self.waiting(key).filter(|waiting| !waiting.owners.is_empty()).for_each(|waiting| waiting.call(Call::Now));
        }
    }

    /// The oldest transaction that has not seen what is about to be written is told so.
    fn invite(&mut self, key: &[u8], written: Written) {
        if let Some(waiting) = self.waiting(key).find(|waiting| waiting.seen < written.commit_ts) {
            waiting.call(Call::Conflict(written));
        }
    }

    /// The key is free, and was last written at `commit_ts`.
    fn call_next(&mut self, key: &[u8], commit_ts: u64) {
        if let Some(waiting) = self.waiting(key).find(|waiting| waiting.seen >= commit_ts) {
            waiting.call(Call::Now);
        } else if let Some(waiting) = self.waiting(key).next() {
            waiting.call(Call::Soon);
        }
    }

    /// Who waits for a key and has not been told to stop, the oldest first.
    fn waiting(&mut self, key: &[u8]) -> impl Iterator<Item = &mut Waiting> {
        let queue = self.queues.get_mut(key).into_iter().flat_map(BTreeMap::values_mut);
        queue.filter(|waiting| waiting.is_open())
    }
}

impl Waiting {
    /// Its edge to `owner` in the wait-for graph.
    fn edge(&self, owner: u64) -> WaitForEntry {
        WaitForEntry { wait_for_txn: owner, ..self.request.clone() }
    }

    fn has(&self, edge: &WaitForEntry) -> bool {
        self.request.txn == edge.txn && self.owners.contains(&edge.wait_for_txn)
    }

    /// Whether it has not been told to stop.
    fn is_open(&self) -> bool {
        matches!(self.call, Call::Wait | Call::Soon)
    }

    fn call(&mut self, call: Call) {
        self.call = call;
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

/// Locks that are about to be removed. Who waits for them is called when this is dropped.
pub(crate) struct Release {
    waits: LockWaits,
    /// With the timestamps at which they were written, or 0.
    keys: BTreeMap<Bytes, u64>,
}

impl Drop for Release {
    fn drop(&mut self) {
        if !self.keys.is_empty() {
            let mut state = self.waits.state();
            self.keys.iter().for_each(|(key, commit_ts)| state.call_next(key, *commit_ts));
        }
    }
}

/// A place in a queue, until this is dropped.
pub(crate) struct Waiter {
    waits: LockWaits,
    key: Bytes,
    place: Place,
    /// The transaction whose lock it met.
    pub(crate) blocker: u64,
    /// If it was called and leaves, the next one is called after a while.
    calls_next: bool,
}

impl Waiter {
    /// Gives its place up for a new one of the same request. If that is for the same key, the key is locked again, and there is nobody to
    /// call.
    pub(crate) fn make_way(mut self, next: &Self) {
        self.calls_next = self.key != next.key;
    }

    /// The user's key.
    pub(crate) fn key(&self) -> Bytes {
        Key::from_encoded(&self.key).to_user().expect("invariant: it was encoded here")
    }

    /// Whether the key had no lock when the request was called.
    pub(crate) fn is_key_free(&self) -> bool {
        self.waits.state().queues[&self.key][&self.place].owners.is_empty()
    }

    /// Waits to be called, until `limit`.
    pub(crate) async fn turn(&self, timer: &dyn Timer, limit: &mut Sleep) -> Turn {
        let mut delay = None;
        let turn = poll_fn(|context| {
            let is_called = match self.hear(context.waker()) {
                Call::Deadlock(circle) => return Poll::Ready(Turn::Deadlock(circle)),
                Call::Conflict(written) => return Poll::Ready(Turn::Conflict(written)),
                Call::Now => true,
                Call::Soon => delay.get_or_insert_with(|| timer.sleep(WAKE_UP_DELAY)).as_mut().poll(context).is_ready(),
                Call::Wait => false,
            };
            match is_called {
                true => Poll::Ready(Turn::Again),
                false => limit.as_mut().poll(context).map(|()| Turn::TimedOut),
            }
        });
        turn.await
    }

    fn hear(&self, waker: &Waker) -> Call {
        let mut state = self.waits.state();
        let queue = state.queues.get_mut(&self.key);
        let waiting = queue.and_then(|queue| queue.get_mut(&self.place)).expect("invariant: a waiter is in its queue");
        waiting.waker = Some(waker.clone());
        waiting.call.clone()
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut state = self.waits.state();
        let queue = state.queues.get_mut(&self.key).expect("invariant: a waiter is in its queue");
        let left = queue.remove(&self.place).expect("invariant: a waiter is in its queue");
        if queue.is_empty() {
            state.queues.remove(&self.key);
        }
        left.owners.iter().for_each(|owner| state.graph.remove(self.place.1, &left.edge(*owner)));
        if !left.is_shared {
            state.call_shared(&self.key);
        }
        if self.calls_next && matches!(left.call, Call::Now | Call::Soon) {
            state.call_next(&self.key, u64::MAX);
        }
        drop(state);
        self.waits.changed();
    }
}
