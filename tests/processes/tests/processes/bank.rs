//! The banks of both clients, while the leaders of their accounts are killed.
//!
//! `TINYKV_BANK_KILLS` sets how many times a store is killed (3 by default).

use std::time::Duration;

use chaos_driver::Database;
use storage::codec::encode_bytes;
use test_cluster::ctl::run;
use test_cluster::{Cluster, TIMEOUT};

use crate::crash::number_from;
use crate::workload::{Traffic, official_account};

const DEFAULT_KILLS: usize = 3;
/// The successes of every client between a kill and the restart.
const PROGRESS: usize = 3;
/// A transfer whose client has given up may leave locks for 20 seconds.
const BOUND: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn money_is_neither_made_nor_lost_when_stores_are_killed() {
    let kills = number_from("TINYKV_BANK_KILLS", DEFAULT_KILLS);
    let mut cluster = Cluster::start().await;
    let regions = ["a00", "a08", &official_account(8)];
    for key in &regions[1..] {
        run(&cluster, &["region", "split", "--txn", key]);
    }
    let mut traffic = Traffic::new(Duration::from_millis(1), BOUND);
    traffic.start_bank(&Database::new(cluster.client().await)).await;
    traffic.start_official_bank(&cluster);
    traffic.wait_for_progress(1).await;
    for round in 0..kills {
        let victim = cluster.leader_store(&encode_bytes(regions[round % regions.len()].as_bytes())).await;
        eprintln!("round {round}: killing store {victim}");
        cluster.kill_store(victim);
        traffic.wait_for_progress(PROGRESS).await;
        cluster.start_store(victim);
        // Otherwise two of three stores would be down in the next round.
        cluster.wait_serving(TIMEOUT).await;
    }
    traffic.finish().await;
}
