//! Real processes, real disks, SIGKILL: nothing that was acknowledged may be lost, and the stores must agree.
//!
//! `TINYKV_CRASH_ROUNDS` sets the number of rounds (5 by default). A round kills some processes at once, waits until writes succeed again, and
//! starts what it killed. Fifteen rounds have every combination of the leader, the followers and the scheduler. At the end the histories are
//! checked, the stores are stopped, and their engines are compared key by key.

use std::time::{Duration, Instant};

use chaos_driver::Database;
use test_cluster::limits::strict_bound;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, TIMEOUT};

use crate::engine;
use crate::workload::Traffic;

const DEFAULT_ROUNDS: usize = 5;
/// The successes of every workload after a kill, and again after the restart.
const PROGRESS: usize = 10;
/// Who is killed together.
const LEADER: u8 = 1;
const FOLLOWER: u8 = 2;
const OTHER_FOLLOWER: u8 = 4;
const SCHEDULER: u8 = 8;
const STORES: u8 = LEADER | FOLLOWER | OTHER_FOLLOWER;
/// Every combination once. The first ones have the most in them, for those who run only a few.
const VICTIMS: [u8; 15] = [
    LEADER,
    FOLLOWER,
    LEADER | SCHEDULER,
    LEADER | FOLLOWER,
    STORES,
    STORES | SCHEDULER,
    OTHER_FOLLOWER,
    FOLLOWER | OTHER_FOLLOWER,
    SCHEDULER,
    LEADER | OTHER_FOLLOWER,
    FOLLOWER | SCHEDULER,
    LEADER | FOLLOWER | SCHEDULER,
    OTHER_FOLLOWER | SCHEDULER,
    FOLLOWER | OTHER_FOLLOWER | SCHEDULER,
    LEADER | OTHER_FOLLOWER | SCHEDULER,
];

#[tokio::test(flavor = "multi_thread")]
async fn no_acknowledged_write_is_lost_when_stores_are_killed() {
    let rounds = number_from("TINYKV_CRASH_ROUNDS", DEFAULT_ROUNDS);
    let mut cluster = Cluster::start().await;
    let mut traffic = Traffic::new(Duration::from_millis(1), strict_bound(30));
    traffic.start_official_keys(&cluster);
    traffic.start_registers(&Database::new(cluster.client().await));
    traffic.wait_for_progress(PROGRESS).await;
    for round in 0..rounds {
        one_round(&mut cluster, &traffic, round).await;
    }
    traffic.finish().await;
    compare_stores(&mut cluster).await;
}

/// The count in an environment variable. With zero, a test would pass without testing.
pub(crate) fn number_from(variable: &str, default: usize) -> usize {
    let text = std::env::var(variable).unwrap_or_default();
    if text.is_empty() {
        return default;
    }
    let count = text.parse().ok().filter(|count| *count > 0);
    count.unwrap_or_else(|| panic!("{variable} must be a positive number, not `{text}`"))
}

/// Kills, waits for writes, restarts, waits until all serve; prints one line.
async fn one_round(cluster: &mut Cluster, traffic: &Traffic, round: usize) {
    let leader = cluster.leader_store(b"official/").await;
    let chosen = VICTIMS[round % VICTIMS.len()];
    let stores = [LEADER, FOLLOWER, OTHER_FOLLOWER].into_iter().enumerate().filter(|(_, role)| chosen & role != 0);
    let victims: Vec<usize> = stores.map(|(step, _)| (leader + step) % cluster.store_count()).collect();
    let with_scheduler = if chosen & SCHEDULER == 0 { "" } else { " and the scheduler" };
    let what = format!("stores {victims:?}{with_scheduler}, the leader was {leader}");
    let started = Instant::now();
    victims.iter().for_each(|&victim| cluster.kill_store(victim));
    if chosen & SCHEDULER != 0 {
        cluster.kill_scheduler();
        // Clients ask it where the next leader is.
        cluster.start_scheduler().await;
    }
    if 2 * victims.len() > cluster.store_count() {
        victims.iter().for_each(|&victim| cluster.start_store(victim));
    }
    traffic.wait_for_progress(PROGRESS).await;
    let recovered = started.elapsed();
    for victim in victims {
        if !cluster.is_started(victim) {
            cluster.start_store(victim);
        }
    }
    cluster.wait_serving(TIMEOUT).await;
    // Two of three rounds kill next only after the victim has caught up; the others while it may still be behind.
    if round % 3 != 2 {
        wait_caught_up(cluster).await;
    }
    traffic.wait_for_progress(PROGRESS).await;
    eprintln!("round {round}: killed {what}; served again within {recovered:.1?}");
}

/// Waits until every store has applied all that any store had committed when this was called.
async fn wait_caught_up(cluster: &Cluster) {
    let mut goals = std::collections::BTreeMap::new();
    for store in 0..cluster.store_count() {
        let positions =
            wait_until("a status answer", TIMEOUT, || test_cluster::status::positions(cluster.status_addr(store)));
        for (region, position) in positions.await {
            let goal = goals.entry(region).or_insert(0);
            *goal = position.commit.max(*goal);
        }
    }
    for store in 0..cluster.store_count() {
        let address = cluster.status_addr(store);
        wait_until(&format!("store {store} to catch up"), TIMEOUT, || async {
            let positions = test_cluster::status::positions(address).await?;
            match goals.iter().find(|(region, goal)| positions.get(region).is_none_or(|at| at.applied < **goal)) {
                None => Ok(()),
                Some((region, goal)) => Err(format!("region {region}: {:?} of {goal}", positions.get(region))),
            }
        })
        .await;
    }
}

async fn compare_stores(cluster: &mut Cluster) {
    cluster.wait_equal_applied(TIMEOUT).await;
    for store in 0..cluster.store_count() {
        let status = cluster.stop_store(store).await;
        assert!(status.success(), "store {store} ended with {status} after SIGTERM");
    }
    let compared = engine::assert_equal_data(cluster);
    assert!(compared > 0, "the engines hold nothing");
    eprintln!("{compared} keys compared: the engines are equal");
}
