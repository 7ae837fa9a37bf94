//! The metric of the last good backups.

use proto::BACKUP_RECORD_PREFIX;

use crate::common::*;
use crate::pages::ask;

/// The labels and values of the metric's series.
async fn series(scheduler: &TestScheduler) -> Vec<String> {
    let (_, metrics) = ask(scheduler, "GET /metrics", "").await;
    assert!(metrics.contains("tinykv_scheduler_leads 1"), "{metrics}");
    let lines = metrics.lines().filter_map(|line| line.strip_prefix("tinykv_scheduler_last_backup_seconds"));
    lines.map(str::to_owned).collect()
}

fn key(suffix: &str) -> bytes::Bytes {
    format!("{BACKUP_RECORD_PREFIX}{suffix}").into()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_valid_record_is_a_series_until_it_is_deleted() {
    let scheduler = TestScheduler::bootstrapped().await;
    let client = scheduler.scheduler_client().await;
    let keys = ["cluster", "hourly/cluster", "manual/", "manual/v1/1", "manual/keyspace/", "manual/keyspace/07"];
    let values = ["", "+1", "-1", "1.5", "1\n", "1700000000000", "99999999999999999999", "000000000000000000001"];
    for (suffix, value) in keys.map(|key| (key, "1")).into_iter().chain(values.map(|value| ("manual/v1", value))) {
        client.etcd_put(key(suffix), value.into()).await.unwrap();
        assert_eq!(series(&scheduler).await, [""; 0], "{suffix} = {value:?}");
    }

    for (suffix, value) in [("manual/keyspace/7", "5"), ("manual/v1", "6"), ("scheduled/cluster", "1700000000")] {
        client.etcd_put(key(suffix), value.into()).await.unwrap();
    }
    let expected = [
        r#"{kind="manual",scope="keyspace/7"} 5"#,
        r#"{kind="manual",scope="v1"} 6"#,
        r#"{kind="scheduled",scope="cluster"} 1700000000"#,
    ];
    assert_eq!(series(&scheduler).await, expected);
    client.etcd_delete(key("scheduled/cluster")).await.unwrap();
    assert_eq!(series(&scheduler).await, expected[..2]);
    assert_eq!(series(&scheduler.restart().await).await, expected[..2]);
}
