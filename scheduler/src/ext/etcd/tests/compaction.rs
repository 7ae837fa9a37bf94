//! Compaction keeps the recent history, and cancels a watch only if the watch lags too far.

use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, WatchCreateRequest};

use super::*;
use crate::ext::etcd::compaction::MAX_PAST_BYTES;
use crate::ext::etcd::{News, Watch};

fn watch(etcd: &Etcd<MemEngine>, start_revision: i64) -> Watch {
    let RangeRequest { key, range_end, .. } = prefix("k");
    etcd.watch(&WatchCreateRequest { key, range_end, start_revision, prev_kv: true, ..Default::default() })
}

fn compact(etcd: &mut Etcd<MemEngine>) {
    etcd.compact(&CompactionRequest { revision: etcd.revision(), physical: false }).unwrap();
}

/// The revisions of the events that the watch has not read yet, or `None` if it is cancelled.
fn drain(etcd: &Etcd<MemEngine>, watch: &mut Watch) -> Option<Vec<i64>> {
    let mut revisions = Vec::new();
    while !watch.is_up_to(etcd.revision()) {
        let News::Events(events) = etcd.news(watch) else { return None };
        for event in events {
            let kv = event.kv.unwrap();
            assert_eq!(event.prev_kv.is_some(), kv.version != 1, "prev_kv at revision {}", kv.mod_revision);
            revisions.push(kv.mod_revision);
        }
    }
    Some(revisions)
}

#[test]
fn a_running_watch_gets_every_event_that_compactions_overtake() {
    let mut etcd = new();
    etcd.put(&put("k", "")).unwrap();
    let (mut from_now, mut resumed) = (watch(&etcd, 0), watch(&etcd, 2));
    // Large enough that the events come in several batches.
    let value = "v".repeat(300_000);
    for _ in 0..3 {
        (0..3).for_each(|_| drop(etcd.put(&put("k", &value)).unwrap()));
        compact(&mut etcd);
    }
    assert_eq!(drain(&etcd, &mut from_now), Some((3..=11).collect()));
    assert_eq!(drain(&etcd, &mut resumed), Some((2..=11).collect()));
    assert_eq!(drain(&etcd, &mut watch(&etcd, 10)), None, "a new watch cannot start before the compaction");
    let news = etcd.news(&mut watch(&etcd, 11));
    assert!(matches!(news, News::Events(events) if events.len() == 1 && events[0].prev_kv.is_none()), "as in etcd");

    let mut lagging = watch(&etcd, 11);
    etcd.put(&put("k", "")).unwrap();
    compact(&mut etcd);
    etcd.forget_compacted(i64::MAX);
    assert_eq!(drain(&etcd, &mut lagging), None, "memory keeps only what the owner asks for");
}

#[test]
fn automatic_compaction_keeps_the_history_that_fits_and_cancels_only_a_watch_that_lags_further() {
    let (quota, value) = (4 << 20, "v".repeat(1 << 20));
    let mut etcd = new().with_quota(quota);
    let mut lagging = watch(&etcd, 0);
    let mut write = |count| (0..count).for_each(|_| drop(etcd.put(&put("k", &value)).unwrap()));
    write(MAX_PAST_BYTES / value.len() + 14);
    let (newest, readable) = (etcd.revision(), (MAX_PAST_BYTES / value.len()) as i64);
    assert_eq!(drain(&etcd, &mut watch(&etcd, newest - readable + 4)).map(|all| all.len() as i64), Some(readable - 3));
    let News::Compacted(oldest) = etcd.news(&mut watch(&etcd, newest - readable - 2)) else { panic!("it is kept") };
    assert!(drain(&etcd, &mut watch(&etcd, oldest)).is_some(), "even the oldest event has its prev_kv");
    assert_eq!(drain(&etcd, &mut lagging), None);
}

#[test]
fn a_running_watch_gets_the_deletion_of_more_than_the_history_can_hold() {
    let (mut etcd, value, count) = (new(), "v".repeat(1 << 20), (MAX_PAST_BYTES >> 20) + 2);
    (0..count).for_each(|key| drop(etcd.put(&put(&format!("k{key}"), &value)).unwrap()));
    let (mut running, RangeRequest { key, range_end, .. }) = (watch(&etcd, 0), prefix("k"));
    etcd.delete_range(&DeleteRangeRequest { key, range_end, prev_kv: false }).unwrap();
    let deletion = etcd.revision();
    (0..3).for_each(|_| drop(etcd.put(&put("other", "")).unwrap()));
    assert!(etcd.bytes().1 <= MAX_PAST_BYTES);
    assert_eq!(drain(&etcd, &mut running), Some(vec![deletion; count]));
}
