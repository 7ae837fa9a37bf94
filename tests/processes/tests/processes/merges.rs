//! Regions of a running cluster merge, by request and because they have become small, while clients go on.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Mode, TxnClient};
use futures_util::TryStreamExt;
use test_cluster::ctl::{ctl, run, tool};
use test_cluster::wait::{wait_true, wait_until};
use test_cluster::{Cluster, Options, TIMEOUT};

use crate::change_feed::Replica;
use crate::disk_space::{disk_use, fill, wait_until_empty};
use crate::own_client::one_store;
use crate::workload::{Traffic, official_account};

const BOUND: Duration = Duration::from_secs(180);
const SMALL_REGIONS: &str = "[raftstore]\nregion-max-size = \"768KiB\"\nregion-split-size = \"256KiB\"\n\
                             split-check-interval = \"200ms\"\nstore-heartbeat = \"1s\"\nregion-heartbeat = \"2s\"\n\
                             log-gc-interval = \"1s\"\n[gc]\ninterval = \"1s\"\n";
const PAIRS: usize = 300;

async fn wait_for_regions(cluster: &Cluster, is_wanted: impl Fn(usize) -> bool) {
    wait_until("the number of regions", BOUND, || async {
        let count = cluster.regions().await.len();
        if is_wanted(count) { Ok(()) } else { Err(run(cluster, &["region", "list"])) }
    })
    .await;
}

/// Puts or deletes all transactional keys, in one transaction.
async fn write_all(txns: &TxnClient, value: Option<&str>) {
    let written = txns.transact(Mode::OPTIMISTIC, |txn| {
        let value = value.map(str::to_owned);
        Box::pin(async move {
            for key in (0..PAIRS).map(|number| format!("t{number:05}")) {
                match value.clone() {
                    Some(value) => txn.put(key, value).await?,
                    None => txn.delete(key).await?,
                }
            }
            Ok(())
        })
    });
    written.await.expect("commit");
}

#[tokio::test(flavor = "multi_thread")]
async fn region_merge_joins_neighbours_under_a_client_and_its_change_feed() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    wait_until("the cluster format to rise", TIMEOUT, || async {
        let features = client.scheduler().get_features().await.map_err(|error| error.to_string())?;
        if features.format == proto::format::CURRENT { Ok(()) } else { Err(format!("{features:?}")) }
    })
    .await;
    for key in ["g", "p"] {
        run(&cluster, &["region", "split", "--txn", key]);
    }
    let mut ids = Vec::new();
    for key in ["a", "h", "q"] {
        ids.push(cluster.locate(&storage::codec::encode_bytes(key.as_bytes())).await.region.id.to_string());
    }
    let mut replica = Replica::new(&client).await;
    let txns = client.transactions();
    let write = async |value: &'static str| {
        let written = txns.transact(Mode::OPTIMISTIC, |txn| {
            Box::pin(async move {
                txn.put("a", value).await?;
                txn.put("h", value).await
            })
        });
        written.await.expect("commit");
    };
    write("before").await;
    replica.catch_up().await;

    let refused = ctl(&cluster, &["region", "merge", &ids[0], &ids[2]]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("not adjacent"), "{refused:?}");
    let count = cluster.regions().await.len();
    assert!(run(&cluster, &["region", "merge", &ids[0], &ids[1]]).contains("done"));
    assert_eq!(cluster.regions().await.len(), count - 1);
    for command in [&["scheduler", "operators"][..], &["region", "operator", &ids[0]]] {
        assert!(run(&cluster, command).contains(&format!("merge into region {}", ids[1])));
    }

    write("after").await;
    replica.catch_up().await;
    assert_eq!(replica.data.values().collect::<Vec<_>>(), ["after", "after"]);

    assert!(run(&cluster, &["scheduler", "set", "max-merge-region-keys", "12345"]).contains("12345"));
    let refused = ctl(&cluster, &["scheduler", "set", "max-merge-region-size", "0"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("must be from 1 to"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn an_emptied_cluster_merges_back_under_a_bank_and_a_change_feed() {
    let options = Options::default().stores(4).store_config(SMALL_REGIONS).scheduler_args(Vec::new());
    let mut cluster = Cluster::start_with(options).await;
    let client = cluster.client().await;
    let mut replica = Replica::new(&client).await;
    for account in [4, 8, 12].map(official_account) {
        run(&cluster, &["region", "split", "--txn", &account]);
    }
    let (raw, txns) = (client.raw(), client.transactions());
    let (official, empty_bytes) = (cluster.raw_client().await, disk_use(&cluster));
    fill(&official, 0).await;
    write_all(&txns, Some(&"v".repeat(1_000))).await;
    wait_for_regions(&cluster, |count| count >= 20).await;
    let (full_regions, full_bytes) = (cluster.regions().await.len(), disk_use(&cluster));

    raw.delete_range(bytes::Bytes::from("k")..bytes::Bytes::from("l")).await.expect("delete the raw keys");
    write_all(&txns, None).await;
    replica.catch_up().await;
    // The collection would overtake the feed's position, so the feed starts again after it.
    drop(replica);
    run(&cluster, &["gc", "run", "--keep", "0s"]);
    let mut replica = Replica::new(&client).await;
    replica.data = txns.snapshot_at(replica.resolved).scan(..).try_collect().await.expect("scan");

    let (stop, mut traffic) = (AtomicBool::new(false), Traffic::new(Duration::from_millis(5), BOUND));
    traffic.start_official_bank(&cluster);
    run(&cluster, &["scheduler", "set", "split-merge-interval-seconds", "1"]);
    let check = async {
        while !stop.load(Ordering::SeqCst) {
            replica.catch_up().await;
        }
    };
    // The versions that the bank writes fill regions of their own, so only the emptied ranges count.
    let merge = async {
        wait_until("the emptied regions to merge", BOUND, || async {
            let regions = cluster.regions().await;
            let emptied = regions.iter().filter(|(region, _)| region.start_key.as_ref() >= b"b".as_slice()).count();
            if emptied <= 3 { Ok(()) } else { Err(run(&cluster, &["region", "list"])) }
        })
        .await;
        wait_true("the disk space to return", BOUND, || disk_use(&cluster) < empty_bytes + full_bytes / 10).await;
        eprintln!("regions: {full_regions} when full, {} now", cluster.regions().await.len());
        eprintln!("bytes: {empty_bytes} when empty, {full_bytes} when full, {} now", disk_use(&cluster));
        traffic.wait_for_progress(20).await;
        stop.store(true, Ordering::SeqCst);
    };
    tokio::join!(check, merge);
    traffic.finish().await;
    replica.catch_up().await;
    wait_until_empty(&cluster).await;
    assert_eq!(raw.scan(..).try_collect::<Vec<_>>().await.expect("raw scan"), []);
    // In the cluster's last region, this scan would return the pair again and again.
    raw.put("z", "last").await.expect("raw put");
    assert_eq!(official.scan("y".to_owned().."zz".to_owned(), 10).await.expect("official scan").len(), 1);
    cluster.assert_running();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn region_merge_outlasts_a_restart_of_the_scheduler() {
    let mut cluster = Cluster::start_with(one_store()).await;
    let scheduler = cluster.scheduler_client().await;
    wait_until("the cluster format to rise", TIMEOUT, || async {
        let features = scheduler.get_features().await.map_err(|error| error.to_string())?;
        if features.format == proto::format::CURRENT { Ok(()) } else { Err(format!("{features:?}")) }
    })
    .await;
    run(&cluster, &["region", "split", "m"]);
    wait_for_regions(&cluster, |count| count == 3).await;
    let ids = [cluster.locate(b"a").await, cluster.locate(b"n").await].map(|located| located.region.id.to_string());

    cluster.kill_store(0);
    let mut merge = tool();
    merge.args(["--scheduler", cluster.scheduler_addr(), "region", "merge"]).args(ids);
    let merge = tokio::task::spawn_blocking(move || merge.output().unwrap());
    wait_until("the merge to start", TIMEOUT, || async {
        let operators = run(&cluster, &["scheduler", "operators"]);
        if operators.contains("merge into") { Ok(()) } else { Err(operators) }
    })
    .await;
    cluster.kill_scheduler();
    cluster.start_scheduler().await;
    cluster.start_store(0);
    let output = merge.await.unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(cluster.regions().await.len(), 2);
}
