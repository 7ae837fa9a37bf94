//! A cluster that runs itself: a store dies for good, a new one comes, another one is told to leave, and clients go on.

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use test_cluster::ctl::run;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT};
use tokio::task::JoinHandle;

/// How long the cluster may take to be whole again.
const BOUND: Duration = Duration::from_secs(120);
const REGIONS: usize = 12;

fn key(number: u64) -> Vec<u8> {
    format!("{:02}-{number:08}", number % REGIONS as u64).into_bytes()
}

/// Writes numbers until it is stopped, each until it is acknowledged. Returns how many.
fn write(cluster: &Cluster, stop: Arc<AtomicBool>) -> JoinHandle<u64> {
    let scheduler = cluster.scheduler_addr().to_owned();
    tokio::spawn(async move {
        let mut written = 0;
        while !stop.load(Ordering::Relaxed) {
            // The official client does not ask again where a region is when its store is gone.
            let Ok(client) = tikv_client::RawClient::new(vec![scheduler.clone()]).await else { continue };
            while client.put(key(written), written.to_string().into_bytes()).await.is_ok() {
                written += 1;
                if stop.load(Ordering::Relaxed) {
                    break;
                }
            }
        }
        written
    })
}

/// Waits until every region has three voters, none of them on a store that is gone.
pub(crate) async fn wait_whole(cluster: &Cluster, gone: &[u64]) {
    wait_until("every region to have three replicas on stores that are there", BOUND, || async {
        let regions = cluster.regions().await;
        let is_whole = |peers: &[proto::metapb::Peer]| {
            peers.len() == 3 && peers.iter().all(|peer| peer.role == 0 && !gone.contains(&peer.store_id))
        };
        match regions.iter().find(|(region, _)| !is_whole(&region.peers)) {
            Some((region, _)) => Err(run(cluster, &["scheduler", "why", "region", &region.id.to_string()])),
            None => Ok(()),
        }
    })
    .await;
}

/// The id of the store at this place, and how many regions have a replica there.
pub(crate) async fn id_and_regions(cluster: &Cluster, number: usize) -> (u64, usize) {
    let listed = run(cluster, &["store", "list"]);
    let line = listed.lines().find(|line| line.contains(cluster.store_addr(number)));
    let id = line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or_default();
    let regions = cluster.regions().await;
    (id, regions.iter().filter(|(region, _)| region.peers.iter().any(|peer| peer.store_id == id)).count())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn stores_die_come_and_leave_and_no_region_lacks_a_replica_in_the_end() {
    let settings = "[raftstore]\nstore-heartbeat = \"300ms\"\nregion-heartbeat = \"2s\"\nmax-leader-missing = \"2s\"\n";
    let scheduler_args = ["--max-store-down-seconds", "10"].map(str::to_owned).to_vec();
    let options = Options::default().stores(5).store_config(settings).scheduler_args(scheduler_args);
    let mut cluster = Cluster::prepare(options);
    cluster.start_scheduler().await;
    (0..4).for_each(|store| cluster.start_store(store));
    cluster.wait_serving(TIMEOUT).await;
    for region in 1..REGIONS {
        run(&cluster, &["region", "split", &format!("{region:02}-")]);
    }
    let stop = Arc::new(AtomicBool::new(false));
    let writer = write(&cluster, stop.clone());

    // One dies for good. The first three stores begin with all replicas: one that has none yet would not be missed.
    let dead = wait_until("the store to have regions", BOUND, || async {
        let (id, regions) = id_and_regions(&cluster, 1).await;
        if regions > 0 { Ok(id) } else { Err(run(&cluster, &["scheduler", "operators"])) }
    })
    .await;
    cluster.kill_store(1);
    wait_whole(&cluster, &[dead]).await;
    let why = run(&cluster, &["scheduler", "why", "store", &dead.to_string()]);
    assert!(why.contains("is down"), "{why}");

    // A new one gets its share.
    cluster.start_store(4);
    wait_until("the new store to be filled", BOUND, || async {
        let (id, regions) = id_and_regions(&cluster, 4).await;
        if id > 0 && regions >= REGIONS / 2 { Ok(()) } else { Err(run(&cluster, &["scheduler", "operators"])) }
    })
    .await;

    // One is told to leave, and its process ends when nothing is left on it.
    let (leaving, _) = id_and_regions(&cluster, 2).await;
    let said = run(&cluster, &["store", "remove", &leaving.to_string()]);
    assert!(said.contains("is being removed"), "{said}");
    wait_until("the store to be removed", BOUND, || async {
        let why = run(&cluster, &["scheduler", "why", "store", &leaving.to_string()]);
        if why.contains("was removed") { Ok(()) } else { Err(why) }
    })
    .await;
    wait_whole(&cluster, &[dead, leaving]).await;

    stop.store(true, Ordering::Relaxed);
    let written = writer.await.expect("the writer ends in order");
    assert!(written > 100, "{written} writes");
    let client = cluster.raw_client_with_defaults().await;
    for number in 0..written {
        let value = client.get(key(number)).await.expect("get").expect("what was acknowledged is there");
        assert_eq!(value, number.to_string().into_bytes());
    }
    eprintln!("{written} writes while stores died, came and left");
}
