//! Regions are split under the load of an official client: does anybody get an error, and how long do writes wait?

use std::time::{Duration, Instant};

use test_cluster::Cluster;

use crate::common::connection::VALUE;
use crate::common::load::{Load, pass};
use crate::common::report::{Goal, Report, quantile};
use crate::common::servers;

const CLIENTS: usize = 16;
const WARM_UP: Duration = Duration::from_secs(3);
/// Time between two splits, so that each is seen by itself.
const BETWEEN: Duration = Duration::from_millis(400);

/// Measures with `count` splits.
pub async fn run(report: &mut Report, count: u64) {
    let mut cluster = Cluster::start_with(servers::manual_options()).await;
    let clients = futures_util::future::join_all((0..CLIENTS).map(|_| cluster.raw_client_with_defaults())).await;
    let load = Load::start(clients, None, |raw| async move {
        Ok(raw.put(key(rand::random_range(0..KEYS)), VALUE.to_vec()).await?)
    });
    tokio::time::sleep(WARM_UP).await;
    let (mut splits, mut between) = (Vec::new(), Vec::new());
    for number in 1..=count {
        let started = Instant::now();
        servers::split(&cluster, &[key(number * KEYS / (count + 1)).into()]).await;
        splits.push(started..pass(BETWEEN / 2).await.end);
        between.push(pass(BETWEEN / 2).await);
    }
    let history = load.stop().await;
    cluster.assert_running();
    let pause = |share| quantile(splits.iter().map(|period| quantile(history.latencies(period), 1.0)), share);
    report.push(&format!("client errors in {count} splits"), history.errors as f64, "", Goal::AtMost(0.0));
    report.push("longest write latency during a split, median", pause(0.5), "ms", Goal::None);
    report.push("longest write latency during a split, p99", pause(0.99), "ms", Goal::AtMost(50.0));
    for (name, share) in [("p50", 0.5), ("p99", 0.99), ("max", 1.0)] {
        let latency = quantile(between.iter().flat_map(|period| history.latencies(period)), share);
        report.push(&format!("write latency between splits, {name}"), latency, "ms", Goal::None);
    }
}

/// Keys that are written, evenly over all of them.
const KEYS: u64 = 0x1_0000;

/// Keys differ in their first eight bytes, or they could not be split apart.
fn key(number: u64) -> Vec<u8> {
    format!("{number:05x}").into_bytes()
}
