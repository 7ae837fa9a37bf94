//! A store returns with a backlog, over a link of limited bandwidth: `make bench-catch-up`.
//!
//! All settings are the defaults. One client writes to twelve other regions in turn, so a stall of any of them is a gap.
//!
//! Environment: `MEGABYTES` of the backlog (240), `REGIONS` that share it (one per 32 MiB), `VALUE_BYTES` (65536),
//! `WRITES` of each key (1), `LINK` in MiB/s (12), `PAUSE` of the client after each write (0.02), `SECONDS` to wait for
//! the store (300).

use std::time::{Duration, Instant};

use bytes::Bytes;
use test_cluster::process::resident_kib;
use test_cluster::{Cluster, Member};

use crate::common::connection::VALUE;
use crate::common::data::{DataSet, Kind};
use crate::common::load::{Load, pass};
use crate::common::report::{Goal, Report, quantile};
use crate::common::{servers, settings};

const RETURNING: usize = 2;
const OTHER_REGIONS: usize = 12;
const WARM_UP: Duration = Duration::from_secs(2);
/// How long the client's usual rate is measured, while the store is down.
const BEFORE: Duration = Duration::from_secs(5);
/// The time in which leaders move back to the store.
const AFTER: Duration = Duration::from_secs(12);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
const MIB: f64 = (1 << 20) as f64;

pub async fn run() {
    let (rate, limit) = (settings::variable("LINK", 12.0) * MIB, settings::seconds("SECONDS", 300.0));
    let mut cluster = Cluster::prepare(servers::default_options());
    let link = cluster.limit_link(RETURNING, rate as u64).await;
    cluster.start_members().await;
    let backlog = fall_behind(&mut cluster).await;
    let writer = start_writer(&cluster).await;
    tokio::time::sleep(WARM_UP).await;
    let before = pass(BEFORE).await;

    let healthy = servers::store_pids(&cluster);
    let memory = || servers::each(&healthy, resident_kib).map(|kib| kib / 1024.0);
    let (usual_memory, mut growth) = (Vec::from_iter(memory()), 0.0);
    let (carried, started) = (link.carried(), Instant::now());
    cluster.start_store(RETURNING);
    let seconds = loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        cluster.assert_running();
        growth = memory().zip(&usual_memory).map(|(now, usual)| now - usual).fold(growth, f64::max);
        if cluster.probe_ready(Member::Store(RETURNING)).await.is_ok() {
            break started.elapsed().as_secs_f64();
        } else if started.elapsed() > limit {
            break f64::INFINITY;
        }
    };
    let (sent, during) = ((link.carried() - carried) as f64, started..Instant::now());
    let with_aftermath = started..pass(AFTER).await.end;
    let history = writer.stop().await;
    let (before, during) = (history.phase(&before), history.phase(&during));

    let mut report = Report::default();
    report.push("time until the store is ready", seconds, "s", Goal::None);
    report.push("that time, to the link's time for the backlog", seconds * rate / backlog, "", Goal::AtMost(1.5));
    report.push("sent to the store", sent / MIB, "MiB", Goal::None);
    report.push("sent, to the backlog", sent / backlog, "", Goal::AtMost(1.2));
    report.push("writes to other regions before", before.operations_per_second, "per second", Goal::None);
    let share = 100.0 * during.operations_per_second / before.operations_per_second;
    report.push("their rate during the catch-up", share, "%", Goal::AtLeast(80.0));
    report.push("their longest gap before", before.gap_millis, "ms", Goal::None);
    let gap = history.phase(&with_aftermath).gap_millis;
    report.push("their longest gap during and after the catch-up", gap, "ms", Goal::AtMost(500.0));
    report.push("failed writes", history.errors as f64, "", Goal::AtMost(0.0));
    report.push("resident memory of a healthy store before", quantile(usual_memory, 1.0), "MiB", Goal::None);
    report.push("its largest growth", growth, "MiB", Goal::AtMost(100.0));
    report.finish("catch-up");
}

fn other_key(turn: usize) -> Bytes {
    format!("other{:02}", turn % OTHER_REGIONS).into()
}

/// Creates the regions, stops the store and writes the backlog. Returns the bytes of its keys and values.
async fn fall_behind(cluster: &mut Cluster) -> f64 {
    let (megabytes, writes) = (settings::variable("MEGABYTES", 240_u64), settings::variable("WRITES", 1_u64).max(1));
    // Fewer regions would compact their logs, and send snapshots.
    let regions = settings::variable("REGIONS", megabytes.div_ceil(32)).max(1);
    let bytes = (megabytes << 20) / regions / writes;
    let data = DataSet::new(Kind::Raw, bytes, settings::variable("VALUE_BYTES", 65536), 4).incompressible();
    let bounds = (0..OTHER_REGIONS).map(other_key).chain((0..regions).map(|region| data.part(region).key(0)));
    for keys in Vec::from_iter(bounds).chunks(100) {
        servers::split(cluster, keys).await;
    }
    cluster.wait_serving(servers::BOUND).await;
    cluster.wait_equal_applied(servers::BOUND).await;
    assert!(cluster.stop_store(RETURNING).await.success(), "the store did not shut down gracefully");
    let client = servers::own_client(cluster).await;
    for turn in 0..regions * writes {
        data.part(turn % regions).batch_put(&client).await;
    }
    servers::wait_idle(&servers::store_pids(cluster)).await;
    (data.bytes() * regions * writes) as f64
}

async fn start_writer(cluster: &Cluster) -> Load {
    let (pause, mut turn) = (settings::seconds("PAUSE", 0.02), 0);
    Load::start(vec![servers::own_client(cluster).await.raw()], None, move |raw| {
        turn += 1;
        async move {
            tokio::time::sleep(pause).await;
            Ok(raw.put(other_key(turn), VALUE).await?)
        }
    })
}
