//! Every command that writes, on a nearly full disk: only those that store new values are rejected.

use pollster::block_on;
use proto::kvrpcpb::*;
use storage::ext::{Replica, Unreplicated};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::mvcc::WriteKind;
use storage::raw::Limits;
use storage::txn::command::AnyCommand;
use storage::txn::{TxnResponse, TxnStore};
use storage::{CasOutcome, Cf, CompareAndSwap, Error, MemEngine, Modify, RegionReader, Result, Standalone, space};

use crate::txn_fixture::{Fixture, Unlimited, at_ms, keys, mutation};

const START: u64 = 100;

#[derive(Clone)]
struct NearlyFull(Standalone<MemEngine>);

impl KvStorage for NearlyFull {
    type Reader = <Standalone<MemEngine> as KvStorage>::Reader;

    async fn reader(&self, ctx: &Context, from: ReadFrom) -> Result<RegionReader<Self::Reader>> {
        self.0.reader(ctx, from).await
    }

    async fn write(&self, ctx: &Context, changes: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        if space::adds_data(ctx, &changes) {
            return Err(Error::DiskFull { message: "nearly full".to_owned() });
        }
        self.0.write(ctx, changes, guard).await
    }

    async fn compare_and_swap(&self, _: &Context, _: CompareAndSwap) -> Result<CasOutcome> {
        unreachable!("transactions do not use it")
    }

    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        Unreplicated::default()
    }
}

/// Key "a" is prewritten, "b" has a pessimistic lock, and "c" has two versions.
fn nearly_full() -> (Fixture, TxnStore<NearlyFull>) {
    let fixture = Fixture::new();
    fixture.prewritten("a", "new", START, 10);
    assert_eq!(fixture.run(lock("b")).errors, []);
    fixture.committed("c", "old", 10, 11);
    fixture.committed("c", "new", 20, 21);
    let store = TxnStore::new(NearlyFull(Standalone::new(fixture.engine.clone())), Limits::default());
    (fixture, store)
}

fn lock(key: &str) -> PessimisticLockRequest {
    let (mutations, primary_lock) = (vec![mutation(Op::PessimisticLock, key, "")], "a".into());
    PessimisticLockRequest { mutations, primary_lock, start_version: START, for_update_ts: START, ..Default::default() }
}

/// Whether the command succeeds and writes. The client's `disk_full_opt` makes no difference.
#[track_caller]
fn is_accepted<C: AnyCommand>(command: C) -> bool {
    let outcomes = [DiskFullOpt::NotAllowedOnFull, DiskFullOpt::AllowedOnAlmostFull].map(|option| {
        let (fixture, store) = nearly_full();
        let state = || (fixture.records(), fixture.lock_on("a"));
        let (before, ctx) = (state(), Context { disk_full_opt: option as i32, ..Default::default() });
        let result = block_on(store.try_run(&ctx, command.clone(), &Unlimited)).map(drop);
        assert!(matches!(result, Ok(()) | Err(Error::DiskFull { .. })), "{result:?}");
        assert_eq!(state() != before, result.is_ok());
        result.is_ok()
    });
    assert_eq!(outcomes[0], outcomes[1]);
    outcomes[0]
}

#[test]
fn only_mutations_with_values_are_rejected() {
    for (op, expected) in [(Op::Put, false), (Op::Insert, false), (Op::Del, true), (Op::Lock, true)] {
        let mutations = vec![mutation(Op::Del, "c", ""), mutation(op, "d", "value")];
        let (primary, start_version) = (keys(&["c"]).remove(0), 200);
        let flush = FlushRequest {
            mutations: mutations.clone(),
            primary_key: primary.clone(),
            start_ts: start_version,
            min_commit_ts: start_version + 1,
            generation: 1,
            ..Default::default()
        };
        assert_eq!(is_accepted(flush), expected, "{op:?}");
        let prewrite = PrewriteRequest { mutations, primary_lock: primary, start_version, ..Default::default() };
        assert_eq!(is_accepted(prewrite), expected, "{op:?}");
    }
    let exempt = space::classified(&Context::default(), false);
    assert!(space::adds_data(&exempt, &[Modify::Put { cf: Cf::Raw, key: "k".into(), value: "v".into() }]));
}

#[test]
fn transactions_finish() {
    let (start_version, a, later) = (START, || keys(&["a"]), at_ms(1000));
    assert!(is_accepted(CommitRequest { start_version, commit_version: 101, keys: a(), ..Default::default() }));
    assert!(is_accepted(BatchRollbackRequest { start_version, keys: a(), ..Default::default() }));
    assert!(is_accepted(CleanupRequest { start_version, key: "a".into(), ..Default::default() }));
    for (commit_version, keys) in [(0, a()), (101, a()), (0, Vec::new()), (101, Vec::new())] {
        assert!(is_accepted(ResolveLockRequest { start_version, commit_version, keys, ..Default::default() }));
    }
    let status =
        CheckTxnStatusRequest { primary_key: "a".into(), lock_ts: START, current_ts: later, ..Default::default() };
    assert!(is_accepted(status));
    assert!(is_accepted(CheckSecondaryLocksRequest { start_version, keys: keys(&["d"]), ..Default::default() }));
    let heartbeat =
        TxnHeartBeatRequest { start_version, primary_lock: "a".into(), advise_lock_ttl: 99, ..Default::default() };
    assert!(is_accepted(heartbeat));
    assert!(is_accepted(lock("d")));
    let unlock =
        PessimisticRollbackRequest { start_version, for_update_ts: START, keys: keys(&["b"]), ..Default::default() };
    assert!(is_accepted(unlock));
}

#[test]
fn range_deletion_gc_and_flashback_work() {
    assert!(is_accepted(DeleteRangeRequest::default()));
    let (ctx, (fixture, store)) = (Context::default(), nearly_full());
    let flashback = FlashbackToVersionRequest { version: 15, start_ts: 300, commit_ts: 301, ..Default::default() };
    let response = block_on(store.run_on_region(&ctx, flashback));
    assert!(!response.is_misplaced(), "{response:?}");
    assert_eq!(fixture.record_at("c", 301).map(|write| write.kind), Some(WriteKind::Put as i32));
    block_on(store.sweep(&ctx, b"", 400)).unwrap();
    assert_eq!(fixture.record_at("c", 11), None);
}
