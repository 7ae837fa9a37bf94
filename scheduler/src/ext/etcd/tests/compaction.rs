//! Compaction cancels a watch only if the watch lags and has lost events.

use proto::etcdserverpb::{CompactionRequest, WatchCreateRequest};

use super::*;
use crate::ext::etcd::{News, Watch, backlog};

fn watch(etcd: &Etcd<MemEngine>, key: &str, start_revision: i64) -> Watch {
    let request = WatchCreateRequest { key: key.to_owned().into(), start_revision, ..Default::default() };
    etcd.watch(&request)
}

fn compact(etcd: &mut Etcd<MemEngine>) {
    etcd.compact(&CompactionRequest { revision: etcd.revision(), physical: false }).unwrap();
}

/// The revisions of the events that the watch has not read yet, or `None` if it is cancelled.
fn drain(etcd: &Etcd<MemEngine>, watch: &mut Watch) -> Option<Vec<i64>> {
    let mut revisions = Vec::new();
    while !watch.is_up_to(etcd.revision()) {
        let News::Events(events) = etcd.news(watch) else { return None };
        revisions.extend(events.into_iter().map(|event| event.kv.unwrap().mod_revision));
    }
    Some(revisions)
}

#[test]
fn a_running_watch_gets_every_event_that_compactions_overtake() {
    let mut etcd = new();
    etcd.put(&put("busy", "")).unwrap();
    let (mut from_now, mut resumed) = (watch(&etcd, "busy", 0), watch(&etcd, "busy", 2));
    // Large enough that the events come in several batches.
    let value = "v".repeat(300_000);
    for _ in 0..3 {
        (0..3).for_each(|_| drop(etcd.put(&put("busy", &value)).unwrap()));
        compact(&mut etcd);
    }
    assert_eq!(drain(&etcd, &mut from_now), Some((3..=11).collect()));
    assert_eq!(drain(&etcd, &mut resumed), Some((2..=11).collect()));
    assert_eq!(drain(&etcd, &mut watch(&etcd, "busy", 10)), None, "a new watch cannot start before the compaction");
}

#[test]
fn automatic_compaction_cancels_a_watch_that_lags_and_spares_an_idle_one() {
    let mut etcd = new();
    let (mut idle, mut lagging) = (watch(&etcd, "quiet", 0), watch(&etcd, "busy", 0));
    let value = "v".repeat(1 << 20);
    (0..80).for_each(|_| drop(etcd.put(&put("busy", &value)).unwrap()));
    etcd.put(&put("quiet", "")).unwrap();
    assert_eq!(drain(&etcd, &mut lagging), None);
    assert_eq!(drain(&etcd, &mut idle), Some(vec![etcd.revision()]));
}

#[test]
fn a_watch_is_cancelled_once_the_key_of_an_unread_event_is_forgotten() {
    let mut etcd = new();
    let mut lagging = watch(&etcd, "quiet", 0);
    etcd.put(&put("quiet", "")).unwrap();
    let key = "k".repeat(1 << 20);
    for _ in 0..3 * backlog::MAX_BYTES / key.len() {
        etcd.put(&put(&key, "")).unwrap();
        compact(&mut etcd);
    }
    assert_eq!(drain(&etcd, &mut lagging), None);
}
