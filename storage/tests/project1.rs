//! Project 1: the standalone store and the raw commands, graded tests, each over both engines, and one of what a crash leaves.

#[path = "support/first_look.rs"]
mod first_look;
mod support;

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use first_look::FirstLook;
use pollster::block_on;
use proto::kvrpcpb::Context;
use storage::kv::{AnyStorage, ReadFrom};
use storage::raw::{Limits, MemoryQuota, RawStore, Scan, value};
use storage::{CasOutcome, Cf, Cursor, Engine, Error, Modify, Reader, Standalone};
use support::over_both_engines;

over_both_engines!(
    raw_get_1,
    raw_get_not_found_1,
    raw_put_1,
    raw_get_after_raw_put_1,
    raw_get_after_raw_delete_1,
    raw_delete_1,
    raw_scan_1,
    raw_scan_after_raw_put_1,
    raw_scan_after_raw_delete_1,
    raw_scan_reverse_1,
    iter_with_raw_delete_1,
    write_batch_1,
    raw_ttl_1,
    raw_limits_1,
    raw_compare_and_swap_1,
    raw_scan_key_only_1,
    raw_scan_quota_1,
);

const CF: &str = "default";

fn raw_store<E: Engine>(engine: &E) -> RawStore<Standalone<E>> {
    raw_store_at(engine, Arc::new(AtomicU64::new(1_000)))
}

/// The same, and `clock` says which second it is.
fn raw_store_at<E: Engine>(engine: &E, clock: Arc<AtomicU64>) -> RawStore<Standalone<E>> {
    let clock = Arc::new(move || clock.load(Ordering::Relaxed));
    RawStore::new(Standalone::new(engine.clone()), Limits::default(), clock)
}

/// The stored form of a value that never expires.
fn stored(value: &str) -> Bytes {
    value::encode(value.as_bytes(), value::NEVER)
}

/// Writes through the storage layer, below the raw commands.
fn write<E: Engine>(store: &RawStore<Standalone<E>>, cf: Cf, key: &'static str, value: Bytes) {
    let put = Modify::Put { cf, key: key.into(), value };
    block_on(store.storage().write(&Context::default(), vec![put], None)).expect("the write succeeds");
}

/// Reads through the storage layer, below the raw commands.
fn read<E: Engine>(store: &RawStore<Standalone<E>>, cf: Cf, key: &str) -> Option<Bytes> {
    let region = block_on(store.storage().reader(&Context::default(), ReadFrom::Leader)).expect("a reader");
    region.reader.get(cf, key.as_bytes()).expect("absence is not an error")
}

fn put<E: Engine>(store: &RawStore<Standalone<E>>, key: &'static str, value: &'static str) {
    block_on(store.put(&Context::default(), CF, key.into(), value.into(), 0)).expect("the put succeeds");
}

fn get<E: Engine>(store: &RawStore<Standalone<E>>, key: &str) -> Option<Bytes> {
    block_on(store.get(&Context::default(), CF, key.as_bytes())).expect("the get succeeds")
}

fn delete<E: Engine>(store: &RawStore<Standalone<E>>, key: &'static str) {
    block_on(store.delete(&Context::default(), CF, key.into())).expect("the delete succeeds");
}

fn scan<E: Engine>(store: &RawStore<Standalone<E>>, start: &'static str, limit: usize) -> Vec<(Bytes, Bytes)> {
    let scan = Scan { start_key: start.into(), limit, ..Scan::default() };
    block_on(store.scan(&Context::default(), CF, &scan)).expect("the scan succeeds")
}

fn pairs(expected: &[(&'static str, &'static str)]) -> Vec<(Bytes, Bytes)> {
    expected.iter().map(|(key, value)| (Bytes::from(*key), Bytes::from(*value))).collect()
}

/// P1-01: a value written through the storage layer is returned by the raw get.
fn raw_get_1(engine: &impl Engine) {
    let store = raw_store(engine);
    write(&store, Cf::Raw, "k1", stored("42"));
    assert_eq!(get(&store, "k1").as_deref(), Some(b"42".as_slice()));
}

/// P1-02: an absent key is "not found", not an error.
fn raw_get_not_found_1(engine: &impl Engine) {
    let store = raw_store(engine);
    assert_eq!(get(&store, "k1"), None);
    put(&store, "k10", "a key that only begins like the other");
    assert_eq!(get(&store, "k1"), None);
}

/// P1-03: a raw put shows in a storage reader.
fn raw_put_1(engine: &impl Engine) {
    let store = raw_store(engine);
    put(&store, "k1", "42");
    assert_eq!(read(&store, Cf::Raw, "k1"), Some(stored("42")));
    put(&store, "k1", "43");
    assert_eq!(read(&store, Cf::Raw, "k1"), Some(stored("43")));
}

/// P1-04: one key in two column families: the values stay apart.
fn raw_get_after_raw_put_1(engine: &impl Engine) {
    let store = raw_store(engine);
    put(&store, "k1", "raw value");
    write(&store, Cf::Write, "k1", Bytes::from("commit record"));
    assert_eq!(get(&store, "k1").as_deref(), Some(b"raw value".as_slice()));
    assert_eq!(read(&store, Cf::Write, "k1").as_deref(), Some(b"commit record".as_slice()));
    assert_eq!(read(&store, Cf::Default, "k1"), None);
    let refused = block_on(store.get(&Context::default(), "write", b"k1"));
    assert_eq!(refused, Err(Error::TransactionalCf { name: "write".into() }));
}

/// P1-05: what is deleted is not found.
fn raw_get_after_raw_delete_1(engine: &impl Engine) {
    let store = raw_store(engine);
    put(&store, "k1", "42");
    put(&store, "k2", "43");
    delete(&store, "k1");
    assert_eq!(get(&store, "k1"), None);
    assert_eq!(get(&store, "k2").as_deref(), Some(b"43".as_slice()));
}

/// P1-06: after a delete the storage reader says "no value" without an error; deleting again is fine.
fn raw_delete_1(engine: &impl Engine) {
    let store = raw_store(engine);
    write(&store, Cf::Raw, "k1", stored("42"));
    delete(&store, "k1");
    assert_eq!(read(&store, Cf::Raw, "k1"), None);
    delete(&store, "k1");
    assert_eq!(read(&store, Cf::Raw, "k1"), None);
}

/// P1-07: a scan stops at its limit and is in order.
fn raw_scan_1(engine: &impl Engine) {
    let store = raw_store(engine);
    for (key, value) in [("k5", "v5"), ("k3", "v3"), ("k1", "v1"), ("k4", "v4"), ("k2", "v2")] {
        write(&store, Cf::Raw, key, stored(value));
    }
    assert_eq!(scan(&store, "k1", 3), pairs(&[("k1", "v1"), ("k2", "v2"), ("k3", "v3")]));
}

/// P1-08: a put shows in the next scan, at its place in the order.
fn raw_scan_after_raw_put_1(engine: &impl Engine) {
    let store = raw_store(engine);
    for (key, value) in [("k1", "v1"), ("k2", "v2"), ("k4", "v4"), ("k5", "v5")] {
        write(&store, Cf::Raw, key, stored(value));
    }
    put(&store, "k3", "v3");
    let all = [("k1", "v1"), ("k2", "v2"), ("k3", "v3"), ("k4", "v4"), ("k5", "v5")];
    assert_eq!(scan(&store, "k1", 10), pairs(&all));
}

/// P1-09: a deleted key does not show in the next scan and does not count.
fn raw_scan_after_raw_delete_1(engine: &impl Engine) {
    let store = raw_store(engine);
    for (key, value) in [("k1", "v1"), ("k2", "v2"), ("k3", "v3"), ("k4", "v4")] {
        write(&store, Cf::Raw, key, stored(value));
    }
    delete(&store, "k3");
    assert_eq!(scan(&store, "k1", 3), pairs(&[("k1", "v1"), ("k2", "v2"), ("k4", "v4")]));
}

/// P1-10: a reader is a snapshot: a cursor opened before a delete still sees the key, and so does one opened later on that reader.
fn iter_with_raw_delete_1(engine: &impl Engine) {
    let store = raw_store(engine);
    let keys = ["k1", "k2", "k3", "k4"];
    for key in keys {
        write(&store, Cf::Raw, key, stored("v"));
    }
    let region = block_on(store.storage().reader(&Context::default(), ReadFrom::Leader)).expect("a reader");
    let mut before = region.reader.cursor(Cf::Raw, None, None).expect("a cursor");
    delete(&store, "k3");
    let mut after = region.reader.cursor(Cf::Raw, None, None).expect("a cursor");
    for cursor in [&mut before, &mut after] {
        cursor.seek_to_first();
        for key in keys {
            assert!(cursor.valid(), "the snapshot lost {key}");
            assert_eq!(cursor.key(), key.as_bytes());
            cursor.next();
        }
        assert!(!cursor.valid());
        assert_eq!(cursor.status(), Ok(()));
    }
    assert_eq!(get(&store, "k3"), None);
}

/// P1-11: a reverse scan takes the last pairs first.
fn raw_scan_reverse_1(engine: &impl Engine) {
    let store = raw_store(engine);
    for (key, value) in [("k1", "v1"), ("k2", "v2"), ("k3", "v3")] {
        put(&store, key, value);
    }
    let last = Scan { limit: 2, reverse: true, ..Scan::default() };
    let found = block_on(store.scan(&Context::default(), CF, &last)).expect("the scan succeeds");
    assert_eq!(found, pairs(&[("k3", "v3"), ("k2", "v2")]));
}

/// P1-12: a write is a list of changes, and the last one of a key counts.
fn write_batch_1(engine: &impl Engine) {
    let store = raw_store(engine);
    let put = |key: &'static str, value| Modify::Put { cf: Cf::Raw, key: key.into(), value: stored(value) };
    let changes = vec![put("k1", "v1"), put("k2", "v2"), Modify::Delete { cf: Cf::Raw, key: "k1".into() }];
    block_on(store.storage().write(&Context::default(), changes, None)).expect("the write succeeds");
    assert_eq!((get(&store, "k1"), get(&store, "k2")), (None, Some("v2".into())));
}

/// P1-13: a pair with a time to live is there until its second comes, for every command.
fn raw_ttl_1(engine: &impl Engine) {
    let clock = Arc::new(AtomicU64::new(1_000));
    let store = raw_store_at(engine, clock.clone());
    block_on(store.put(&Context::default(), CF, "k1".into(), "v1".into(), 60)).expect("the put succeeds");
    put(&store, "k2", "v2");
    clock.store(1_059, Ordering::Relaxed);
    assert_eq!((get(&store, "k1"), scan(&store, "", 1)), (Some("v1".into()), pairs(&[("k1", "v1")])));
    clock.store(1_060, Ordering::Relaxed);
    assert_eq!((get(&store, "k1"), scan(&store, "", 1)), (None, pairs(&[("k2", "v2")])));
}

/// P1-14: what is too large is refused, and nothing changes.
fn raw_limits_1(engine: &impl Engine) {
    let limits = Limits { max_key_len: 4, max_value_len: 8, max_scan_limit: 10 };
    let store = RawStore::new(Standalone::new(engine.clone()), limits, Arc::new(|| 1_000));
    let ctx = Context::default();
    let put = |key: &'static str, value: &'static str| block_on(store.put(&ctx, CF, key.into(), value.into(), 0));
    assert_eq!(put("key4", "8 bytes."), Ok(()));
    assert_eq!(put("key4", "9 bytes.."), Err(Error::ValueTooLarge { len: 9, limit: 8 }));
    let too_long = Error::KeyTooLarge { len: 5, limit: 4 };
    assert_eq!(put("key-5", "v"), Err(too_long.clone()));
    assert_eq!(block_on(store.get(&ctx, CF, b"key-5")), Err(too_long.clone()));
    assert_eq!(block_on(store.delete(&ctx, CF, "key-5".into())), Err(too_long));
    let too_many = Scan { limit: 11, ..Scan::default() };
    assert_eq!(block_on(store.scan(&ctx, CF, &too_many)), Err(Error::ScanLimit { limit: 11, max: 10 }));
    assert_eq!(scan(&store, "", 10), pairs(&[("key4", "8 bytes.")]));
}

/// P1-15: a swap succeeds if the value is what the client thinks, and tells what it was.
fn raw_compare_and_swap_1(engine: &impl Engine) {
    let store = raw_store(engine);
    let swap = |previous: Option<&'static str>, value: &'static str| {
        let (ctx, previous) = (Context::default(), previous.map(Bytes::from));
        let outcome = block_on(store.compare_and_swap(&ctx, CF, "k1".into(), value.into(), previous, 0));
        let CasOutcome { succeeded, previous } = outcome.expect("the swap is decided");
        (succeeded, previous)
    };
    assert_eq!(swap(None, "v1"), (true, None));
    assert_eq!(swap(None, "v2"), (false, Some("v1".into())));
    assert_eq!(get(&store, "k1"), Some("v1".into()));
    assert_eq!(swap(Some("v1"), "v2"), (true, Some("v1".into())));
    assert_eq!(get(&store, "k1"), Some("v2".into()));
}

/// P1-16: nobody writes between the look of a swap and its write. A put that comes at this moment is not undone, whichever of the two is first.
#[test]
fn raw_swap_beside_put_1() {
    let ((looked, has_looked), (go_on, may_go_on)) = (mpsc::channel(), mpsc::channel());
    let store = &raw_store(&FirstLook::new(looked, may_go_on));
    thread::scope(|threads| {
        threads.spawn(move || {
            let _or_it_never_will = has_looked.recv_timeout(Duration::from_secs(1));
            put(store, "k1", "put");
            let _or_it_is_over = go_on.send(());
        });
        let ctx = Context::default();
        let swap = store.compare_and_swap(&ctx, CF, "k1".into(), "swapped".into(), None, 0);
        assert!(block_on(swap).expect("the swap is decided").succeeded);
    });
    assert_eq!(get(store, "k1"), Some("put".into()), "the swap has undone a put that was acknowledged");
}

/// P1-17: the power fails right after the answer. Only the engine in memory can show that.
#[test]
fn raw_put_durable_1() {
    let engine = support::mem_engine();
    put(&raw_store(&*engine), "k1", "v1");
    let found = engine.crash_image(0);
    assert_eq!(get(&raw_store(&found), "k1"), Some("v1".into()));
}

/// P1-18: a pair in the middle cannot be read. That is no shorter answer. Only the engine in memory can be damaged so exactly.
#[test]
fn raw_scan_damaged_1() {
    let engine = support::mem_engine();
    let store = raw_store(&*engine);
    for key in ["k1", "k2", "k3"] {
        put(&store, key, "v");
    }
    assert_eq!(engine.damage_pairs(Cf::Raw, b"k2", b"k3"), 1);
    let all = Scan { limit: 10, ..Scan::default() };
    let answer = block_on(store.scan(&Context::default(), CF, &all));
    assert!(matches!(answer, Err(Error::Corrupted { .. })), "{answer:?}");
    assert_eq!(scan(&store, "k3", 10), pairs(&[("k3", "v")]));
}

/// A key-only scan returns the keys with empty values.
fn raw_scan_key_only_1(engine: &impl Engine) {
    let store = raw_store(engine);
    put(&store, "k1", "v1");
    let keys = Scan { limit: 10, key_only: true, ..Scan::default() };
    let found = block_on(store.scan(&Context::default(), CF, &keys)).expect("the scan succeeds");
    assert_eq!(found, pairs(&[("k1", "")]), "with key_only, a scan must return empty values");
}

/// The bytes that a response may still take.
struct Quota(AtomicUsize);

impl MemoryQuota for Quota {
    fn take(&self, bytes: usize) -> storage::Result<()> {
        let taken = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes));
        taken.map(drop).map_err(|limit| Error::ValueTooLarge { len: bytes, limit })
    }
}

/// A scan charges its keys and values to the response's memory quota.
fn raw_scan_quota_1(engine: &impl Engine) {
    let store = raw_store(engine);
    put(&store, "k1", "value");
    put(&store, "k2", "value");
    let scan_with = |bytes| {
        let store = store.with_quota(Arc::new(Quota(AtomicUsize::new(bytes))));
        block_on(store.scan(&Context::default(), CF, &Scan { limit: 10, ..Scan::default() }))
    };
    let (fitting, exceeding) = (scan_with(14), scan_with(13));
    assert!(fitting.is_ok(), "14 bytes of keys and values fit a quota of 14 bytes, but the scan gave {fitting:?}");
    assert!(
        exceeding.is_err(),
        "14 bytes of keys and values exceed a quota of 13 bytes, but the scan gave {exceeding:?}"
    );
}
