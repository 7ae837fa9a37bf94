//! A transactional range deletion removes the versions that a backup or an export is reading.

use std::collections::BTreeMap;
use std::io::Read;
use std::process::{Command, Stdio};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_starts_afresh_after_a_range_deletion() {
    let cluster = cluster_of(1).await;
    let (client, dest) = (cluster.client().await, destination(&cluster));
    client.scheduler().create_keyspace("shop", BTreeMap::new(), None).await.expect("create a keyspace");
    let (shop, all) = (client.in_keyspace("shop").await.expect("open it"), pairs(0..100, "shop", 50_000));
    load(&shop, all.clone()).await;
    let mut run = Run::start(&cluster, "backup", &dest, &["--rate-limit", "500KB"]);
    let timestamp = run.timestamp().await;
    shop.maintenance().destroy_range(key(3)..).await.expect("delete the range");
    run.assert_running();
    assert!(!client.has_range_deletion_since(timestamp).await.expect("ask"), "only the keyspace is affected");
    let output = run.ends_with(0).await;
    assert!(output.contains("A range deletion"), "{output}");

    Run::start(&cluster, "restore", &dest, &["--keyspace", "shop", "--as", "copy"]).ends_with(0).await;
    assert_same(&transactional(&client.in_keyspace("copy").await.expect("open the copy")).await, &all[..3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_fails_after_a_range_deletion() {
    let cluster = cluster_of(1).await;
    let client = cluster.client().await;
    load(&client, pairs(0..300, "value", 10_000)).await;
    let mut command = Command::new(program("tinykv"));
    command.args(["--scheduler", cluster.scheduler_addr(), "export", "--format", "csv", "-"]);
    let mut export = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("start the export");
    // It has its snapshot now, and then waits for the full pipe.
    export.stdout.as_mut().expect("a pipe").read_exact(&mut [0; 100]).expect("read");
    client.maintenance().destroy_range(..).await.expect("delete the range");
    let output = export.wait_with_output().expect("wait for the export");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("range deletion"), "{error}");
}
