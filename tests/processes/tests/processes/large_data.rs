//! Answers of more than the official client takes by default, and the largest entry that a configuration allows.

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

use bytes::Bytes;
use proto::kvrpcpb::{RawGetRequest, RawPutRequest, RawPutResponse};
use test_cluster::{Cluster, Options};
use tikv_client::{Config, Key, KvPair, RawClient, Value};

const ROWS: usize = 8_000;
/// With this, the largest message that stores take is full.
const LARGEST_ENTRY: usize = 15 << 20;

fn key(number: usize) -> Key {
    format!("row/{number:05}").into_bytes().into()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn large_answers_and_large_entries() {
    let store_config = "[raftstore]\nmax-entry-size = \"15MiB\"\n";
    let mut cluster = Cluster::start_with(Options::default().store_config(store_config)).await;
    scans_of_several_mebibytes(&cluster).await;
    the_largest_entry(&cluster).await;
    cluster.assert_running();
}

async fn scans_of_several_mebibytes(cluster: &Cluster) {
    let client = cluster.raw_client_with_defaults().await;
    for start in (0..ROWS).step_by(1000) {
        let rows: Vec<(Key, Value)> = (start..start + 1000).map(|n| (key(n), vec![n as u8; 1024])).collect();
        client.batch_put(rows).await.expect("batch put");
    }
    let all = || key(0)..key(ROWS);
    let keys: Vec<Key> = (0..ROWS).map(key).collect();
    // What is too much for the client is an error that says so, never fewer rows.
    for refused in [
        client.scan(all(), 10_240).await.expect_err("more than 4 MiB"),
        client.batch_get(keys.clone()).await.expect_err("more than 4 MiB"),
    ] {
        assert!(refused.to_string().contains("length too large"), "{refused}");
    }

    let config = Config::default().with_grpc_max_decoding_message_size(64 << 20);
    let client = RawClient::new_with_config(vec![cluster.scheduler_addr()], config).await.expect("connect");
    let whole = |rows: Vec<KvPair>| {
        assert_eq!(rows.len(), ROWS);
        for (n, KvPair(found, value)) in rows.into_iter().enumerate() {
            assert!(found == key(n) && value == vec![n as u8; 1024], "row {n}");
        }
    };
    whole(client.scan(all(), 10_240).await.expect("scan"));
    whole(client.batch_get(keys).await.expect("batch get"));
}

async fn the_largest_entry(cluster: &Cluster) {
    let located = cluster.locate(b"row/large").await;
    let mut leader = test_cluster::rpc::store_client(&located.address).await.expect("connect to the leader");
    let put = |bytes: usize| RawPutRequest {
        context: Some(located.context()),
        key: Bytes::from_static(b"row/large"),
        value: vec![7; bytes].into(),
        ..Default::default()
    };
    let refused = leader.raw_put(put(LARGEST_ENTRY)).await.expect("errors are in the answer").into_inner();
    let too_large = refused.region_error.expect("a region error").raft_entry_too_large.expect("RaftEntryTooLarge");
    // What the entry holds beside the value is known from the refusal.
    let largest = LARGEST_ENTRY - (too_large.entry_size as usize - LARGEST_ENTRY);
    let answer = leader.raw_put(put(largest)).await.expect("errors are in the answer").into_inner();
    assert_eq!(answer, RawPutResponse::default(), "a majority has it");
    let context = Some(located.context());
    let get = RawGetRequest { context, key: Bytes::from_static(b"row/large"), ..Default::default() };
    let answer = leader.raw_get(get).await.expect("errors are in the answer").into_inner();
    assert_eq!(answer.value.len(), largest);
}
