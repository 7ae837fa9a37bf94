//! Transactions of the official `tikv-client` crate at several stores at once: committed by their prewrites, waiting for each other, blocking each
//! other.

use std::time::Duration;

use futures_util::future::{join, join_all};
use test_cluster::Cluster;
use test_cluster::clients::{begin, begin_pessimistic, optimistic, pessimistic};
use test_cluster::ctl::run;
use test_cluster::wait::wait_until;
use tikv_client::{Timestamp, TimestampExt, Transaction, TransactionClient, TransactionOptions};
use tokio::time::timeout;

use crate::transactions::key;

/// Far more than anything here takes, and less than what would hide that somebody is stuck.
const BOUND: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn at_several_stores() {
    let mut cluster = Cluster::start().await;
    let client = cluster.txn_client().await;
    two_regions_at_two_stores(&cluster).await;
    committed_by_the_prewrite(&client).await;
    a_deadlock(&client).await;
    one_counter(&client).await;
    cluster.assert_running();
}

/// "a" and "z" are led by different stores from here on.
async fn two_regions_at_two_stores(cluster: &Cluster) {
    run(cluster, &["region", "split", "--txn", "m"]);
    let [first, second] = [b"a", b"z"].map(|name| storage::codec::encode_bytes(name));
    let (first, second) = wait_until("the scheduler to learn of the split", BOUND, || async {
        let parts = (cluster.locate(&first).await, cluster.locate(&second).await);
        if parts.0.region.id == parts.1.region.id { Err("both keys are in one region".to_owned()) } else { Ok(parts) }
    })
    .await;
    if first.leader.store_id == second.leader.store_id {
        let other =
            second.region.peers.iter().find(|peer| peer.store_id != first.leader.store_id).expect("three peers");
        run(cluster, &["region", "transfer-leader", &second.region.id.to_string(), &other.store_id.to_string()]);
    }
}

async fn read(client: &TransactionClient, at: Timestamp, name: &str) -> Option<Vec<u8>> {
    let mut snapshot = client.snapshot(at, optimistic());
    snapshot.get(key(name)).await.expect("get")
}

async fn committed_by_the_prewrite(client: &TransactionClient) {
    let kinds = [optimistic, pessimistic];
    let ways: [fn(TransactionOptions) -> TransactionOptions; 3] =
        [TransactionOptions::use_async_commit, TransactionOptions::try_one_pc, |options| {
            options.use_async_commit().try_one_pc()
        }];
    let mut round = 0_u32;
    for (kind, way) in kinds.into_iter().flat_map(|kind| ways.map(|way| (kind, way))) {
        // One region, and two.
        for names in [&["a", "b", "c"][..], &["a", "z"], &["a"]] {
            round += 1;
            let value = round.to_string().into_bytes();
            let mut txn = client.begin_with_options(way(kind())).await.expect("begin");
            for name in names {
                txn.put(key(name), value.clone()).await.expect("put");
            }
            let committed = txn.commit().await.expect("commit").expect("it has written something");
            let now = client.current_timestamp().await.expect("timestamp");
            assert!(now.version() >= committed.version(), "who comes now sees it");
            for name in names {
                let before = Timestamp::from_version(committed.version() - 1);
                assert_eq!(read(client, now.clone(), name).await, Some(value.clone()), "{name} in round {round}");
                assert_ne!(read(client, before, name).await, Some(value.clone()), "{name} in round {round}");
            }
        }
    }
}

/// Each waits at a store for what the other one has. One is told to give up, and the other gets through.
async fn a_deadlock(client: &TransactionClient) {
    let (mut first, mut second) = (begin_pessimistic(client).await, begin_pessimistic(client).await);
    first.get_for_update(key("a")).await.expect("lock");
    second.get_for_update(key("z")).await.expect("lock");
    let goes_on = |mut txn: Transaction, name| async move {
        match txn.get_for_update(key(name)).await {
            Ok(_) => {
                txn.commit().await.expect("commit");
                true
            }
            Err(error) => {
                assert!(format!("{error:?}").contains("deadlock: Some"), "{error:?}");
                txn.rollback().await.expect("rollback");
                false
            }
        }
    };
    let both = join(goes_on(first, "z"), goes_on(second, "a"));
    let (first, second) = timeout(BOUND, both).await.expect("nobody waits for ever");
    assert!(first != second, "one of them gives up: {first}, {second}");
}

/// No addition is lost, and everybody gets his turns.
async fn one_counter(client: &TransactionClient) {
    const CLIENTS: usize = 64;
    const EACH: usize = 3;
    let adds = |_| async {
        for _ in 0..EACH {
            while !add_one(client).await {}
        }
    };
    timeout(BOUND, join_all((0..CLIENTS).map(adds))).await.expect("nobody starves");
    let counted = begin(client).await.get(key("counter")).await.expect("get");
    assert_eq!(counted, Some((CLIENTS * EACH).to_string().into_bytes()));
}

async fn add_one(client: &TransactionClient) -> bool {
    let mut txn = begin_pessimistic(client).await;
    let Ok(seen) = txn.get_for_update(key("counter")).await else {
        txn.rollback().await.expect("rollback");
        return false;
    };
    let seen = seen.map_or(0, |seen| String::from_utf8(seen).expect("text").parse::<u64>().expect("a number"));
    txn.put(key("counter"), (seen + 1).to_string().into_bytes()).await.expect("put");
    txn.commit().await.expect("who has the lock commits");
    true
}
