//! A scheduler with a wrong wall clock: its timestamps, its barriers, and the time that it gives to others.

mod vote;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use client::SchedulerClient;
use client::clock::{MemberClock, Owner, Reading};
use proto::featurepb::StoreReport;
use proto::healthpb::CompareClocksRequest;
use proto::healthpb::clocks_client::ClocksClient;
use proto::pdpb::{GetMinTsRequest, StoreStats, UpdateServiceGcSafePointRequest};
use storage::MemEngine;
use storage::mvcc::timestamp;

use crate::common::{BOUND, HandClock, TestScheduler, first_regions, header, logger, store};

const START_MS: u64 = 1 << 40;
const HOURS: i64 = 7_200_000;
const AHEAD_MS: u64 = START_MS + HOURS as u64;
const HELD: u64 = START_MS << 18;

/// Stores with the right time report their clocks.
async fn report(client: &SchedulerClient, stores: std::ops::RangeInclusive<u64>) {
    for id in stores {
        let read = || Reading::new(0, START_MS);
        MemberClock::new(Owner::Store(id), read, logger()).compare(client).await;
    }
}

/// Three stores, and a hold of an hour at [`HELD`].
async fn start() -> (TestScheduler, SchedulerClient) {
    let scheduler = TestScheduler::start_on(MemEngine::new(), HandClock::voting(START_MS), "127.0.0.1:0").await;
    let client = scheduler.scheduler_client().await;
    for id in 1..=3 {
        client.put_store(store(id)).await.unwrap();
    }
    client.bootstrap(store(1), first_regions()).await.unwrap();
    report(&client, 1..=3).await;
    client.update_service_safe_point("backup", HELD, 3_600).await.unwrap();
    (scheduler, client)
}

async fn assert_unharmed(client: &SchedulerClient) {
    let now = client.tso(1).await.unwrap();
    assert!((now.physical as u64).abs_diff(START_MS) < 60_000, "{now:?}");
    let now = timestamp(now.physical as u64, now.logical as u64);
    assert_eq!(client.update_service_safe_point("tinykv_gc", now, 60).await.unwrap(), HELD);
    assert_eq!(client.update_gc_safe_point(now).await.unwrap(), HELD);
}

#[tokio::test]
async fn a_jump_of_the_schedulers_clock_moves_neither_timestamps_nor_holds() {
    let (scheduler, client) = start().await;
    scheduler.clock.set(AHEAD_MS);
    assert_unharmed(&client).await;
    report(&client, 1..=3).await;
    assert_unharmed(&client).await;
    assert_eq!(client.cluster_time().await.unwrap(), Duration::from_millis(START_MS));
}

#[tokio::test]
async fn a_scheduler_that_starts_with_a_wrong_clock_waits_and_then_goes_by_the_earliest() {
    let (scheduler, _) = start().await;
    scheduler.clock.set(AHEAD_MS);
    let scheduler = scheduler.restart().await;
    let client = scheduler.scheduler_client().await;
    let early = scheduler.client().await.get_min_ts(GetMinTsRequest { header: header() }).await.unwrap_err();
    assert!(early.code() == tonic::Code::Unavailable && early.message().contains("clock"), "{early}");

    scheduler.clock.pass(10_000);
    report(&client, 1..=1).await;
    assert_unharmed(&client).await;
    report(&client, 2..=3).await;
    assert_eq!(client.cluster_time().await.unwrap(), Duration::from_millis(START_MS));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_wrong_clock_learns_the_time_before_it_leads() {
    let (leader, _) = start().await;
    let (clock, join) = (HandClock::voting(AHEAD_MS), vec![leader.address.clone()]);
    let follower = TestScheduler::start_with(MemEngine::new(), clock, "127.0.0.1:0", Default::default(), join).await;
    let mut clocks = ClocksClient::new(follower.channel().await);
    let learned = async {
        while !clocks.get_time(CompareClocksRequest::default()).await.is_ok_and(|it| it.get_ref().time_ms == START_MS) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(BOUND, learned).await.unwrap();
}

#[tokio::test]
async fn a_store_that_restarts_with_a_wrong_clock_waits_for_the_others_reports() {
    static READINGS: AtomicU64 = AtomicU64::new(0);
    let scheduler = start().await.0.restart().await;
    let client = scheduler.scheduler_client().await;
    let read = || {
        READINGS.fetch_add(1, Ordering::Relaxed);
        Reading::new(0, AHEAD_MS)
    };
    let clock = MemberClock::new(Owner::Store(1), read, logger());
    let others = async {
        // By then the store has seen a tie with the scheduler.
        while READINGS.load(Ordering::Relaxed) < 8 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        loop {
            report(&client, 2..=3).await;
        }
    };
    tokio::select! {
        () = clock.compare_at_start(&client) => {}
        _ = tokio::time::timeout(BOUND, others) => {}
    }
    assert_eq!(clock.time().time_ms(0), START_MS);
}

#[tokio::test]
async fn a_step_of_all_clocks_does_not_age_heartbeats() {
    let (scheduler, client) = start().await;
    client.store_heartbeat(StoreStats { store_id: 1, ..Default::default() }).await.unwrap();
    scheduler.clock.set(AHEAD_MS);
    for id in 1..=3 {
        let read = || Reading::new(0, AHEAD_MS);
        MemberClock::new(Owner::Store(id), read, logger()).compare(&client).await;
    }
    assert_eq!(client.cluster_time().await.unwrap(), Duration::from_millis(AHEAD_MS));
    assert_eq!(client.get_store(1).await.unwrap().last_heartbeat as u64 / 1_000_000, AHEAD_MS);
}

#[tokio::test]
async fn a_store_that_starts_without_a_majority_takes_the_leaders_confirmed_time() {
    let (scheduler, client) = start().await;
    scheduler.clock.pass(60_000);
    let clock = MemberClock::new(Owner::Store(1), || Reading::new(0, AHEAD_MS), logger());
    clock.compare(&client).await;
    assert_eq!(clock.time().time_ms(0), START_MS + 60_000);
}

#[tokio::test]
async fn a_hold_that_is_set_after_all_clocks_jump_survives_the_step() {
    let (scheduler, client) = start().await;
    scheduler.clock.set(AHEAD_MS);
    let hold =
        UpdateServiceGcSafePointRequest { header: header(), service_id: "new".into(), ttl: 60, safe_point: HELD };
    let early = scheduler.client().await.update_service_gc_safe_point(hold).await.unwrap_err();
    assert_eq!(early.code(), tonic::Code::Unavailable, "{early}");
    for id in 1..=3 {
        MemberClock::new(Owner::Store(id), || Reading::new(0, AHEAD_MS), logger()).compare(&client).await;
    }
    client.update_service_safe_point("new", HELD, 60).await.unwrap();
    assert_eq!(client.update_gc_safe_point(HELD + 1).await.unwrap(), HELD);
}

/// Regions reject a write whose stamp precedes the sessions that they have evicted.
#[tokio::test]
async fn the_stamps_of_writes_do_not_go_back_with_a_corrected_clock() {
    let scheduler = TestScheduler::start_on(MemEngine::new(), HandClock::at(AHEAD_MS), "127.0.0.1:0").await;
    let client = scheduler.scheduler_client().await;
    let report = StoreReport { store_id: 1, format: proto::format::CURRENT, ..Default::default() };
    client.report_store(report).await.unwrap();
    client.tso(1).await.unwrap();
    scheduler.clock.set(START_MS);
    let raw = client::Client::with_scheduler(client, Default::default(), BOUND).raw();
    let stamp = client_core::Cluster::session_time(&**raw.sender().cluster()).await.unwrap();
    assert!(stamp >= Some(Duration::from_millis(AHEAD_MS)), "{stamp:?}");
}
