//! S-FEED: who follows the data of a region is told everything that is written to it, in order, with what it has replaced
//! (`raftstore/src/event.rs`).
//!
//! It is followed as a change feed would do it: wait until the store has applied as much as [`What::Followed`] names, read the region once, and take in
//! what is told of later entries. So it is known at any moment what the next write has to replace.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use proto::metapb::Region;
use raftstore::event::{Cause, DataChange, Event, Interest, Subscriber, What};
use storage::{Cf, Modify, Reader};

use super::disk::{SimDisk, pairs};
use crate::show::Show;

type Data = BTreeMap<(Cf, Bytes), Bytes>;

/// A region that is followed.
enum Feed {
    /// The region has to be read when everything up to this index is applied.
    Promised(u64),
    /// It was read at this index, and is this by now.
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
        if !matches!(feed, Feed::Promised(after) if *after <= applied) {
            return;
        }
        let upper = (!region.end_key.is_empty()).then_some(&region.end_key[..]);
        let read = |cf| kv.cursor(cf, Some(&region.start_key), upper).map(pairs).unwrap_or_default().into_iter();
        let data = Cf::DATA.into_iter().flat_map(|cf| read(cf).map(move |(key, value)| ((cf, key), value))).collect();
        *feed = Feed::Reading(applied, data);
    }

    /// Whether all was told so far.
    ///
    /// # Errors
    /// The first write that does not follow from what was told before.
    pub fn check(&self) -> Result<(), String> {
        self.feeds().broken.clone().map_or(Ok(()), Err)
    }
}

/// Takes in a write.
fn take_in(data: &mut Data, change: &DataChange) -> Result<(), String> {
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

impl Subscriber for FeedCheck {
    fn take(&self, event: &Event) {
        let Feeds { regions, broken } = &mut *self.feeds();
        match &event.what {
            What::Followed { interest: Interest::Replaced, after } => {
                regions.insert(event.region_id, Feed::Promised(*after));
            }
            What::Followed { .. } | What::Removed => drop(regions.remove(&event.region_id)),
            What::Changed(change) if matches!(change.cause, Cause::Snapshot(_)) || change.absorbs() => {
                regions.remove(&event.region_id);
            }
            What::Written(changes) => {
                let Some(Feed::Reading(read, data)) = regions.get_mut(&event.region_id) else { return };
                if event.index > *read
                    && let Err(details) = changes.iter().try_for_each(|change| take_in(data, change))
                {
                    broken.get_or_insert(format!("region {} at index {}: {details}", event.region_id, event.index));
                }
            }
            _ => {}
        }
    }
}

/// A listener of a store that is being started.
pub fn listen(router: &raftstore::Router<SimDisk>) -> Arc<FeedCheck> {
    let feeds = Arc::new(FeedCheck::default());
    router.subscribers().add(feeds.clone());
    feeds
}

#[cfg(test)]
mod tests {
    use storage::{Durability, Engine, WriteBatch};

    use super::*;

    fn tell(feeds: &FeedCheck, index: u64, what: What) {
        feeds.take(&Event { region_id: 1, index, term: 6, what });
    }

    fn put(value: &'static str, replaced: Option<&'static str>) -> What {
        let op = Modify::Put { cf: Cf::Raw, key: "k".into(), value: value.into() };
        What::Written(vec![DataChange { op, replaced: replaced.map(Bytes::from) }])
    }

    #[test]
    fn a_write_that_was_not_told_shows_in_the_next_one() {
        let (region, kv) = (Region { id: 1, ..Region::default() }, SimDisk::new(None));
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raw, "k", "first");
        kv.write(batch, Durability::Buffered).unwrap();
        let feeds = FeedCheck::default();
        tell(&feeds, 5, What::Followed { interest: Interest::Replaced, after: 7 });
        feeds.read(&region, 6, &kv);
        tell(&feeds, 7, put("first", None));
        feeds.read(&region, 8, &kv);
        tell(&feeds, 8, put("first", None));
        tell(&feeds, 9, put("second", Some("first")));
        tell(&feeds, 10, put("third", Some("second")));
        assert_eq!(feeds.check(), Ok(()));
        tell(&feeds, 12, put("fifth", Some("fourth")));
        assert!(feeds.check().unwrap_err().contains("at index 12"));
    }
}
