//! S-STREAM: a region's events are ordered, as `raftstore::event` guarantees to its subscribers.
//!
//! The index never decreases. A change starts from the region that the previous change left. A leader steps down before
//! it leads again, in a later term. Removal ends the stream.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use proto::metapb::Region;
use raftstore::event::{EventKind, EventSubscriber, RegionEvent};

use crate::show::Show;

/// What was told of a region so far.
#[derive(Default)]
struct Stream {
    index: u64,
    region: Option<Arc<Region>>,
    leads: bool,
    /// The last term in which this peer led.
    term: u64,
}

impl Stream {
    fn on_event(&mut self, event: &RegionEvent) -> Result<(), String> {
        let removed_by_others = event.kind == EventKind::Removed && event.index == 0;
        if event.index < self.index && !removed_by_others {
            return Err(format!("index {} comes after index {}", event.index, self.index));
        }
        self.index = event.index;
        match &event.kind {
            EventKind::Changed(change) => {
                if self.region.as_ref().is_some_and(|region| *region != change.before) {
                    let (start, left) = (change.before.show(), self.region.as_deref().show());
                    return Err(format!("the change starts from {start}, but the change before it resulted in {left}"));
                }
                self.region = Some(change.after.clone());
            }
            EventKind::BecameLeader if self.leads || event.term <= self.term => {
                return Err(format!(
                    "the peer becomes leader in term {}, but has led term {} and {}",
                    event.term,
                    self.term,
                    if self.leads { "has not stepped down" } else { "needs a later term" }
                ));
            }
            EventKind::BecameLeader => (self.leads, self.term) = (true, event.term),
            EventKind::SteppedDown if !self.leads => return Err("the peer steps down, but was not leader".to_owned()),
            EventKind::SteppedDown => self.leads = false,
            _ => {}
        }
        Ok(())
    }
}

#[derive(Default)]
struct Streams {
    streams: BTreeMap<u64, Stream>,
    broken: Option<String>,
}

/// Listens to a store for as long as it runs.
#[derive(Default)]
pub struct StreamCheck(Mutex<Streams>);

impl StreamCheck {
    /// Whether all was in order so far.
    ///
    /// # Errors
    /// The first event that was not.
    pub fn check(&self) -> Result<(), String> {
        let seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seen.broken.clone().map_or(Ok(()), Err)
    }
}

impl EventSubscriber for StreamCheck {
    fn on_event(&self, event: &RegionEvent) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let checked = seen.streams.entry(event.region_id).or_default().on_event(event);
        if let Err(details) = checked {
            let (region, index, term) = (event.region_id, event.index, event.term);
            seen.broken.get_or_insert(format!("event of region {region} at index {index}, term {term}: {details}"));
        }
        if event.kind == EventKind::Removed {
            seen.streams.remove(&event.region_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use raftstore::event::{ChangeCause, RegionChange};
    use raftstore::snapshot::SnapshotId;

    use super::*;

    fn verdict(events: &[(u64, u64, EventKind)]) -> Result<(), String> {
        let check = StreamCheck::default();
        let event = |(index, term, kind): &(u64, u64, EventKind)| RegionEvent::new(1, *index, *term, kind.clone());
        events.iter().map(event).for_each(|event| check.on_event(&event));
        check.check()
    }

    fn change(before: u64, after: u64) -> EventKind {
        let region = |id: u64| Arc::new(Region { id, ..Region::default() });
        let cause = ChangeCause::Snapshot(SnapshotId { region_id: 1, term: 5, index: 9 });
        EventKind::Changed(RegionChange::new(cause, region(before), region(after)))
    }

    #[test]
    fn a_stream_out_of_order_is_noticed() {
        let good = [
            (5, 6, EventKind::BecameLeader),
            (9, 6, change(1, 2)),
            (9, 7, EventKind::SteppedDown),
            (10, 6, change(2, 3)),
        ];
        assert_eq!(verdict(&good), Ok(()));
        assert_eq!(verdict(&[&good[..], &[(12, 7, EventKind::Removed), (3, 5, change(7, 8))]].concat()), Ok(()));
        assert!(verdict(&[(9, 6, change(1, 2)), (8, 6, change(2, 3))]).unwrap_err().contains("comes after"));
        assert!(verdict(&[(9, 6, change(1, 2)), (10, 6, change(1, 3))]).unwrap_err().contains("before"));
        assert!(
            verdict(&[(5, 6, EventKind::BecameLeader), (5, 7, EventKind::BecameLeader)])
                .unwrap_err()
                .contains("has led")
        );
        assert!(
            verdict(&[
                (5, 6, EventKind::BecameLeader),
                (5, 6, EventKind::SteppedDown),
                (6, 6, EventKind::BecameLeader)
            ])
            .is_err()
        );
        assert!(verdict(&[(5, 6, EventKind::SteppedDown)]).is_err());
    }
}
