//! The change feed: what a subscriber puts together is what a reader finds, whatever happens to regions and stores meanwhile.

mod sharing;
mod stalls;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use client::{CallError, ChangeFeed, Client, Mode, TxnClient};
use futures_util::TryStreamExt;
use proto::cdcpb::changedata_client::ChangeDataClient;
use proto::cdcpb::event::{Event as What, LogType};
use proto::cdcpb::{ChangeDataEvent, ChangeDataRequest, Error, Header};
use proto::metapb::RegionEpoch;
use storage::mvcc::Key;
use test_cluster::ctl::run;
use test_cluster::limits::strict_bound;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, process};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const KEYS: usize = 60;

fn key(number: usize) -> Bytes {
    format!("{number:04}").into()
}

/// What a subscriber puts together.
pub(crate) struct Replica {
    client: TxnClient,
    feed: ChangeFeed,
    pub(crate) data: BTreeMap<Bytes, Bytes>,
    pub(crate) resolved: u64,
    compared: usize,
}

impl Replica {
    pub(crate) async fn new(client: &Client) -> Self {
        let since = client.transactions().snapshot().await.expect("snapshot").ts();
        let feed = client.changes(.., since, false);
        Self { client: client.transactions(), feed, data: BTreeMap::new(), resolved: since, compared: 0 }
    }

    /// Takes the next changes in, and compares with a reader if there were any.
    async fn next(&mut self) {
        let news = tokio::time::timeout(TIMEOUT, self.feed.next()).await.expect("it goes on").expect("it goes on");
        let in_order = news.changes.is_sorted_by_key(|change| change.commit_ts);
        assert!(in_order && news.changes.iter().all(|change| change.commit_ts > self.resolved), "{news:?}");
        let is_new = !news.changes.is_empty();
        for change in news.changes {
            match change.value {
                Some(value) => self.data.insert(change.key, value),
                None => self.data.remove(&change.key),
            };
        }
        self.resolved = news.resolved_ts;
        if is_new {
            let reader = self.client.snapshot_at(self.resolved);
            let found: BTreeMap<_, _> = reader.scan(..).try_collect().await.expect("scan");
            assert_eq!(self.data, found, "at {}", self.resolved);
            self.compared += 1;
        }
    }

    /// Until everything is there that was committed before the call.
    pub(crate) async fn catch_up(&mut self) {
        let now = self.client.snapshot().await.expect("snapshot").ts();
        while self.resolved < now {
            self.next().await;
        }
    }
}

/// Clients that write, remove and roll back until `stop`. Each transaction has keys in several regions.
fn write(client: &Client, stop: &Arc<AtomicBool>) -> Vec<JoinHandle<()>> {
    let modes = [Mode::OPTIMISTIC, Mode::PESSIMISTIC, Mode { may_promise: false, ..Mode::OPTIMISTIC }];
    let worker = |(mode, worker): (Mode, usize)| {
        let (client, stop) = (client.transactions(), stop.clone());
        tokio::spawn(async move {
            for round in 0.. {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                let keys = [round % KEYS, (round * 7 + worker) % KEYS, (round * 31) % KEYS];
                let done = client.transact(mode, |txn| {
                    Box::pin(async move {
                        for number in keys {
                            match (round + number) % 5 {
                                0 => txn.delete(key(number)).await?,
                                1 => txn.put(key(number), "long ".repeat(100)).await?,
                                _ => txn.put(key(number), format!("{worker} {round}")).await?,
                            }
                        }
                        Ok(())
                    })
                });
                // A store that dies may take the answer along.
                let done = done.await;
                assert!(matches!(done, Ok(()) | Err(CallError::Undetermined(_))), "{done:?}");
            }
        })
    };
    modes.into_iter().zip(0..).map(worker).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_replica_equals_the_store_while_regions_split_and_stores_die() {
    let mut cluster = Cluster::start().await;
    let client = crate::own_client::connect_with_defaults(&cluster).await;
    let mut replica = Replica::new(&client).await;
    let stop = Arc::new(AtomicBool::new(false));
    let workers = write(&client, &stop);
    for (split, victim) in ["0030", "0010", "0050"].iter().zip(0..) {
        replica.catch_up().await;
        run(&cluster, &["region", "split", "--txn", split]);
        replica.catch_up().await;
        let located = cluster.locate(Key::new(split.as_bytes()).encoded()).await;
        let (id, leader) = (located.region.id.to_string(), located.leader.store_id);
        let next = located.region.peers.iter().find(|peer| peer.store_id != leader).expect("three peers");
        run(&cluster, &["region", "transfer-leader", &id, &next.store_id.to_string()]);
        replica.catch_up().await;
        cluster.kill_store(victim);
        replica.catch_up().await;
        cluster.start_store(victim);
        cluster.wait_serving(TIMEOUT).await;
    }
    // How many changes come together depends on the machine.
    while replica.compared <= 20 {
        replica.next().await;
    }
    stop.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.await.expect("no worker meets an error");
    }
    replica.catch_up().await;
    assert!(replica.compared > 20 && !replica.data.is_empty(), "compared {} times", replica.compared);
}

/// A client that is gone leaves locks behind. Nobody else comes upon them, and the feed does not wait for ever.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn locks_of_the_dead_do_not_hold_a_feed_up() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let mut replica = Replica::new(&client).await;
    let located = cluster.locate(Key::new(b"dead").encoded()).await;
    let mut store = test_cluster::rpc::store_client(&located.address).await.expect("the leader answers");
    let start_version = client.transactions().snapshot().await.expect("snapshot").ts();
    let mutation = proto::kvrpcpb::Mutation { key: "dead".into(), value: "never".into(), ..Default::default() };
    let request = proto::kvrpcpb::PrewriteRequest {
        context: Some(located.context()),
        mutations: vec![mutation],
        primary_lock: "dead".into(),
        start_version,
        lock_ttl: 100,
        ..Default::default()
    };
    let answer = store.kv_prewrite(request).await.expect("prewrite").into_inner();
    assert!(answer.errors.is_empty() && answer.region_error.is_none(), "{answer:?}");
    client.transactions().transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put("a", "1"))).await.expect("commit");
    replica.catch_up().await;
    assert_eq!(replica.data, BTreeMap::from([("a".into(), "1".into())]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_feed_resolves_thousands_of_abandoned_locks_and_spares_a_live_transaction() {
    use proto::kvrpcpb::{CommitRequest, Mutation, PrewriteRequest};

    let cluster = Cluster::start_with_stable_leaders().await;
    let client = cluster.client().await;
    let now = async || client.transactions().snapshot().await.expect("snapshot").ts();
    // `Replica` would resolve the locks with its scans.
    let mut feed = client.changes(.., now().await, false);
    let located = cluster.locate(Key::new(&key(0)).encoded()).await;
    let store = test_cluster::rpc::store_client(&located.address).await.expect("connect to the leader");
    let prewrite = async |first: usize, lock_ttl| {
        let put = |number| Mutation { key: key(number), value: "v".into(), ..Default::default() };
        let (context, start_version) = (Some(located.context()), now().await);
        let (mutations, primary_lock) = ((first..first + 100).map(put).collect(), key(first));
        let request =
            PrewriteRequest { context, mutations, primary_lock, start_version, lock_ttl, ..Default::default() };
        let response = store.clone().kv_prewrite(request).await.expect("prewrite").into_inner();
        assert!(response.errors.is_empty() && response.region_error.is_none(), "{response:?}");
        start_version
    };
    let commit_primary = async |first, start_version| {
        let (context, keys, commit_version) = (Some(located.context()), vec![key(first)], now().await);
        let request = CommitRequest { context, keys, start_version, commit_version, ..Default::default() };
        let response = store.clone().kv_commit(request).await.expect("commit").into_inner();
        assert!(response.error.is_none() && response.region_error.is_none(), "{response:?}");
    };
    for first in (0..2000).step_by(100) {
        prewrite(2000 + first, 100).await;
        commit_primary(first, prewrite(first, 600_000).await).await;
    }
    let live = prewrite(4000, 600_000).await;

    let mut delivered = Vec::new();
    let read = async {
        while delivered.len() < 2000 {
            delivered.extend(feed.next().await.expect("changes").changes.into_iter().map(|change| change.key));
        }
    };
    tokio::time::timeout(TIMEOUT, read).await.expect("the feed passes the abandoned locks");
    assert_eq!(delivered, Vec::from_iter((0..2000).map(key)));
    commit_primary(4000, live).await;
}

/// Who does not read costs a store no more than a bound, and misses nothing when he goes on.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_subscriber_who_sleeps_is_cut_off_and_catches_up() {
    let config =
        "[server]\nfeed-memory = \"1MiB\"\nrequest-memory = \"96MiB\"\n[raftstore]\nmax-entry-size = \"256KiB\"\n";
    let options = Options::default().store_config(config);
    let cluster = Cluster::start_with(options).await;
    let client = cluster.client().await;
    // A running client always reads its streams, so the subscriber has a runtime of its own, which blocks.
    let ((subscribed, is_subscribed), (wake, woken)) = (oneshot::channel(), std::sync::mpsc::sync_channel(1));
    let schedulers = cluster.scheduler_addrs();
    let subscriber = tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let mut replica = Replica::new(&test_cluster::clients::own(schedulers).await).await;
            replica.catch_up().await;
            subscribed.send(()).expect("the test waits");
            woken.recv().expect("the test continues");
            replica.catch_up().await;
            replica.data
        })
    });
    is_subscribed.await.expect("the feed starts");
    let leader = cluster.leader_store(b"").await;
    let status = cluster.status_addr(leader).to_owned();
    let mut round = 0;
    wait_until("the store to cut the subscriber off", TIMEOUT, || {
        round += 1;
        let (transactions, status) = (client.transactions(), status.clone());
        async move {
            let value = "x".repeat(100_000);
            let put = transactions.transact(Mode::OPTIMISTIC, |txn| {
                let value = value.clone();
                Box::pin(async move { txn.put(key(round % 20), value).await })
            });
            put.await.map_err(|error| error.to_string())?;
            let metrics = http_get(&status, "/metrics").await?;
            let is_cut_off = metrics
                .lines()
                .any(|line| line.strip_prefix("tinykv_feeds_congested_total ").is_some_and(|count| count != "0"));
            if is_cut_off { Ok(()) } else { Err("everything has found room".to_owned()) }
        }
    })
    .await;
    wake.send(()).expect("the subscriber waits");
    assert!(subscriber.await.expect("the subscriber catches up").len() >= 10);
}

fn single_store() -> Options {
    Options::default().stores(1).scheduler_args(vec!["--max-replicas".to_owned(), "1".to_owned()])
}

/// There are more regions than a stream's request queue, or a round of resolved timestamps, can hold.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_feed_of_many_regions_survives_mass_splits_and_a_restart() {
    let mut cluster = Cluster::start_with(single_store()).await;
    let client = crate::own_client::connect_with_defaults(&cluster).await;
    let mut replica = Replica::new(&client).await;
    for keys in [0..600, 600..1200] {
        replica.catch_up().await;
        let request = proto::kvrpcpb::SplitRegionRequest { split_keys: keys.map(key).collect(), ..Default::default() };
        client.split_region(Key::new(&request.split_keys[0]).encoded(), &request).await.expect("split");
    }
    replica.catch_up().await;
    cluster.kill_store(0);
    cluster.start_store(0);
    replica.catch_up().await;
    client.transactions().transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put(key(700), "v"))).await.expect("commit");
    replica.catch_up().await;
    assert_eq!(replica.data.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn stalled_consumers_that_repeat_requests_do_not_starve_others() {
    let config = "[server]\nfeed-memory = \"1MiB\"\n[raftstore]\nmax-entry-size = \"256KiB\"\n";
    let cluster = Cluster::start_with(single_store().store_config(config)).await;
    let (located, mut unread) = (cluster.locate(b"").await, Vec::new());
    let (region_id, region_epoch) = (located.region.id, located.region.region_epoch);
    for _ in 0..6 {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", located.address)).expect("a URL");
        let channel = proto::client::connect(endpoint.initial_stream_window_size(1024)).await.expect("connect");
        let request = ChangeDataRequest { region_id, region_epoch, ..Default::default() };
        let requests = futures_util::stream::repeat(request);
        unread.push(ChangeDataClient::new(channel).event_feed(requests).await.expect("a stream"));
    }
    for (what, is_scarce) in [("unread errors to be charged", true), ("stalled streams to be evicted", false)] {
        wait_until(what, TIMEOUT, || async {
            let bytes = cluster.metric(0, "tinykv_feed_bytes").await.expect("the gauge") as u64;
            if (bytes > 768 << 10) == is_scarce { Ok(()) } else { Err(format!("{bytes} bytes")) }
        })
        .await;
    }
    Replica::new(&cluster.client().await).await.catch_up().await;
}

/// What a store answers to a subscription, up to its end or the word that it is complete.
async fn subscribe(address: &str, request: ChangeDataRequest) -> (Vec<(LogType, Bytes)>, Option<Error>) {
    let mut client = ChangeDataClient::connect(format!("http://{address}")).await.expect("connect");
    // The stream of requests stays open.
    let requests = futures_util::StreamExt::chain(tokio_stream::iter([request]), futures_util::stream::pending());
    let mut events = client.event_feed(requests).await.expect("a stream").into_inner();
    let mut rows = Vec::new();
    loop {
        let next = tokio::time::timeout(strict_bound(20), events.message()).await.expect("an answer");
        let ChangeDataEvent { events, .. } = next.expect("an answer").expect("the stream goes on");
        for event in events {
            match event.event {
                Some(What::Entries(entries)) => {
                    rows.extend(entries.entries.into_iter().map(|row| (row.r#type(), row.key)));
                }
                Some(What::Error(error)) => return (rows, Some(error)),
                other => panic!("{other:?}"),
            }
        }
        if rows.last().is_some_and(|(kind, _)| *kind == LogType::Initialized) {
            return (rows, None);
        }
    }
}

/// What is sent to them at first waits until they read, and has no thread meanwhile.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn subscribers_who_do_not_read_leave_scans_to_others() {
    let cluster = Cluster::start_with_stable_leaders().await;
    let client = cluster.client().await;
    let checkpoint_ts = client.transactions().snapshot().await.expect("snapshot").ts();
    let (transactions, value) = (client.transactions(), "x".repeat(100_000));
    for number in 0..30 {
        let put = transactions.transact(Mode::OPTIMISTIC, |txn| {
            let value = value.clone();
            Box::pin(async move { txn.put(key(number), value).await })
        });
        put.await.expect("commit");
    }
    let located = cluster.locate(b"").await;
    let (region_id, region_epoch) = (located.region.id, located.region.region_epoch);
    let request = move |request_id| ChangeDataRequest {
        region_id,
        region_epoch,
        checkpoint_ts,
        request_id,
        ..Default::default()
    };
    let requests = tokio_stream::iter((1..=200).map(request));
    let requests = futures_util::StreamExt::chain(requests, futures_util::stream::pending());
    let mut feeds = ChangeDataClient::connect(format!("http://{}", located.address)).await.expect("connect");
    let _unread = feeds.event_feed(requests).await.expect("a stream").into_inner();
    let leader = cluster.leader_store(b"").await;
    let status = cluster.status_addr(leader).to_owned();
    wait_until("all subscriptions to begin", TIMEOUT, || async {
        let metrics = http_get(&status, "/metrics").await?;
        let count = metrics.lines().find(|line| line.starts_with("tinykv_feed_subscriptions ")).unwrap_or("none");
        if count.ends_with(" 200") { Ok(()) } else { Err(count.to_owned()) }
    })
    .await;
    for _ in 0..20 {
        let reader = client.transactions().snapshot().await.expect("snapshot");
        let scan = async { reader.scan(..).try_collect::<BTreeMap<Bytes, Bytes>>().await.expect("scan") };
        let found = tokio::time::timeout(TIMEOUT, scan).await.expect("others are served");
        assert_eq!(found.len(), 30);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_clients_get_what_they_know_from_tikv() {
    let cluster = Cluster::start_with_stable_leaders().await;
    let client = cluster.client().await;
    let since = client.transactions().snapshot().await.expect("snapshot").ts();
    client.transactions().transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put("a", "1"))).await.expect("commit");
    let located = cluster.locate(b"").await;
    let (region_id, region_epoch) = (located.region.id, located.region.region_epoch);
    let request = ChangeDataRequest { region_id, region_epoch, checkpoint_ts: since, ..Default::default() };
    let (rows, error) = subscribe(&located.address, request.clone()).await;
    assert_eq!(rows, [(LogType::Committed, "a".into()), (LogType::Initialized, Bytes::new())], "{error:?}");

    let refused = async |address: String, request| subscribe(&address, request).await.1.expect("it is refused");
    let old = ChangeDataRequest { region_epoch: Some(RegionEpoch::default()), ..request.clone() };
    let error = refused(located.address.clone(), old).await;
    assert_eq!(error.epoch_not_match.expect("the epoch").current_regions, std::slice::from_ref(&located.region));
    let elsewhere = ChangeDataRequest { region_id: 9999, ..request.clone() };
    assert!(refused(located.address.clone(), elsewhere).await.region_not_found.is_some());
    let header = Some(Header { cluster_id: 1, ..Default::default() });
    let of_other_cluster = ChangeDataRequest { header, ..request.clone() };
    assert!(refused(located.address.clone(), of_other_cluster).await.cluster_id_mismatch.is_some());
    let follower = (0..3).map(|number| cluster.store_addr(number)).find(|address| *address != located.address);
    let error = refused(follower.expect("three stores").to_owned(), request.clone()).await;
    assert_eq!(error.not_leader.expect("it does not lead").leader, Some(located.leader));
}

/// `tinykv watch`, as people and as programs read it.
#[tokio::test(flavor = "multi_thread")]
async fn the_program_shows_what_has_changed() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let since = client.transactions().snapshot().await.expect("snapshot").ts().to_string();
    for (key, value) in [("user/1", Some("Ada")), ("other", Some("x")), ("user/2", Some("Bob")), ("user/1", None)] {
        let transactions = client.transactions();
        let work = transactions.transact(Mode::OPTIMISTIC, |txn| {
            Box::pin(async move {
                match value {
                    Some(value) => txn.put(key, value).await,
                    None => txn.delete(key).await,
                }
            })
        });
        work.await.expect("commit");
    }
    let watch = |more: &[&str]| {
        let mut program = Command::new(process::program("tinykv"));
        program.args(["--scheduler", cluster.scheduler_addr(), "watch", "user/", "--until", "now"]);
        let output = program.args(more).output().expect("cargo builds the program before these tests");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let text = watch(&["--from", &since, "--old"]);
    let lines: Vec<&str> = text.lines().map(|line| line.split_once('\t').map_or(line, |(_time, rest)| rest)).collect();
    assert_eq!(lines, ["user/1\tAda", "user/2\tBob", "user/1\t(removed)\t(was Ada)"], "{text}");
    let text = watch(&["--all"]);
    assert!(text.lines().count() == 1 && text.ends_with("\tuser/2\tBob\n"), "{text}");
    let json = watch(&["--from", &since, "--json"]);
    let lines: Vec<serde_json::Value> = json.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    assert!(lines[0]["key"] == "user/1" && lines[0]["value"] == "Ada" && lines[0]["commit_ts"].is_u64(), "{json}");
    assert!(lines[2]["value"].is_null() && lines[3]["resolved_ts"].is_u64(), "{json}");
    assert!(!json.contains("time"), "only a terminal gets the time of day: {json}");
}
