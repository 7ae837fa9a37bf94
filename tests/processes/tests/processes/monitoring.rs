//! The files in `deploy/monitoring`, with a real Prometheus that scrapes a real cluster. Needs `prometheus` and `promtool`.

mod outage;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use test_cluster::clients::begin;
use test_cluster::process::Process;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, ports};

use crate::transactions::key;

/// The scheduler takes 30 s to notice a killed store.
const BOUND: Duration = Duration::from_secs(120);
/// Exported only with TLS.
const CERTIFICATE_METRIC: &str = "tinykv_certificate_seconds_left";

fn path(relative: &str) -> PathBuf {
    Path::new("../..").join(relative)
}

fn read(relative: &str) -> String {
    std::fs::read_to_string(path(relative)).unwrap_or_else(|error| panic!("{relative}: {error}"))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string"))
}

/// A Prometheus on a free loopback port, with the shipped configuration and rules at a faster pace.
struct Prometheus {
    address: String,
    _process: Process,
}

impl Prometheus {
    async fn start(cluster: &Cluster) -> Self {
        let stores = (0..cluster.store_count()).map(|store| cluster.status_addr(store).to_owned()).collect();
        let mut targets = [cluster.scheduler_addrs(), stores].into_iter();
        let mut configure = |line: &str| match line.split_once(": ") {
            Some((name, _)) if name.ends_with("targets") => {
                format!("{name}: {:?}\n", targets.next().expect("two jobs"))
            }
            Some((name, _)) if name.ends_with("_interval") => format!("{name}: 1s\n"),
            _ => format!("{line}\n"),
        };
        let config: String = read("deploy/monitoring/prometheus.yml").lines().map(&mut configure).collect();
        assert!(
            targets.next().is_none() && !config.contains("alerting:"),
            "it must reach only this cluster:\n{config}"
        );
        let shorten = |line: &str| match line.split_once("for: ") {
            Some((indent, _)) if indent.trim().is_empty() => format!("{indent}for: 2s\n"),
            _ => line.replace("[5m]", "[10s]").replace("offset 6h", "offset 20s").replace(") > 120", ") > 20") + "\n",
        };
        let rules: String = read("deploy/monitoring/alerts.yml").lines().map(shorten).collect();
        let (directory, address) = (cluster.folder(), ports::free_address());
        std::fs::write(directory.join("prometheus.yml"), config).expect("write the configuration");
        std::fs::write(directory.join("alerts.yml"), rules).expect("write the rules");
        let args = [
            format!("--config.file={}/prometheus.yml", directory.display()),
            format!("--storage.tsdb.path={}/prometheus", directory.display()),
            format!("--web.listen-address={address}"),
        ];
        let process = Process::spawn("prometheus", Path::new("prometheus"), &args, &directory.join("prometheus.log"));
        wait_until("Prometheus to start", BOUND, || http_get(&address, "/-/ready")).await;
        Self { address, _process: process }
    }

    async fn api(&self, route: &str) -> Result<Value, String> {
        let body = http_get(&self.address, &format!("/api/v1/{route}")).await?;
        // A long response comes in chunks, each after a line with its length.
        let body: String = if body.starts_with('{') { body } else { body.split("\r\n").skip(1).step_by(2).collect() };
        let response: Value = serde_json::from_str(&body).map_err(|error| format!("{error} in {body}"))?;
        Ok(response["data"].clone())
    }

    /// The labels and values of the query's series whose values are numbers.
    async fn samples(&self, query: &str) -> Result<Vec<(Value, f64)>, String> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let data = self.api(&format!("query?query={encoded}")).await?;
        let numbers = items(&data["result"]).filter(|series| text(&series["value"][1]) != "NaN");
        let value = |series: &Value| text(&series["value"][1]).parse().expect("a number");
        Ok(numbers.map(|series| (series["metric"].clone(), value(series))).collect())
    }

    /// Their labels alone.
    async fn query(&self, query: &str) -> Result<Vec<Value>, String> {
        Ok(self.samples(query).await?.into_iter().map(|(labels, _)| labels).collect())
    }

    async fn wait_for_data(&self, query: &str) -> Vec<Value> {
        wait_until(&format!("data from {query}"), BOUND, || async {
            let series = self.query(query).await?;
            if series.is_empty() { Err("no data".to_owned()) } else { Ok(series) }
        })
        .await
    }

    async fn rules(&self) -> Vec<Value> {
        let data = self.api("rules").await.expect("the rules");
        items(&data["groups"]).flat_map(|group| items(&group["rules"])).cloned().collect()
    }

    /// Waits until exactly these alerts fire, and no other is pending.
    async fn wait_for_alerts(&self, names: &[&str]) {
        let expected: BTreeSet<String> = names.iter().map(|name| format!("TinyKV{name} firing")).collect();
        wait_until(&format!("the alerts {names:?}"), BOUND, || async {
            let alerts = self.query("ALERTS").await?;
            // The disk of the test machine may really be almost full.
            let alerts = alerts.iter().filter(|alert| !(alert["alertname"] == "TinyKVDiskAlmostFull" && is_disk_low()));
            let active: BTreeSet<String> =
                alerts.map(|alert| format!("{} {}", text(&alert["alertname"]), text(&alert["alertstate"]))).collect();
            if active == expected { Ok(()) } else { Err(format!("{active:?}")) }
        })
        .await;
    }
}

fn is_disk_low() -> bool {
    let disk = rustix::fs::statvfs(test_cluster::default_parent()).expect("read the free space");
    disk.f_bavail * 9 < disk.f_blocks
}

/// The Grafana dashboard, with its variables replaced as Grafana would.
fn dashboard() -> Value {
    let json = read("deploy/monitoring/grafana-dashboard.json");
    serde_json::from_str(&json.replace("$cluster", "tinykv").replace("$__rate_interval", "10s")).expect("JSON")
}

/// Every query of its panels, with the legend.
fn dashboard_queries() -> Vec<(String, String)> {
    let dashboard = dashboard();
    let mut queries = Vec::new();
    for panel in items(&dashboard["panels"]).filter(|panel| panel["type"] != "row") {
        assert_eq!(panel["datasource"]["uid"], "${datasource}", "{}", panel["title"]);
        assert!(items(&panel["targets"]).next().is_some(), "{} has no query", panel["title"]);
        for target in items(&panel["targets"]) {
            let query = text(&target["expr"]).to_owned();
            queries.push((query, target["legendFormat"].as_str().unwrap_or_default().to_owned()));
        }
    }
    assert!(!queries.is_empty(), "the dashboard has no panels");
    queries
}

fn metrics_in(query: &str) -> impl Iterator<Item = &str> {
    let words = query.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("tinykv_") || word.starts_with("process_"))
}

async fn check_queries(prometheus: &Prometheus) {
    let queries = dashboard_queries();
    for (query, legend) in &queries {
        // This cluster has no TLS, so another gauge of every process stands in.
        let series = prometheus.wait_for_data(&query.replace(CERTIFICATE_METRIC, "process_max_fds")).await;
        assert_ne!(legend, "{{instance}}", "{query} does not name the member");
        for (label, _) in legend.split("{{").filter_map(|part| part.split_once("}}")) {
            assert!(series.iter().all(|labels| labels[label].is_string()), "{query} has no label {label}: {series:?}");
        }
    }
    let rules = prometheus.rules().await;
    assert_eq!(rules.len(), read("deploy/monitoring/alerts.yml").matches("- alert: ").count());
    let all = rules.iter().map(|rule| text(&rule["query"])).chain(queries.iter().map(|(query, _)| query.as_str()));
    for metric in all.flat_map(metrics_in).filter(|metric| *metric != CERTIFICATE_METRIC) {
        assert!(!prometheus.query(metric).await.expect("a query").is_empty(), "no process exports {metric}");
    }
}

async fn record_backup(cluster: &Cluster) {
    let scheduler = cluster.scheduler_client().await;
    let now = scheduler.cluster_time().await.expect("the time").as_secs();
    let record = format!("{}scheduled/cluster", proto::BACKUP_RECORD_PREFIX);
    scheduler.etcd_put(record.into(), now.to_string().into()).await.expect("record a backup");
}

/// Reads a change feed for ever.
async fn follow_changes(cluster: &Cluster) {
    let client = cluster.client().await;
    let mut feed = client.changes(.., client.transactions().snapshot().await.expect("a timestamp").ts(), false);
    loop {
        feed.next().await.expect("changes");
    }
}

#[test]
#[ignore = "needs Prometheus: make test-all PARTS=monitoring"]
fn the_rules_pass_their_tests_and_name_their_remedies() {
    for args in [["check", "config", "prometheus.yml"], ["test", "rules", "alerts.test.yml"]] {
        let output = Command::new("promtool").args(args).current_dir(path("deploy/monitoring")).output();
        let output = output.expect("run promtool (apt-get install prometheus)");
        assert!(output.status.success(), "promtool {args:?}: {output:?}");
    }
    let (rules, tests) = (read("deploy/monitoring/alerts.yml"), read("deploy/monitoring/alerts.test.yml"));
    let manual = read("docs/operate/monitoring.md");
    let alerts: Vec<&str> = rules.split("- alert: ").skip(1).collect();
    assert_eq!(alerts.len(), manual.matches("| `TinyKV").count(), "monitoring.md lists other alerts");
    for alert in alerts {
        let name = alert.lines().next().expect("a name");
        assert!(tests.contains(&format!("- alertname: {name}\n")), "{name} has no test");
        assert!(manual.contains(&format!("| `{name}` |")), "{name} is not in monitoring.md");
        assert!(alert.contains(" summary: "), "{name} has no summary");
        let link = alert.lines().find_map(|line| line.trim().strip_prefix("manual: ")).expect("a page of the manual");
        let (page, anchor) = link.split_once('#').unwrap_or((link, ""));
        let page = read(page).to_lowercase().replace(' ', "-");
        assert!(anchor.is_empty() || page.contains(&format!("#-{anchor}\n")), "{name}: {link} has no such heading");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Prometheus: make test-all PARTS=monitoring"]
async fn the_dashboard_has_data_and_alerts_follow_failures() {
    let store_config = "[raftstore]\nstore-heartbeat = \"1s\"\nregion-heartbeat = \"2s\"\n[gc]\ninterval = \"1s\"\n";
    let options = Options::default().store_config(store_config).scheduler_args(vec![]);
    let mut cluster = Cluster::start_with(options).await;
    record_backup(&cluster).await;
    let prometheus = Prometheus::start(&cluster).await;
    let (raw, transactions) = (cluster.raw_client().await, cluster.txn_client().await);
    let load = async {
        let mut pace = tokio::time::interval(Duration::from_millis(50));
        loop {
            pace.tick().await;
            raw.put(key("raw"), "value").await.expect("put");
            raw.get(key("raw")).await.expect("get");
            let mut transaction = begin(&transactions).await;
            transaction.put(key("txn"), "value").await.expect("put");
            transaction.commit().await.expect("commit");
        }
    };
    let healthy = async {
        tokio::select! {
            () = check_queries(&prometheus) => {}
            () = follow_changes(&cluster) => {}
        }
        // By then every rule has had enough samples to fire.
        prometheus.wait_for_data("tinykv_scheduler_gc_safe_point_seconds offset 25s > 0").await;
        prometheus.wait_for_alerts(&[]).await;
        let fired = prometheus.query(r#"count_over_time(ALERTS{severity="critical",alertstate="firing"}[20s])"#).await;
        assert_eq!(fired, Ok(vec![]), "critical alerts in a healthy cluster");
    };
    tokio::select! {
        () = healthy => {}
        _ = load => {}
    }

    let degraded = ["StoreDown", "StoreDisconnected", "RegionsUnderReplicated", "NeedsAttention"];
    // The store that leads the first region also advances the GC safe point, so another one has to take over both.
    let first = cluster.leader_store(b"a").await;
    cluster.kill_store(first);
    prometheus.wait_for_alerts(&degraded).await;
    let down = prometheus.query(r#"ALERTS{alertname="TinyKVStoreDown"}"#).await.expect("a query");
    assert_eq!(down.iter().map(|alert| text(&alert["instance"])).collect::<Vec<_>>(), [cluster.status_addr(first)]);

    let second = (first + 1) % cluster.store_count();
    cluster.kill_store(second);
    let unavailable = [&degraded[..], &["RegionsLeaderless", "GCSafePointStuck", "ChangeFeedLagging"]].concat();
    // No store ever serves this feed.
    tokio::select! {
        () = prometheus.wait_for_alerts(&unavailable) => {}
        () = follow_changes(&cluster) => {}
    }
    cluster.start_store(first);
    cluster.start_store(second);
    prometheus.wait_for_alerts(&[]).await;

    cluster.kill_scheduler();
    prometheus.wait_for_alerts(&["SchedulerDown", "NoSchedulerLeader"]).await;
    cluster.start_scheduler().await;
    prometheus.wait_for_alerts(&[]).await;
    for rule in prometheus.rules().await {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
}
