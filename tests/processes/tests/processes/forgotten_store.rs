//! A store of a cluster that was given up runs on, and a new cluster gets the addresses of its neighbours.
//!
//! Ids begin anew in every cluster, so what the forgotten store says makes sense to the new one, and would cost it its data.

use proto::eraftpb::{Message, MessageType};
use proto::metapb::{Peer, RegionEpoch};
use proto::raft_serverpb::RaftMessage;
use proto::tikvpb::BatchRaftMessage;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, rpc};
use tonic::{Code, Request};

const KEYS: u32 = 200;

fn key(number: u32) -> Vec<u8> {
    format!("forgotten/{number:04}").into_bytes()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_forgotten_store_of_another_cluster_does_no_harm() {
    let mut old = Cluster::start().await;
    old.kill_scheduler();
    old.kill_store(0);
    old.kill_store(1);

    let mut new = Cluster::prepare(Options::default());
    new.take_addresses(0, &old, 0);
    new.take_addresses(1, &old, 1);
    new.start_scheduler().await;
    (0..new.store_count()).for_each(|store| new.start_store(store));
    new.wait_serving(TIMEOUT).await;
    let client = new.raw_client().await;
    for number in 0..KEYS {
        client.put(key(number), b"new".to_vec()).await.expect("put");
    }

    // The forgotten store asks for votes until somebody stops it. Both sides say what is wrong.
    let clusters = [rpc::cluster_id(new.scheduler_addr()).await.expect("the new cluster's id").to_string()];
    for (side, log) in [("the forgotten store", 2), ("a store of the new cluster", 0)] {
        wait_until(&format!("{side} to say that it was refused"), TIMEOUT, || {
            let text = if log == 2 { old.store_log(log) } else { new.store_log(log) };
            let told = text
                .lines()
                .any(|line| line.contains("another cluster now uses this address") && line.contains(&clusters[0]));
            async move { told.then_some(()).ok_or_else(|| "nothing in its log".to_owned()) }
        })
        .await;
    }

    end_every_peer_from_outside(&new).await;
    new.wait_equal_applied(TIMEOUT).await;
    for (store, regions) in regions_of_stores(&new).await.into_iter().enumerate() {
        assert_eq!(regions, 2, "store {store} has lost a region");
    }
    for number in 0..KEYS {
        assert_eq!(client.get(key(number)).await.expect("get"), Some(b"new".to_vec()), "key {number}");
    }
    old.assert_running();
    new.assert_running();
}

async fn regions_of_stores(cluster: &Cluster) -> Vec<usize> {
    let mut counts = Vec::new();
    for store in 0..cluster.store_count() {
        counts.push(test_cluster::status::positions(cluster.status_addr(store)).await.expect("a status").len());
    }
    counts
}

/// Says to every peer, in the name of a member, what would end it: that there is a younger one on its store. The ids are right, as they may be
/// by chance; only the cluster is another one.
async fn end_every_peer_from_outside(cluster: &Cluster) {
    for (region, _) in cluster.regions().await {
        for number in 0..cluster.store_count() {
            let mut client = rpc::store_client(cluster.store_addr(number)).await.expect("connect");
            for (to, from) in region.peers.iter().zip(region.peers.iter().cycle().skip(1)) {
                let younger = Peer { id: to.id + 10_000, ..*to };
                let heartbeat = Message {
                    msg_type: MessageType::MsgHeartbeat as i32,
                    from: from.id,
                    to: younger.id,
                    term: 1_000,
                    ..Default::default()
                };
                let message = RaftMessage {
                    region_id: region.id,
                    from_peer: Some(*from),
                    to_peer: Some(younger),
                    region_epoch: Some(RegionEpoch { conf_ver: 100, version: 100 }),
                    message: Some(heartbeat),
                    ..Default::default()
                };
                let frame = BatchRaftMessage { msgs: vec![message], ..Default::default() };
                let mut request = Request::new(tokio_stream::once(frame));
                request.metadata_mut().insert("source_cluster_id", 4711.into());
                request.metadata_mut().insert("source_store_id", from.store_id.into());
                let refused = client.batch_raft(request).await.expect_err("a stream of another cluster");
                assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
            }
        }
    }
}
