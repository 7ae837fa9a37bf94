//! Wakes the watches, lock waiters and observers whose keys a revision has changed, and no others.
//!
//! Owner: the node. Invariant: a revision is published before the etcd state is used again, and subscriptions begin
//! under the state's mutex, so none misses a change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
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
    last_id: u64,
}

struct Entry {
    keys: Keys,
    /// No unread change of the keys precedes this revision. `None` if there is none at all.
    unread_from: Option<i64>,
    wake: Arc<Notify>,
}

impl Subscriptions {
    pub(super) fn revision(&self) -> i64 {
        *self.revision.borrow()
    }

    /// Signals every revision, whatever its keys.
    pub(super) fn revisions(&self) -> watch::Receiver<i64> {
        self.revision.subscribe()
    }

    /// Publishes the state's revision, if it is new.
    pub(super) fn publish<E: Engine>(&self, etcd: &Etcd<E>) {
        if etcd.revision() == self.revision() {
            return;
        }
        let changed: BTreeSet<&Bytes> = etcd.last_changed_keys().collect();
        let mut registry = self.registry.lock();
        let first = self.revision.send_replace(etcd.revision()) + 1;
        // A new session may begin several revisions later.
        let has_gap = first != etcd.revision();
        for entry in registry.entries.values_mut() {
            if has_gap || changed.range::<Bytes, _>((entry.keys.0.as_ref(), entry.keys.1.as_ref())).next().is_some() {
                entry.unread_from.get_or_insert(first);
                entry.wake.notify_one();
            }
        }
    }

    /// Notifies `wake` of each change of `keys`.
    pub(super) fn subscribe(self: &Arc<Self>, keys: Keys, wake: &Arc<Notify>) -> Subscription {
        let Registry { entries, last_id } = &mut *self.registry.lock();
        *last_id += 1;
        entries.insert(*last_id, Entry { keys, unread_from: Some(0), wake: wake.clone() });
        Subscription { all: self.clone(), id: *last_id }
    }

    /// Starts a watch that notifies `wake` whenever it may have events.
    pub(super) fn watch<E: Engine>(
        self: &Arc<Self>,
        etcd: &Etcd<E>,
        request: &WatchCreateRequest,
        wake: &Arc<Notify>,
    ) -> SubscribedWatch {
        let watch = etcd.watch(request);
        let mut watch = SubscribedWatch { subscription: self.subscribe(watch.keys().clone(), wake), watch };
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
        self.all.registry.lock().entries.remove(&self.id);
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

    /// The next batch of events.
    pub(super) fn news<E: Engine>(&mut self, etcd: &Etcd<E>) -> News {
        self.news_up_to(etcd, etcd.revision())
    }

    /// The next batch of events, without those after `revision`.
    pub(super) fn news_up_to<E: Engine>(&mut self, etcd: &Etcd<E>, revision: i64) -> News {
        self.skip_unrelated();
        let mut news = etcd.news(&mut self.watch);
        if let News::Events(events) = &mut news {
            self.watch.unread_after(revision, events);
        }
        self.skip_unrelated();
        news
    }

    /// Skips the revisions of other keys, whose compaction would cancel the watch. Wakes it if more remain.
    fn skip_unrelated(&mut self) {
        let Subscription { all, id } = &self.subscription;
        let mut registry = all.registry.lock();
        let entry = registry.entries.get_mut(id).expect("invariant: a subscription has an entry");
        let revision = all.revision();
        self.watch.skip_to(entry.unread_from.unwrap_or(revision + 1));
        if self.watch.is_up_to(revision) {
            entry.unread_from = None;
        } else {
            entry.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::PutRequest;
    use storage::MemEngine;

    use super::*;

    #[test]
    fn a_watch_is_woken_only_by_its_own_keys_or_by_unpublished_revisions() {
        let mut etcd = Etcd::open(MemEngine::new(), 0).unwrap();
        let (all, wake) = (Arc::<Subscriptions>::default(), Arc::<Notify>::default());
        let is_woken = || std::pin::pin!(wake.notified()).enable();
        all.publish(&etcd);
        let request = WatchCreateRequest { key: "b".into(), range_end: "d".into(), ..Default::default() };
        let mut watch = all.watch(&etcd, &request, &wake);
        for (keys, is_concerned) in [("a", false), ("b", true), ("d", false), ("cx", true), ("x", false)] {
            for key in keys.bytes() {
                etcd.put(&PutRequest { key: vec![key].into(), ..Default::default() }).unwrap();
            }
            all.publish(&etcd);
            assert_eq!((is_woken(), watch.is_up_to(etcd.revision())), (is_concerned, !is_concerned), "{keys}");
            assert!(matches!(watch.news(&etcd), News::Events(events) if events.len() == usize::from(is_concerned)));
            is_woken();
        }
        drop(watch);
        assert!(all.registry.lock().entries.is_empty());
    }
}
