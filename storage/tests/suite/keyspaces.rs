//! API V2 on a store: what requests of each API version find and change in each kind of region.

use std::sync::Arc;

use bytes::Bytes;
use pollster::block_on;
use proto::EpochVersion;
use proto::errorpb;
use proto::keyspace::Mode;
use proto::kvrpcpb::*;
use proto::metapb::{Region, RegionEpoch};
use storage::codec::encode_bytes;
use storage::ext::in_memory_locks::InMemoryLocks;
use storage::ext::keyspace::{self, RawKeys};
use storage::ext::{Replica, SharedState};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::raw::{Checksum, Limits, RawStore, Scan, Unlimited};
use storage::txn::TxnStore;
use storage::txn::command::AnyCommand;
use storage::{
    CasOutcome, Cf, CompareAndSwap, Cursor, Error, MemEngine, Modify, Reader, RegionReader, Result, Standalone,
};

const ID: u32 = 7;
/// The regions: the raw range of the keyspace in two parts, split at "m"; its transactional range; and the
/// transactional range of the next id, which is no keyspace.
const LOW: u64 = 1;
const HIGH: u64 = 2;
const TXN: u64 = 3;
const FREE: u64 = 4;

fn raw_key(key: &str) -> Bytes {
    [&Mode::Raw.prefix(ID), key.as_bytes()].concat().into()
}

fn txn_key(key: &str) -> Bytes {
    [&Mode::Txn.prefix(ID), key.as_bytes()].concat().into()
}

fn region(id: u64) -> Region {
    let (raw, middle) = (Mode::Raw.bounds(ID), Bytes::from(encode_bytes(&raw_key("m"))));
    let (start_key, end_key) = match id {
        LOW => (raw.0, middle),
        HIGH => (middle, raw.1),
        TXN => Mode::Txn.bounds(ID),
        _ => Mode::Txn.bounds(ID + 1),
    };
    let version = if id == FREE { 5 } else { EpochVersion::new(5).with_keyspace(ID).get() };
    Region { id, start_key, end_key, region_epoch: Some(RegionEpoch { conf_ver: 1, version }), ..Default::default() }
}

fn v1(region_id: u64) -> Context {
    Context { region_id, region_epoch: region(region_id).region_epoch, ..Default::default() }
}

fn v2(region_id: u64) -> Context {
    Context { api_version: ApiVersion::V2 as i32, ..v1(region_id) }
}

fn with_version(ctx: Context, version: u64) -> Context {
    Context { region_epoch: Some(RegionEpoch { conf_ver: 1, version }), ..ctx }
}

/// Checks epochs and keys as a replicated storage does.
#[derive(Clone)]
struct Regions(Standalone<MemEngine>, InMemoryLocks);

impl KvStorage for Regions {
    type Reader = <Standalone<MemEngine> as KvStorage>::Reader;

    async fn reader(&self, ctx: &Context, _from: ReadFrom) -> Result<RegionReader<Self::Reader>> {
        Ok(self.replica().local_reader(ctx)?.unwrap())
    }

    async fn write(&self, ctx: &Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        let region = self.reader(ctx, ReadFrom::Leader).await?;
        modifies.iter().try_for_each(|modify| region.check_key(ctx, modify.key()))?;
        self.0.write(ctx, modifies, guard).await
    }

    async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.reader(ctx, ReadFrom::Leader).await?.check_key(ctx, &cas.key)?;
        self.0.compare_and_swap(ctx, cas).await
    }

    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        self
    }
}

type Snapshot = <MemEngine as storage::Engine>::Snapshot;

impl Replica<Snapshot> for &Regions {
    fn shared_state(&self) -> SharedState {
        SharedState::new(self.1.clone(), Default::default(), Default::default())
    }

    fn local_reader(&self, ctx: &Context) -> Result<Option<RegionReader<Snapshot>>> {
        let Region { start_key, end_key, region_epoch, .. } = region(ctx.region_id);
        if ctx.region_epoch != region_epoch {
            let epoch_not_match = Some(errorpb::EpochNotMatch { current_regions: vec![region(TXN), region(FREE)] });
            let error = errorpb::Error { message: "region 4 is ...".into(), epoch_not_match, ..Default::default() };
            return Err(Error::Region(Box::new(error)));
        }
        let reader = storage::Engine::snapshot(self.0.engine());
        Ok(Some(RegionReader { reader, start_key, end_key, term: 1 }))
    }

    async fn set_flashback(&self, ctx: &Context, _flashback: Option<u64>) -> Result<()> {
        let closed = Modify::Put { cf: Cf::Raft, key: "closed".into(), value: Bytes::new() };
        self.0.write(ctx, vec![closed], None).await
    }

    fn on_corruption(&self, _region_id: u64, _peer: proto::metapb::Peer, error: Error) -> Error {
        error
    }
}

struct Store {
    engine: MemEngine,
    raw: RawStore<RawKeys<Regions>>,
    txn: TxnStore<Regions>,
}

impl Store {
    fn new() -> Self {
        let (engine, locks) = (MemEngine::new(), InMemoryLocks::new(1 << 20));
        locks.lead(TXN, 1, EpochVersion::new(5).with_keyspace(ID).get());
        let regions = Regions(Standalone::new(engine.clone()), locks);
        let limits = Limits { max_key_len: 32, ..Limits::default() };
        let raw = RawStore::new(RawKeys::new(regions.clone()), limits.clone(), Arc::new(|| 1000));
        Self { engine, raw, txn: TxnStore::new(regions, limits) }
    }

    fn put(&self, ctx: &Context, key: Bytes) -> Result<()> {
        block_on(self.raw.put(ctx, "", key, "v".into(), 0))
    }

    fn scan(&self, ctx: &Context, start_key: Bytes, end_key: Bytes, reverse: bool) -> Vec<Bytes> {
        let scan = Scan { start_key, end_key, limit: 100, key_only: false, reverse };
        block_on(self.raw.scan(ctx, "", &scan)).unwrap().into_iter().map(|(key, _)| key).collect()
    }

    fn run<C: AnyCommand>(&self, ctx: &Context, command: C) -> C::Response {
        block_on(keyspace::run(&self.txn, ctx, command, &Unlimited))
    }

    /// Commits "a" at timestamp 11, and leaves "b" locked since 20.
    fn with_transactions(self) -> Self {
        assert_eq!(self.run(&v2(TXN), prewrite(txn_key("a"), 10)), PrewriteResponse::default());
        let keys = vec![txn_key("a")];
        let commit = CommitRequest { keys, start_version: 10, commit_version: 11, ..Default::default() };
        assert_eq!(self.run(&v2(TXN), commit).error, None);
        assert_eq!(self.run(&v2(TXN), prewrite(txn_key("b"), 20)), PrewriteResponse::default());
        self
    }

    fn stored(&self) -> Vec<(Cf, Vec<u8>, Vec<u8>)> {
        let mut pairs = Vec::new();
        for cf in Cf::ALL {
            let mut cursor = self.engine.cursor(cf, None, None).unwrap();
            cursor.seek_to_first();
            while cursor.valid() {
                pairs.push((cf, cursor.key().to_vec(), cursor.value().to_vec()));
                cursor.next();
            }
        }
        pairs
    }
}

fn prewrite(key: Bytes, start_version: u64) -> PrewriteRequest {
    let mutations = vec![Mutation { key: key.clone(), value: "v".into(), ..Default::default() }];
    PrewriteRequest { mutations, primary_lock: key, start_version, ..Default::default() }
}

#[track_caller]
fn assert_rejected<T: std::fmt::Debug>(result: Result<T>, words: &str) {
    let error = result.unwrap_err();
    assert!(!error.is_retryable() && error.to_string().contains(words), "{error}");
}

#[track_caller]
fn assert_aborted(errors: impl IntoIterator<Item = KeyError>, words: &str) {
    let error = errors.into_iter().next().expect("the command is rejected");
    assert!(error.abort.contains(words), "{error:?}");
}

#[test]
fn raw_keys_are_stored_encoded_and_scanned_in_both_directions() {
    let store = Store::new();
    let low = ["", "a", "abcd", "abcd\0", "abcde", "l\u{7f}"].map(raw_key);
    low.iter().for_each(|key| store.put(&v2(LOW), key.clone()).unwrap());
    store.put(&v2(HIGH), raw_key("m")).unwrap();
    assert_eq!(store.stored()[1].1, encode_bytes(&raw_key("a")));
    assert_eq!(block_on(store.raw.get(&v2(LOW), "", &low[3])).unwrap().unwrap(), "v");
    assert_eq!(block_on(store.raw.batch_get(&v2(LOW), "", &low[1..3])).unwrap()[1].0, low[2]);

    let end = Bytes::copy_from_slice(&Mode::Raw.prefix(ID + 1));
    assert_eq!(store.scan(&v2(LOW), raw_key(""), end.clone(), false), low);
    assert_eq!(store.scan(&v2(LOW), low[2].clone(), low[4].clone(), false), low[2..4]);
    assert_eq!(store.scan(&v2(LOW), low[4].clone(), low[2].clone(), true), [low[3].clone(), low[2].clone()]);
    assert_eq!(store.scan(&v2(HIGH), end, raw_key(""), true), [raw_key("m")]);

    let misrouted = block_on(store.raw.get(&v2(LOW), "", &raw_key("m"))).unwrap_err();
    assert!(matches!(misrouted, Error::Region(error) if error.key_not_in_region.is_some()));
    block_on(store.raw.delete_range(&v2(LOW), "", low[1].clone(), low[4].clone())).unwrap();
    block_on(store.raw.delete(&v2(LOW), "", low[5].clone())).unwrap();
    assert_eq!(store.scan(&v2(LOW), Bytes::new(), Bytes::new(), false), [low[0].clone(), low[4].clone()]);
}

#[test]
fn limits_ttls_swaps_and_checksums_see_the_key_as_it_was_sent() {
    let (store, ctx, key) = (Store::new(), v2(LOW), raw_key(&"k".repeat(28)));
    assert_rejected(store.put(&ctx, raw_key(&"k".repeat(29))), "33 bytes");
    let swap = |previous| block_on(store.raw.compare_and_swap(&ctx, "", key.clone(), "v".into(), previous, 60));
    assert!(swap(None).unwrap().succeeded && !swap(None).unwrap().succeeded);
    assert_eq!(block_on(store.raw.get_key_ttl(&ctx, "", &key)), Ok(Some(60)));
    let mut expected = Checksum::default();
    expected.add(&key, b"v");
    assert_eq!(block_on(store.raw.checksum(&ctx, "", &[(raw_key(""), Bytes::new())])), Ok(expected));
}

#[test]
fn raw_v1_neither_sees_nor_changes_a_keyspace() {
    let (store, ctx) = (Store::new(), v1(LOW));
    store.put(&v2(LOW), raw_key("a")).unwrap();
    let (before, stored) = (store.stored(), Bytes::from(encode_bytes(&raw_key("a"))));
    assert_eq!(block_on(store.raw.get(&ctx, "", &stored)), Ok(None));
    assert_eq!(store.scan(&ctx, Bytes::new(), Bytes::new(), true), [] as [Bytes; 0]);
    block_on(store.raw.delete(&ctx, "", stored.clone())).unwrap();
    let Region { start_key, end_key, .. } = region(LOW);
    block_on(store.raw.delete_range(&ctx, "", start_key.clone(), end_key)).unwrap();
    assert_rejected(store.put(&ctx, stored.clone()), "belong to keyspace 7");
    assert_rejected(block_on(store.raw.compare_and_swap(&ctx, "", stored, "w".into(), None, 0)), "API V2");
    assert_eq!(store.stored(), before);

    // These deletes concern keys of other regions, which may exist.
    assert!(block_on(store.raw.delete(&ctx, "", "a".into())).unwrap_err().is_retryable());
    assert!(block_on(store.raw.delete_range(&ctx, "", start_key, "z".into())).unwrap_err().is_retryable());
}

#[test]
fn transactional_v1_neither_sees_nor_changes_a_keyspace() {
    let (store, ctx) = (Store::new().with_transactions(), v1(TXN));
    let lock = |key, start_version| PessimisticLockRequest {
        mutations: vec![Mutation { op: Op::PessimisticLock as i32, key: txn_key(key), ..Default::default() }],
        primary_lock: txn_key(key),
        start_version,
        for_update_ts: start_version,
        min_commit_ts: 1,
        ..Default::default()
    };
    assert_eq!(store.run(&v2(TXN), lock("c", 30)).errors, []);
    let before = store.stored();
    let locks = |ctx| store.run(ctx, ScanLockRequest { max_version: 99, ..Default::default() }).locks.len();
    let scan = |ctx| store.run(ctx, ScanRequest { limit: 9, version: 15, ..Default::default() }).pairs.len();
    let own = v2(TXN);
    assert_eq!([locks(&own), scan(&own), locks(&ctx), scan(&ctx)], [2, 1, 0, 0]);
    assert!(store.run(&ctx, GetRequest { key: txn_key("b"), version: 99, ..Default::default() }).not_found);

    assert_aborted(store.run(&ctx, prewrite(txn_key("d"), 40)).errors, "belong to keyspace 7");
    assert_aborted(store.run(&ctx, lock("d", 40)).errors, "belong to keyspace 7");
    let resolve = ResolveLockRequest { start_version: 20, commit_version: 21, ..Default::default() };
    assert_eq!(store.run(&ctx, resolve), ResolveLockResponse::default());
    let rollback = BatchRollbackRequest { keys: vec![txn_key("b")], start_version: 20, ..Default::default() };
    assert_eq!(store.run(&ctx, rollback), BatchRollbackResponse::default());
    assert_eq!(store.run(&ctx, DeleteRangeRequest::default()), DeleteRangeResponse::default());
    let close = PrepareFlashbackToVersionRequest { version: 5, start_ts: 50, ..Default::default() };
    assert_eq!(block_on(keyspace::run_on_region(&store.txn, &ctx, close.clone())), Default::default());
    let flashback = FlashbackToVersionRequest { version: 5, start_ts: 50, commit_ts: 51, ..Default::default() };
    assert_eq!(block_on(keyspace::run_on_region(&store.txn, &ctx, flashback)), Default::default());
    assert_eq!((store.stored(), locks(&own)), (before.clone(), 2));

    assert_eq!(block_on(keyspace::run_on_region(&store.txn, &own, close)), Default::default());
    assert_ne!(store.stored(), before, "the keyspace's own flashback closes the region");
}

#[test]
fn a_v1_transaction_whose_primary_key_is_in_a_keyspace_counts_as_rolled_back() {
    let store = Store::new().with_transactions();
    let (primary_key, before) = (txn_key("a"), store.stored());
    let check = CheckTxnStatusRequest { primary_key, lock_ts: 10, rollback_if_not_exist: true, ..Default::default() };
    let status = store.run(&v1(TXN), check);
    assert_eq!((status.action(), status.commit_version, status.error), (Action::LockNotExistRollback, 0, None));
    assert_eq!(store.stored(), before);
}

#[test]
fn a_v1_raw_key_between_the_next_prefix_and_its_encoding_is_rejected_with_that_bound() {
    let (store, key) = (Store::new(), Bytes::from_static(b"r\0\0\x08\0"));
    let reason = r#"sorts before "r\x00\x00\x08\x00\x00\x00\x00\xfb", where the regions of keyspace 7 end"#;
    assert_rejected(store.put(&v1(HIGH), key.clone()), reason);
    assert_rejected(block_on(store.raw.compare_and_swap(&v1(HIGH), "", key, "w".into(), None, 0)), reason);
}

#[test]
fn v2_keys_must_be_in_the_keyspace_and_in_the_range_of_their_kind() {
    let store = Store::new();
    let elsewhere = Bytes::copy_from_slice(&Mode::Txn.prefix(ID + 1));
    for request in [
        PrewriteRequest { primary_lock: elsewhere.clone(), ..prewrite(txn_key("a"), 10) },
        PrewriteRequest { secondaries: vec![elsewhere], use_async_commit: true, ..prewrite(txn_key("a"), 10) },
    ] {
        assert_aborted(store.run(&v2(TXN), request).errors, "outside keyspace 7");
    }
    assert_aborted(store.run(&v2(LOW), prewrite(raw_key("a"), 10)).errors, "transactional keys must start with");
    assert_aborted(store.run(&v2(LOW), ScanRequest::default()).error, "no transactional data");
    let close = PrepareFlashbackToVersionRequest { version: 5, start_ts: 50, ..Default::default() };
    assert!(block_on(keyspace::run_on_region(&store.txn, &v2(LOW), close)).error.contains("no transactional data"));
    assert_rejected(store.put(&v2(TXN), txn_key("a")), "raw keys must start with");
    assert_rejected(block_on(store.raw.get(&v2(TXN), "", &txn_key("a"))), "no raw data");
    assert_eq!(store.stored(), []);
}

#[test]
fn a_stale_epoch_is_a_region_error_and_an_ordinary_region_a_final_one() {
    let store = Store::new();
    let before_assignment = with_version(v2(TXN), 4);
    for ctx in [before_assignment, with_version(v1(TXN), EpochVersion::new(4).with_keyspace(ID).get())] {
        assert!(store.put(&ctx, raw_key("a")).unwrap_err().is_retryable());
        assert!(block_on(store.raw.get(&ctx, "", &raw_key("a"))).unwrap_err().is_retryable());
        assert!(store.run(&ctx, prewrite(txn_key("a"), 10)).region_error.is_some());
        assert!(block_on(keyspace::run_on_region(&store.txn, &ctx, GcRequest::default())).region_error.is_some());
    }
    let key = Bytes::copy_from_slice(&Mode::Txn.prefix(ID + 1));
    assert_rejected(store.put(&v2(FREE), key.clone()), "keyspace create");
    assert_rejected(block_on(store.raw.get(&v2(FREE), "", &key)), "keyspace create");
    assert_aborted(store.run(&v2(FREE), prewrite(key.clone(), 10)).errors, "keyspace create");
    assert_eq!(store.stored(), []);
    assert_eq!(store.run(&v1(FREE), prewrite(key, 10)), PrewriteResponse::default());
}

#[test]
fn an_error_shows_a_keyspace_only_its_own_regions() {
    let (store, forged) = (Store::new(), with_version(v2(FREE), EpochVersion::new(5).with_keyspace(ID).get()));
    let error = store.txn.storage().replica().local_reader(&forged).err().unwrap();
    assert_eq!(keyspace::confine(&v1(FREE), error.clone()), error);
    let Error::Region(confined) = keyspace::confine(&forged, error) else { panic!("it stays a region error") };
    assert_eq!(confined.epoch_not_match.unwrap().current_regions, [region(TXN)]);
    assert!(!confined.message.contains("..."), "the message lists regions, too");
}
