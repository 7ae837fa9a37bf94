//! Requests of every kind with some of their fields changed, and noise on the status port: each gets an answer, and nobody else notices.
//!
//! `TINYKV_FUZZ_CASES` sets how many there are. The rows of others lie in a region of their own, which no request names.

use fuzz::proptest::prelude::*;
use fuzz::{Edits, bytes_like, rpc::call};
use prost::Message;
use proto::kvrpcpb::*;
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::{Request, request::Cmd};
use test_cluster::ctl::run;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT};
use tikv_client::RawClient;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};

const ROWS: u8 = 20;

fn row(number: u8) -> Vec<u8> {
    vec![b's', b'z', number]
}

/// A request of every method that clients call, and of one that is not supported, as a well-behaved client sends it.
fn requests(context: &Context) -> Vec<(&'static str, Vec<u8>)> {
    let (context, key, value) = (Some(context.clone()), bytes::Bytes::from("sa"), bytes::Bytes::from("value"));
    let pair = KvPair { key: key.clone(), value: value.clone(), ..Default::default() };
    let range = KeyRange { start_key: key.clone(), end_key: "sb".into() };
    let get = RawGetRequest { context: context.clone(), key: key.clone(), cf: "default".into() };
    let put = RawPutRequest {
        context: context.clone(),
        key: key.clone(),
        value: value.clone(),
        ttl: 9,
        ..Default::default()
    };
    let scan = RawScanRequest {
        context: context.clone(),
        start_key: key.clone(),
        end_key: "sb".into(),
        limit: 10,
        ..Default::default()
    };
    let command = |cmd| Request { cmd: Some(cmd) };
    let batch = BatchCommandsRequest {
        requests: vec![
            command(Cmd::RawGet(get.clone())),
            command(Cmd::RawPut(put.clone())),
            command(Cmd::RawScan(scan.clone())),
            command(Cmd::Get(GetRequest { context: context.clone(), key: key.clone(), ..Default::default() })),
        ],
        request_ids: vec![1, 2, 3, 4],
        ..Default::default()
    };
    let cas = RawCasRequest { context: context.clone(), key: key.clone(), value, ttl: 7, ..Default::default() };
    let batch_get = RawBatchGetRequest { context: context.clone(), keys: vec![key.clone(); 3], ..Default::default() };
    let batch_put = RawBatchPutRequest {
        context: context.clone(),
        pairs: vec![pair; 3],
        ttls: vec![1, 2, 3],
        ..Default::default()
    };
    let delete = RawDeleteRequest { context: context.clone(), key: key.clone(), ..Default::default() };
    let batch_delete =
        RawBatchDeleteRequest { context: context.clone(), keys: vec![key.clone()], ..Default::default() };
    let delete_range = RawDeleteRangeRequest {
        context: context.clone(),
        start_key: key.clone(),
        end_key: "sb".into(),
        ..Default::default()
    };
    let batch_scan = RawBatchScanRequest {
        context: context.clone(),
        ranges: vec![range.clone(); 2],
        each_limit: 10,
        ..Default::default()
    };
    let ttl = RawGetKeyTtlRequest { context: context.clone(), key: key.clone(), ..Default::default() };
    let checksum = RawChecksumRequest { context: context.clone(), ranges: vec![range], ..Default::default() };
    let unsupported = GetRequest { context, key, version: 7, ..Default::default() };
    vec![
        ("RawGet", get.encode_to_vec()),
        ("RawPut", put.encode_to_vec()),
        ("RawScan", scan.encode_to_vec()),
        ("BatchCommands", batch.encode_to_vec()),
        ("RawCompareAndSwap", cas.encode_to_vec()),
        ("RawBatchGet", batch_get.encode_to_vec()),
        ("RawBatchPut", batch_put.encode_to_vec()),
        ("RawDelete", delete.encode_to_vec()),
        ("RawBatchDelete", batch_delete.encode_to_vec()),
        ("RawDeleteRange", delete_range.encode_to_vec()),
        ("RawBatchScan", batch_scan.encode_to_vec()),
        ("RawGetKeyTTL", ttl.encode_to_vec()),
        ("RawChecksum", checksum.encode_to_vec()),
        ("KvGet", unsupported.encode_to_vec()),
    ]
}

/// A cluster with rows of others, and somebody who reads them.
struct Scene {
    runtime: Runtime,
    cluster: Cluster,
    other: RawClient,
    /// The region of the others' rows.
    others: u64,
    leader: Channel,
    status: String,
    requests: Vec<(&'static str, Vec<u8>)>,
}

impl Scene {
    fn set() -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let (cluster, other, others, leader, status, requests) = runtime.block_on(async {
            let cluster = Cluster::start_with(Options::default().stable_leaders()).await;
            let other = cluster.raw_client().await;
            for number in 0..ROWS {
                other.put(row(number), vec![number]).await.expect("put");
            }
            run(&cluster, &["region", "split", "sm"]);
            wait_until("others to have a region of their own", TIMEOUT, || async {
                let (one, other) = (cluster.locate(b"sa").await.region.id, cluster.locate(&row(0)).await.region.id);
                if one != other { Ok(()) } else { Err(format!("both are in region {one}")) }
            })
            .await;
            let located = cluster.locate(b"sa").await;
            let leader = Endpoint::from_shared(format!("http://{}", located.address)).expect("an address");
            let leader = proto::client::connect(leader).await.expect("connect to the leader");
            let status = cluster.status_addr(cluster.number_of(&located.address)).to_owned();
            let others = cluster.locate(&row(0)).await.region.id;
            (cluster, other, others, leader, status, requests(&located.context()))
        });
        Self { runtime, cluster, other, others, leader, status, requests }
    }

    fn check_others(&mut self) {
        self.cluster.assert_running();
        self.runtime.block_on(async {
            for number in 0..ROWS {
                assert_eq!(self.other.get(row(number)).await.expect("others are served"), Some(vec![number]));
            }
        });
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn whatever_clients_send_they_are_answered_and_others_do_not_notice() {
    let mut scene = Scene::set();
    let methods: Vec<usize> = (0..scene.requests.len()).collect();
    let status = b"GET /status HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".to_vec();
    let cases = (prop::sample::select(methods), any::<Edits>(), bytes_like(status));
    let mut runner = fuzz::runner(400, file!());
    let outcome = runner.run(&cases, |(method, edits, noise)| {
        let (method, valid) = &scene.requests[method];
        let message = edits.of_encoded(valid);
        if !fuzz::mentions(&message, scene.others) {
            let (mut leader, path) = (scene.leader.clone(), format!("/tikvpb.Tikv/{method}"));
            // Errors are answers, too.
            drop(scene.runtime.block_on(call(&mut leader, &path, &message)));
        }
        scene.runtime.block_on(async {
            let mut stream = TcpStream::connect(&scene.status).await.expect("the status port takes connections");
            // The server may end the connection before all is written.
            let _ended = stream.write_all(&noise).await;
            let _ended = stream.shutdown().await;
            let _ended = stream.read_to_end(&mut Vec::new()).await;
        });
        Ok(())
    });
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
    scene.check_others();
    scene.runtime.block_on(http_get(&scene.status, "/status")).expect("the status port serves");
}
