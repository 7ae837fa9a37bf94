//! Reads that ask nobody, on real processes: no answer is older than what was acknowledged before the question, whatever the leader slept through.

use client::{Mode, Replica};
use proto::kvrpcpb::{Context, GetRequest, RawGetRequest, RawGetResponse, StoreSafeTsRequest};
use rustix::process::{Pid, Signal, kill_process};
use storage::mvcc::Key;
use test_cluster::ctl::run;
use test_cluster::limits::strict_bound;
use test_cluster::wait::{retry, wait_until};
use test_cluster::{Cluster, rpc};

const KEY: &[u8] = b"reads/key";

/// Asks one store, whoever leads.
async fn get(client: &mut rpc::StoreClient, context: Context) -> RawGetResponse {
    let request = RawGetRequest { context: Some(context), key: KEY.into(), ..Default::default() };
    client.raw_get(request).await.expect("an answer").into_inner()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
#[expect(clippy::disallowed_methods, reason = "the request to the stopped leader must time out")]
async fn a_leader_that_was_stopped_gives_no_old_answer() {
    let cluster = Cluster::start().await;
    let official = cluster.raw_client_with_defaults().await;
    for round in 0..3u64 {
        official.put(KEY.to_vec(), round.to_be_bytes().to_vec()).await.expect("put");
        let old = cluster.locate(KEY).await;
        let store = cluster.number_of(&old.address);
        let mut client = rpc::store_client(&old.address).await.expect("connect");
        let before = cluster.counter(store, "raftstore_reads_under_lease").await;
        for _ in 0..100 {
            assert_eq!(get(&mut client, old.context()).await.value, round.to_be_bytes().to_vec());
        }
        let under_lease = cluster.counter(store, "raftstore_reads_under_lease").await - before;
        assert!(under_lease >= 50, "{under_lease} of 100 reads asked nobody");

        let pid = cluster.store_pid(store).and_then(|pid| Pid::from_raw(pid as i32)).expect("the leader runs");
        kill_process(pid, Signal::STOP).expect("stop the leader");
        let newer = (round + 1000).to_be_bytes().to_vec();
        wait_until("a write to succeed without the leader", strict_bound(20), || async {
            official.put(KEY.to_vec(), newer.clone()).await.map_err(|error| error.to_string())
        })
        .await;
        // These are in its socket when it wakes up, before anybody has told it that it does not lead any more.
        let questions = (0..50).map(|_| {
            let (mut client, context) = (client.clone(), old.context());
            tokio::spawn(async move { get(&mut client, context).await })
        });
        let questions: Vec<_> = questions.collect();
        tokio::task::yield_now().await;
        kill_process(pid, Signal::CONT).expect("let the old leader go on");
        for question in questions {
            let answer = question.await.expect("a client");
            assert!(answer.region_error.is_some() || answer.value == newer, "an old answer: {answer:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn any_replica_answers() {
    let cluster = Cluster::start_with_stable_leaders().await;
    let client = cluster.client().await;
    let (client, encoded) = (client.transactions(), Key::new(KEY).encoded().clone());
    let replicas = retry("the region's peers", || rpc::peers_of(cluster.scheduler_addr(), &encoded)).await;
    assert_eq!(replicas.len(), 3);
    for round in 0..20u64 {
        let value = round.to_be_bytes().to_vec();
        let mut txn = client.begin(Mode::OPTIMISTIC).await.expect("begin");
        txn.put(KEY, value.clone()).await.expect("put");
        txn.commit().await.expect("commit");
        let version = client.snapshot().await.expect("a timestamp").ts();
        for (address, context) in &replicas {
            let mut store = rpc::store_client(address).await.expect("connect");
            // What was acknowledged is there at once, at every replica.
            let request =
                |context| GetRequest { context: Some(context), key: KEY.into(), version, ..Default::default() };
            let newest = request(Context { replica_read: true, ..context.clone() });
            let answer = store.kv_get(newest).await.expect("an answer").into_inner();
            assert_eq!((answer.region_error, answer.error, answer.value), (None, None, value.clone().into()));
            if round == 0 {
                // As of a moment that lies back it is there a little later, and nobody is asked.
                wait_until("a stale read", strict_bound(20), || async {
                    let stale = request(Context { stale_read: true, ..context.clone() });
                    let answer = store.clone().kv_get(stale).await.expect("an answer").into_inner();
                    answer.region_error.map_or(Ok(answer.value), |error| Err(format!("{error:?}")))
                })
                .await;
                let known = store.get_store_safe_ts(StoreSafeTsRequest::default()).await.expect("an answer");
                assert!(known.into_inner().safe_ts >= version, "it has just been read there");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_reads_in_its_own_zone() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    assert_eq!(client.warm_up().await.expect("all regions"), 2);
    let near = client.transactions().reading_from(Replica::Nearest);
    for store in client.scheduler().get_all_stores().await.expect("the stores") {
        let (zone, number) = (store.id.to_string(), cluster.number_of(&store.address));
        run(&cluster, &["store", "label", &zone, &format!("zone={zone}")]);
        #[cfg(without_compat)]
        client.set_location(&[("zone", &zone)]).await.expect("the stores' labels");
        #[cfg(not(without_compat))]
        #[expect(deprecated, reason = "the former name of `set_location` must keep working")]
        client.set_place(&[("zone", &zone)]).await.expect("the stores' labels");
        let mut txn = near.begin(Mode::OPTIMISTIC).await.expect("begin");
        txn.put(KEY, zone.clone()).await.expect("put");
        txn.commit().await.expect("commit");
        let commands = || cluster.counter(number, "batch_commands");
        let before = commands().await;
        for _ in 0..20 {
            let found = near.snapshot().await.expect("a timestamp").get(KEY).await.expect("get");
            assert_eq!(found, Some(zone.clone().into()));
        }
        assert!(commands().await >= before + 20, "store {zone} was asked");
    }
}
