//! What the Grafana panels and the scheduler's `/load` show while a cluster loses one store, two stores, and then two
//! of its three schedulers. Clients keep trying throughout.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::kvrpcpb::SplitRegionRequest;
use serde_json::Value;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options};

use super::{BOUND, Prometheus, dashboard, items, record_backup, text};

/// A panel's current values, by legend.
type Lines = BTreeMap<String, f64>;

fn panel(title: &str) -> Value {
    let found = items(&dashboard()["panels"]).find(|panel| panel["title"] == title).cloned();
    found.unwrap_or_else(|| panic!("no panel is called {title}"))
}

fn total(lines: &Lines) -> f64 {
    lines.values().sum()
}

impl Prometheus {
    /// Waits until a panel's lines are as expected, and returns them.
    async fn expect(&self, title: &str, is_expected: impl Fn(&Lines) -> bool) -> Lines {
        let panel = panel(title);
        wait_until(&format!("the panel {title}"), BOUND, || async {
            let mut lines = Lines::new();
            for target in items(&panel["targets"]) {
                for (labels, value) in self.samples(text(&target["expr"])).await? {
                    let mut legend = target["legendFormat"].as_str().unwrap_or_default().to_owned();
                    for (name, label) in labels.as_object().expect("labels") {
                        legend = legend.replace(&format!("{{{{{name}}}}}"), text(label));
                    }
                    lines.insert(legend, value);
                }
            }
            if is_expected(&lines) { Ok(lines) } else { Err(format!("{lines:?}")) }
        })
        .await
    }

    /// Waits for a stat panel's text and colour, which follow from its value mappings and thresholds.
    async fn expect_stat(&self, title: &str, shown: &str, colour: &str) {
        let config = &panel(title)["fieldConfig"]["defaults"];
        let is_shown = |value: &f64| match config["mappings"][0]["options"].get(value.to_string()) {
            Some(mapped) => mapped["text"] == shown && mapped["color"] == colour,
            None => {
                let is_reached = |step: &&Value| step["value"].as_f64().is_none_or(|from| from <= *value);
                let step = items(&config["thresholds"]["steps"]).take_while(is_reached).last();
                value.to_string() == shown && step.is_some_and(|step| step["color"] == colour)
            }
        };
        self.expect(title, |lines| lines.get("").is_some_and(is_shown)).await;
    }

    /// Waits for the annotation that marks an outage on every graph, or for its end.
    async fn expect_outage_mark(&self, is_marked: bool) {
        wait_until("the outage annotation", BOUND, || async {
            let series = self.query(text(&dashboard()["annotations"]["list"][0]["expr"])).await?;
            if series.is_empty() == is_marked { Err(format!("{series:?}")) } else { Ok(()) }
        })
        .await;
    }
}

/// Waits until every scheduler returns the expected newest frame.
async fn expect_frame(cluster: &Cluster, is_expected: impl Fn(&Value) -> bool) {
    for address in cluster.scheduler_addrs() {
        wait_until("the web dashboard's load", BOUND, || async {
            let load: Value = serde_json::from_str(&http_get(&address, "/load?forward").await?).expect("JSON");
            let frame = items(&load["frames"]).last().ok_or("no frame")?;
            if is_expected(frame) { Ok(()) } else { Err(frame.to_string()) }
        })
        .await;
    }
}

async fn split_three_times(cluster: &Cluster, prometheus: &Prometheus) {
    let panel = panel("Elections, splits and snapshots");
    let splits = items(&panel["targets"]).find(|target| target["legendFormat"] == "splits").expect("a line of splits");
    let (client, before) = (cluster.client().await, cluster.regions().await.len());
    for key in ["b", "c", "d"] {
        let request = SplitRegionRequest { split_keys: vec![key.into()], ..Default::default() };
        client.split_region(&storage::codec::encode_bytes(key.as_bytes()), &request).await.expect("split");
    }
    prometheus.expect_stat("Regions", &(before + 3).to_string(), "text").await;
    // The counter whose rate the panel draws.
    prometheus.wait_for_data(&format!("{} == 3", text(&splits["expr"]).replace("rate(", "last_over_time("))).await;
}

async fn check_healthy(cluster: &Cluster, prometheus: &Prometheus, regions: usize) {
    for title in ["Stores down", "Schedulers down", "Leaderless", "One failure from an outage", "Under-replicated"] {
        prometheus.expect_stat(title, "0", "green").await;
    }
    for title in ["Read latency", "Write latency"] {
        prometheus.expect(title, |lines| lines.contains_key("p99") && lines.get("failed") == Some(&0.0)).await;
    }
    prometheus.expect_outage_mark(false).await;
    let leaders = prometheus.expect("Leaders by store", |lines| total(lines) == regions as f64).await;
    prometheus.expect("Served requests by store", |lines| lines.keys().eq(leaders.keys()) && total(lines) > 0.0).await;
    prometheus.expect("Data by store", |lines| (1.0..1e6).contains(&total(lines))).await;
    prometheus.expect("CPU", |lines| lines.len() == 6 && lines.values().all(|share| *share > 0.0)).await;
    prometheus.wait_for_data("count(process_cpu_seconds_total % 1 > 0) == 6").await;
    prometheus.expect("Members up", |lines| total(lines) == 6.0).await;
    let key = storage::hex::hex(b"a");
    expect_frame(cluster, |frame| frame["total"]["write_ms"].is_array() && frame["keys"][0][0][0] == key).await;
}

async fn check_without_quorum(cluster: &Cluster, prometheus: &Prometheus, regions: usize) {
    prometheus.expect_stat("Leaderless", &regions.to_string(), "red").await;
    prometheus.expect_stat("One failure from an outage", "Outage", "red").await;
    prometheus.expect_outage_mark(true).await;
    for title in ["Read latency", "Write latency"] {
        prometheus.expect(title, |lines| lines.len() == 1 && lines.get("failed") > Some(&0.99)).await;
    }
    prometheus.expect("Slow requests by store", |lines| lines.get("failed") > Some(&0.99)).await;
    for title in ["Served requests by command", "Where requests wait", "p99 by stage"] {
        prometheus.expect(title, Lines::is_empty).await;
    }
    prometheus.expect("Served requests by store", |lines| lines.len() == 1 && total(lines) == 0.0).await;
    prometheus.expect("Leaders by store", |lines| lines.len() == 3 && total(lines) == 0.0).await;
    prometheus.expect("Members up", |lines| lines.len() == 6 && total(lines) == 4.0).await;
    prometheus.expect("Corrupted replicas", |lines| lines.len() == 3).await;
    expect_frame(cluster, |frame| {
        let total = &frame["total"];
        total["writes"] == 0.0 && total["write_ms"].is_null() && total["failures"].as_f64() > Some(0.0)
    })
    .await;
}

async fn check_without_scheduler_leader(prometheus: &Prometheus) {
    prometheus.expect_stat("Schedulers down", "2", "red").await;
    prometheus.expect_stat("Scheduler leaders", "0", "red").await;
    for title in ["Regions", "Leaderless", "One failure from an outage", "Under-replicated", "Problems"] {
        prometheus.expect_stat(title, "Unknown", "red").await;
    }
    prometheus.expect_outage_mark(true).await;
    for title in ["Age of the last good backup", "Age of the GC safe point"] {
        let before = prometheus.expect(title, |lines| lines.contains_key("cluster")).await;
        prometheus.expect(title, |lines| total(lines) > total(&before)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Prometheus: make test-all PARTS=monitoring"]
async fn no_panel_looks_better_during_an_outage() {
    let store_config = "[raftstore]\nstore-heartbeat = \"1s\"\nregion-heartbeat = \"2s\"\n[gc]\ninterval = \"1s\"\n";
    let mut cluster = Cluster::start_with(Options::default().schedulers(3).store_config(store_config)).await;
    record_backup(&cluster).await;
    let prometheus = Prometheus::start(&cluster).await;
    split_three_times(&cluster, &prometheus).await;
    let (raw, regions) = (cluster.client().await.raw(), cluster.regions().await.len());
    let load = async {
        let mut pace = tokio::time::interval(Duration::from_millis(100));
        loop {
            pace.tick().await;
            let requests = async { tokio::join!(raw.put("a", "value"), raw.get("a")) };
            let _fail_in_the_outage = tokio::time::timeout(Duration::from_secs(3), requests).await;
        }
    };
    let failures = async {
        check_healthy(&cluster, &prometheus, regions).await;
        // The clients' store survives, and rejects their requests quickly.
        let survivor = cluster.leader_store(b"a").await;
        cluster.kill_store((survivor + 1) % 3);
        prometheus.expect_stat("One failure from an outage", &regions.to_string(), "orange").await;
        cluster.kill_store((survivor + 2) % 3);
        check_without_quorum(&cluster, &prometheus, regions).await;
        (0..2).for_each(|number| cluster.kill_scheduler_number(number));
        check_without_scheduler_leader(&prometheus).await;
    };
    tokio::select! {
        () = failures => {}
        _ = load => {}
    }
}
