//! S-FEED: a subscriber to a region's data receives every write, in order, with the value that it replaced.
//!
//! The checker works like a change feed. It waits until the store has applied the index in [`EventKind::Followed`],
//! reads the region once, and applies the events of later entries. So it knows what the next write must replace.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use proto::metapb::Region;
use raftstore::event::{ChangeCause, DataChange, EventKind, EventSubscriber, Interest, RegionEvent};
use raftstore::ext::ExtensionCause::CommitMerge;
use storage::{Cf, Modify, Reader};

use crate::show::Show;
use crate::sim::Simulation;
use crate::sim::disk::{SimDisk, pairs};

type Data = BTreeMap<(Cf, Bytes), Bytes>;

/// A region that is followed.
enum Feed {
    /// The region has to be read when everything up to this index is applied.
    Waiting(u64),
    /// The index at which it was read, and its data after all later events.
    Reading(u64, Data),
}

#[derive(Default)]
struct Feeds {
    regions: BTreeMap<u64, Feed>,
    broken: Option<String>,
}

/// Follows regions of a store for as long as it runs.
#[derive(Default)]
pub struct FeedCheck(Mutex<Feeds>);

impl FeedCheck {
    fn feeds(&self) -> MutexGuard<'_, Feeds> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Everything up to `applied` is in the data of a region: reads it, if that is due.
    pub fn read(&self, region: &Region, applied: u64, kv: &SimDisk) {
        let mut feeds = self.feeds();
        let Some(feed) = feeds.regions.get_mut(&region.id) else { return };
        if !matches!(feed, Feed::Waiting(after) if *after <= applied) {
            return;
        }
        let upper = (!region.end_key.is_empty()).then_some(&region.end_key[..]);
        let read = |cf| kv.cursor(cf, Some(&region.start_key), upper).map(pairs).unwrap_or_default().into_iter();
        let data = Cf::DATA.into_iter().flat_map(|cf| read(cf).map(move |(key, value)| ((cf, key), value))).collect();
        *feed = Feed::Reading(applied, data);
    }

    /// Checks the events so far.
    ///
    /// # Errors
    /// The first write that contradicts earlier events.
    pub fn check(&self) -> Result<(), String> {
        self.feeds().broken.clone().map_or(Ok(()), Err)
    }
}

/// Applies a write, and checks the value that it replaces.
fn apply(data: &mut Data, change: &DataChange) -> Result<(), String> {
    let (place, value) = match &change.op {
        Modify::Put { cf, key, value } => ((*cf, key.clone()), Some(value.clone())),
        Modify::Delete { cf, key } => ((*cf, key.clone()), None),
        Modify::DeleteRange { cf, start, end } => {
            data.retain(|(of, key), _| of != cf || key < start || (!end.is_empty() && key >= end));
            return Ok(());
        }
    };
    if data.get(&place) != change.replaced.as_ref() {
        return Err(format!(
            "the event for key {} in CF {} says that the write replaced {}, but earlier events left {}",
            place.1.show(),
            place.0.name(),
            change.replaced.show(),
            data.get(&place).show()
        ));
    }
    match value {
        Some(value) => data.insert(place, value),
        None => data.remove(&place),
    };
    Ok(())
}

impl EventSubscriber for FeedCheck {
    fn on_event(&self, event: &RegionEvent) {
        let Feeds { regions, broken } = &mut *self.feeds();
        match &event.kind {
            EventKind::Followed { interest: Interest::Replaced, after } => {
                regions.insert(event.region_id, Feed::Waiting(*after));
            }
            EventKind::Followed { .. } | EventKind::Removed => drop(regions.remove(&event.region_id)),
            EventKind::Changed(change)
                if matches!(change.cause, ChangeCause::Snapshot(_) | ChangeCause::Extension(CommitMerge)) =>
            {
                regions.remove(&event.region_id);
            }
            EventKind::Written(changes) => {
                let Some(Feed::Reading(read, data)) = regions.get_mut(&event.region_id) else { return };
                if event.index > *read
                    && let Err(details) = changes.iter().try_for_each(|change| apply(data, change))
                {
                    broken.get_or_insert(format!("region {} at index {}: {details}", event.region_id, event.index));
                }
            }
            _ => {}
        }
    }
}

impl Simulation {
    /// Subscribes a new checker to a store that has started.
    pub(crate) fn start_feed_check(&mut self, store: u64) {
        let Some(store) = self.stores.get_mut(&store) else { return };
        let Some(running) = &store.running else { return };
        store.ext.feeds = Arc::default();
        running.parts.router.subscribers().subscribe(store.ext.feeds.clone());
    }

    /// In half of the seeds, the checker follows most regions that the administrator works on.
    pub(crate) fn maybe_follow(&mut self, store: u64, region: u64) {
        let Some(running) = self.stores.get(&store).and_then(|store| store.running.as_ref()) else { return };
        if self.ext.following.as_mut().is_some_and(|rng| rng.chance(700)) {
            // The store may no longer have the region.
            let _ = running.parts.router.follow(region, Interest::Replaced);
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::{Durability, Engine, WriteBatch};

    use super::*;

    fn emit(feeds: &FeedCheck, index: u64, kind: EventKind) {
        feeds.on_event(&RegionEvent::new(1, index, 6, kind));
    }

    fn put(value: &'static str, replaced: Option<&'static str>) -> EventKind {
        let op = Modify::Put { cf: Cf::Raw, key: "k".into(), value: value.into() };
        EventKind::Written(vec![DataChange { op, replaced: replaced.map(Bytes::from) }])
    }

    #[test]
    fn a_write_that_was_not_told_shows_in_the_next_one() {
        let (region, kv) = (Region { id: 1, ..Region::default() }, SimDisk::new(None));
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raw, "k", "first");
        kv.write(batch, Durability::Buffered).unwrap();
        let feeds = FeedCheck::default();
        emit(&feeds, 5, EventKind::Followed { interest: Interest::Replaced, after: 7 });
        feeds.read(&region, 6, &kv);
        emit(&feeds, 7, put("first", None));
        feeds.read(&region, 8, &kv);
        emit(&feeds, 8, put("first", None));
        emit(&feeds, 9, put("second", Some("first")));
        emit(&feeds, 10, put("third", Some("second")));
        assert_eq!(feeds.check(), Ok(()));
        emit(&feeds, 12, put("fifth", Some("fourth")));
        assert!(feeds.check().unwrap_err().contains("at index 12"));
    }
}
