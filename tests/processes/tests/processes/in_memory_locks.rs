//! Keys that a transaction has locked, while their leader hands over, and while it is killed.

use client::Mode;
use test_cluster::clients::{begin, begin_pessimistic, pessimistic};
use test_cluster::ctl::run;
use test_cluster::status::http_get;
use test_cluster::{Cluster, TIMEOUT};
use tikv_client::TransactionClient;

use crate::transactions::key;

/// A counter that all stores together have come to.
async fn counted(cluster: &Cluster, name: &str) -> u64 {
    let mut sum = 0;
    for store in 0..cluster.store_count() {
        let metrics = http_get(cluster.status_addr(store), "/metrics").await.expect("the status port answers");
        let line = metrics.lines().find_map(|line| line.strip_prefix(name)).expect("there is such a metric");
        sum += line.trim().parse::<u64>().expect("a count");
    }
    sum
}

/// Whether somebody who does not wait for others is refused the key.
async fn is_locked(client: &TransactionClient, name: &str) -> bool {
    let impatient = pessimistic().no_resolve_locks();
    let mut txn = client.begin_with_options(impatient).await.expect("begin");
    let refused = txn.get_for_update(key(name)).await.is_err();
    txn.rollback().await.expect("rollback");
    refused
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn who_has_locked_a_key_writes_it_whoever_leads_by_then() {
    let mut cluster = Cluster::start_with_stable_leaders().await;
    let client = cluster.txn_client().await;
    let mut txn = cluster.client().await.transactions().begin(Mode::PESSIMISTIC).await.expect("begin");
    assert!(txn.lock(["a"]).await.expect("lock").is_empty());
    assert!(counted(&cluster, "tinykv_raftstore_locks_in_memory_total").await > 0, "nothing was written yet");
    let encoded = storage::codec::encode_bytes(b"a");
    let located = cluster.locate(&encoded).await;
    let other = located.region.peers.iter().find(|peer| peer.id != located.leader.id).expect("three peers");
    run(&cluster, &["region", "transfer-leader", &located.region.id.to_string(), &other.store_id.to_string()]);
    assert_eq!(counted(&cluster, "tinykv_raftstore_locks_handed_over_total").await, 1);
    assert!(is_locked(&client, "a").await, "the next leader knows of the lock");
    txn.put("a", "handed over").await.expect("put");
    txn.commit().await.expect("commit");

    let mut txn = begin_pessimistic(&client).await;
    assert_eq!(txn.get_for_update(key("a")).await.expect("lock"), Some(b"handed over".to_vec()));
    let leader = cluster.leader_store(&encoded).await;
    cluster.kill_store(leader);
    cluster.start_store(leader);
    cluster.wait_serving(TIMEOUT).await;
    assert!(is_locked(&client, "a").await, "the official client's lock is replicated");
    txn.put(key("a"), b"not lost".to_vec()).await.expect("put");
    txn.commit().await.expect("nobody else has written the key");
    assert_eq!(begin(&client).await.get(key("a")).await.expect("get"), Some(b"not lost".to_vec()));
    cluster.assert_running();
}
