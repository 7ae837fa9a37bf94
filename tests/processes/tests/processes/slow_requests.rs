//! The slow-request log and the histograms of the stages name the place where a request has waited.

use std::collections::BTreeMap;

use client::Mode;
use serde_json::Value;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT};

const STAGES: [&str; 10] =
    ["queue", "latch", "lock", "conflict", "read_index", "proposal", "sync", "replication", "apply", "other"];

async fn start(threshold: &str) -> Cluster {
    let config = format!("[log]\nformat = \"json\"\n[slow-log]\nthreshold = \"{threshold}\"\n");
    Cluster::start_with(Options::default().stable_leaders().store_config(config)).await
}

fn slow_lines(cluster: &Cluster, store: usize) -> Vec<Value> {
    let log = cluster.store_log(store);
    log.lines()
        .filter(|line| line.contains("slow request"))
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect()
}

/// The stages of the first logged `command` that has passed `stage`, after checking that they add up to its time.
async fn stages_of(cluster: &Cluster, store: usize, command: &str, stage: &str) -> BTreeMap<&'static str, f64> {
    let line = wait_until("a slow request in the log", TIMEOUT, || async {
        let lines = slow_lines(cluster, store);
        let found = lines.iter().find(|line| line["command"] == command && line[stage].is_number());
        found.cloned().ok_or(format!("{lines:?}"))
    })
    .await;
    let stages: BTreeMap<_, _> = STAGES.iter().filter_map(|name| Some((*name, line[name].as_f64()?))).collect();
    assert!((stages.values().sum::<f64>() - line["total_ms"].as_f64().expect("a total")).abs() < 0.1, "{line}");
    stages
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_write_is_logged_with_its_stages_and_without_its_data_up_to_a_rate_limit() {
    let cluster = start("0s").await;
    let raw = cluster.client().await.raw();
    let leader = cluster.number_of(&cluster.locate(b"secret-key").await.address);
    raw.put("secret-key", "secret-value").await.expect("put");
    let stages = stages_of(&cluster, leader, "RawPut", "apply").await;
    assert!(["queue", "proposal", "sync"].iter().all(|stage| stages.contains_key(stage)), "{stages:?}");

    wait_until("a line that counts suppressed ones", TIMEOUT, || async {
        futures_util::future::try_join_all((0..50).map(|_| raw.get("secret-key"))).await.expect("get");
        let lines = slow_lines(&cluster, leader);
        lines.iter().any(|line| line["suppressed"].as_u64() > Some(0)).then_some(()).ok_or(format!("{lines:?}"))
    })
    .await;
    assert!(!cluster.store_log(leader).contains("secret"));
    assert!(cluster.counter(leader, "slow_requests").await > slow_lines(&cluster, leader).len() as u64);
    let synced = cluster.metric(leader, "tinykv_stage_duration_seconds_count{stage=\"sync\"}").await;
    assert!(synced >= Some(1.0), "{synced:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_a_lock_is_named() {
    let cluster = start("90ms").await;
    let client = cluster.client().await.transactions();
    let mut holder = client.begin(Mode::PESSIMISTIC).await.expect("begin");
    holder.lock(["a"]).await.expect("lock");
    let leader = cluster.number_of(&cluster.locate(b"a").await.address);
    let waiter = tokio::spawn(async move { client.begin(Mode::PESSIMISTIC).await?.lock(["a"]).await });
    let stages = stages_of(&cluster, leader, "KvPessimisticLock", "lock").await;
    assert!(stages["lock"] > 0.0 && !stages.contains_key("sync"), "{stages:?}");
    holder.rollback().await;
    waiter.await.expect("no panic").expect("lock");
}
