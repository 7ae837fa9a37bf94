//! Stores judge TTLs by the time on which most members agree.

use client::clock::{MemberClock, Owner, Reading};
use proto::metapb::Store;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn raw_keys_expire_by_the_cluster_time_and_not_by_the_stores_clock() {
    let cluster = Cluster::start().await;
    let raw = cluster.admin.raw();
    raw.put_with_ttl("hour", "v", 3_600).await.unwrap();
    raw.put_with_ttl("day", "v", 86_400).await.unwrap();

    // Five more members outvote the four that share this machine's clock.
    let endpoints = Endpoints::new(vec![cluster.scheduler.clone()], security(cluster.directory.path(), "store"));
    let scheduler = SchedulerClient::connect_within(endpoints, PATIENCE, log()).await.unwrap();
    let later = cluster.admin.cluster_time().await.unwrap() + Duration::from_secs(7_200);
    let began = std::time::Instant::now();
    let read = move || Reading::new(0, (later + began.elapsed()).as_millis() as u64);
    let mut voters = Vec::new();
    for id in scheduler.alloc_ids(5).await.unwrap() {
        scheduler.report_store(crate::node::features::first_report(id, &MemEngine::new())).await.unwrap();
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = port.local_addr().unwrap().to_string();
        scheduler.put_store(Store { id, address, ..Default::default() }).await.unwrap();
        voters.push((MemberClock::new(Owner::Store(id), read, log()), port));
    }
    eventually(async || {
        join_all(voters.iter().map(|(voter, _)| voter.compare(&scheduler))).await;
        raw.get("hour").await.unwrap().map_or(Ok(()), Err)
    })
    .await;
    assert!(raw.get("day").await.unwrap().is_some());
    cluster.stop().await;
}
