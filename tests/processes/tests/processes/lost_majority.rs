//! Two of three stores are lost with their disks. Whoever runs the cluster gives them up, and it goes on with what the third one has.

use test_cluster::ctl::run;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT};

use crate::healing::{id_and_regions, wait_whole};
use crate::splits::remove_stopped;

const KEYS: u32 = 200;

fn key(number: u32) -> String {
    format!("left/{number:04}")
}

/// A cluster whose first store is the only one left and serves alone. Returns the ids of the others, too.
async fn what_is_left() -> (Cluster, Vec<u64>) {
    let settings = "[raftstore]\nstore-heartbeat = \"300ms\"\nregion-heartbeat = \"2s\"\nmax-leader-missing = \"2s\"\n";
    let options = Options::default().store_config(settings).scheduler_args(Vec::new());
    let mut cluster = Cluster::start_with(options).await;
    run(&cluster, &["region", "split", &key(KEYS / 2)[..8]]);
    let client = cluster.raw_client().await;
    for number in 0..KEYS {
        client.put(key(number), "before".to_owned()).await.expect("put");
    }
    cluster.wait_equal_applied(TIMEOUT).await;
    let mut lost = Vec::new();
    for store in [1, 2] {
        lost.push(id_and_regions(&cluster, store).await.0);
        assert!(cluster.stop_store(store).await.success());
    }

    let ids: Vec<String> = lost.iter().map(u64::to_string).collect();
    let refused = remove_stopped(&cluster, &ids[0], &["--force"]).await;
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--accept-loss"), "{refused:?}");
    for id in &ids {
        let removed = remove_stopped(&cluster, id, &["--force", "--accept-loss"]).await;
        assert!(removed.status.success(), "{removed:?}");
    }
    wait_until("the last store to serve alone", TIMEOUT, || async {
        let client = cluster.raw_client().await;
        client.put(key(0), "after".to_owned()).await.map_err(|error| error.to_string())
    })
    .await;
    check(&cluster).await;
    wait_until("the lost replicas to be removed", TIMEOUT, || async {
        let regions = cluster.regions().await;
        if regions.iter().all(|(region, _)| region.peers.len() == 1) { Ok(()) } else { Err(format!("{regions:?}")) }
    })
    .await;
    (cluster, lost)
}

async fn check(cluster: &Cluster) {
    let client = cluster.raw_client().await;
    assert_eq!(client.get(key(0)).await.expect("get"), Some(b"after".to_vec()));
    for number in 1..KEYS {
        assert_eq!(client.get(key(number)).await.expect("get"), Some(b"before".to_vec()), "{}", key(number));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn what_one_store_has_left_is_served_again_and_gets_new_replicas() {
    let (mut cluster, lost) = what_is_left().await;
    // The store does not depend on what the scheduler has told it.
    cluster.kill_scheduler();
    cluster.kill_store(0);
    for store in [1, 2] {
        std::fs::remove_dir_all(cluster.data_dir(store)).expect("remove what is lost");
    }
    cluster.start_scheduler().await;
    (0..3).for_each(|store| cluster.start_store(store));
    wait_whole(&cluster, &lost).await;
    cluster.wait_serving(TIMEOUT).await;
    check(&cluster).await;
}

/// The manual says that this must not be done: the two are a majority of the regions as they know them, and a new scheduler does not know that they were given up.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn stores_that_were_given_up_and_come_back_do_not_get_their_regions_back() {
    let (mut cluster, _) = what_is_left().await;
    cluster.kill_scheduler();
    let folder = cluster.folder().join("scheduler");
    std::fs::remove_dir_all(&folder).expect("remove the scheduler's folder");
    let [target, one, other] =
        [&folder, cluster.data_dir(1), cluster.data_dir(2)].map(|path| path.display().to_string());
    run(&cluster, &["scheduler", "recover", "--data-dir", &target, cluster.status_addr(0), &one, &other]);
    cluster.start_scheduler().await;
    [1, 2].iter().for_each(|store| cluster.start_store(*store));
    wait_whole(&cluster, &[]).await;
    cluster.wait_serving(TIMEOUT).await;
    check(&cluster).await;
}
