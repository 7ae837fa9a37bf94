//! Project 1: the standalone store and the raw commands. The concurrency tests are in `src/standalone/race_tests.rs`.

mod support;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use pollster::block_on;
use proto::kvrpcpb::Context;
use storage::kv::{KvStorage, ReadFrom, WriteGuard};
use storage::raw::{Limits, MemoryQuota, RawStore, Scan, value};
use storage::{
    CasOutcome, Cf, CompareAndSwap, Cursor, Durability, Engine, Error, Modify, Reader, RegionReader, Standalone,
};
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
    snapshot_reader_1,
    raw_scan_invalid_1,
    raw_region_1,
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
    write(&store, Cf::Raw, "", stored(""));
    assert_eq!(get(&store, ""), Some(Bytes::new()), "an empty key and an empty value are valid");
}

/// P1-02: an absent key is "not found", not an error.
fn raw_get_not_found_1(engine: &impl Engine) {
    let store = raw_store(engine);
    assert_eq!(get(&store, "k1"), None);
    write(&store, Cf::Raw, "k10", stored("v"));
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
    assert_eq!(scan(&store, "k1", 0), [], "a limit of 0 gives no pairs");
    assert_eq!(scan(&store, "k5", Limits::default().max_scan_limit), pairs(&[("k5", "v5")]), "the maximum is valid");
    let range = Scan { start_key: "k2".into(), end_key: "k4".into(), limit: 10, ..Scan::default() };
    let found = block_on(store.scan(&Context::default(), CF, &range));
    assert_eq!(found, Ok(pairs(&[("k2", "v2"), ("k3", "v3")])), "a scan of [k2, k4)");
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
        assert!(!cursor.valid(), "the snapshot has an extra key {}", cursor.key().escape_ascii());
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
    let range = Scan { start_key: "k3".into(), end_key: "k2".into(), ..last };
    let found = block_on(store.scan(&Context::default(), CF, &range));
    assert_eq!(found, Ok(pairs(&[("k2", "v2")])), "in reverse, start_key is the exclusive upper bound");
}

/// P1-12: a write is a list of changes, and the last one of a key counts.
fn write_batch_1(engine: &impl Engine) {
    let store = raw_store(engine);
    let put = |key: &'static str, value| Modify::Put { cf: Cf::Raw, key: key.into(), value: stored(value) };
    let changes = vec![put("k1", "v1"), put("k2", "v2"), Modify::Delete { cf: Cf::Raw, key: "k1".into() }];
    block_on(store.storage().write(&Context::default(), changes, None)).expect("the write succeeds");
    assert_eq!((read(&store, Cf::Raw, "k1"), read(&store, Cf::Raw, "k2")), (None, Some(stored("v2"))));
    let changes = vec![Modify::DeleteRange { cf: Cf::Raw, start: "k1".into(), end: "k3".into() }];
    block_on(store.storage().write(&Context::default(), changes, None)).expect("the write succeeds");
    assert_eq!(read(&store, Cf::Raw, "k2"), None, "a write must apply a range delete");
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
    let invalid = Err(Error::TransactionalCf { name: "lock".into() });
    assert_eq!(block_on(store.put(&ctx, "lock", "key4".into(), "v".into(), 0)), invalid, "a put");
    assert_eq!(block_on(store.delete(&ctx, "lock", "key4".into())), invalid, "a delete");
    let found = ["key4", "key-5"].map(|key| read(&store, Cf::Raw, key));
    assert_eq!(found, [Some(stored("8 bytes.")), None], "a rejected request must change nothing");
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
    assert_eq!(read(&store, Cf::Raw, "k1"), Some(stored("v1")));
    assert_eq!(swap(Some("v1"), "v2"), (true, Some("v1".into())));
    assert_eq!(read(&store, Cf::Raw, "k1"), Some(stored("v2")));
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
        let taken = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes));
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
    let store = store.with_quota(Arc::new(Quota(AtomicUsize::new(4))));
    let found = block_on(store.scan(&Context::default(), CF, &Scan { limit: 10, key_only: true, ..Scan::default() }));
    assert_eq!(found, Ok(pairs(&[("k1", ""), ("k2", "")])), "a key-only scan is charged for its keys only");
}

fn snapshot_reader_1(engine: &impl Engine) {
    let store = Standalone::new(engine.clone());
    let readers = ["v1", "v2"].map(|value| {
        let put = Modify::Put { cf: Cf::Raw, key: "k1".into(), value: value.into() };
        engine.write([put].into_iter().collect(), Durability::Sync).expect("the write succeeds");
        (value, block_on(store.reader(&Context::default(), ReadFrom::Leader)).expect("a reader"))
    });
    for (value, region) in readers {
        assert_eq!(region.reader.get(Cf::Raw, b"k1"), Ok(Some(value.into())), "a reader opened after writing {value}");
        assert_eq!([region.start_key, region.end_key], ["", ""], "a reader's range must be unbounded");
    }
}

#[test]
fn write_atomic_1() {
    let engine = support::mem_engine();
    let put = |cf| Modify::Put { cf, key: "k1".into(), value: vec![0; 1000].into() };
    engine.faults().set_free_bytes(Some(1500));
    let changes = vec![put(Cf::Raw), put(Cf::Default)];
    let result = block_on(raw_store(&*engine).storage().write(&Context::default(), changes, None));
    assert!(result.is_err(), "the disk has space for one of two changes, but the write gave {result:?}");
    for cf in [Cf::Raw, Cf::Default] {
        assert!(engine.get(cf, b"k1") == Ok(None), "a failed write has applied its change to {cf:?}");
    }
}

#[test]
fn swap_durable_1() {
    let (engine, ctx) = (support::mem_engine(), Context::default());
    let store = raw_store(&*engine);
    let swap = |key: &'static str| block_on(store.compare_and_swap(&ctx, CF, key.into(), "v".into(), None, 0));
    swap("k1").expect("the swap is decided");
    assert_eq!(engine.durable(Cf::Raw, b"k1"), Some(stored("v")), "a swap must survive a power failure");
    engine.faults().set_free_bytes(Some(0));
    swap("k2").expect_err("a swap must fail if its write fails");
}

#[test]
fn raw_engine_errors_1() {
    let (engine, ctx) = (support::mem_engine(), Context::default());
    let store = raw_store(&*engine);
    put(&store, "k1", "v");
    engine.faults().set_free_bytes(Some(0));
    block_on(store.put(&ctx, CF, "k2".into(), "v".into(), 0)).expect_err("a put must fail if its write fails");
    block_on(store.delete(&ctx, CF, "k1".into())).expect_err("a delete must fail if its write fails");
    engine.damage_pairs(Cf::Raw, b"k1", b"k2");
    block_on(store.get(&ctx, CF, b"k1")).expect_err("a get of a corrupted value must fail");
}

fn raw_scan_invalid_1(engine: &impl Engine) {
    let (store, max) = (raw_store(engine), Limits::default().max_scan_limit);
    let scan = |cf, scan| block_on(store.scan(&Context::default(), cf, &scan));
    let first = |limit| Scan { limit, ..Scan::default() };
    assert_eq!(scan("lock", first(1)), Err(Error::TransactionalCf { name: "lock".into() }));
    assert_eq!(scan(CF, first(max + 1)), Err(Error::ScanLimit { limit: max + 1, max }));
    let reversed = Scan { start_key: "b".into(), end_key: "a".into(), ..first(1) };
    assert_eq!(scan(CF, reversed), Err(Error::ReversedRange { lower: "b".into(), upper: "a".into() }));
}

const REGION_ID: u64 = 7;

/// The storage of the region `[k2, k4)`, with a count of the readers that were opened.
#[derive(Clone)]
struct RegionStorage<E: Engine>(Standalone<E>, Arc<AtomicUsize>);

impl<E: Engine> KvStorage for RegionStorage<E> {
    type Reader = E::Snapshot;

    async fn reader(&self, ctx: &Context, from: ReadFrom) -> storage::Result<RegionReader<E::Snapshot>> {
        assert_eq!(ctx.region_id, REGION_ID, "a read must pass its ctx to the storage");
        self.1.fetch_add(1, Ordering::Relaxed);
        Ok(RegionReader { start_key: "k2".into(), end_key: "k4".into(), ..self.0.reader(ctx, from).await? })
    }

    async fn write(&self, ctx: &Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> storage::Result<()> {
        assert_eq!(ctx.region_id, REGION_ID, "a write must pass its ctx to the storage");
        self.0.write(ctx, modifies, guard).await
    }

    async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> storage::Result<CasOutcome> {
        self.0.compare_and_swap(ctx, cas).await
    }

    #[cfg(not(core_only))]
    fn scoped(&self, _scope: storage::kv::Scope) -> Self {
        self.clone()
    }

    #[cfg(not(core_only))]
    fn replica(&self) -> impl storage::ext::Replica<Self::Reader> {
        self.0.replica()
    }
}

fn raw_region_1(engine: &impl Engine) {
    for key in ["k1", "k2", "k3", "k4"] {
        put(&raw_store(engine), key, "v");
    }
    let storage = RegionStorage(Standalone::new(engine.clone()), Arc::default());
    let store = RawStore::new(storage, Limits::default(), Arc::new(|| 1_000));
    let ctx = Context { region_id: REGION_ID, ..Context::default() };
    let scan = |scan| block_on(store.scan(&ctx, CF, &Scan { limit: 10, ..scan })).expect("the scan succeeds");
    let rule = "a scan must stay in its region [k2, k4)";
    assert_eq!(scan(Scan::default()), pairs(&[("k2", "v"), ("k3", "v")]), "{rule}");
    assert_eq!(store.storage().1.load(Ordering::Relaxed), 1, "a scan must use one reader");
    assert_eq!(scan(Scan { reverse: true, ..Scan::default() }), pairs(&[("k3", "v"), ("k2", "v")]), "{rule}");
    assert_eq!(scan(Scan { start_key: "k4".into(), ..Scan::default() }), [], "{rule}");
    block_on(store.get(&ctx, CF, b"k4")).expect_err("a get outside the region must fail");
    assert_eq!(block_on(store.put(&ctx, CF, "k2".into(), "w".into(), 0)), Ok(()));
    assert_eq!(block_on(store.delete(&ctx, CF, "k2".into())), Ok(()));
}
