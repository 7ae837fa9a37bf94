//! Shared locks in the commands that deal with several holders. `txn_model` covers the life of each holder, and
//! `lock_waits` the waiting.

use bytes::Bytes;
use proto::kvrpcpb::*;
use storage::ext::{Replica, SharedState, Unreplicated};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::mvcc::WriteKind;
use storage::raw::Limits;
use storage::txn::TxnStore;
use storage::{CasOutcome, CompareAndSwap, MemEngine, Modify, RegionReader, Result, Standalone};

use crate::txn_fixture::{Fixture, Unlimited, keys, locked, long, mutation};

fn lock(op: Op, key: &str, start_version: u64) -> PessimisticLockRequest {
    let (mutations, primary_lock, for_update_ts) = (vec![mutation(op, key, "")], "primary".into(), start_version);
    PessimisticLockRequest { mutations, primary_lock, start_version, for_update_ts, ..Default::default() }
}

fn share(fixture: &Fixture, key: &str, holders: impl IntoIterator<Item = u64>) {
    for start_ts in holders {
        assert_eq!(fixture.run(lock(Op::SharedPessimisticLock, key, start_ts)).errors, []);
    }
}

fn prewrite(op: Op, start_version: u64) -> PrewriteRequest {
    let PessimisticLockRequest { mutations, primary_lock, for_update_ts, .. } = lock(op, "k", start_version);
    let pessimistic_actions = vec![1];
    PrewriteRequest { mutations, primary_lock, start_version, for_update_ts, pessimistic_actions, ..Default::default() }
}

fn scan_locks(fixture: &Fixture, max_version: u64, limit: u32) -> Vec<(u64, Op)> {
    let locks = fixture.run(ScanLockRequest { max_version, limit, ..Default::default() }).locks;
    locks.iter().map(|lock| (lock.lock_version, lock.lock_type())).collect()
}

#[test]
fn holders_block_writers_but_not_readers() {
    let fixture = Fixture::new();
    fixture.committed("k", "v", 1, 2);
    share(&fixture, "k", [12, 11]);
    assert_eq!(fixture.run(prewrite(Op::SharedLock, 11)).errors, []);
    assert_eq!(fixture.run(GetRequest { key: "k".into(), version: 20, ..Default::default() }).value, long("v"));
    assert_eq!(fixture.run(ScanRequest { version: 20, limit: 9, ..Default::default() }).pairs[0].value, long("v"));
    let blocker = locked(fixture.run(lock(Op::PessimisticLock, "k", 20)).errors.pop());
    let holders: Vec<_> = blocker.shared_lock_infos.iter().map(|lock| lock.lock_version).collect();
    assert_eq!((blocker.lock_version, blocker.lock_type(), holders), (11, Op::Lock, vec![11, 12]));
    let mutations = vec![mutation(Op::Put, "k", "new")];
    let flush = FlushRequest { mutations, start_ts: 20, generation: 1, ..Default::default() };
    assert_eq!(locked(fixture.run(flush).errors.pop()).lock_version, 11);
    assert!(fixture.run(prewrite(Op::Put, 12)).errors[0].abort.contains("cannot upgrade"));
}

#[test]
fn a_page_of_locks_ends_between_two_keys() {
    let fixture = Fixture::new();
    share(&fixture, "k", [11, 12, 13]);
    share(&fixture, "l", [10]);
    assert_eq!(fixture.run(prewrite(Op::SharedLock, 12)).errors, []);
    assert_eq!(scan_locks(&fixture, 12, 1), [(11, Op::PessimisticLock), (12, Op::Lock)]);
    let found = fixture.run(MvccGetByStartTsRequest { start_ts: 12, context: None });
    let lock = found.info.and_then(|info| info.lock).expect("the holder is found");
    assert_eq!((found.key, lock.start_ts, lock.r#type()), ("k".into(), 12, Op::SharedLock));
}

#[test]
fn one_request_resolves_several_holders_of_a_key() {
    for keys in [Vec::new(), keys(&["k", "k"])] {
        let fixture = Fixture::new();
        share(&fixture, "k", [11, 12, 13, 14]);
        assert_eq!(fixture.run(prewrite(Op::SharedLock, 14)).errors, []);
        let txn_infos = [(12, 0), (14, 15)].map(|(txn, status)| TxnInfo { txn, status, is_txn_file: false }).to_vec();
        assert_eq!(fixture.run(ResolveLockRequest { txn_infos, keys, ..Default::default() }).error, None);
        assert_eq!(scan_locks(&fixture, 99, 0), [(11, Op::PessimisticLock), (13, Op::PessimisticLock)]);
        let kinds = [12, 15].map(|ts| fixture.record_at("k", ts).map(|write| write.kind()));
        assert_eq!(kinds, [Some(WriteKind::Rollback), Some(WriteKind::Lock)]);
        let release = PessimisticRollbackRequest { start_version: 13, for_update_ts: 13, ..Default::default() };
        assert_eq!(fixture.run(release).errors, []);
        assert_eq!(scan_locks(&fixture, 99, 0), [(11, Op::PessimisticLock)]);
    }
}

/// More holders than fit into one portion of the flashback.
#[test]
fn a_flashback_rolls_back_every_holder() {
    let fixture = Fixture::new();
    (0..50).for_each(|key| share(&fixture, &key.to_string(), 10..110));
    let flashback = FlashbackToVersionRequest { version: 5, start_ts: 200, commit_ts: 201, ..Default::default() };
    assert_eq!(fixture.run_on_region(flashback).error, "");
    assert_eq!(fixture.records(), (0, 0, 5000));
}

#[test]
fn the_holders_of_a_key_are_bounded_in_number_and_size() {
    for (primary_lock, room) in [(Bytes::from("p"), 256), (vec![b'p'; 4096].into(), 16)] {
        let fixture = Fixture::new();
        let join = |start_ts| {
            let request = lock(Op::SharedPessimisticLock, "k", start_ts);
            fixture.run(PessimisticLockRequest { primary_lock: primary_lock.clone(), ..request }).errors.pop()
        };
        (1..=room).for_each(|start_ts| assert_eq!(join(start_ts), None));
        assert_eq!(locked(join(999)).shared_lock_infos.len() as u64, room);
        assert_eq!(join(room), None, "a holder may ask again");
        fixture.run(BatchRollbackRequest { keys: keys(&["k"]), start_version: 3, ..Default::default() });
        assert_eq!(join(999), None);
    }
}

/// A store in a cluster that still has a member of the first data format.
#[derive(Clone)]
struct Mixed(Standalone<MemEngine>);

impl KvStorage for Mixed {
    type Reader = <Standalone<MemEngine> as KvStorage>::Reader;

    async fn reader(&self, ctx: &Context, from: ReadFrom) -> Result<RegionReader<Self::Reader>> {
        self.0.reader(ctx, from).await
    }

    async fn write(&self, ctx: &Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        self.0.write(ctx, modifies, guard).await
    }

    async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.0.compare_and_swap(ctx, cas).await
    }

    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        let state = SharedState::default();
        state.features.set(proto::format::FIRST, false);
        Unreplicated::from(state)
    }
}

#[test]
fn the_new_lock_records_wait_for_the_whole_cluster() {
    let (store, ctx) = (TxnStore::new(Mixed(Standalone::new(MemEngine::new())), Limits::default()), Context::default());
    let run = |request| pollster::block_on(store.run(&ctx, request, &Unlimited));
    let shared: PessimisticLockResponse = run(lock(Op::SharedPessimisticLock, "k", 10));
    assert!(shared.errors[0].abort.starts_with("shared locks need data format 2"), "{shared:?}");
    assert_eq!(run(lock(Op::PessimisticLock, "k", 10)).errors, []);
    let flush = FlushRequest { start_ts: 20, generation: 1, ..Default::default() };
    let flushed = pollster::block_on(store.run(&ctx, flush, &Unlimited));
    assert!(flushed.errors[0].abort.starts_with("pipelined transactions need data format 2"), "{flushed:?}");
}
