//! Expired raw keys are deleted on all replicas, and keys that were written after the scan are not.

use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use raftstore::{
    Config, RaftStorage, Refusal, Write,
    ext::expiry::{Expirer, deletion},
    records::applied_index,
};
use storage::{Cf, CompareAndSwap, Cursor, MemEngine, Modify, Reader, raw::value};

use crate::{common::Cluster, split::with_config};

type TestExpirer = Expirer<MemEngine, RaftStorage<MemEngine>>;

fn start() -> (Cluster, u64) {
    with_config(Config { hibernate_ticks: 20, log_gc_ticks: 5, split_check_ticks: 5, ..Config::default() })
}

fn expirer(cluster: &mut Cluster, store: u64) -> TestExpirer {
    let router = cluster.store(store).parts.as_ref().unwrap().router.clone();
    // A few keys fill a write, so that a sweep takes several steps.
    Expirer::new(router.clone(), RaftStorage::new(router), 200)
}

fn expiring(key: &str, expiry: u64) -> Modify {
    Modify::Put { cf: Cf::Raw, key: key.to_owned().into(), value: value::encode(b"v", expiry) }
}

fn write(cluster: &mut Cluster, leader: u64, changes: Vec<Modify>) {
    let written = cluster.write(cluster.header(leader), changes);
    cluster.settle();
    written.given().unwrap();
}

/// Runs the sweeps that are due, and returns the bytes that they scanned.
fn round(cluster: &mut Cluster, expirer: &mut TestExpirer, now: u64) -> usize {
    let (mut sweeps, mut bytes) = (expirer.due(now), 0);
    while let Some(sweep) = sweeps.pop() {
        let mut step = Box::pin(expirer.step(sweep));
        let progress = (0..10).find_map(|_| {
            cluster.settle();
            match step.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(progress) => Some(progress.unwrap()),
                Poll::Pending => None,
            }
        });
        let progress = progress.expect("the step ends");
        bytes += progress.bytes;
        sweeps.extend(progress.rest);
    }
    bytes
}

#[track_caller]
fn assert_keys(cluster: &mut Cluster, expected: &[&str]) {
    cluster.tick(3);
    for store in &cluster.stores {
        let (mut cursor, mut keys) = (store.engines.kv.cursor(Cf::Raw, None, None).unwrap(), Vec::new());
        cursor.seek_to_first();
        while cursor.valid() {
            keys.push(String::from_utf8(cursor.key().to_vec()).unwrap());
            cursor.next();
        }
        assert_eq!(keys, expected);
    }
}

fn applied(cluster: &mut Cluster, store: u64) -> u64 {
    let region_id = cluster.regions[0].id;
    applied_index(&cluster.store(store).engines.kv, region_id).unwrap()
}

#[test]
fn keys_are_deleted_when_they_expire_and_regions_are_scanned_only_then() {
    let (mut cluster, leader) = start();
    let mut expirer = expirer(&mut cluster, leader);
    write(&mut cluster, leader, vec![expiring("kept", value::NEVER)]);
    cluster.tick(200);
    assert!(round(&mut cluster, &mut expirer, 10) > 0);
    cluster.tick(1);
    let statuses = cluster.store(leader).parts.as_ref().unwrap().router.statuses();
    assert!(statuses.iter().all(|status| status.asleep), "a scan that finds nothing wakes no region");

    write(&mut cluster, leader, vec![expiring("kept", value::NEVER)]);
    assert_eq!(round(&mut cluster, &mut expirer, 20), 0);
    write(&mut cluster, leader, (0..20).map(|i| expiring(&format!("a{i}"), 50)).chain([expiring("b", 90)]).collect());
    assert_eq!(round(&mut cluster, &mut expirer, 49), 0);
    round(&mut cluster, &mut expirer, 50);
    assert_keys(&mut cluster, &["b", "kept"]);
    round(&mut cluster, &mut expirer, 51);
    assert_eq!(round(&mut cluster, &mut expirer, 89), 0);
    round(&mut cluster, &mut expirer, 90);
    assert_keys(&mut cluster, &["kept"]);
}

#[test]
fn a_new_leader_deletes_keys_that_were_written_before_it_led() {
    let (mut cluster, old) = start();
    write(&mut cluster, old, vec![expiring("a", 50)]);
    let mut expirers = [1, 2, 3].map(|store| expirer(&mut cluster, store));
    expirers.iter_mut().for_each(|expirer| drop(expirer.due(10)));
    cluster.isolated.insert(old);
    let new = cluster.elect(Some(old));
    cluster.isolated.clear();
    cluster.tick(5);
    round(&mut cluster, &mut expirers[new as usize - 1], 50);
    assert_keys(&mut cluster, &[]);
}

#[test]
fn a_key_that_is_written_after_the_scan_is_not_deleted() {
    let (mut cluster, leader) = start();
    let keys = ["applied", "expired", "queued", "swapped", "unapplied"];
    write(&mut cluster, leader, keys.iter().map(|key| expiring(key, 50)).collect());
    let (scanned, header) = (applied(&mut cluster, leader), cluster.header(leader));

    write(&mut cluster, leader, vec![expiring("applied", 99)]);
    cluster.lazy.insert(leader);
    cluster.write(header.clone(), vec![expiring("unapplied", 99)]);
    let value = value::encode(b"v", 99);
    let swap = CompareAndSwap { cf: Cf::Raw, key: "swapped".into(), value, previous: None, now: 60 };
    cluster.propose(header.clone(), Write::CompareAndSwap(swap));
    cluster.settle();
    cluster.write(header.clone(), vec![expiring("queued", 99)]);
    let deleted = cluster.write(header, deletion(scanned, keys.map(Bytes::from).to_vec()));
    cluster.lazy.clear();
    cluster.settle();
    deleted.given().unwrap();
    assert_keys(&mut cluster, &["applied", "queued", "swapped", "unapplied"]);
}

#[test]
fn nothing_is_deleted_if_the_log_since_the_scan_is_compacted() {
    let (mut cluster, leader) = start();
    write(&mut cluster, leader, vec![expiring("a", 50)]);
    let scanned = applied(&mut cluster, leader);
    (0..10).for_each(|_| write(&mut cluster, leader, vec![expiring("a", 99)]));
    cluster.tick(100);
    let deleted = cluster.write(cluster.header(leader), deletion(scanned, vec!["a".into()]));
    cluster.settle();
    assert!(matches!(deleted.error(), Refusal::ServerIsBusy { .. }));
    assert_keys(&mut cluster, &["a"]);
}

#[test]
fn early_compactions_wait_for_a_sweep() {
    let (mut cluster, leader) = with_config(Config { log_gc_ticks: 10_000, ..Config::default() });
    let router = cluster.store(leader).parts.as_ref().unwrap().router.clone();
    router.compact_logs_early(1);
    write(&mut cluster, leader, vec![expiring("a", 50)]);
    let (mut expirer, scanned) = (expirer(&mut cluster, leader), applied(&mut cluster, leader));
    let sweep = expirer.due(50).remove(0);
    let mut step = Box::pin(expirer.step(sweep));
    let mut poll = || step.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert!(poll().is_pending());
    cluster.settle();

    // The sweep has its snapshot, and is slow to scan it.
    (0..10).for_each(|_| write(&mut cluster, leader, vec![expiring("b", 99)]));
    cluster.tick(3);
    assert!(poll().is_pending());
    cluster.settle();
    assert!(poll().is_ready());
    assert_keys(&mut cluster, &["b"]);
    assert!(router.statuses()[0].truncated > scanned);
}
