//! Reads of a replica without its leader: up to where a region is resolved, and what may not happen behind that.

use std::pin::pin;
use std::task::{Context as TaskContext, Poll, Waker};

use pollster::block_on;
use proto::kvrpcpb::{CommitRequest, Context, GetRequest, GetResponse, Op, PrewriteRequest};
use storage::txn::command::AnyCommand;

use crate::leaders::Leaders;
use crate::txn_fixture::{Unlimited, keys, long, mutation};

fn run<C: AnyCommand>(leaders: &Leaders, ctx: &Context, command: C) -> C::Response {
    block_on(leaders.leader().run(ctx, command, &Unlimited))
}

fn prewrite(start_version: u64, name: &str) -> PrewriteRequest {
    PrewriteRequest {
        mutations: vec![mutation(Op::Put, name, "v")],
        primary_lock: name.to_owned().into(),
        start_version,
        lock_ttl: 1000,
        ..Default::default()
    }
}

fn commit(leaders: &Leaders, start_version: u64, name: &str) {
    let commit_version = leaders.tick();
    let request = CommitRequest { start_version, commit_version, keys: keys(&[name]), ..Default::default() };
    assert_eq!(run(leaders, &Context::default(), request).error, None);
}

fn stale_get(leaders: &Leaders, name: &'static str, version: u64) -> GetResponse {
    let ctx = Context { stale_read: true, ..Context::default() };
    run(leaders, &ctx, GetRequest { key: name.into(), version, ..Default::default() })
}

fn is_ready(answer: &GetResponse) -> bool {
    answer.region_error.as_ref().is_none_or(|error| error.data_is_not_ready.is_none())
}

#[test]
fn a_region_is_resolved_when_somebody_wants_it_and_up_to_its_oldest_lock() {
    let leaders = Leaders::new();
    let first = leaders.tick();
    run(&leaders, &Context::default(), prewrite(first, "a"));
    commit(&leaders, first, "a");
    let old = leaders.tick();
    let before = leaders.now();
    block_on(leaders.leader().resolve()).unwrap();
    assert_eq!(leaders.now(), before, "nobody reads like this, and nothing is asked for it");
    assert!(!is_ready(&stale_get(&leaders, "a", old)));
    block_on(leaders.leader().resolve()).unwrap();
    assert_eq!(stale_get(&leaders, "a", old).value, long("v"));
    assert!(!is_ready(&stale_get(&leaders, "a", leaders.tick())), "that is newer");

    let open = leaders.tick();
    run(&leaders, &Context::default(), prewrite(open, "b"));
    let later = leaders.tick();
    block_on(leaders.leader().resolve()).unwrap();
    assert!(is_ready(&stale_get(&leaders, "b", open - 1)) && !is_ready(&stale_get(&leaders, "b", later)));
    commit(&leaders, open, "b");
    block_on(leaders.leader().resolve()).unwrap();
    assert!(stale_get(&leaders, "b", later).not_found, "it is committed after that");
    assert!(!is_ready(&stale_get(&leaders, "b", u64::MAX)), "the newest data is nowhere but with the leader");
}

#[test]
fn nothing_is_promised_behind_what_is_resolved() {
    let leaders = Leaders::new();
    let (start_ts, old) = (leaders.tick(), leaders.tick());
    assert!(!is_ready(&stale_get(&leaders, "a", old)));
    block_on(leaders.leader().resolve()).unwrap();
    let resolved = leaders.now();
    assert!(stale_get(&leaders, "a", resolved).not_found);
    let request = PrewriteRequest { try_one_pc: true, ..prewrite(start_ts, "a") };
    assert!(run(&leaders, &Context::default(), request).one_pc_commit_ts > resolved);
    assert!(stale_get(&leaders, "a", resolved).not_found, "as it was before");
}

#[test]
fn a_promise_under_way_is_waited_for() {
    let leaders = Leaders::new();
    let (start_ts, old) = (leaders.tick(), leaders.tick());
    assert!(!is_ready(&stale_get(&leaders, "a", old)));
    leaders.hold(true);
    let request = PrewriteRequest { try_one_pc: true, ..prewrite(start_ts, "a") };
    let mut context = TaskContext::from_waker(Waker::noop());
    let ctx = Context::default();
    let mut writer = pin!(leaders.leader().run(&ctx, request, &Unlimited));
    assert!(writer.as_mut().poll(&mut context).is_pending());
    leaders.tick();
    let mut resolving = pin!(leaders.leader().resolve());
    assert!(resolving.as_mut().poll(&mut context).is_pending(), "it may be committed before that");
    leaders.hold(false);
    let Poll::Ready(written) = writer.as_mut().poll(&mut context) else { panic!("nothing holds it") };
    assert_eq!(resolving.as_mut().poll(&mut context), Poll::Ready(Ok(())));
    assert!(written.one_pc_commit_ts > start_ts);
    assert_eq!(stale_get(&leaders, "a", leaders.now()).value, long("v"));
}

#[test]
fn tracked_regions_are_resolved_up_to_their_oldest_lock_without_a_reader() {
    let leaders = Leaders::new();
    let regions = [Context::default()];
    let locked_at = leaders.tick();
    run(&leaders, &Context::default(), prewrite(locked_at, "a"));
    assert_eq!(leaders.leader().track_resolved(&regions), 0);
    block_on(leaders.leader().resolve()).unwrap();
    assert_eq!(leaders.leader().track_resolved(&regions), locked_at - 1);
    let unresolved = Context { region_id: 99, ..Context::default() };
    assert_eq!(leaders.leader().track_resolved(&[Context::default(), unresolved]), 0);
}
