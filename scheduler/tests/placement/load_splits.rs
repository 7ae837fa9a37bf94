//! A hot region is split for as long as that helps.

use std::ops::Range;

use proto::pdpb::TimeInterval;
use scheduler::state::OperatorKind;

use crate::obedient::{Park, region, report};

const KEYS_PER_MINUTE: u64 = 180_000;

/// Runs for half an hour, and returns the number of splits. For each minute, `keys` gives the keys that exist, and
/// those that have the load. As on a store, the right part of a split keeps the id, and at first half of the traffic.
fn splits(keys: impl Fn(u64) -> [Range<u64>; 2]) -> usize {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]).on();
    let common = |a: &Range<u64>, b: &Range<u64>| a.end.min(b.end).saturating_sub(a.start.max(b.start));
    let text = |key: u64| if [0, u64::MAX].contains(&key) { String::new() } else { format!("{key:012}") };
    let mut ranges = Vec::from_iter(std::iter::once(0..u64::MAX));
    for minute in 1..=30 {
        let [all, hot] = keys(minute);
        for (range, heartbeat) in ranges.iter().zip(park.regions.values_mut()) {
            heartbeat.approximate_keys = common(range, &all);
            heartbeat.keys_written = 10 * KEYS_PER_MINUTE * common(range, &hot) / (hot.end - hot.start);
            heartbeat.interval = Some(TimeInterval { start_timestamp: 100, end_timestamp: 160 });
        }
        for _ in 0..6 {
            park.round();
            for split in std::mem::take(&mut park.decisions).iter().filter(|it| it.kind == OperatorKind::Split) {
                let (id, range) = (ranges.len() as u64 + 1, &mut ranges[split.region_id as usize - 1]);
                let left = range.start..range.start.max(all.start) + common(range, &all) / 2;
                range.start = left.end;
                let right = park.regions.get_mut(&split.region_id).unwrap();
                (right.approximate_keys, right.keys_written) = (right.approximate_keys / 2, right.keys_written / 2);
                let mut new = region(id, (&text(left.start), &text(left.end)), &[1, 2, 3]);
                let meta = right.region.as_mut().unwrap();
                meta.region_epoch.as_mut().unwrap().version += 1;
                (meta.start_key, new.region_epoch) = (new.end_key.clone(), meta.region_epoch);
                park.regions.insert(id, report(&new, 10));
                ranges.push(left);
            }
        }
    }
    ranges.len() - 1
}

#[test]
fn ascending_and_descending_keys_are_split_once() {
    let key = |minute: u64| minute * KEYS_PER_MINUTE;
    assert_eq!(splits(|minute| [0..key(minute), key(minute) - 10..key(minute)]), 1);
    assert_eq!(splits(|minute| [key(40 - minute)..key(40), key(40 - minute)..key(40 - minute) + 10]), 1);
}

#[test]
fn a_load_that_can_be_spread_is_split_until_it_is() {
    assert_eq!(splits(|_| [0..1 << 20, 0..1 << 20]), 3);
    // Three splits only narrow it down.
    assert_eq!(splits(|_| [0..1 << 20, 5 << 17..6 << 17]), 6);
}
