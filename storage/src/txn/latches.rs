//! Latches serialise the commands of one store that write the same keys, so that what a command has read is still true
//! when its changes are written. A command that writes a range latches the range.
//!
//! A command joins the queues of all its keys in one step, and waits until it is first in each. It thus waits only for
//! earlier commands, which rules out deadlock and starvation. Waiting blocks no thread.
//!
//! Latches are local to a store. A new leader starts from the log, and writes of an earlier term are rejected.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::poll_fn,
    ops::Bound,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::txn::Latched;

/// The latches of one store. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Latches(Arc<Mutex<Queues>>);

#[derive(Debug, Default)]
struct Queues {
    /// The commands that need each key, in order of arrival. The first holds it.
    wanted: BTreeMap<Bytes, VecDeque<u64>>,
    /// The commands that need a range. Usually empty.
    ranges: BTreeMap<u64, Range>,
    waiting: BTreeMap<u64, Waker>,
    /// The waiters that every range concerns.
    after_ranges: BTreeSet<u64>,
    last: u64,
}

/// `[start, end)`; an empty end is unbounded.
type Range = (Bytes, Bytes);

fn contains((start, end): &Range, key: &Bytes) -> bool {
    start <= key && (end.is_empty() || key < end)
}

impl Queues {
    /// Whether no earlier command than `id` needs one of `keys`, or a key of its range.
    fn is_first(&self, id: u64, keys: &BTreeSet<Bytes>) -> bool {
        keys.iter().all(|key| self.wanted.get(key).and_then(VecDeque::front) == Some(&id))
            && self.ranges.range(..id).all(|(_, earlier)| !keys.iter().any(|key| contains(earlier, key)))
            && self.ranges.get(&id).is_none_or(|range| self.is_range_free(id, range))
    }

    fn is_range_free(&self, id: u64, range: &Range) -> bool {
        self.first_in(range).all(|first| first > id)
            && self.ranges.range(..id).all(|(_, earlier)| !overlaps(earlier, range))
    }

    /// The first command of each key in `range`.
    fn first_in(&self, range: &Range) -> impl Iterator<Item = u64> {
        let end = if range.1.is_empty() { Bound::Unbounded } else { Bound::Excluded(&range.1) };
        self.wanted.range::<Bytes, _>((Bound::Included(&range.0), end)).filter_map(|(_, queue)| queue.front().copied())
    }
}

fn overlaps(one: &Range, other: &Range) -> bool {
    contains(one, &other.0) || contains(other, &one.0)
}

/// Holds a command's latches until it is dropped.
#[derive(Debug)]
pub struct LatchGuard {
    latches: Latches,
    id: u64,
    keys: BTreeSet<Bytes>,
}

impl Latches {
    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.0.lock().expect("invariant: the lock is not poisoned")
    }

    /// Acquires the latches of `keys`, after all earlier commands that need one of them.
    pub async fn take(&self, keys: impl IntoIterator<Item = Bytes>) -> LatchGuard {
        self.wait(keys.into_iter().collect(), None).await
    }

    /// Acquires the latch of the nonempty range `[start, end)`; an empty `end` is unbounded.
    pub async fn take_range(&self, range: (Bytes, Bytes)) -> LatchGuard {
        self.wait(BTreeSet::new(), Some(range)).await
    }

    /// Waits until the ranges that are latched or requested now are released. It delays no other command.
    #[cfg(not(core_only))]
    pub(crate) async fn wait_for_ranges(&self) {
        let position = self.enter(BTreeSet::new(), None);
        self.queues().after_ranges.insert(position.id);
        poll_fn(|context| {
            let mut queues = self.queues();
            queues.waiting.insert(position.id, context.waker().clone());
            if queues.ranges.range(..position.id).next().is_none() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    async fn wait(&self, keys: BTreeSet<Bytes>, range: Option<Range>) -> LatchGuard {
        let latched = self.enter(keys, range);
        // Dropping the future leaves the queues.
        poll_fn(|context| latched.poll_first(context)).await;
        latched
    }

    fn enter(&self, keys: BTreeSet<Bytes>, range: Option<Range>) -> LatchGuard {
        let mut queues = self.queues();
        queues.last += 1;
        let id = queues.last;
        queues.ranges.extend(range.map(|range| (id, range)));
        for key in &keys {
            queues.wanted.entry(key.clone()).or_default().push_back(id);
        }
        LatchGuard { latches: self.clone(), id, keys }
    }
}

impl LatchGuard {
    fn poll_first(&self, context: &Context<'_>) -> Poll<()> {
        let mut queues = self.latches.queues();
        if queues.is_first(self.id, &self.keys) {
            queues.waiting.remove(&self.id);
            return Poll::Ready(());
        }
        queues.waiting.insert(self.id, context.waker().clone());
        #[cfg(not(core_only))]
        crate::ext::hooks::on_latch_wait();
        Poll::Pending
    }
}

impl Drop for LatchGuard {
    fn drop(&mut self) {
        let mut queues = self.latches.queues();
        queues.waiting.remove(&self.id);
        queues.after_ranges.remove(&self.id);
        let (range, mut woken) = (queues.ranges.remove(&self.id), BTreeSet::new());
        if let Some(range) = &range {
            woken.extend(queues.first_in(range).chain(queues.after_ranges.iter().copied()));
        }
        let was_blocked = |later: &Range| match &range {
            Some(range) => overlaps(range, later),
            None => self.keys.iter().any(|key| contains(later, key)),
        };
        woken.extend(queues.ranges.range(self.id..).filter(|(_, later)| was_blocked(later)).map(|(id, _)| *id));
        for key in &self.keys {
            let Some(queue) = queues.wanted.get_mut(key) else { continue };
            // The holder is first; any other command was cancelled while it waited.
            if queue.front() == Some(&self.id) {
                queue.pop_front();
            } else {
                queue.retain(|id| *id != self.id);
            }
            match queue.front() {
                Some(next) => _ = woken.insert(*next),
                None => _ = queues.wanted.remove(key),
            }
        }
        let wakers: Vec<Waker> = woken.iter().filter_map(|id| queues.waiting.get(id).cloned()).collect();
        drop(queues);
        wakers.into_iter().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};

    use super::*;

    fn keys(names: &[&'static str]) -> Vec<Bytes> {
        names.iter().map(|name| Bytes::from_static(name.as_bytes())).collect()
    }

    fn poll<F: Future>(future: Pin<&mut F>) -> Option<F::Output> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => Some(output),
            Poll::Pending => None,
        }
    }

    #[test]
    fn who_comes_first_at_a_key_is_served_first() {
        let latches = Latches::default();
        let mut first = pin!(latches.take(keys(&["a", "b", "a"])));
        let first = poll(first.as_mut()).expect("nobody else is there");
        let mut second = pin!(latches.take(keys(&["b", "c"])));
        assert!(poll(second.as_mut()).is_none());
        let mut third = pin!(latches.take(keys(&["c"])));
        assert!(poll(third.as_mut()).is_none(), "the second one was here before, though it waits itself");
        assert!(poll(pin!(latches.take(keys(&["d"]))).as_mut()).is_some());
        drop(first);
        let second = poll(second.as_mut()).expect("it is its turn");
        assert!(poll(third.as_mut()).is_none());
        drop(second);
        assert!(poll(third.as_mut()).is_some());
        assert!(latches.queues().wanted.is_empty(), "nothing is left behind");
    }

    #[test]
    fn a_range_waits_for_its_keys_and_they_wait_for_it() {
        let latches = Latches::default();
        let range = |start: &'static str, end: &'static str| latches.take_range((start.into(), end.into()));
        let held = poll(pin!(latches.take(keys(&["b"]))).as_mut()).unwrap();
        let mut all = pin!(range("a", "c"));
        assert!(poll(all.as_mut()).is_none(), "b is taken");
        let mut later = pin!(latches.take(keys(&["a", "z"])));
        assert!(poll(later.as_mut()).is_none(), "a is wanted by who came before");
        assert!(poll(pin!(latches.take(keys(&["c"]))).as_mut()).is_some(), "the end does not belong to it");
        let mut rest = pin!(range("b", ""));
        assert!(poll(rest.as_mut()).is_none());
        drop(held);
        let all = poll(all.as_mut()).expect("b is free");
        assert!(poll(later.as_mut()).is_none() && poll(rest.as_mut()).is_none());
        drop(all);
        let later = poll(later.as_mut()).expect("the range is free");
        assert!(poll(rest.as_mut()).is_none(), "z is taken");
        drop(later);
        drop(poll(rest.as_mut()).expect("everything is free"));
        let queues = latches.queues();
        assert!(queues.wanted.is_empty() && queues.waiting.is_empty() && queues.ranges.is_empty());
    }

    #[test]
    fn who_gives_up_waiting_holds_nobody_up() {
        let latches = Latches::default();
        let held = poll(pin!(latches.take(keys(&["a"]))).as_mut()).unwrap();
        {
            let mut gives_up = pin!(latches.take(keys(&["a", "b"])));
            assert!(poll(gives_up.as_mut()).is_none());
            assert!(poll(pin!(latches.take(keys(&["b"]))).as_mut()).is_none());
        }
        assert!(poll(pin!(latches.take(keys(&["b"]))).as_mut()).is_some());
        drop(held);
        assert!(latches.queues().wanted.is_empty() && latches.queues().waiting.is_empty());
    }

    #[cfg(not(core_only))]
    #[test]
    fn a_release_wakes_only_the_commands_that_it_blocked() {
        struct Named(&'static str, Arc<Mutex<Vec<&'static str>>>);
        impl std::task::Wake for Named {
            fn wake(self: Arc<Self>) {
                self.1.lock().unwrap().push(self.0);
            }
        }
        let (latches, woken) = (Latches::default(), Arc::new(Mutex::new(Vec::new())));
        let waker = |name| Waker::from(Arc::new(Named(name, woken.clone())));
        let key = |key| latches.enter(keys(&[key]).into_iter().collect(), None);
        let range = |start: &'static str, end: &'static str| latches.enter([].into(), Some((start.into(), end.into())));
        let held = [key("z"), range("a", "d"), key("m"), key("x")];
        let mut all = pin!(latches.wait_for_ranges());
        assert!(all.as_mut().poll(&mut Context::from_waker(&waker("all"))).is_pending());
        let waiters = [("b", key("b")), ("c..e", range("c", "e")), ("l..n", range("l", "n")), ("x", key("x"))];
        for (name, waiter) in &waiters {
            assert!(waiter.poll_first(&Context::from_waker(&waker(name))).is_pending());
        }
        let release = |guard| {
            drop(guard);
            std::mem::take(&mut *woken.lock().unwrap()).join(" ")
        };
        assert_eq!(held.map(release), ["", "all b c..e", "l..n", "x"]);
    }
}
