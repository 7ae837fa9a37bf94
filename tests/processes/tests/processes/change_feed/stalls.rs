//! A feed without a quorum shows in its status, the client's log, `tinykv watch` and the scheduler's metric.

use std::fs::{File, read_to_string};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::Client;
use test_cluster::process::{self, Process};
use test_cluster::status::http_get;
use test_cluster::wait::{wait_true, wait_until};
use test_cluster::{Cluster, TIMEOUT};

use super::key;
use super::sharing::{now, put};

#[derive(Clone, Default)]
struct Log(Arc<Mutex<String>>);

impl slog::Drain for Log {
    type Ok = ();
    type Err = slog::Never;

    fn log(&self, record: &slog::Record<'_>, _: &slog::OwnedKVList) -> Result<(), slog::Never> {
        self.0.lock().expect("the log").push_str(&record.msg().to_string());
        Ok(())
    }
}

async fn wait_for_lag(cluster: &Cluster, is_expected: impl Fn(u64) -> bool) {
    wait_until("the scheduler's metric of the lag", TIMEOUT, || async {
        let metrics = http_get(cluster.scheduler_addr(), "/metrics").await?;
        let name = "tinykv_scheduler_feed_lag_seconds{kind=\"unnamed\"} ";
        let lag = metrics.lines().find_map(|line| line.strip_prefix(name)?.parse().ok());
        if lag.is_some_and(&is_expected) { Ok(()) } else { Err(format!("{lag:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_feed_without_a_quorum_reports_its_stall_and_resumes() {
    let (mut cluster, log) = (Cluster::start().await, Log::default());
    let logger = slog::Logger::root(log.clone(), slog::o!());
    let client = Client::connect_with(cluster.scheduler_addrs(), test_cluster::TIMEOUT, logger).await.expect("connect");
    let is_logged = |text| log.0.lock().expect("the log").contains(text);
    let since = now(&client).await;
    let mut feed = client.changes(key(1)..key(9), since, false);
    let monitor = feed.monitor();
    let status = || monitor.status().expect("the feed is open");
    let consumer = tokio::spawn(async move { while feed.next().await.is_ok() {} });

    let [out, err] = ["watch.out", "watch.err"].map(|name| cluster.folder().join(name));
    let mut watch = process::command("tinykv");
    watch.args(["--scheduler", cluster.scheduler_addr(), "watch", "--prefix", "000", "--from", &since.to_string()]);
    watch.stdout(File::create(&out).expect("create")).stderr(File::create(&err).expect("create"));
    let _watch = Process::of("watch", &mut watch);
    let text = |path| read_to_string(path).expect("the output of watch");
    put(&client, [1, 10], "before").await;
    wait_true("the first change", TIMEOUT, || text(&out).contains("before") && status().resolved_ts > since).await;

    let region_id = cluster.locate(b"").await.region.id;
    cluster.kill_store(0);
    cluster.kill_store(1);
    wait_true("a stall", TIMEOUT, || status().stalled_for.is_some() && !status().uncovered.is_empty()).await;
    let stalled = status();
    assert!(stalled.lag >= Duration::from_secs(10), "{stalled}");
    assert_eq!(stalled.slowest_region.map(|region| region.region_id), Some(region_id));
    assert_eq!(Vec::from_iter(stalled.uncovered.into_iter().map(|it| (it.start, it.end))), [(key(1), Some(key(9)))]);
    wait_true("the client's warning", TIMEOUT, || is_logged("a change feed is stalled")).await;
    wait_true("the warning of watch", TIMEOUT, || text(&err).contains("no subscription from \"000\" to \"001\"")).await;
    // The safe point of a working feed is renewed every ten seconds.
    wait_for_lag(&cluster, |seconds| seconds >= 15).await;

    cluster.kill_scheduler();
    let lag = status().lag;
    wait_true("the lag to grow without a scheduler", TIMEOUT, || status().lag > lag + Duration::from_secs(1)).await;

    cluster.start_scheduler().await;
    cluster.start_store(0);
    wait_true("the feed to resume", TIMEOUT, || status().lag < lag && status().uncovered.is_empty()).await;
    wait_true("the client's notice", TIMEOUT, || is_logged("no change feed is stalled")).await;
    wait_true("the notice of watch", TIMEOUT, || text(&err).ends_with("the feed has resumed\n")).await;
    put(&client, [2], "after").await;
    wait_true("the second change", TIMEOUT, || text(&out).contains("after")).await;
    assert_eq!(text(&out).lines().count(), 2, "{}", text(&out));
    wait_for_lag(&cluster, |seconds| seconds < 15).await;
    consumer.abort();
    wait_true("the monitor to end", TIMEOUT, || monitor.status().is_none()).await;
}
