//! Wakes the watches, lock waiters and observers whose keys a revision has changed, and visits no others.
//!
//! Owner: the node. Invariant: revisions are published and subscriptions begin under the etcd state's mutex, so none
//! misses a change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use interavl::IntervalTree;
use parking_lot::Mutex;
use proto::etcdserverpb::WatchCreateRequest;
use storage::Engine;
use tokio::sync::{Notify, watch};

use crate::ext::etcd::{Etcd, Keys, News, Watch};

/// All subscriptions.
#[derive(Default)]
pub(super) struct Subscriptions {
    registry: Mutex<Registry>,
    /// The newest published revision. It changes only under the registry's mutex.
    revision: watch::Sender<i64>,
}

#[derive(Default)]
struct Registry {
    entries: BTreeMap<u64, Entry>,
    by_keys: IntervalTree<Edge, BTreeSet<u64>>,
    /// The [`Entry::unread_from`] and id of each watch that has one.
    unread: BTreeSet<(i64, u64)>,
    last_id: u64,
}

struct Entry {
    /// `None` if there are no such keys.
    keys: Option<Range<Edge>>,
    /// No unread change of the keys precedes this revision. `None` if there is none at all.
    unread_from: Option<i64>,
    /// `None` for a subscriber that reads no events.
    watch_id: Option<i64>,
    inbox: Arc<Inbox>,
}

/// A point between two keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    /// Just after the key if the flag is set, and otherwise just before it.
    At(Bytes, bool),
    End,
}

fn edges((start, end): &Keys) -> Option<Range<Edge>> {
    let edge = |bound: &Bound<Bytes>, is_end: bool| match bound {
        Bound::Included(key) => Edge::At(key.clone(), is_end),
        Bound::Excluded(key) => Edge::At(key.clone(), !is_end),
        Bound::Unbounded if is_end => Edge::End,
        Bound::Unbounded => Edge::At(Bytes::new(), false),
    };
    Some(edge(start, false)..edge(end, true)).filter(|range| !range.is_empty())
}

fn around(key: &Bytes) -> Range<Edge> {
    Edge::At(key.clone(), false)..Edge::At(key.clone(), true)
}

/// Tells one task that its subscriptions have news.
#[derive(Default)]
pub(super) struct Inbox {
    watch_ids: Mutex<BTreeSet<i64>>,
    wake: Notify,
}

impl Inbox {
    /// Waits for news since the last call.
    pub(super) async fn wait(&self) {
        self.wake.notified().await;
    }

    /// The watches that may have events. One that is behind when it is next asked comes again.
    pub(super) fn take(&self) -> BTreeSet<i64> {
        std::mem::take(&mut self.watch_ids.lock())
    }
}

impl Entry {
    fn wake(&self) {
        self.inbox.watch_ids.lock().extend(self.watch_id);
        self.inbox.wake.notify_one();
    }
}

impl Registry {
    /// The subscriptions of any of these keys.
    fn concerned_by<'a>(&self, changed: impl ExactSizeIterator<Item = &'a Bytes>) -> Vec<u64> {
        // Each of many keys could be in most ranges.
        if changed.len() > self.entries.len() {
            let changed = BTreeSet::from_iter(changed.map(|key| around(key).start));
            let hit = self.by_keys.iter().filter(|(range, _)| changed.range((*range).clone()).next().is_some());
            return hit.flat_map(|(_, ids)| ids).copied().collect();
        }
        // A subscription has one range, so the first id identifies that.
        let mut hit = BTreeMap::new();
        for key in changed {
            hit.extend(self.by_keys.iter_overlaps(&around(key)).map(|(_, ids)| (ids.first(), ids)));
        }
        hit.into_values().flatten().copied().collect()
    }

    /// Records where a subscription's unread changes begin, and wakes it if it has any.
    fn set_unread(&mut self, id: u64, from: Option<i64>) {
        let entry = self.entries.get_mut(&id).expect("invariant: a subscription has an entry");
        if let Some(before) = std::mem::replace(&mut entry.unread_from, from) {
            self.unread.remove(&(before, id));
        }
        if let Some(from) = from {
            self.unread.extend(entry.watch_id.map(|_| (from, id)));
            entry.wake();
        }
    }
}

impl Subscriptions {
    pub(super) fn revision(&self) -> i64 {
        *self.revision.borrow()
    }

    /// Signals every revision, whatever its keys.
    pub(super) fn revisions(&self) -> watch::Receiver<i64> {
        self.revision.subscribe()
    }

    /// The oldest revision that a watch still needs.
    pub(super) fn oldest_unread(&self) -> i64 {
        self.registry.lock().unread.first().map_or(i64::MAX, |(revision, _)| *revision)
    }

    /// Publishes the state's committed revisions, if any are new.
    pub(super) fn publish<E: Engine>(&self, etcd: &Etcd<E>) {
        if etcd.revision() == self.revision() {
            return;
        }
        let mut registry = self.registry.lock();
        let first = self.revision.send_replace(etcd.revision()) + 1;
        // A new session may begin after a compaction.
        let concerned = match etcd.changed_keys(first) {
            Some(changed) if !registry.entries.is_empty() => registry.concerned_by(changed),
            _ => registry.entries.keys().copied().collect(),
        };
        for id in concerned {
            let from = registry.entries[&id].unread_from.unwrap_or(first);
            registry.set_unread(id, Some(from));
        }
    }

    /// Wakes `inbox` at each change of `keys`.
    pub(super) fn subscribe(self: &Arc<Self>, keys: &Keys, inbox: &Arc<Inbox>) -> Subscription {
        self.add(Entry { keys: edges(keys), unread_from: None, watch_id: None, inbox: inbox.clone() })
    }

    fn add(self: &Arc<Self>, entry: Entry) -> Subscription {
        let Registry { entries, by_keys, last_id, .. } = &mut *self.registry.lock();
        *last_id += 1;
        if let Some(keys) = entry.keys.clone() {
            by_keys.entry(keys).or_default().insert(*last_id);
        }
        entries.insert(*last_id, entry);
        Subscription { all: self.clone(), id: *last_id }
    }

    /// Starts a watch that puts `watch_id` into `inbox` whenever it may have events.
    pub(super) fn watch<E: Engine>(
        self: &Arc<Self>,
        etcd: &Etcd<E>,
        request: &WatchCreateRequest,
        inbox: &Arc<Inbox>,
        watch_id: i64,
    ) -> SubscribedWatch {
        let watch = etcd.watch(request);
        let entry =
            Entry { keys: edges(watch.keys()), unread_from: Some(0), watch_id: Some(watch_id), inbox: inbox.clone() };
        let mut watch = SubscribedWatch { subscription: self.add(entry), watch };
        watch.skip_unrelated();
        watch
    }
}

/// Unsubscribes when it is dropped.
pub(super) struct Subscription {
    all: Arc<Subscriptions>,
    id: u64,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut registry = self.all.registry.lock();
        registry.set_unread(self.id, None);
        if let Some(keys) = registry.entries.remove(&self.id).and_then(|entry| entry.keys)
            && let Some(ids) = registry.by_keys.get_mut(&keys)
            && ids.remove(&self.id)
            && ids.is_empty()
        {
            registry.by_keys.remove(&keys);
        }
    }
}

/// A watch that needs the state only for changes of its own keys.
pub(super) struct SubscribedWatch {
    watch: Watch,
    subscription: Subscription,
}

impl SubscribedWatch {
    /// Whether the key range is empty.
    pub(super) fn is_empty(&self) -> bool {
        self.watch.is_empty()
    }

    /// Whether the watch has received all events up to this published revision.
    pub(super) fn is_up_to(&mut self, revision: i64) -> bool {
        self.skip_unrelated();
        self.watch.is_up_to(revision)
    }

    /// The next batch of events, without those after `revision`.
    pub(super) fn news_up_to<E: Engine>(&mut self, etcd: &Etcd<E>, revision: i64) -> News {
        self.skip_unrelated();
        let news = etcd.news_up_to(&mut self.watch, revision);
        self.skip_unrelated();
        news
    }

    /// Skips the revisions of other keys, whose compaction would cancel the watch. Wakes it if more remain.
    fn skip_unrelated(&mut self) {
        let Subscription { all, id } = &self.subscription;
        let mut registry = all.registry.lock();
        let revision = all.revision();
        self.watch.skip_to(registry.entries[id].unread_from.unwrap_or(revision + 1));
        registry.set_unread(*id, (!self.watch.is_up_to(revision)).then(|| self.watch.next_revision()));
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::PutRequest;
    use storage::MemEngine;

    use super::*;

    #[test]
    fn a_watch_is_woken_only_by_its_own_keys_and_holds_the_history_only_until_it_has_read_them() {
        let mut etcd = Etcd::open(MemEngine::new(), 0).unwrap();
        let (all, inbox) = (Arc::<Subscriptions>::default(), Arc::<Inbox>::default());
        all.publish(&etcd);
        let ranges = [("b", "d"), ("b", "d"), ("c", ""), ("x", "\0"), ("c", "b")];
        let request = |(key, end): (&'static str, &'static str)| WatchCreateRequest {
            key: key.into(),
            range_end: end.into(),
            ..Default::default()
        };
        let mut watches = Vec::from_iter((0..).zip(ranges).map(|(id, it)| all.watch(&etcd, &request(it), &inbox, id)));
        // With more changes than subscriptions, the search takes the other way.
        let cases: [(_, &[i64]); _] =
            [("a", &[]), ("b", &[0, 1]), ("d", &[]), ("cx", &[0, 1, 2, 3]), ("adadad", &[]), ("aaaaabz", &[0, 1, 3])];
        for (keys, concerned) in cases {
            let first = etcd.revision() + 1;
            for key in keys.bytes() {
                etcd.put(&PutRequest { key: vec![key].into(), ..Default::default() }).unwrap();
            }
            all.publish(&etcd);
            assert_eq!(Vec::from_iter(inbox.take()), concerned, "{keys}");
            assert_eq!(all.oldest_unread(), if concerned.is_empty() { i64::MAX } else { first });
            for (id, watch) in (0..).zip(&mut watches) {
                let News::Events(events) = watch.news_up_to(&etcd, etcd.revision()) else { panic!("compacted") };
                assert_eq!(events.len(), usize::from(concerned.contains(&id)), "{keys}, watch {id}");
            }
            assert_eq!(all.oldest_unread(), i64::MAX);
            inbox.take();
        }
        drop(watches);
        let registry = all.registry.lock();
        assert!(registry.entries.is_empty() && registry.by_keys.iter().next().is_none());
    }
}
