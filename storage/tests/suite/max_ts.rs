//! No timestamp from the future, on whatever path it comes, moves later commits into the future.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use pollster::block_on;
use proto::EpochVersion;
use proto::kvrpcpb::{Context, GetResponse, Op, PessimisticLockRequest, PrewriteRequest};
use proto::metapb::{Region, RegionEpoch};
use storage::ext::async_commit::Concurrency;
use storage::ext::{Replica, SharedState, Unreplicated};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::raw::Limits;
use storage::txn::command::{AnyCommand, Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use storage::txn::{Executed, TxnStore};
use storage::{CasOutcome, CompareAndSwap, MemEngine, Modify, Reader, RegionReader, Result, Standalone};

use crate::txn_fixture::{Unlimited, at_ms, mutation};

const HOUR: u64 = 3_600_000;

/// A storage that hears of its followers' reads, as the replicated one does.
#[derive(Clone)]
struct Leader(Standalone<MemEngine>, Concurrency);

impl KvStorage for Leader {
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
        Unreplicated::from(SharedState::new(Default::default(), self.1.clone(), Default::default()))
    }
}

struct Store {
    commands: TxnStore<Leader>,
    clock: Arc<AtomicU64>,
}

impl Store {
    /// A store that has committed once, so that it has no other reason to take a timestamp.
    fn new() -> Self {
        let clock = Arc::new(AtomicU64::new(at_ms(HOUR)));
        let (shared, leader) = (clock.clone(), Leader(Standalone::new(MemEngine::new()), Concurrency::default()));
        let timestamps = Arc::new(move || shared.fetch_add(1, Ordering::SeqCst) + 1);
        let store = Self { commands: TxnStore::new(leader, Limits::default()).with_timestamps(timestamps), clock };
        assert_ne!(store.commit(store.tick(0)), 0);
        store
    }

    fn tick(&self, millis: u64) -> u64 {
        self.clock.fetch_add(at_ms(millis) + 1, Ordering::SeqCst) + at_ms(millis) + 1
    }

    fn run<C: AnyCommand>(&self, command: C) -> C::Response {
        block_on(self.commands.run(&Context::default(), command, &Unlimited))
    }

    /// Commits in one phase, and returns the commit timestamp.
    fn commit(&self, start_version: u64) -> u64 {
        self.commit_in(&Context::default(), start_version)
    }

    fn commit_in(&self, ctx: &Context, start_version: u64) -> u64 {
        let key = start_version.to_string();
        let (mutations, primary_lock) = (vec![mutation(Op::Put, &key, "v")], key.into());
        let request =
            PrewriteRequest { mutations, primary_lock, start_version, try_one_pc: true, ..Default::default() };
        block_on(self.commands.run(ctx, request, &Unlimited)).one_pc_commit_ts
    }

    #[track_caller]
    fn assert_commits_are_visible(&self) {
        let commit_ts = self.commit(self.tick(0));
        assert!((1..=self.tick(0)).contains(&commit_ts), "the next reader does not see {commit_ts}");
    }
}

/// A read that does not define `newest_ts`.
#[derive(Clone)]
struct Query(u64);

impl TxnCommand for Query {
    type Response = GetResponse;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        Context::default()
    }

    fn describe(&self) -> Descriptor<'_> {
        let mut descriptor = Descriptor::default();
        descriptor.read_ts = self.0;
        descriptor
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> storage::Result<()> {
        Ok(())
    }

    fn execute<R: Reader>(self, _input: &Input<'_, R>) -> Executed<GetResponse> {
        Ok(Default::default())
    }
}

#[test]
fn the_read_timestamp_of_every_command_is_checked() {
    let store = Store::new();
    let error = store.run(Query(at_ms(2 * HOUR))).error.expect("it is rejected");
    assert!(error.abort.contains("from the future"), "{error:?}");
    store.assert_commits_are_visible();
}

#[test]
fn a_future_replica_read_hides_no_commit() {
    let store = Store::new();
    assert!(store.commands.storage().1.read_elsewhere(0, at_ms(2 * HOUR)));
    store.assert_commits_are_visible();
}

#[test]
fn a_future_resolved_timestamp_hides_no_commit() {
    let store = Store::new();
    block_on(store.commands.wait_for_commits(0, at_ms(2 * HOUR)));
    store.assert_commits_are_visible();
}

#[test]
fn a_replica_read_that_is_newer_than_the_leader_knows_stays_repeatable() {
    let store = Store::new();
    let (start_ts, read_ts) = (store.tick(0), store.tick(HOUR));
    assert!(store.commands.storage().1.read_elsewhere(0, read_ts));
    assert!(store.commit(start_ts) > read_ts);
}

#[test]
fn a_pessimistic_lock_cannot_demand_a_commit_in_the_future() {
    let (store, mutations) = (Store::new(), vec![mutation(Op::PessimisticLock, "a", "")]);
    let (start_version, min_commit_ts) = (store.tick(0), at_ms(2 * HOUR));
    let lock = PessimisticLockRequest { mutations, start_version, min_commit_ts, ..Default::default() };
    assert!(store.run(lock).errors.pop().is_some_and(|error| error.abort.contains("from the future")));
}

#[test]
fn a_read_within_the_tolerance_moves_only_the_commits_of_its_keyspace() {
    let contexts =
        [(1, 1), (2, EpochVersion::new(1).with_keyspace(0).get()), (3, EpochVersion::new(1).with_keyspace(7).get())]
            .map(|(region_id, version)| Context {
                region_id,
                region_epoch: Some(RegionEpoch { conf_ver: 1, version }),
                ..Default::default()
            });
    for (reader, on_replica) in contexts.iter().flat_map(|ctx| [(ctx, false), (ctx, true)]) {
        let store = Store::new();
        let ahead = store.tick(0) + at_ms(2900);
        let region = Region { id: reader.region_id, region_epoch: reader.region_epoch, ..Default::default() };
        match on_replica {
            true => assert!(store.commands.storage().1.read_on_replica(&region, ahead)),
            false => assert_eq!(block_on(store.commands.run(reader, Query(ahead), &Unlimited)).error, None),
        }
        for writer in &contexts {
            let commit_ts = store.commit_in(writer, store.tick(0));
            assert_eq!(commit_ts, if writer == reader { ahead + 1 } else { store.tick(0) }, "{writer:?}");
        }
    }
}
