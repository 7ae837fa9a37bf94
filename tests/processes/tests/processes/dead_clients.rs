//! Locks that dead clients have left in odd states. Whoever comes upon them gets past, and finds the transaction whole or not at all.

use bytes::Bytes;
use client::Mode;
use proto::kvrpcpb::{CommitRequest, Context, Mutation, Op, PessimisticLockRequest, PrewriteRequest};
use test_cluster::clients::optimistic;
use test_cluster::ctl::{run, run_json};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, TIMEOUT, rpc};

/// A transaction whose client takes single steps, and never the last one. Its locks have no time to live, unless they are given one.
struct Doomed {
    client: client::Client,
    store: rpc::StoreClient,
    context: Option<Context>,
    start_version: u64,
}

fn mutation(op: Op, key: &'static str) -> Mutation {
    Mutation { op: op as i32, key: key.into(), value: "new".into(), ..Default::default() }
}

async fn now(client: &client::Client) -> u64 {
    client.transactions().snapshot().await.expect("a timestamp").ts()
}

impl Doomed {
    async fn begin(cluster: &Cluster) -> Self {
        let client = cluster.client().await;
        // Its leader takes commands by then.
        client.transactions().transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.delete("0"))).await.expect("commit");
        let located = cluster.locate(b"a").await;
        let store = rpc::store_client(&located.address).await.expect("connect to the store");
        Doomed { start_version: now(&client).await, client, store, context: Some(located.context()) }
    }

    async fn lock(&mut self, key: &'static str, primary: &'static str) {
        let request = PessimisticLockRequest {
            context: self.context.clone(),
            mutations: vec![mutation(Op::PessimisticLock, key)],
            primary_lock: primary.into(),
            start_version: self.start_version,
            for_update_ts: self.start_version,
            ..Default::default()
        };
        let answer = self.store.kv_pessimistic_lock(request).await.expect("lock").into_inner();
        assert!(answer.region_error.is_none() && answer.errors.is_empty(), "{answer:?}");
    }

    async fn prewrite(&mut self, keys: &[&'static str], primary: &'static str, rest: PrewriteRequest) {
        let mutations = keys.iter().map(|key| mutation(Op::Put, key)).collect();
        let (context, start_version) = (self.context.clone(), self.start_version);
        let request = PrewriteRequest { context, mutations, primary_lock: primary.into(), start_version, ..rest };
        let answer = self.store.kv_prewrite(request).await.expect("prewrite").into_inner();
        assert!(answer.region_error.is_none() && answer.errors.is_empty(), "{answer:?}");
    }

    async fn commit(&mut self, primary: &'static str) {
        let (context, start_version, keys) = (self.context.clone(), self.start_version, vec![primary.into()]);
        let commit_version = now(&self.client).await;
        let request = CommitRequest { context, keys, start_version, commit_version, ..Default::default() };
        let answer = self.store.kv_commit(request).await.expect("commit").into_inner();
        assert!(answer.region_error.is_none() && answer.error.is_none(), "{answer:?}");
    }
}

/// Leaves locks of five transactions, and returns the keys that are committed.
async fn leave_locks(cluster: &Cluster) -> [&'static str; 5] {
    // It has locked `a` while `b` was its primary key, and is committed at `c`.
    let mut committed = Doomed::begin(cluster).await;
    committed.lock("a", "b").await;
    committed.prewrite(&["b", "c", "d"], "c", PrewriteRequest::default()).await;
    committed.commit("c").await;
    // It has made `f` its primary key, which it had locked for another one, and has not come to prewrite it.
    let mut undecided = Doomed::begin(cluster).await;
    undecided.lock("f", "g").await;
    undecided.prewrite(&["e"], "f", PrewriteRequest::default()).await;
    // It is committed by its locks alone.
    let promise = PrewriteRequest { use_async_commit: true, secondaries: vec!["i".into()], ..Default::default() };
    Doomed::begin(cluster).await.prewrite(&["h", "i"], "h", promise).await;
    // Only a collection of garbage ends these two.
    for (key, use_async_commit) in [("y", false), ("z", true)] {
        let secondaries = vec!["never prewritten".into()];
        let endless = PrewriteRequest { lock_ttl: u64::MAX, use_async_commit, secondaries, ..Default::default() };
        Doomed::begin(cluster).await.prewrite(&[key], key, endless).await;
    }
    ["b", "c", "d", "h", "i"]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_collection_of_garbage_ends_them_all_and_takes_nothing_that_is_committed() {
    let cluster = Cluster::start_with_stable_leaders().await;
    let committed = leave_locks(&cluster).await;
    wait_until("all locks to go", TIMEOUT, || async {
        run(&cluster, &["gc", "run", "--keep", "0s"]);
        let locks = run(&cluster, &["txn", "lock", "list"]);
        if locks.lines().count() == 1 { Ok(()) } else { Err(locks) }
    })
    .await;
    let pairs = committed.map(|key| serde_json::json!({ "key": key, "value": "new" }));
    assert_eq!(run_json(&cluster, &["txn", "scan"]), serde_json::json!(pairs));
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_and_readers_get_past_those_whose_time_is_over() {
    let cluster = Cluster::start_with_stable_leaders().await;
    let committed = leave_locks(&cluster).await;
    let client = cluster.client().await.transactions();
    client.transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.delete("a"))).await.expect("the lock is left over");
    let snapshot = client.snapshot().await.expect("snapshot");
    let found = snapshot.batch_get(["a", "b", "c", "d", "e", "f", "h", "i"].map(Bytes::from)).await.expect("batch get");
    assert_eq!(found.into_keys().collect::<Vec<_>>(), committed);
}

/// The official Rust client never sets `rollback_if_not_exist`, so the store must tell an orphan from a live transaction.
#[tokio::test(flavor = "multi_thread")]
async fn the_official_rust_client_clears_an_orphan_lock_and_spares_an_old_live_transaction() {
    let cluster = Cluster::start_with_stable_leaders().await;
    let (mut dead, mut live) = (Doomed::begin(&cluster).await, Doomed::begin(&cluster).await);
    let with_ttl = |lock_ttl| PrewriteRequest { lock_ttl, ..Default::default() };
    for txn in [&mut dead, &mut live] {
        txn.start_version -= storage::mvcc::timestamp(30_000, 0);
    }
    dead.prewrite(&["orphan"], "never prewritten", with_ttl(3000)).await;
    live.prewrite(&["secondary"], "primary", with_ttl(3_600_000)).await;

    let client = cluster.txn_client().await;
    let read = async |key: &str| test_cluster::clients::begin(&client).await.get(key.to_owned()).await;
    assert_eq!(read("orphan").await.expect("the orphan is rolled back"), None);
    let few_retries = optimistic().retry_options(tikv_client::RetryOptions::default_optimistic());
    let mut reader = client.begin_with_options(few_retries).await.expect("begin");
    reader.get("secondary".to_owned()).await.expect_err("the transaction is not decided");
    live.prewrite(&["primary"], "primary", with_ttl(3_600_000)).await;
    live.commit("primary").await;
    assert_eq!(read("secondary").await.expect("it is committed"), Some(b"new".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn redoing_the_locks_of_a_dead_client_waits_once_and_not_for_each_key() {
    let cluster = Cluster::start_with_stable_leaders().await;
    // On a busy machine, the request's wait may expire before it begins. Such a round counts none, and is repeated.
    let waits = wait_until("a request to wait for a lock", TIMEOUT, || async {
        let (mut dead, keys) = (Doomed::begin(&cluster).await, ["a", "b", "c", "d", "e", "f"]);
        for key in keys {
            dead.lock(key, "a").await;
        }
        let mut redone = dead.client.transactions().begin(Mode::PESSIMISTIC).await.expect("begin");
        redone.lock(keys[..3].iter().copied()).await.expect("lock");
        for key in &keys[3..] {
            redone.lock([*key]).await.expect("lock");
        }
        redone.commit().await.expect("commit");
        dead.client.finish_commits().await;
        let leader = cluster.number_of(&cluster.locate(b"a").await.address);
        let waits = cluster.metric(leader, "tinykv_stage_duration_seconds_count{stage=\"lock\"}").await;
        waits.filter(|waits| *waits > 0.0).ok_or_else(|| "no wait".to_owned())
    })
    .await;
    assert_eq!(waits, 1.0);
}
