//! Requests of transactions that make no sense, come too late, or ask for too much: what is committed stays, and nobody else suffers.

use std::{
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context as TaskContext, Poll, Waker},
};

use bytes::Bytes;
use pollster::block_on;
use proto::kvrpcpb::{
    BatchGetRequest, CleanupRequest, CommitRequest, Context, DeleteRangeRequest, GetRequest, MvccGetByKeyRequest, Op,
    PessimisticLockRequest, PrewriteRequest, ResolveLockRequest, ScanLockRequest, ScanRequest, TxnInfo,
    prewrite_request::PessimisticAction,
};
use storage::ext::{Replica, Unreplicated};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::mvcc::{Lock, WriteKind, with_scan_limit};
use storage::raw::{Limits, MemoryQuota};
use storage::txn::TxnStore;
use storage::txn::command::AnyCommand;
use storage::{CasOutcome, CompareAndSwap, Error, MemEngine, Modify, RegionReader, Result, Standalone};

use crate::txn_fixture::{Fixture, Unlimited, keys, long, mutation};

fn get(fixture: &Fixture, key: &'static str) -> Option<Bytes> {
    let answer = fixture.run(GetRequest { key: key.into(), version: 100, ..Default::default() });
    assert_eq!((answer.error, answer.region_error), (None, None));
    (!answer.not_found).then_some(answer.value)
}

#[test]
fn a_late_prewrite_puts_nothing_in_question() {
    let plain = PrewriteRequest {
        mutations: vec![mutation(Op::Put, "k", "mine")],
        primary_lock: "k".into(),
        start_version: 10,
        ..Default::default()
    };
    let skip = vec![PessimisticAction::SkipPessimisticCheck as i32];
    let pessimistic = PrewriteRequest { for_update_ts: 10, pessimistic_actions: skip, ..plain.clone() };
    let unchecked = PrewriteRequest { skip_constraint_check: true, ..plain };
    for request in [pessimistic, unchecked] {
        let fixture = Fixture::new();
        assert_eq!(fixture.run(request.clone()).errors, []);
        let commit = CommitRequest { keys: keys(&["k"]), start_version: 10, commit_version: 20, ..Default::default() };
        assert_eq!(fixture.run(commit).error, None);
        assert_eq!(fixture.run(request.clone()).errors, [], "what it asks for was done, and committed since");
        assert_eq!(fixture.lock_on("k"), None);
        let cleanup = CleanupRequest { key: "k".into(), start_version: 10, ..Default::default() };
        assert_eq!(fixture.run(cleanup).commit_version, 20);
        assert_eq!(get(&fixture, "k"), Some(long("mine")));
    }
}

#[test]
fn a_record_without_its_value_is_no_damage_of_the_disk() {
    let fixture = Fixture::new();
    fixture.record("k", WriteKind::Put, 10, 20);
    let answer = fixture.run(GetRequest { key: "k".into(), version: 100, ..Default::default() });
    assert_eq!(answer.region_error, None, "no other replica has it either");
    assert!(answer.error.unwrap().abort.contains("on all replicas"));
}

#[test]
fn nothing_is_committed_before_it_began() {
    let fixture = Fixture::new();
    fixture.prewritten("k", "v", 10, 0);
    let infos = vec![TxnInfo { txn: 10, status: 5, ..Default::default() }];
    let resolve = ResolveLockRequest { txn_infos: infos, keys: keys(&["k"]), ..Default::default() };
    assert!(fixture.run(resolve).error.unwrap().abort.contains("commit_ts 5 must be greater than start_ts"));
    assert!(fixture.lock_on("k").is_some());
}

#[test]
fn a_long_primary_key_is_not_multiplied() {
    let fixture = Fixture::new();
    let limits = Limits::default();
    let mutations: Vec<_> = (0..1 << 14).map(|number| mutation(Op::Del, &number.to_string(), "")).collect();
    let refused = |primary: usize, reason: &str| {
        let (mutations, primary_lock) = (mutations.clone(), Bytes::from(vec![b'p'; primary]));
        let prewrite = PrewriteRequest { mutations, primary_lock, start_version: 10, ..Default::default() };
        let lock = PessimisticLockRequest {
            mutations: prewrite.mutations.clone(),
            primary_lock: prewrite.primary_lock.clone(),
            start_version: 10,
            ..Default::default()
        };
        for error in [fixture.run(prewrite).errors.remove(0), fixture.run(lock).errors.remove(0)] {
            assert!(error.abort.contains(reason), "{error:?}");
        }
    };
    refused(limits.max_key_len + 1, "the key is too long");
    refused(limits.max_key_len, "too long: 134217728 bytes");
    assert_eq!(fixture.records(), (0, 0, 0));
}

/// Counts what answers take.
#[derive(Default)]
struct Counting(AtomicUsize);

impl MemoryQuota for Counting {
    fn take(&self, bytes: usize) -> Result<()> {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }
}

#[test]
fn locks_in_an_answer_take_room() {
    const PRIMARY: usize = 8000;
    let fixture = Fixture::new();
    let names = ["a", "b", "c", "d"];
    let lock = Lock { primary: vec![b'p'; PRIMARY].into(), start_ts: 10, ..Default::default() };
    names.iter().for_each(|name| fixture.locked(name, &lock));
    let taken = |run: &dyn Fn(&Counting)| {
        let room = Counting::default();
        run(&room);
        assert!(room.0.load(Ordering::Relaxed) > names.len() * PRIMARY);
    };
    fn run<C: AnyCommand>(fixture: &Fixture, command: C, room: &Counting) {
        let _counted = block_on(fixture.store.run(&Context::default(), command, room));
    }
    taken(&|room| run(&fixture, ScanRequest { limit: 9, version: 20, ..Default::default() }, room));
    taken(&|room| run(&fixture, BatchGetRequest { keys: keys(&names), version: 20, ..Default::default() }, room));
    taken(&|room| run(&fixture, ScanLockRequest { max_version: 20, ..Default::default() }, room));
    let mutations: Vec<_> = names.iter().map(|name| mutation(Op::Del, name, "")).collect();
    taken(&|room| {
        run(&fixture, PrewriteRequest { mutations: mutations.clone(), start_version: 20, ..Default::default() }, room);
    });
    (0..PRIMARY as u64).for_each(|ts| fixture.record("a", WriteKind::Rollback, ts, ts));
    taken(&|room| run(&fixture, MvccGetByKeyRequest { key: "a".into(), ..Default::default() }, room));
}

fn poll<F: Future>(future: Pin<&mut F>) -> Option<F::Output> {
    match future.poll(&mut TaskContext::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

#[test]
fn who_looks_through_many_locks_lets_others_have_their_turn() {
    let fixture = Fixture::new();
    for number in 0..10_000 {
        let start_ts = if number == 9_000 { 10 } else { 11 };
        fixture.locked(&format!("{number:05}"), &Lock { start_ts, ..Default::default() });
    }
    let infos = (1..=10).chain(12..1000).map(|txn| TxnInfo { txn, ..Default::default() }).collect();
    let command = ResolveLockRequest { txn_infos: infos, ..Default::default() };
    let ctx = Context::default();
    let mut resolving = pin!(fixture.store.run(&ctx, command, &Unlimited));
    assert!(poll(resolving.as_mut()).is_none(), "there is no other reason to wait here");
    assert_eq!(block_on(resolving).error, None);
    assert_eq!(fixture.lock_on("09000"), None);
    assert_eq!(fixture.records().1, 9_999);
}

#[test]
fn a_key_with_many_records_holds_up_nobody_who_says_so() {
    let fixture = Fixture::new();
    fixture.committed("k", "first", 1, 2);
    (3..100).for_each(|ts| fixture.record("k", WriteKind::Lock, ts, ts));
    let lock = PessimisticLockRequest {
        mutations: vec![mutation(Op::PessimisticLock, "k", "")],
        primary_lock: "k".into(),
        start_version: 200,
        for_update_ts: 200,
        return_values: true,
        ..Default::default()
    };
    let ctx = Context::default();
    let ran = with_scan_limit(50, || block_on(fixture.store.try_run(&ctx, lock.clone(), &Unlimited)));
    assert_eq!(ran, Err(Error::ManyRecords));
    assert_eq!(fixture.lock_on("k"), None, "it can be run again");
    assert_eq!(with_scan_limit(500, || fixture.run(lock)).values, [long("first")]);
}

/// A storage whose writes wait until they may.
#[derive(Clone)]
struct Slow(Standalone<MemEngine>, Arc<AtomicBool>);

impl KvStorage for Slow {
    type Reader = <Standalone<MemEngine> as KvStorage>::Reader;

    async fn reader(&self, ctx: &Context, from: ReadFrom) -> Result<RegionReader<Self::Reader>> {
        self.0.reader(ctx, from).await
    }

    async fn write(&self, ctx: &Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        std::future::poll_fn(|_| if self.1.load(Ordering::Relaxed) { Poll::Ready(()) } else { Poll::Pending }).await;
        self.0.write(ctx, modifies, guard).await
    }

    async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.0.compare_and_swap(ctx, cas).await
    }

    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        Unreplicated::default()
    }
}

#[test]
fn a_range_is_deleted_before_a_commit_or_after_it() {
    let (fixture, may_write) = (Fixture::new(), Arc::new(AtomicBool::new(false)));
    fixture.prewritten("k", "v", 10, 0);
    let store = TxnStore::new(Slow(Standalone::new(fixture.engine.clone()), may_write.clone()), Limits::default());
    let commit = CommitRequest { keys: keys(&["k"]), start_version: 10, commit_version: 20, ..Default::default() };
    let delete = DeleteRangeRequest { start_key: "a".into(), end_key: "z".into(), ..Default::default() };
    let ctx = Context::default();
    let mut commit = pin!(store.run(&ctx, commit, &Unlimited));
    assert!(poll(commit.as_mut()).is_none(), "it has read the lock");
    let mut delete = pin!(store.run(&ctx, delete, &Unlimited));
    assert!(poll(delete.as_mut()).is_none());
    may_write.store(true, Ordering::Relaxed);
    // Whoever gets to the storage first writes first.
    let early = poll(delete.as_mut());
    assert_eq!(poll(commit.as_mut()).unwrap().error, None);
    assert_eq!(early.or_else(|| poll(delete.as_mut())).unwrap().error, "");
    assert_eq!(get(&fixture, "k"), None);
    assert_eq!(fixture.records(), (0, 0, 0), "a version without its value would be left");
}
