//! Every request ends in time on a deposed or stalled leader, and no write loses its latches too early.

use std::{
    future::pending,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use proto::{errorpb, kvrpcpb, kvrpcpb::*};
use raftstore::{RaftStorage, Refusal, ext::consistency::marker, store::Layout};
use storage::{
    Error, MemEngine,
    ext::{
        lock_wait::{LockWaits, Sleep, Timer},
        watchdog::Wait,
    },
    kv::KvStorage,
    raw::{Limits, Unlimited},
    txn::{TxnResponse, TxnStore, command::AnyCommand},
};

use crate::{
    common::{Cluster, put},
    lease::{has_lease, start_leases},
    transfer::transfer_to,
};

/// In ticks, with the default settings.
const ELECTION: usize = 12;
const SECOND: usize = 20;

/// A request, and its response once it has one.
struct Call<T>(Pin<Box<dyn Future<Output = T>>>, Option<T>);

impl<T> Call<T> {
    fn poll(&mut self) -> Option<&T> {
        if self.1.is_none()
            && let Poll::Ready(response) = self.0.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            self.1 = Some(response);
        }
        self.1.as_ref()
    }

    #[track_caller]
    fn response(&mut self) -> &T {
        self.poll().expect("the request still waits")
    }
}

impl<T: TxnResponse> Call<T> {
    #[track_caller]
    fn error(&mut self) -> &errorpb::Error {
        self.response().region_error().expect("a region error")
    }
}

struct FrozenTimer;

impl Timer for FrozenTimer {
    fn sleep(&self, _millis: u64) -> Sleep {
        Box::pin(pending())
    }
}

/// A cluster, and the commands of its first leader.
struct Fixture {
    cluster: Cluster,
    leader: u64,
    store: TxnStore<RaftStorage<MemEngine>>,
    ctx: kvrpcpb::Context,
}

impl Fixture {
    fn new() -> Self {
        let mut cluster = Cluster::new(Layout::default());
        let leader = cluster.elect(None);
        let (router, header) = (cluster.store(leader).parts.as_ref().unwrap().router.clone(), cluster.header(leader));
        let store = TxnStore::new(RaftStorage::new(router), Limits::default())
            .with_timestamps(Arc::new(|| 10))
            .with_waiting(Arc::new(FrozenTimer), LockWaits::default());
        let ctx =
            kvrpcpb::Context { region_id: header.region_id, region_epoch: Some(header.epoch), ..Default::default() };
        Self { cluster, leader, store, ctx }
    }

    /// Starts a request, and runs it as far as it gets without a tick.
    fn call<T, F>(&mut self, request: F) -> Call<T>
    where
        F: AsyncFnOnce(TxnStore<RaftStorage<MemEngine>>, kvrpcpb::Context) -> T + 'static,
    {
        let (store, ctx) = (self.store.clone(), self.ctx.clone());
        let mut call = Call(Box::pin(async move { request(store, ctx).await }), None);
        while call.poll().is_none() && self.cluster.settle_step(None) {}
        self.cluster.settle();
        call
    }

    fn run<C: AnyCommand>(&mut self, command: C) -> Call<C::Response> {
        self.call(async |store, ctx| store.run(&ctx, command, &Unlimited).await)
    }

    fn put(&mut self) -> Call<storage::Result<()>> {
        self.call(async |store, ctx| store.storage().write(&ctx, vec![put("raw", "v")], None).await)
    }

    fn has_pending_commit(&mut self) -> bool {
        self.call(async |store, ctx| store.wait_for_commits(ctx.region_id, 100).await).poll().is_none()
    }

    /// From now on no entry reaches a follower, but heartbeats do.
    fn lose_entries(&mut self) {
        self.cluster.lost = Box::new(|sent| sent.message.as_ref().is_some_and(|message| !message.entries.is_empty()));
    }

    fn heal(&mut self) {
        self.cluster.lost = Box::new(|_| false);
        self.cluster.isolated.clear();
        self.cluster.tick(ELECTION);
    }

    fn transfer(&mut self) -> u64 {
        let next = self.leader % 3 + 1;
        self.cluster.admin(self.cluster.header(self.leader), transfer_to(self.cluster.header(next).peer));
        self.cluster.settle();
        assert_eq!(self.cluster.leader(), Some(next));
        next
    }
}

fn one_phase_commit(start_version: u64) -> PrewriteRequest {
    let mutations = vec![Mutation { key: "k".into(), value: "v".into(), ..Default::default() }];
    PrewriteRequest { mutations, primary_lock: "k".into(), start_version, try_one_pc: true, ..Default::default() }
}

fn get() -> GetRequest {
    GetRequest { key: "k".into(), version: 100, ..Default::default() }
}

fn lock(ts: u64) -> PessimisticLockRequest {
    let mutations = vec![Mutation { op: Op::PessimisticLock as i32, key: "l".into(), ..Default::default() }];
    PessimisticLockRequest {
        mutations,
        primary_lock: "l".into(),
        start_version: ts,
        for_update_ts: ts,
        min_commit_ts: 1,
        ..Default::default()
    }
}

#[test]
fn an_isolated_leader_responds_at_every_stage_and_frees_its_keys() {
    let mut test = Fixture::new();
    assert_eq!(test.run(lock(1)).response().errors, []);
    let mut at_lock = test.run(lock(2));
    test.lose_entries();
    let (mut proposed, mut raw) = (test.run(one_phase_commit(3)), test.put());
    let (mut at_latch, mut at_pending_commit) = (test.run(one_phase_commit(4)), test.run(get()));
    let mut admin = test.call(async |store, ctx| store.storage().admin((&ctx).into(), marker(1)).await);
    let mut at_scheduler =
        test.call(async |store, ctx| store.watched(ctx.region_id, Wait::Scheduler, pending::<()>()).await);
    test.cluster.isolated.insert(test.leader);
    let mut at_read_index = test.run(GetRequest { key: "other".into(), ..get() });
    assert!(test.has_pending_commit());

    test.cluster.tick(2 * ELECTION + 1);
    assert!(proposed.error().undetermined_result.is_some());
    assert!(matches!(raw.response(), Err(Error::Undetermined { .. })));
    assert!(matches!(admin.response(), Err(Refusal::OutcomeUnknown { .. })));
    assert!(matches!(at_scheduler.response(), Err(Error::Region(error)) if error.not_leader.is_some()));
    assert!(at_lock.error().not_leader.is_some());
    assert!(at_read_index.error().not_leader.is_some());
    assert!(at_pending_commit.error().not_leader.is_some());
    // It has got the latch, and the peer rejects its snapshot.
    at_latch.poll();
    test.cluster.settle();
    assert!(at_latch.error().not_leader.is_some());
    assert!(!test.has_pending_commit());
}

#[test]
fn a_reelected_leader_sees_the_write_whose_latch_it_has_released() {
    let mut test = Fixture::new();
    test.lose_entries();
    let mut first = test.run(one_phase_commit(3));
    test.cluster.isolated.extend([1, 2, 3]);
    test.cluster.tick(3 * ELECTION);
    assert!(first.error().undetermined_result.is_some());
    // With one other voter, only the longer log can win.
    test.cluster.isolated = [test.leader % 3 + 1].into();
    assert_eq!(test.cluster.elect(None), test.leader);
    let (mut second, mut read) = (test.run(one_phase_commit(4)), test.run(get()));
    assert!(second.poll().is_none() && read.poll().is_none());
    test.heal();
    assert!(second.response().errors[0].conflict.is_some());
    assert_eq!(read.response().value, "v");
}

#[test]
fn a_deposed_leader_that_cannot_apply_redirects_at_once_and_responds_in_time() {
    let mut test = Fixture::new();
    test.cluster.lazy.insert(test.leader);
    let mut committed = test.run(one_phase_commit(3));
    let next = test.transfer();
    assert_eq!(test.run(one_phase_commit(4)).error().not_leader.unwrap().leader.unwrap().store_id, next);
    test.cluster.tick(ELECTION);
    assert!(committed.poll().is_none(), "it may still learn the outcome");
    test.cluster.tick(ELECTION);
    assert!(committed.error().undetermined_result.is_some());
    assert!(!test.has_pending_commit());
}

#[test]
fn no_read_misses_a_commit_that_a_failed_stage_has_dropped() {
    let mut test = Fixture::new();
    start_leases(&test.cluster);
    assert!(test.run(get()).response().not_found);
    test.cluster.lazy.insert(test.leader);
    let mut committed = test.run(one_phase_commit(3));
    assert!(committed.poll().is_none() && has_lease(&test.cluster, test.leader));
    // As after a panic: the worker's queue is dropped, with the callback in it.
    test.cluster.store(test.leader).parts.as_mut().unwrap().apply_workers.clear();
    assert!(committed.error().undetermined_result.is_some());
    let mut read = test.run(get());
    assert!(read.poll().is_none(), "the other replicas have the value, but the read returned {:?}", read.response());
}

#[test]
fn a_stalled_leader_responds_but_keeps_the_latches() {
    let mut test = Fixture::new();
    test.lose_entries();
    let (mut proposed, mut at_latch) = (test.run(one_phase_commit(3)), test.run(one_phase_commit(4)));
    test.cluster.tick(15 * SECOND);
    assert_eq!(test.cluster.leader(), Some(test.leader));
    assert!(proposed.error().undetermined_result.is_some());
    assert!(at_latch.error().server_is_busy.is_some());
    assert!(test.has_pending_commit());
    assert!(test.run(get()).error().server_is_busy.is_some());
    assert!(matches!(test.put().response(), Err(Error::Region(error)) if error.server_is_busy.is_some()));
    test.heal();
    assert_eq!(test.run(get()).response().value, "v");
    assert_eq!(test.put().response(), &Ok(()));
}

#[test]
fn an_undetermined_range_deletion_can_be_awaited() {
    let mut test = Fixture::new();
    assert_eq!(test.run(one_phase_commit(3)).response().errors, []);
    test.lose_entries();
    let mut deletion =
        test.run(DeleteRangeRequest { start_key: "a".into(), end_key: "z".into(), ..Default::default() });
    test.cluster.tick(15 * SECOND);
    assert!(deletion.error().stale_command.is_some());
    let mut decided = test.call(async |store, _| store.wait_for_range_writes().await);
    assert!(decided.poll().is_none());
    test.heal();
    assert!(decided.poll().is_some());
}

#[test]
fn slow_writes_complete_and_their_progress_extends_a_wait_up_to_a_minute() {
    let mut test = Fixture::new();
    let mut waiting = test.call(async |store, ctx| store.watched(ctx.region_id, Wait::Keys, pending::<()>()).await);
    for _ in 0..6 {
        assert!(waiting.poll().is_none());
        test.lose_entries();
        let mut write = test.put();
        test.cluster.tick(10 * SECOND);
        test.heal();
        assert_eq!(write.response(), &Ok(()));
    }
    assert!(matches!(waiting.response(), Err(Error::Region(error)) if error.server_is_busy.is_some()));
}

#[test]
fn a_region_that_is_slower_than_the_limit_completes_writes_from_the_second_on() {
    let mut test = Fixture::new();
    for (pause, succeeds) in [(0, false), (0, true), (0, true), (60, false)] {
        test.cluster.tick(pause * SECOND);
        test.lose_entries();
        let mut write = test.put();
        test.cluster.tick(20 * SECOND);
        test.heal();
        assert_eq!(write.response().is_ok(), succeeds);
    }
}

#[test]
fn a_request_in_the_mailbox_of_a_blocked_poller_ends() {
    let mut test = Fixture::new();
    let parts = test.cluster.store(test.leader).parts.take().unwrap();
    let (mut write, mut read) = (test.put(), test.run(get()));
    (0..15 * SECOND).for_each(|_| parts.router.tick());
    assert!(matches!(write.response(), Err(Error::Undetermined { .. })));
    assert!(read.error().server_is_busy.is_some());
    assert_eq!(test.run(get()).error().not_leader.expect("the retry is sent to another store").leader, None);
    test.cluster.store(test.leader).parts = Some(parts);
    test.heal();
    assert_eq!(test.put().response(), &Ok(()));
}
