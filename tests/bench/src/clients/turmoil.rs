//! What the client gets done while a region is split and a leader moved every second, and a store is killed every ten.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{Client, RawClient};
use proto::operatorpb::{AddOperatorRequest, OperatorKind};
use storage::mvcc::Key;
use test_cluster::{Cluster, rpc};
use tokio::time::{Instant, sleep_until};

use crate::common::load::{self, Random, VALUE_LEN};
use crate::common::target::own_client;

const CLIENTS: usize = 16;
/// Seconds in which nothing happens, before and afterwards. Many regions share fewer syncs and messages than one, so the second figure is the measure.
const QUIET: u64 = 5;
/// Seconds between those, with a split each.
const SPLITS: u64 = 50;
const SECONDS: u64 = QUIET + SPLITS + QUIET;
const KEYS: u64 = 1_000 * (SPLITS + 1);
/// Calls are counted by tenths of a second.
const SLICES_A_SECOND: u64 = 10;

/// Keys differ in their first eight bytes, or they could not be split apart.
fn key(number: u64) -> Bytes {
    format!("{number:06}").into()
}

/// Puts a key and reads it.
#[derive(Clone)]
struct Worker {
    client: RawClient,
    began: Instant,
    /// How often anybody has done that in each slice of time.
    done: Arc<[AtomicU32]>,
}

impl load::Client for Worker {
    async fn work(&mut self, random: &mut Random) -> Result<(), String> {
        let key = key(random.below(KEYS));
        self.client
            .put(key.clone(), Bytes::from_static(&[b'w'; VALUE_LEN]))
            .await
            .map_err(|error| error.to_string())?;
        self.client.get(key).await.map_err(|error| error.to_string())?.ok_or("a key that was put is missing")?;
        let slice = self.began.elapsed().as_millis() as u64 * SLICES_A_SECOND / 1_000;
        self.done.get(slice as usize).map(|done| done.fetch_add(1, Ordering::Relaxed));
        Ok(())
    }
}

pub async fn measure(mut cluster: Cluster) {
    let client = own_client(cluster.scheduler_addrs()).await;
    let done: Arc<[AtomicU32]> = (0..SECONDS * SLICES_A_SECOND).map(|_| AtomicU32::new(0)).collect();
    let began = Instant::now();
    let workers = vec![Worker { client: client.raw(), began, done: done.clone() }; CLIENTS];
    let load = load::run_clients(workers, Duration::ZERO, Duration::from_secs(SECONDS));
    let (phase, moves) = tokio::join!(load, disturb(&mut cluster, &client, began + Duration::from_secs(QUIET)));

    let done: Vec<f64> =
        done.iter().map(|done| (u64::from(done.load(Ordering::Relaxed)) * SLICES_A_SECOND) as f64).collect();
    let (before, rest) = done.split_at((QUIET * SLICES_A_SECOND) as usize);
    let (troubled, quiet) = rest.split_at((SPLITS * SLICES_A_SECOND) as usize);
    let mean = |rates: &[f64]| rates.iter().sum::<f64>() / rates.len() as f64;
    let dips = troubled.split(|rate| *rate >= mean(quiet) / 3.0).filter(|dip| dip.len() > 1);
    let dips: Vec<f64> = dips.map(|dip| dip.len() as f64 / SLICES_A_SECOND as f64).collect();
    println!("{} regions, {moves} leader transfers, {} stores killed", cluster.regions().await.len(), SPLITS / 10);
    let [before, troubled, quiet] = [before, troubled, quiet].map(mean);
    println!("puts and gets per second: {before:.0} before the faults, {troubled:.0} during, {quiet:.0} after");
    println!("dips below a third of the final throughput, in seconds: {dips:?}");
    println!("failed calls: {} {}", phase.errors, phase.first_error.unwrap_or_default());
}

/// Returns for how many leaders the scheduler has taken the order: it refuses to have one on a dead store.
async fn disturb(cluster: &mut Cluster, client: &Client, from: Instant) -> usize {
    let (mut splits, mut moves) = (Vec::new(), 0);
    for second in 0..SPLITS {
        sleep_until(from + Duration::from_secs(second)).await;
        // Each thousand keys get a region, in no order.
        let bound = Key::bound(&key((second + 1) * 31 % (SPLITS + 1) * 1_000)).to_vec();
        let scheduler = cluster.scheduler_addr().to_owned();
        splits.push(tokio::spawn(async move { rpc::split_regions(&scheduler, &[bound]).await }));
        moves += usize::from(move_leader(cluster, client, second as usize * 7).await);
        let victim = (second / 10) as usize % cluster.store_count();
        match second % 10 {
            2 => cluster.kill_store(victim),
            6 => cluster.start_store(victim),
            _ => {}
        }
    }
    for split in splits {
        split.await.expect("no panic").expect("a split");
    }
    moves
}

async fn move_leader(cluster: &Cluster, client: &Client, turn: usize) -> bool {
    let regions = cluster.regions().await;
    let (region, leader) = &regions[turn % regions.len()];
    let kind = OperatorKind::TransferLeader as i32;
    for follower in region.peers.iter().filter(|peer| Some(**peer) != *leader) {
        let order =
            AddOperatorRequest { region_id: region.id, kind, store_id: follower.store_id, ..Default::default() };
        if client.scheduler().add_operator(order).await.is_ok() {
            return true;
        }
    }
    false
}
