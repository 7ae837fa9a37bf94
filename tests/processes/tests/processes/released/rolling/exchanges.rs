//! Provokes every kind of message between the first store and the last, in both directions.
//!
//! The tests upgrade the stores in order, so these two differ whenever any stores do. The versions of `tinykv-ctl` take
//! turns.

use client::{CallError, Client, Mode, Transaction};
use futures_util::future::join;
use storage::codec::encode_bytes;
use test_cluster::Cluster;
use test_cluster::rpc::Located;
use test_cluster::wait::wait_until;

use super::{BOUND, Release, Version, store_id};
use crate::workload::Traffic;

const DEADLOCK_KEYS: [&str; 2] = ["lock/a", "lock/z"];
const GARBAGE_KEY: &str = "garbage";
const GC_SERVICE: &str = "upgrade-test";

fn ctl_of(release: Release, turn: usize) -> Version {
    if turn.is_multiple_of(2) { Version::Released(release) } else { Version::Current }
}

/// Gives the keys of the deadlock regions of their own.
pub async fn prepare(release: Release, cluster: &Cluster) {
    for key in DEADLOCK_KEYS {
        split(cluster, Version::Released(release), key).await;
    }
}

/// Runs the exchanges of one state of the upgrade.
pub async fn run_all(release: Release, cluster: &Cluster, client: &Client, traffic: &Traffic, step: usize) {
    for (turn, (from, to)) in [(0, 2), (2, 0)].into_iter().enumerate() {
        let account = &chaos::bank::keys()[2 * step + turn + 1];
        let (ctl, key) = (ctl_of(release, step + turn), account.escape_ascii().to_string());
        lead(cluster, ctl, &key, from).await;
        split(cluster, ctl, &key).await;
        replace_peer(cluster, ctl, &key, from, to).await;
        lead(cluster, ctl, &key, to).await;
        if release.format >= proto::format::THIRD {
            split_and_merge(cluster, ctl, &key, from).await;
        }
        // The leader of the first region detects deadlocks.
        for (key, store) in [("a", from), (DEADLOCK_KEYS[0], from), (DEADLOCK_KEYS[1], to)] {
            lead(cluster, ctl, key, store).await;
        }
        deadlock(client).await;
        traffic.wait_for_progress(1).await;
        for command in [&["status"][..], &["store", "list"], &["scheduler", "member", "list"], &["gc", "status"]] {
            ctl.ctl(cluster, command).await;
        }
    }
}

/// Repeats `region COMMAND ID STORE` for the region of `key`, until the scheduler shows the result.
async fn operate(
    cluster: &Cluster,
    ctl: Version,
    key: &str,
    command: &str,
    store: u64,
    is_done: impl Fn(&Located) -> bool,
) {
    wait_until(&format!("{command} of {key} with store {store}"), BOUND, || async {
        let located = cluster.locate(&encode_bytes(key.as_bytes())).await;
        if is_done(&located) {
            return Ok(());
        }
        Err(ctl.try_ctl(cluster, &["region", command, &located.region.id.to_string(), &store.to_string()]).await?)
    })
    .await;
}

/// Has store `number` lead the region of a transactional key.
pub async fn lead(cluster: &Cluster, ctl: Version, key: &str, number: usize) {
    let store = store_id(cluster, number).await;
    operate(cluster, ctl, key, "transfer-leader", store, |located| located.leader.store_id == store).await;
}

async fn split(cluster: &Cluster, ctl: Version, key: &str) {
    let boundary = encode_bytes(key.as_bytes());
    wait_until(&format!("a split at {key}"), BOUND, || async {
        match cluster.locate(&boundary).await.region.start_key == boundary {
            true => Ok(()),
            false => Err(ctl.try_ctl(cluster, &["region", "split", "--txn", key]).await?),
        }
    })
    .await;
}

/// Splits the region of `key` after that key, has store `from` lead the right part, and merges it back.
async fn split_and_merge(cluster: &Cluster, ctl: Version, key: &str, from: usize) {
    let next = format!("{key}+");
    split(cluster, ctl, &next).await;
    lead(cluster, ctl, &next, from).await;
    wait_until(&format!("a merge at {next}"), BOUND, || async {
        let source = cluster.locate(&encode_bytes(next.as_bytes())).await.region.id;
        let target = cluster.locate(&encode_bytes(key.as_bytes())).await.region.id;
        match source == target {
            true => Ok(()),
            false => Err(ctl.try_ctl(cluster, &["region", "merge", &source.to_string(), &target.to_string()]).await?),
        }
    })
    .await;
}

/// Removes the peer on store `to` and adds a new one, which needs conf changes and a snapshot from store `from`.
async fn replace_peer(cluster: &Cluster, ctl: Version, key: &str, from: usize, to: usize) {
    let store = store_id(cluster, to).await;
    let role =
        |located: &Located| located.region.peers.iter().find(|peer| peer.store_id == store).map(|peer| peer.role());
    operate(cluster, ctl, key, "remove-peer", store, |located| role(located).is_none()).await;
    lead(cluster, ctl, key, from).await;
    let counters = || async {
        let sent = cluster.metric(from, "tinykv_snapshots_total{direction=\"sent\",outcome=\"ok\"}").await;
        (sent.unwrap_or_default() as u64, cluster.counter(to, "raftstore_snapshots_restored").await)
    };
    let before = counters().await;
    operate(cluster, ctl, key, "add-peer", store, |located| role(located) == Some(proto::metapb::PeerRole::Voter))
        .await;
    wait_until(&format!("a snapshot from store {from} to store {to}"), BOUND, || async {
        let now = counters().await;
        if now.0 > before.0 && now.1 > before.1 { Ok(()) } else { Err(format!("{before:?}, then {now:?}")) }
    })
    .await;
}

/// Two transactions wait for each other at different stores, and the detector aborts one.
async fn deadlock(client: &Client) {
    let [first_key, second_key] = DEADLOCK_KEYS;
    let holding = async |key: &'static str| {
        let mut txn = client.transactions().begin(Mode::PESSIMISTIC).await.expect("begin");
        txn.lock([key]).await.expect("lock");
        txn
    };
    let is_victim = async |mut txn: Transaction, key: &'static str| {
        let locked = txn.lock([key]).await;
        txn.rollback().await;
        assert!(matches!(locked, Ok(_) | Err(CallError::Deadlock { .. })), "{locked:?}");
        locked.is_err()
    };
    // A lock that expires first also ends the wait, so the test tries until it sees a detection.
    wait_until("a deadlock to be detected", BOUND, || async {
        let (first, second) = (holding(first_key).await, holding(second_key).await);
        match join(is_victim(first, second_key), is_victim(second, first_key)).await {
            (false, false) => Err("both transactions got their locks".to_owned()),
            _ => Ok(()),
        }
    })
    .await;
}

/// Old versions of a key, and a timestamp after them.
pub struct Garbage(u64);

impl Garbage {
    pub async fn write(client: &Client) -> Self {
        let transactions = client.transactions();
        for value in ["first", "second"] {
            wait_until("a write", BOUND, || async {
                let put = transactions.transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put(GARBAGE_KEY, value)));
                put.await.map_err(|error| match error {
                    CallError::Undetermined(reason) => reason,
                    other => panic!("a write failed: {other}"),
                })
            })
            .await;
        }
        let ts = transactions.snapshot().await.expect("a timestamp").ts() + 1;
        // GC must not reach the workers' transactions.
        client.maintenance().hold(GC_SERVICE, ts, BOUND * 30).await.expect("hold the safe point");
        Self(ts)
    }

    /// Advances the safe point exactly to the hold, and waits until the stores have deleted the old versions.
    pub async fn collect(self, release: Release, cluster: &Cluster, client: &Client, step: usize) {
        // The change feed moves its own hold only every few seconds.
        wait_until("the change feed to release the old versions", BOUND, || async {
            let holds = client.maintenance().gc_state().await.map_err(|error| error.to_string())?.gc_barriers;
            if holds.iter().all(|hold| hold.barrier_ts >= self.0) { Ok(()) } else { Err(format!("{holds:?}")) }
        })
        .await;
        ctl_of(release, step).ctl(cluster, &["gc", "run", "--keep", "0s"]).await;
        assert_eq!(client.maintenance().gc_state().await.expect("the GC state").gc_safe_point, self.0);
        wait_until("GC to delete the old versions", BOUND, || async {
            let writes = client.mvcc_info(GARBAGE_KEY.into()).await.map_err(|error| error.to_string())?.writes;
            if writes.len() == 1 { Ok(()) } else { Err(format!("{writes:?}")) }
        })
        .await;
    }
}
