//! A closed-loop load of single-key reads and writes in turn, and its latency with and without a backup.

use std::path::Path;
use std::time::Duration;

use client::Client;
use rustix::process::Signal;
use test_cluster::Cluster;

use super::tool::Tool;
use crate::common::data::DataSet;
use crate::common::load::{Load, pass};
use crate::common::report::{Goal, Report, quantile};
use crate::common::settings;

const SLICE: Duration = Duration::from_secs(1);

/// Reports the load's figures with and without a backup, which is first rate-limited and then not. The backups go into
/// `parent`.
///
/// The machine's speed and the load's own compactions change the p99 more than a backup does. So the backup is
/// suspended every other second, and both sides see the same conditions.
pub async fn compare(report: &mut Report, part: &str, cluster: &Cluster, client: &Client, set: DataSet, parent: &Path) {
    let limit = format!("--rate-limit={}", settings::variable("RATE_LIMIT", "20MB".to_owned()));
    let (tool, dest) = (Tool::new(cluster, set.jobs), parent.join("disturbing"));
    for (name, flags) in [(limit.as_str(), &[limit.as_str()][..]), ("no limit", &[])] {
        let (mut backup, mut beside, mut alone, mut slices) = (tool.start("backup", &dest, flags), vec![], vec![], 0);
        loop {
            let latencies = slice(client, set).await;
            if backup.has_succeeded() {
                break;
            }
            beside.extend(latencies);
            backup.process.signal(Signal::STOP);
            alone.extend(slice(client, set).await);
            backup.process.signal(Signal::CONT);
            slices += 1;
        }
        std::fs::remove_dir_all(&dest).expect("remove the backup");
        assert!(slices > 0, "the backup took less than a second; raise MEGABYTES");
        let [alone, beside] = [("alone", alone), ("beside it", beside)].map(|(side, latencies)| {
            let [p50, p99] = [0.5, 0.99].map(|share| quantile(latencies.iter().copied(), share));
            let rate = (latencies.len() / slices) as f64;
            for (figure, value, unit) in [("rate", rate, "per second"), ("p50", p50, "ms"), ("p99", p99, "ms")] {
                report.push(
                    &format!("{part}: backup with {name}, foreground {figure} {side}"),
                    value,
                    unit,
                    Goal::None,
                );
            }
            p99
        });
        report.push(&format!("{part}: backup with {name}, to the p99 alone"), beside / alone, "", Goal::None);
    }
}

/// Runs the load for one slice, and returns its latencies. A write stores the value that its key has.
async fn slice(client: &Client, set: DataSet) -> Vec<f64> {
    let mut is_read = false;
    let load = Load::start(vec![client.clone(); settings::variable("CLIENTS", 8).max(1)], None, move |client| {
        is_read = !is_read;
        async move {
            let (key, value) = set.pair(rand::random_range(0..set.pairs));
            match is_read {
                true => assert_eq!(set.kind.get(&client, key).await?, Some(value)),
                false => set.kind.put(&client, vec![(key, value)]).await?,
            }
            Ok(())
        }
    });
    let (period, history) = (pass(SLICE).await, load.stop().await);
    assert_eq!(history.errors, 0, "a foreground request failed");
    history.latencies(&period).collect()
}
