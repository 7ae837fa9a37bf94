//! No call outlasts its timeout, whichever of its requests is the first that gets no response.
//!
//! The stories' world responds at once, so these tests have one in which requests take virtual time.

use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use client_core::call::{Incoming, Outgoing};
use client_core::txn::{Attempts, Mode};
use client_core::{Answer, Call, Cluster, Error, Located, RawClient, Replica, Result, Sender, TxnClient, Unreachable};
use futures_util::TryStreamExt;
use proto::errorpb;
use proto::kvrpcpb::{
    BatchGetResponse, CheckSecondaryLocksResponse, CheckTxnStatusResponse, IsolationLevel, KvPair, LockInfo,
    PessimisticLockResponse, PessimisticLockWakeUpMode, ScanResponse,
};
use proto::kvrpcpb::{CommitResponse, GetResponse, KeyError, PrewriteResponse, RawCasResponse, RawPutResponse};
use proto::metapb::{Peer, Region};
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::response::Cmd as Response;

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
struct State {
    now: Duration,
    next_timer: Option<Duration>,
    /// The requests after which all members fall silent.
    responses_left: Option<usize>,
    /// Store 1 never responds, and store 2 leads from this time on.
    deposed_at: Option<Duration>,
    /// The stores serve one request after the other, each in this time.
    service_time: Duration,
    busy_until: Duration,
    is_transferring: bool,
    grace: Duration,
    undetermined_responses: usize,
    /// The error of all later commits, and of puts with a stamp below 100.
    rejection: Option<errorpb::Error>,
    /// The error of the request that decides a transaction.
    key_error: Option<KeyError>,
    is_below_safe_point: bool,
    /// The commit timestamp that a check of the transaction's keys finds, or 0.
    commit_ts: u64,
    /// The rolled-back transactions that have left one lock each, and how many of these a scan's response reports.
    dead_transactions: u64,
    locks_per_response: usize,
    /// A live transaction holds every key, and this is the total time for which lock requests have been queued.
    queued: Option<Duration>,
    /// Short transactions pass every key from one to the next. The last has committed at 99.
    is_always_taken: bool,
    /// The result of checking that keys are unchanged. With it, timestamps increase.
    check: Option<Result<(), KeyError>>,
    last_timestamp: u64,
    /// The timestamps of the batch gets.
    batch_gets: Vec<u64>,
    has_sessions: bool,
    stamps: Vec<Option<u64>>,
    /// Whether a store has received a request that makes a write take effect.
    may_be_applied: bool,
    asked: Vec<u64>,
}

struct World(Mutex<State>);

impl World {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    async fn respond(&self) {
        let left = self.state().responses_left;
        if left == Some(0) {
            pending::<()>().await;
        }
        self.state().responses_left = left.map(|left| left - 1);
    }
}

impl State {
    fn serve(&mut self, request: Outgoing) -> Incoming {
        let undetermined = errorpb::Error { undetermined_result: Some(Default::default()), ..Default::default() };
        let region_error = (self.asked.len() <= self.undetermined_responses).then_some(undetermined);
        let is_rejected = !self.has_sessions || matches!(self.stamps.last(), Some(Some(..100)));
        let region_error = region_error.or(self.rejection.clone().filter(|_| is_rejected));
        let Outgoing::Batched(request) = request else {
            self.may_be_applied = true;
            return Incoming::Swap(RawCasResponse { region_error, ..Default::default() });
        };
        let (applies, response) = match request {
            Request::Get(_) => (
                false,
                Response::Get(GetResponse { error: self.is_below_safe_point.then(too_old), ..Default::default() }),
            ),
            Request::Prewrite(prewrite) if self.is_always_taken && prewrite.for_update_ts < 99 => {
                let errors = vec![*locked_by(7).error.unwrap()];
                (false, Response::Prewrite(PrewriteResponse { errors, ..Default::default() }))
            }
            Request::PessimisticLock(lock) if self.is_always_taken && self.queued.is_none() => {
                let mut response = PessimisticLockResponse::default();
                match lock.wake_up_mode() == PessimisticLockWakeUpMode::WakeUpModeForceLock {
                    true => response.results.push_mut(Default::default()).locked_with_conflict_ts = 99,
                    false => response.errors.push_mut(Default::default()).conflict = Some(Default::default()),
                }
                (false, Response::PessimisticLock(response))
            }
            Request::Prewrite(prewrite) if prewrite.try_one_pc && self.key_error.is_some() => {
                let errors = Vec::from_iter(self.key_error.clone());
                (true, Response::Prewrite(PrewriteResponse { region_error, errors, ..Default::default() }))
            }
            Request::Scan(scan) => {
                let passed = scan.context.unwrap().resolved_locks;
                let left = (1..=self.dead_transactions).filter(|start_ts| !passed.contains(start_ts));
                let pairs = left.take(self.locks_per_response).map(locked_by).collect();
                (false, Response::Scan(ScanResponse { pairs, ..Default::default() }))
            }
            Request::BatchGet(get) => {
                self.batch_gets.push(get.version);
                let is_check = get.context.is_some_and(|it| it.isolation_level() == IsolationLevel::RcCheckTs);
                let error = self.check.clone().filter(|_| is_check).and_then(Result::err);
                (false, Response::BatchGet(BatchGetResponse { error, ..Default::default() }))
            }
            Request::CheckTxnStatus(_) if self.queued.is_some() => {
                (false, Response::CheckTxnStatus(CheckTxnStatusResponse { lock_ttl: 3000, ..Default::default() }))
            }
            Request::PessimisticLock(lock) if self.queued.is_some() => {
                let wait = Duration::from_millis(lock.wait_timeout.try_into().unwrap_or(0));
                (self.queued, self.busy_until) = (self.queued.map(|total| total + wait), self.busy_until + wait);
                let errors = vec![*locked_by(7).error.unwrap()];
                (false, Response::PessimisticLock(PessimisticLockResponse { errors, ..Default::default() }))
            }
            Request::CheckTxnStatus(_) => (false, Response::CheckTxnStatus(Default::default())),
            Request::ResolveLock(_) if self.is_always_taken => (false, Response::ResolveLock(Default::default())),
            Request::PessimisticLock(_) => (false, Response::PessimisticLock(Default::default())),
            Request::PessimisticRollback(_) => (false, Response::PessimisticRollback(Default::default())),
            Request::BatchRollback(_) => (false, Response::BatchRollback(Default::default())),
            Request::CheckSecondaryLocks(_) => {
                let response = CheckSecondaryLocksResponse { commit_ts: self.commit_ts, ..Default::default() };
                (false, Response::CheckSecondaryLocks(response))
            }
            Request::RawPut(_) => (true, Response::RawPut(RawPutResponse { region_error, ..Default::default() })),
            Request::RawBatchPut(_) => (true, Response::RawBatchPut(Default::default())),
            Request::RawDeleteRange(_) => (true, Response::RawDeleteRange(Default::default())),
            Request::Commit(_) => (
                true,
                Response::Commit(CommitResponse { region_error, error: self.key_error.clone(), ..Default::default() }),
            ),
            Request::Prewrite(prewrite) => {
                let response = PrewriteResponse { one_pc_commit_ts: prewrite.try_one_pc.into(), ..Default::default() };
                (prewrite.try_one_pc, Response::Prewrite(response))
            }
            other => panic!("contract of the test: no call sends {other:?}"),
        };
        self.may_be_applied |= applies;
        Incoming::Batched(response)
    }
}

fn locked_by(lock_version: u64) -> KvPair {
    let locked = Some(LockInfo { lock_version, ..Default::default() });
    KvPair { error: Some(Box::new(KeyError { locked, ..Default::default() })), ..Default::default() }
}

fn too_old() -> KeyError {
    KeyError { abort: "older than the GC safe point".to_owned(), ..Default::default() }
}

impl Cluster for World {
    fn cluster_id(&self) -> u64 {
        1
    }

    async fn regions(&self, _: Bytes, _: u32) -> Result<Vec<Located>, Unreachable> {
        self.respond().await;
        let peers = Vec::from_iter((1..=3).map(|id| Peer { id, store_id: id, ..Default::default() }));
        let state = self.state();
        let leader = peers[usize::from(state.deposed_at.is_some_and(|time| time <= state.now))];
        Ok(vec![(Region { id: 1, peers, ..Default::default() }, Some(leader))])
    }

    async fn timestamp(&self) -> Result<u64, Unreachable> {
        self.respond().await;
        let mut state = self.state();
        state.last_timestamp += u64::from(state.check.is_some());
        Ok(1 + state.last_timestamp)
    }

    async fn session_time(&self) -> Result<Option<Duration>, Unreachable> {
        Ok(self.state().has_sessions.then_some(Duration::from_millis(5)))
    }

    async fn has_blind_writes(&self) -> bool {
        true
    }

    async fn send<C: Call>(&self, store: u64, call: C) -> Result<C::Answer, Unreachable> {
        let (response, time) = {
            let mut state = self.state();
            state.asked.push(store);
            state.stamps.push(call.write_id().map(|id| id.stamp));
            state.busy_until = state.busy_until.max(state.now) + state.service_time;
            (state.serve(call.into_outgoing()), state.busy_until - state.now)
        };
        if store == 1 && self.state().deposed_at.is_some() {
            pending::<()>().await;
        }
        self.respond().await;
        self.sleep(time).await;
        Ok(C::Answer::from_incoming(response).unwrap())
    }

    fn is_elsewhere(&self, _: u64) {}

    fn is_near(&self, store: u64) -> bool {
        store == 1
    }

    fn is_transferring(&self, _: u64, _: Duration) -> bool {
        self.state().is_transferring
    }

    fn now(&self) -> Duration {
        self.state().now
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send {
        let end = self.now() + time;
        poll_fn(move |_| {
            let mut state = self.state();
            if state.now >= end {
                return Poll::Ready(());
            }
            state.next_timer = Some(state.next_timer.map_or(end, |next| next.min(end)));
            Poll::Pending
        })
    }

    fn timer(&self, time: Duration) -> impl Future<Output = ()> + Send {
        self.sleep(time)
    }

    fn spawn(&self, _: Pin<Box<dyn Future<Output = ()> + Send>>) {}

    fn random(&self) -> u64 {
        0
    }
}

async fn call(name: &str, sender: Sender<World>) -> Result<()> {
    let (raw, transactions) = (RawClient::new(sender.clone()), TxnClient::new(sender));
    let write = |mode| transactions.transact(mode, |txn| Box::pin(txn.put("k", "v")));
    let large = || (0..5).map(|key| (Bytes::from(vec![key]), Bytes::from(vec![0; 400 << 10])));
    match name {
        "put" => raw.put("k", "v").await,
        "swap" => raw.compare_and_swap("k", None, "v").await.map(drop),
        "delete range" => raw.delete_range(..).await,
        "large batch" => raw.batch_put(large()).await,
        "load" => transactions.load(large().map(|(key, value)| (key, Some(value)))).await,
        "get" => transactions.snapshot().await?.get("k").await.map(drop),
        "replica get" => transactions.clone().reading_from(Replica::Nearest).snapshot_at(1).get("k").await.map(drop),
        "scan" => transactions.snapshot_at(1).scan_pages(..).try_collect::<Vec<_>>().await.map(drop),
        "scan keys" => transactions.snapshot_at(1000).scan_keys(..).try_collect::<Vec<_>>().await.map(drop),
        "lock" => transactions.begin(Mode::PESSIMISTIC).await?.lock(["k"]).await.map(drop),
        "abort" => {
            let mut attempts = Attempts::new(transactions.clone(), Mode::PESSIMISTIC);
            loop {
                let mut txn = attempts.begin_strict().await?;
                txn.lock(["first"]).await?;
                txn.lock(["second"]).await?;
                if attempts.finish_strict(txn, false, None).await? {
                    return Ok(());
                }
            }
        }
        "blind write" => transactions.write([("k".into(), None)]).await,
        "blind writes" => transactions.write(["b", "a", "b"].map(|key| (key.into(), None))).await,
        "checked write" => transactions.write_checked([("k".into(), None)]).await,
        "small load" => transactions.load((0..9).map(|key| (vec![key].into(), None))).await,
        "one phase" => write(Mode::OPTIMISTIC).await,
        "two phases" => write(Mode { may_promise: false, ..Mode::PESSIMISTIC }).await,
        "one commit" | "one commit in two phases" => {
            let mut txn = transactions.begin(Mode { may_promise: name == "one commit", ..Mode::OPTIMISTIC }).await?;
            txn.put("k", "v").await?;
            txn.commit().await.map(drop)
        }
        "large commit" => {
            let mut txn = transactions.begin(Mode::OPTIMISTIC).await?;
            for (key, value) in large() {
                txn.put(key, value).await?;
            }
            txn.commit().await.map(drop)
        }
        _ => panic!("contract of the test: no call is named {name}"),
    }
}

/// Runs a call to its end, and returns its result and the final state.
fn run(name: &str, state: State) -> (Result<()>, State) {
    let grace = state.grace;
    let world = Arc::new(World(Mutex::new(state)));
    let mut running = pin!(call(name, Sender::new(world.clone(), TIMEOUT).with_grace(grace)));
    loop {
        let polled = running.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let mut state = world.state();
        if let Poll::Ready(result) = polled {
            return (result, std::mem::take(&mut *state));
        }
        state.now = state.next_timer.take().unwrap_or_else(|| panic!("{name} waits without a timeout"));
    }
}

#[test]
fn every_call_ends_in_time_and_is_undetermined_only_if_it_may_be_applied() {
    for name in
        ["put", "swap", "delete range", "large batch", "load", "get", "replica get", "scan", "one phase", "two phases"]
    {
        for responses in 0.. {
            let (result, state) = run(name, State { responses_left: Some(responses), ..Default::default() });
            let case = format!("{name}, after {responses} responses: {result:?} at {:?}", state.now);
            assert!(state.now <= TIMEOUT, "{case}");
            match result {
                Ok(()) => break,
                Err(Error::Undetermined(_)) => assert!(state.may_be_applied, "{case}"),
                // A load is not atomic, so some of its parts may have been acknowledged.
                Err(Error::TimedOut { .. }) => assert!(!state.may_be_applied || name == "load", "{case}"),
                Err(_) => panic!("{case}"),
            }
        }
    }
}

#[test]
fn a_request_that_a_deposed_leader_holds_goes_to_its_successor() {
    let deposed = |at| State { deposed_at: Some(at), ..Default::default() };
    for name in ["get", "scan", "put", "one phase", "two phases"] {
        let (result, state) = run(name, deposed(3 * SECOND));
        assert!(result.is_ok() && state.now < 4 * SECOND, "{name}: {result:?} at {:?}", state.now);
    }
    let (result, state) = run("swap", deposed(3 * SECOND));
    assert!(matches!(result, Err(Error::Undetermined(_))) && state.asked == [1], "{result:?}");
    let (result, state) = run("replica get", deposed(Duration::ZERO));
    assert!(result.is_ok() && state.asked == [1, 2], "{result:?}");
}

#[test]
fn an_undetermined_response_counts_as_a_lost_one() {
    let undetermined = |times| State { undetermined_responses: times, ..Default::default() };
    let (result, state) = run("put", undetermined(1));
    assert!(result.is_ok() && state.asked == [1, 2], "{result:?}");
    assert!(matches!(run("put", undetermined(usize::MAX)).0, Err(Error::Undetermined(_))));
    assert!(matches!(run("swap", undetermined(1)).0, Err(Error::Undetermined(_))));
}

#[test]
fn slow_requests_are_sent_once_and_a_bulk_call_lasts_while_they_complete() {
    for (name, requests) in [("put", 1), ("large batch", 5), ("load", 5), ("large commit", 6)] {
        let (result, state) = run(name, State { service_time: 7 * SECOND, ..Default::default() });
        assert!(result.is_ok() && state.asked.len() == requests, "{name}: {result:?} after {:?}", state.asked);
    }
}

#[test]
fn a_scan_gets_a_new_timeout_only_for_passing_many_dead_transactions_at_once() {
    let dead = || State { dead_transactions: 320, service_time: SECOND / 10, ..Default::default() };
    let results = [16, 15].map(|locks_per_response| run("scan keys", State { locks_per_response, ..dead() }).0);
    assert!(matches!(results, [Ok(()), Err(Error::TimedOut { .. })]), "{results:?}");
}

/// Stores detect a deadlock only while its requests are queued together, which this ensures for two of them.
#[test]
fn a_blocked_lock_request_is_queued_most_of_the_time_on_fast_and_slow_links() {
    for service_time in [1, 30, 100, 300].map(Duration::from_millis) {
        let (result, state) = run("lock", State { queued: Some(Duration::ZERO), service_time, ..Default::default() });
        assert!(matches!(result, Err(Error::TimedOut { .. })), "{result:?}");
        assert!(state.queued > Some(state.now / 2), "{service_time:?}: {:?} of {:?}", state.queued, state.now);
    }
}

#[test]
fn a_transfer_extends_the_deadline_for_ten_minutes_at_most() {
    let slow = |seconds| State { service_time: SECOND * seconds, is_transferring: true, ..Default::default() };
    assert!(run("two phases", slow(100)).0.is_ok());
    let (result, state) = run("put", slow(1000));
    assert!(matches!(result, Err(Error::Undetermined(_))) && state.now == 600 * SECOND, "{result:?}");
}

#[test]
fn a_grace_period_extends_waits_but_not_retries() {
    let lenient = || State { grace: 25 * SECOND, ..Default::default() };
    for name in ["put", "one phase", "two phases"] {
        let (result, _) = run(name, State { service_time: 12 * SECOND, ..lenient() });
        assert!(result.is_ok(), "{name}: {result:?}");
    }
    let (result, state) = run("put", State { undetermined_responses: usize::MAX, ..lenient() });
    assert!(result.is_err() && state.now <= TIMEOUT, "{result:?} at {:?}", state.now);
    let (result, state) = run("put", State { service_time: 100 * SECOND, ..lenient() });
    assert!(matches!(result, Err(Error::Undetermined(_))) && state.now == 35 * SECOND, "{result:?}");
}

fn busy(reason: &str) -> Option<errorpb::Error> {
    let server_is_busy = Some(errorpb::ServerIsBusy { reason: reason.to_owned(), ..Default::default() });
    Some(errorpb::Error { server_is_busy, ..Default::default() })
}

#[test]
fn a_rejected_commit_is_undetermined_only_if_it_is_stale() {
    let stale = Some(errorpb::Error { stale_command: Some(Default::default()), ..Default::default() });
    let results = [busy("full"), stale].map(|rejection| run("two phases", State { rejection, ..Default::default() }).0);
    assert!(matches!(results, [Err(Error::TimedOut { .. }), Err(Error::Undetermined(_))]), "{results:?}");
}

#[test]
fn a_resent_commit_is_undetermined_if_gc_may_have_deleted_its_record() {
    let conflict = KeyError { conflict: Some(Default::default()), ..Default::default() };
    let no_lock = KeyError { txn_lock_not_found: Some(Default::default()), ..Default::default() };
    for (name, error) in [("one commit", conflict), ("one commit", too_old()), ("one commit in two phases", no_lock)] {
        for (undetermined_responses, is_below_safe_point, expected) in
            [(2, true, true), (2, false, false), (0, true, false)]
        {
            let key_error = Some(error.clone());
            let state = State { key_error, undetermined_responses, is_below_safe_point, ..Default::default() };
            let error = run(name, state).0.unwrap_err();
            assert_eq!(matches!(error, Error::Undetermined(_)), expected, "{name}: {error}");
        }
    }
}

#[test]
fn a_resent_blind_write_is_not_repeated_after_a_conflict_if_a_late_copy_has_committed() {
    let key_error = Some(KeyError { conflict: Some(Default::default()), ..Default::default() });
    let (result, state) =
        run("blind write", State { key_error, undetermined_responses: 1, commit_ts: 5, ..Default::default() });
    assert!(result.is_ok(), "{result:?} after {} requests", state.asked.len());
}

#[test]
fn a_blind_write_from_afar_passes_a_queue_of_short_transactions() {
    for name in ["blind writes", "checked write", "small load"] {
        let (result, state) =
            run(name, State { is_always_taken: true, service_time: SECOND / 50, ..Default::default() });
        assert!(result.is_ok() && state.now < 2 * SECOND, "{name}: {result:?} after {:?}", state.now);
    }
}

#[test]
fn a_blind_write_of_a_key_that_stays_locked_ends_in_time_and_blames_the_holder() {
    let (result, state) = run(
        "blind writes",
        State { is_always_taken: true, queued: Some(Duration::ZERO), service_time: SECOND / 100, ..Default::default() },
    );
    let error = result.unwrap_err().to_string();
    assert!(error.contains("locked by transaction 7") && !error.contains("no response"), "{error}");
    assert!(state.now <= TIMEOUT && state.queued > Some(TIMEOUT / 2), "{:?} {:?}", state.now, state.queued);
}

#[test]
fn a_write_changes_its_stamp_only_while_no_attempt_is_in_doubt() {
    for (reason, next) in [(&proto::session::expired(99)[..], Some(100)), (proto::session::DISABLED, None)] {
        let state = || State { has_sessions: true, rejection: busy(reason), ..Default::default() };
        let (result, after) = run("put", state());
        assert_eq!((result.is_ok(), after.stamps), (true, vec![Some(5), next]), "{reason}");
        let (result, after) = run("put", State { undetermined_responses: 1, ..state() });
        assert!(matches!(result, Err(Error::Undetermined(_))), "{reason}: {result:?}");
        assert!(after.stamps.iter().all(|stamp| *stamp == Some(5)), "{reason}: {:?}", after.stamps);
    }
}

#[test]
fn an_application_error_keeps_later_commits_of_its_first_key_above_its_snapshot() {
    let (result, state) = run("abort", State { check: Some(Ok(())), ..Default::default() });
    result.unwrap();
    let last_lock = 1 + state.last_timestamp;
    assert_eq!(state.batch_gets, [last_lock, last_lock - 1]);
}

#[test]
fn an_application_error_stands_only_if_its_first_lock_is_known_to_have_held() {
    let conflict = KeyError { conflict: Some(Default::default()), ..Default::default() };
    let results = [Ok(()), Err(conflict), Err(too_old())]
        .map(|check| run("abort", State { check: Some(check), ..Default::default() }).0);
    assert!(matches!(results, [Ok(()), Err(Error::TimedOut { .. }), Err(Error::Refused(_))]), "{results:?}");
}
