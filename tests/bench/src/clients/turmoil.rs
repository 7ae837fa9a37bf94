//! What the client gets done while a region is split and a leader moved every second, and a store is killed every ten.

use std::time::Duration;

use bytes::Bytes;
use client::Client;
use proto::operatorpb::{AddOperatorRequest, OperatorKind};
use storage::mvcc::Key;
use test_cluster::{Cluster, rpc};
use tokio::time::{Instant, sleep_until};

use crate::common::connection::VALUE;
use crate::common::load::{Load, expect_pairs, pass};
use crate::common::report::{Goal, Report};
use crate::common::servers;

const CLIENTS: usize = 16;
/// The time without faults, before and after. Many regions share fewer syncs than one, so dips are relative to the end.
const QUIET: Duration = Duration::from_secs(5);
/// Seconds between those, with a split each.
const SPLITS: u64 = 50;
const KEYS: u64 = 1_000 * (SPLITS + 1);
/// The resolution of a dip in throughput.
const SLICE: Duration = Duration::from_millis(100);

/// Keys differ in their first eight bytes, or they could not be split apart.
fn key(number: u64) -> Bytes {
    format!("{number:06}").into()
}

pub async fn measure(report: &mut Report) {
    let mut cluster = Cluster::start_with(servers::manual_options()).await;
    let client = servers::own_client(&cluster).await;
    let load = Load::start(vec![client.raw(); CLIENTS], None, |raw| async move {
        let key = key(rand::random_range(0..KEYS));
        raw.put(key.clone(), VALUE).await?;
        expect_pairs(1, raw.get(key).await?.iter().len())
    });
    let before = pass(QUIET).await;
    let (moves, during) =
        tokio::join!(disturb(&mut cluster, &client, Instant::now()), pass(Duration::from_secs(SPLITS)));
    let (after, history) = (pass(QUIET).await, load.stop().await);

    let rate = |period: &_| history.phase(period).operations_per_second;
    for (name, period) in [("before", &before), ("during", &during), ("after", &after)] {
        report.push(&format!("puts and gets {name} the faults"), rate(period), "per second", Goal::None);
    }
    let slices = (0..).map(|slice| during.start + SLICE * slice).take_while(|start| *start < during.end);
    let (rates, low) = (Vec::from_iter(slices.map(|start| rate(&(start..start + SLICE)))), rate(&after) / 3.0);
    let dip = SLICE * rates.split(|rate| *rate >= low).map(<[f64]>::len).max().unwrap_or(0) as u32;
    report.push("longest dip below a third of the final throughput", dip.as_secs_f64(), "s", Goal::None);
    report.push("leader transfers", moves as f64, "", Goal::None);
    report.push("failed calls", history.errors as f64, "", Goal::AtMost(0.0));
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
