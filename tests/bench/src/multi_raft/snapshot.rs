//! A large region gets a peer on a store that has none: how fast its snapshot moves, and what clients notice of it.
//!
//! Four stores, three replicas, one region of `BYTES` bytes that do not compress. Time runs from the order at the scheduler until the new
//! peer has applied what the leader had applied when the order was given. All settings are the defaults (the rate of snapshots, too),
//! but for those that keep the region in one piece.
//!
//! The peer is added and removed several times, and the median counts: in the ten seconds of one move a single hiccup of the machine
//! decides over a percentile.

use std::fs::File;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use test_cluster::wait::wait_until;
use test_cluster::{Cluster, process, status};

use crate::common::connection::VALUE;
use crate::common::data::{DataSet, Kind};
use crate::common::load::{Load, pass};
use crate::common::report::{Goal, Report, median, quantile};
use crate::common::servers::{self, BOUND};

const SETTINGS: &str = "[raftstore]\n\
    region-max-size = \"64GiB\"\nregion-split-size = \"64GiB\"\nregion-max-keys = 1000000000\nregion-split-keys = 1000000000\n";
/// The first key of the large region. Those of a [`DataSet`] follow it.
const BORDER: &[u8] = b"m";
const VALUE_BYTES: usize = 1024;
/// Concurrent requests while the region is filled.
const FILLING: usize = 4;
/// The key prefix of each client. Half of them are in the large region.
const CLIENTS: [char; 4] = ['a', 'b', 'x', 'y'];
/// Each client has a put due so often.
const PACE: Duration = Duration::from_millis(10);
const WARM_UP: Duration = Duration::from_secs(3);
const BEFORE: Duration = Duration::from_secs(15);
const ROUNDS: usize = 3;

/// Measures with a region of `bytes` bytes.
pub async fn run(report: &mut Report, bytes: u64) {
    let disk = disk_speed(bytes);
    report.push("disk baseline: sequential write and fsync of the same size", disk, "MB/s", Goal::None);
    let options = servers::manual_options().stores(4).store_config(SETTINGS);
    let mut cluster = Cluster::start_with(options).await;
    servers::split(&cluster, &[BORDER.into()]).await;
    let filled = Instant::now();
    let data = DataSet::new(Kind::Raw, bytes, VALUE_BYTES, FILLING).incompressible();
    data.batch_put(&servers::own_client(&cluster).await).await;
    report.push(
        "filling the region through the log",
        megabytes(bytes) / filled.elapsed().as_secs_f64(),
        "MB/s",
        Goal::None,
    );
    let (region, to) = (cluster.locate(b"u").await.region.id, empty_store(&cluster).await);
    // The first start of the program reads it from the disk, which the clients would notice.
    let ctl = Command::new(process::program("tinykv-ctl"))
        .arg("--version")
        .stdout(Stdio::null())
        .status()
        .expect("run tinykv-ctl");
    assert!(ctl.success(), "{ctl}");
    let mut rounds = Vec::new();
    for number in 0..ROUNDS {
        if number > 0 {
            control(&cluster, "remove-peer", region, to.id).await;
        }
        servers::wait_idle(&servers::store_pids(&cluster)).await;
        rounds.push(round(&cluster, region, &to).await);
        cluster.assert_running();
    }
    report_rounds(report, bytes, disk, &rounds);
}

/// What one move took, and what clients saw.
struct RoundOutcome {
    seconds: f64,
    /// The part of that time in which bytes moved between the stores.
    transfer: f64,
    before: Vec<f64>,
    during: Vec<f64>,
    errors: u64,
}

async fn round(cluster: &Cluster, region: u64, to: &EmptyStore) -> RoundOutcome {
    let transfers = || cluster.metric(to.number, "tinykv_snapshot_duration_seconds_sum{direction=\"received\"}");
    let transfers_before = transfers().await.unwrap_or_default();
    let mut clients = Vec::new();
    for prefix in CLIENTS {
        clients.push((cluster.raw_client_with_defaults().await, prefix));
    }
    let load = Load::start(clients, Some(PACE), |(raw, prefix)| async move {
        let key = format!("{prefix}/{}", rand::random_range(0..1000));
        Ok(raw.put(key, VALUE.to_vec()).await?)
    });
    tokio::time::sleep(WARM_UP).await;
    let before = pass(BEFORE).await;
    add_peer(cluster, region, to).await;
    let (during, history) = (before.end..Instant::now(), load.stop().await);
    RoundOutcome {
        seconds: (during.end - during.start).as_secs_f64(),
        transfer: transfers().await.expect("a snapshot was received") - transfers_before,
        before: history.latencies(&before).collect(),
        during: history.latencies(&during).collect(),
        errors: history.errors,
    }
}

fn report_rounds(report: &mut Report, bytes: u64, disk: f64, rounds: &[RoundOutcome]) {
    let seconds = rounds.iter().map(|round| round.seconds);
    let transfer = rounds.iter().map(|round| round.transfer).sum::<f64>() / rounds.len() as f64;
    report.push(
        "time from add-peer until the new peer has caught up, median",
        median(seconds.clone()),
        "s",
        Goal::None,
    );
    report.push(
        "time from add-peer until the new peer has caught up, slowest",
        quantile(seconds.clone(), 1.0),
        "s",
        Goal::None,
    );
    report.push("snapshot transfer within that time, mean", transfer, "s", Goal::None);
    let speed = megabytes(bytes) / median(seconds.clone());
    report.push("snapshot throughput, median", speed, "MB/s", Goal::AtLeast(disk.min(100.0)));
    let millis = |latencies: &[f64], share| quantile(latencies.iter().copied(), share);
    for (number, RoundOutcome { before, during, .. }) in rounds.iter().enumerate() {
        let mut push =
            |what: &str, value| report.push(&format!("round {}: {what}", number + 1), value, "ms", Goal::None);
        push(&format!("put before the snapshot, p50 of {} puts", before.len()), millis(before, 0.5));
        push(&format!("put during the snapshot, p50 of {} puts", during.len()), millis(during, 0.5));
        push("put before the snapshot, p99", millis(before, 0.99));
        push("put during the snapshot, p99", millis(during, 0.99));
        push("put during the snapshot, max", millis(during, 1.0));
    }
    let ratios = rounds.iter().map(|round| millis(&round.during, 0.99) / millis(&round.before, 0.99));
    report.push(
        "ratio of p99 during the snapshot to p99 before, median",
        median(ratios.clone()),
        "",
        Goal::AtMost(2.0),
    );
    report.push(
        "ratio of p99 during the snapshot to p99 before, highest",
        quantile(ratios.clone(), 1.0),
        "",
        Goal::None,
    );
    let errors: u64 = rounds.iter().map(|round| round.errors).sum();
    report.push("client errors", errors as f64, "", Goal::AtMost(0.0));
}

fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}

/// Writes a file of so many bytes and syncs it once.
fn disk_speed(bytes: u64) -> f64 {
    let path = servers::parent().join("disk-speed");
    let mut block = vec![0_u8; 1 << 20];
    rand::fill(&mut block[..]);
    let mut file = File::create(&path).expect("make a file");
    let started = Instant::now();
    let mut written = 0;
    while written < bytes {
        file.write_all(&block).expect("write to the disk");
        written += block.len() as u64;
    }
    file.sync_all().expect("sync the file");
    let speed = megabytes(written) / started.elapsed().as_secs_f64();
    std::fs::remove_file(&path).expect("remove the file");
    speed
}

/// A store that has no peer of the large region.
struct EmptyStore {
    /// In the order of starting.
    number: usize,
    /// At the scheduler.
    id: u64,
}

async fn empty_store(cluster: &Cluster) -> EmptyStore {
    let region = cluster.locate(b"u").await.region;
    for number in 0..cluster.store_count() {
        let body = status::http_get(cluster.status_addr(number), "/status").await.expect("the status of a store");
        let body: serde_json::Value = serde_json::from_str(&body).expect("a status is JSON");
        let id = body["store_id"].as_u64().expect("a store has an id");
        if region.peers.iter().all(|peer| peer.store_id != id) {
            return EmptyStore { number, id };
        }
    }
    panic!("four stores for three peers");
}

/// Orders a peer on the store that has none, and waits until it has everything.
async fn add_peer(cluster: &Cluster, region: u64, to: &EmptyStore) {
    let leader = cluster.leader_store(b"u").await;
    let applied = |store: usize| async move {
        let positions = status::positions(cluster.status_addr(store)).await?;
        Ok::<_, String>(positions.get(&region).map_or(0, |position| position.applied))
    };
    let wanted = applied(leader).await.expect("the status of the leader");
    let has_it = wait_until("the new peer to have the region", BOUND, || async {
        let applied = applied(to.number).await?;
        if applied >= wanted { Ok(()) } else { Err(format!("{applied} of {wanted} applied")) }
    });
    tokio::join!(control(cluster, "add-peer", region, to.id), has_it);
}

/// Gives an order for a member of the region, and waits until it is done.
async fn control(cluster: &Cluster, order: &str, region: u64, store: u64) {
    let mut ctl = Command::new(process::program("tinykv-ctl"));
    ctl.args(["--scheduler", cluster.scheduler_addr(), "region", order]).args([region.to_string(), store.to_string()]);
    let mut ctl = ctl.stdout(Stdio::null()).spawn().expect("run tinykv-ctl");
    wait_until("the operator to finish", BOUND, || {
        let ended = ctl.try_wait().expect("ask for a child's state");
        async move { ended.map(|status| assert!(status.success(), "{status}")).ok_or_else(|| "running".to_owned()) }
    })
    .await;
}
