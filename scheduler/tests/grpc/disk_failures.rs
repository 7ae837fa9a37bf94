//! A scheduler stops after a failed sync, waits for space on a full disk, and is not ready with a corrupted state.
//! A hung disk delays only writes, and those end. A suspend ends the lease.

use std::time::Duration;

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{MemberListRequest, PutRequest, RangeRequest};
use proto::metapb::Store;
use proto::pdpb::AllocIdRequest;
use storage::engine::mem::{MemFault, MemFaults};
use storage::{Cf, Durability, Engine, MemEngine, Reader, WriteBatch};

use crate::common::*;
use crate::etcd::put;
use crate::pages::ask;

async fn failed_allocation(scheduler: &TestScheduler) -> tonic::Status {
    let request = AllocIdRequest { header: header(), ..Default::default() };
    scheduler.client().await.alloc_id(request).await.unwrap_err()
}

pub async fn wait_until(holds: impl AsyncFn() -> bool) {
    let poll = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(BOUND, poll).await.unwrap();
}

/// The kinds of the problems that name this scheduler.
async fn problems(scheduler: &TestScheduler) -> Vec<String> {
    let problems = scheduler.scheduler_client().await.get_health().await.unwrap().problems;
    problems.into_iter().filter(|problem| problem.scheduler == "test").map(|problem| problem.kind).collect()
}

/// Hangs a scheduler's disk until it is dropped.
pub struct Hang(MemFaults);

impl Hang {
    pub fn of(scheduler: &TestScheduler) -> Self {
        scheduler.engine.faults().hang_writes();
        Self(scheduler.engine.faults())
    }
}

impl Drop for Hang {
    fn drop(&mut self) {
        self.0.clear();
    }
}

#[tokio::test]
async fn one_failed_sync_stops_the_scheduler() {
    let scheduler = TestScheduler::start().await;
    scheduler.scheduler_client().await;
    scheduler.engine.faults().fail_next(MemFault::Io, 1);
    failed_allocation(&scheduler).await;
    let error = scheduler.failure().await.to_string();
    assert!(error.contains("injected fault"), "{error}");
}

#[tokio::test]
async fn a_full_disk_does_not_stop_the_scheduler() {
    let scheduler = TestScheduler::start().await;
    scheduler.scheduler_client().await;
    scheduler.engine.faults().set_free_bytes(Some(0));
    let status = failed_allocation(&scheduler).await;
    assert!(status.message().contains("undetermined") && status.message().contains("disk space"), "{status}");
    assert_eq!(problems(&scheduler).await, ["low-disk"]);
    let (_, body) = ask(&scheduler, "GET /ready", "").await;
    assert!(body.contains("cannot write"), "{body}");
    scheduler.engine.faults().clear();
    scheduler.stop().await;
}

#[tokio::test]
async fn a_scheduler_that_cannot_load_its_state_is_not_ready() {
    let (engine, clock, address) = TestScheduler::bootstrapped().await.stop().await;
    let mut damage = WriteBatch::new();
    damage.put(Cf::Default, "store/12345678", vec![0xFF; 3]);
    engine.write(damage, Durability::Sync).unwrap();
    let scheduler = TestScheduler::start_on(engine, clock, &address).await;
    let status = failed_allocation(&scheduler).await;
    assert!(status.message().contains("corrupted"), "{status}");
    assert_eq!(problems(&scheduler).await, ["scheduler-corrupted"]);
    let (head, body) = ask(&scheduler, "GET /ready", "").await;
    assert!(head.contains("503") && body.contains("cannot read its state") && body.contains("--join"), "{head}{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamps_and_lookups_do_not_wait_for_a_sync() {
    let scheduler = TestScheduler::bootstrapped().await;
    let client = scheduler.scheduler_client().await;
    client.tso(1).await.unwrap();
    let window = || scheduler.engine.get(Cf::Default, b"tso_window").unwrap();
    let first = window();
    scheduler.clock.pass(2_000);
    wait_until(async || window() != first).await;
    client.put_store(Store { incarnation: 7, ..store(1) }).await.unwrap();

    let hang = Hang::of(&scheduler);
    let writer = client.clone();
    let allocation = tokio::spawn(async move { writer.alloc_ids(10_000).await });
    wait_until(async || hang.0.injected() > 0).await;
    assert!(client.get_region(b"a").await.unwrap().is_some());
    client.get_store(1).await.unwrap();
    scheduler.clock.pass(1_200);
    assert_eq!(client.tso(1).await.unwrap().physical, 1_003_200, "beyond the first window");
    assert!(!allocation.is_finished());
    drop(hang);
    allocation.await.unwrap().unwrap();

    let _hang = Hang::of(&scheduler);
    client.put_store(Store { incarnation: 8, ..store(1) }).await.expect("the step after a heartbeat needs no sync");
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_reads_neither_wait_for_a_sync_nor_see_its_write() {
    let scheduler = TestScheduler::start().await;
    let etcd = KvClient::new(scheduler.channel().await);
    let read = async || {
        let found = etcd.clone().range(RangeRequest { key: "k".into(), ..Default::default() }).await;
        found.unwrap().into_inner().kvs.remove(0).value
    };
    etcd.clone().put(put("k", "old")).await.unwrap();
    let hang = Hang::of(&scheduler);
    let mut writer = etcd.clone();
    let write = tokio::spawn(async move { writer.put(put("k", "new")).await });
    wait_until(async || hang.0.injected() > 0).await;
    assert_eq!((read().await, write.is_finished()), ("old".into(), false));
    drop(hang);
    write.await.unwrap().unwrap();
    assert_eq!(read().await, "new");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn writes_on_a_hung_disk_end_as_undetermined_and_health_names_it() {
    let scheduler = TestScheduler::start().await;
    let client = scheduler.scheduler_client().await;
    let mut etcd = KvClient::new(scheduler.channel().await);
    let hang = Hang::of(&scheduler);
    let put = etcd.put(put("key", ""));
    let all = async { tokio::join!(put, failed_allocation(&scheduler), failed_allocation(&scheduler)) };
    let (put, allocation, second) = tokio::time::timeout(BOUND, all).await.unwrap();
    assert_eq!(put.unwrap_err().message(), "etcdserver: request timed out");
    assert!(allocation.message().starts_with("result undetermined"), "{allocation}");
    assert!(second.message().starts_with("result undetermined"), "the two share a commit: {second}");
    assert!(!failed_allocation(&scheduler).await.message().contains("undetermined"), "it is rejected at once");
    assert_eq!(problems(&scheduler).await, ["hung-disk"]);
    assert!(ask(&scheduler, "GET /ready", "").await.1.contains("disk is hung"));
    drop(hang);
    client.alloc_id().await.unwrap();
    assert_eq!(etcd.range(RangeRequest { key: "key".into(), ..Default::default() }).await.unwrap().get_ref().count, 1);
}

/// A leader and two followers that vote.
async fn group() -> (TestScheduler, [TestScheduler; 2]) {
    let leader = TestScheduler::start_on(MemEngine::new(), HandClock::voting(1_000_000), "127.0.0.1:0").await;
    let followers = [TestScheduler::start_joining(&leader).await, TestScheduler::start_joining(&leader).await];
    wait_until(async || {
        let list =
            ClusterClient::new(leader.channel().await).member_list(MemberListRequest { linearizable: true }).await;
        list.is_ok_and(|list| list.get_ref().members.iter().filter(|member| !member.is_learner).count() == 3)
    })
    .await;
    (leader, followers)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn without_a_leader_a_healthy_member_names_the_full_disk_of_another() {
    let (healthy, [full, stopped]) = group().await;
    stopped.stop().await;
    full.engine.faults().set_free_bytes(Some(0));
    let healthy = healthy.restart().await;
    let endpoints = client::Endpoints::from(vec![healthy.address.clone(); 2]);
    wait_until(async || {
        let problems = endpoints.clone().scheduler_problems().await;
        matches!(&problems[..], [only] if only.kind == "low-disk" && only.cause.contains(&full.address))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lease_ends_by_the_clock_that_counts_a_suspend() {
    let (leader, followers) = group().await;
    let mut etcd = KvClient::new(leader.channel().await);
    etcd.put(PutRequest { key: "key".into(), ..Default::default() }).await.unwrap();
    let [first, second] = followers;
    tokio::join!(first.stop(), second.stop());
    leader.clock.pass(60_000);
    let read = etcd.range(RangeRequest { key: "key".into(), ..Default::default() }).await;
    assert_eq!(read.unwrap_err().code(), tonic::Code::Unavailable);
}
