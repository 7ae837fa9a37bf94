//! Implements, calls and wraps `Storage`, `Command` and `Chore` as released at aacd2bc2.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use pollster::block_on;
use proto::kvrpcpb::*;
use proto::metapb::Peer;

use crate::keyspace::{self, RawKeys};
use crate::mvcc::{Lock, timestamp};
use crate::raw::{Limits, RawStore, Unlimited};
use crate::txn::orphans::Orphans;
// With glob imports, a new trait in these modules would make the calls below ambiguous.
use crate::txn::*;
use crate::*;

/// A wrapper that logs the calls of its methods.
#[derive(Clone)]
struct Logged<S>(S, Arc<Mutex<Vec<&'static str>>>);

impl<S> Logged<S> {
    fn log(&self, method: &'static str) -> &S {
        self.1.lock().unwrap().push(method);
        &self.0
    }

    fn calls(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.1.lock().unwrap())
    }
}

impl<S: Storage> Storage for Logged<S> {
    type Reader = S::Reader;

    async fn reader(&self, ctx: &Context) -> Result<RegionReader<S::Reader>> {
        self.log("reader").reader(ctx).await
    }

    async fn replica_reader(&self, ctx: &Context, ts: u64) -> Result<RegionReader<S::Reader>> {
        self.log("replica_reader").replica_reader(ctx, ts).await
    }

    fn own_reader(&self, ctx: &Context) -> Result<Option<RegionReader<S::Reader>>> {
        self.log("own_reader").own_reader(ctx)
    }

    fn together(&self) -> Self {
        Self(self.log("together").together(), self.1.clone())
    }

    fn in_flashback(&self, start_ts: u64) -> Self {
        Self(self.log("in_flashback").in_flashback(start_ts), self.1.clone())
    }

    async fn close_to_others(&self, ctx: &Context, flashback: Option<u64>) -> Result<()> {
        self.log("close_to_others").close_to_others(ctx, flashback).await
    }

    async fn write(&self, ctx: &Context, modifies: Vec<Modify>) -> Result<()> {
        self.log("write").write(ctx, modifies).await
    }

    async fn write_holding(&self, ctx: &Context, modifies: Vec<Modify>, held: Held) -> Result<()> {
        self.log("write_holding").write_holding(ctx, modifies, held).await
    }

    async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.log("compare_and_swap").compare_and_swap(ctx, cas).await
    }

    fn on_damage(&self, region_id: u64, peer: Peer, error: Error) -> Error {
        self.log("on_damage").on_damage(region_id, peer, error)
    }
}

/// A command that delegates to one of ours.
#[derive(Clone)]
struct Wrapped<C>(C);

impl<C: Command> Command for Wrapped<C> {
    type Answer = C::Answer;
    const WRITES: bool = C::WRITES;

    fn take_context(&mut self) -> Context {
        self.0.take_context()
    }

    fn keys(&self) -> Vec<Bytes> {
        self.0.keys()
    }

    fn least_promise(&self) -> Option<u64> {
        self.0.least_promise()
    }

    fn means(&self) -> Box<dyn Fn(&Lock) -> bool + Send + Sync + '_> {
        self.0.means()
    }

    fn narrowed(&self, keys: Vec<Bytes>) -> Option<Self> {
        self.0.narrowed(keys).map(Self)
    }

    fn detect_orphan<R: Reader>(&mut self, orphans: &Orphans, input: &Input<'_, R>) -> Result<()> {
        self.0.detect_orphan(orphans, input)
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<C::Answer> {
        self.0.execute(&Input { room: &Unlimited, ..*input })
    }
}

impl<C: Chore> Chore for Wrapped<C> {
    type Answer = C::Answer;

    fn take_context(&mut self) -> Context {
        self.0.take_context()
    }

    async fn run<S: Storage>(self, store: &TxnStore<S>, ctx: &Context) -> Result<()> {
        self.0.run(store, ctx).await
    }
}

fn store() -> TxnStore<Logged<Standalone<MemEngine>>> {
    TxnStore::new(Logged(Standalone::new(MemEngine::new()), Arc::default()), Limits::default())
}

fn raw_store<S: Storage>(storage: S) -> RawStore<impl Storage> {
    RawStore::new(RawKeys::new(storage), Limits::default(), Arc::new(|| 0))
}

fn run<S: Storage, C: Command>(store: &TxnStore<S>, mut command: C) -> C::Answer {
    let ctx = command.take_context();
    block_on(keyspace::run(store, &ctx, command, &Unlimited))
}

fn prewrite() -> PrewriteRequest {
    let mutations = vec![Mutation { key: "k".into(), value: "v".into(), ..Default::default() }];
    PrewriteRequest { mutations, primary_lock: "k".into(), start_version: 10, ..Default::default() }
}

#[test]
fn raw_commands_reach_a_released_storage_through_our_wrapper() {
    let (storage, ctx) = (store().storage().clone(), Context::default());
    let raw = raw_store(storage.clone()).together();
    block_on(raw.put(&ctx, "", "k".into(), "v".into(), 0)).unwrap();
    assert_eq!(block_on(raw.get(&ctx, "", b"k")), Ok(Some("v".into())));
    assert_eq!(raw.storage().on_damage(1, Peer::default(), Error::Stopped), Error::Stopped);
    assert_eq!(storage.calls(), ["together", "write_holding", "replica_reader", "on_damage"]);
    assert!(block_on(storage.0.reader(&ctx)).unwrap().reader.get(Cf::Raw, b"k").unwrap().is_some());
}

#[test]
fn extensions_reach_a_released_storage() {
    let store = store();
    let context = Some(Context { stale_read: true, ..Default::default() });
    assert!(run(&store, GetRequest { context, version: 5, ..Default::default() }).is_misplaced());
    assert_eq!(store.storage().calls(), ["own_reader"]);
    let flashback = FlashbackToVersionRequest { version: 1, start_ts: 2, commit_ts: 3, ..Default::default() };
    assert_eq!(block_on(keyspace::carry_out(&store, &Context::default(), Wrapped(flashback))), Default::default());
    assert_eq!(store.storage().calls(), ["in_flashback", "reader", "reader", "reader", "close_to_others"]);
}

#[test]
fn released_commands_commit_asynchronously_and_select_locks() {
    let store = store().with_timestamps(Arc::new(|| 20));
    assert_eq!(run(&store, Wrapped(PrewriteRequest { use_async_commit: true, ..prewrite() })).min_commit_ts, 21);
    assert_eq!(store.storage().calls(), ["reader", "write_holding"]);
    run(&store, Wrapped(ResolveLockRequest { start_version: 10, commit_version: 21, ..Default::default() }));
    assert_eq!(run(&store, Wrapped(GetRequest { key: "k".into(), version: 30, ..Default::default() })).value, "v");
}

#[test]
fn a_released_status_check_detects_an_orphan() {
    let store = store();
    run(&store, PrewriteRequest { primary_lock: "p".into(), ..prewrite() });
    let current_ts = timestamp(60_000, 0);
    let check = CheckTxnStatusRequest { primary_key: "p".into(), lock_ts: 10, current_ts, ..Default::default() };
    assert_eq!(run(&store, Wrapped(check)).action(), Action::LockNotExistRollback);
}

#[test]
fn our_commands_describe_themselves_through_the_released_methods() {
    let PrewriteRequest { mutations, primary_lock, start_version, .. } = prewrite();
    let lock = PessimisticLockRequest {
        mutations,
        primary_lock,
        start_version,
        for_update_ts: 12,
        wait_timeout: 5,
        ..Default::default()
    };
    assert_eq!((lock.as_of(), lock.newest_ts(), lock.settles_ts(), lock.repeated()), (Some(10), 12, 0, &b"k"[..]));
    assert_eq!(lock.patience().map(|wait| (wait.txn, wait.seen, wait.millis)), Some((10, 12, 5)));
    assert!(lock.reports_wake_up() && !lock.adds_data() && prewrite().adds_data());
    assert_eq!((PessimisticLockRequest::MAY_BE_LOST, PrewriteRequest::MAY_BE_LOST), (true, false));
    let scan = ScanRequest { end_key: "m".into(), ..Default::default() };
    assert!(scan.covers(b"a") && !scan.covers(b"m"));
}
