//! Answers of megabytes over real sockets: they are whole, and who asks for many and reads none does not fill the store.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use proto::errorpb;
use proto::kvrpcpb::*;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::tikvpb::tikv_client::TikvClient;
use proto::tikvpb::tikv_server::TikvServer;
use storage::kv::KvStorage;
use storage::{MemEngine, Modify};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Server, server::TcpIncoming};

use super::TikvService;
use super::answers::AnswerMemory;
use super::raft::NoRaft;
use super::raw::RawCommands;
use super::tests::{commands, config, http_get, start_with};
use crate::clock::SystemClock;
use crate::config::{ByteSize, Config};
use crate::metrics::Metrics;
use crate::stop;
use crate::test_storage::{Hooks, TestStorage};

/// Larger than what clients take by default, so that nothing is whole by chance.
const PAIRS: usize = 100;
const VALUE: usize = 60 << 10;
const BOUND: Duration = Duration::from_secs(60);

fn key(number: usize) -> Bytes {
    format!("{number:03}").into()
}

fn scan() -> RawScanRequest {
    RawScanRequest { limit: 10_240, ..Default::default() }
}

async fn fill(client: &mut TikvClient<Channel>) {
    for number in 0..PAIRS {
        let value = vec![number as u8; VALUE].into();
        let put = RawPutRequest { key: key(number), value, ..Default::default() };
        assert_eq!(client.raw_put(put).await.unwrap().into_inner(), RawPutResponse::default());
    }
}

fn assert_whole(pairs: &[KvPair]) {
    assert_eq!(pairs.len(), PAIRS);
    for (number, pair) in pairs.iter().enumerate() {
        assert!(pair.key == key(number) && pair.value == vec![number as u8; VALUE], "pair {number}");
    }
}

#[tokio::test]
async fn large_answers_are_whole() {
    let (node, client) = start_with(config()).await;
    let mut client = client.max_decoding_message_size(usize::MAX);
    fill(&mut client).await;
    assert_whole(&client.raw_scan(scan()).await.unwrap().into_inner().kvs);
    let keys: Vec<Bytes> = (0..PAIRS).map(key).collect();
    let batch_get = RawBatchGetRequest { keys, ..Default::default() };
    assert_whole(&client.raw_batch_get(batch_get.clone()).await.unwrap().into_inner().pairs);
    let batch_scan =
        RawBatchScanRequest { ranges: vec![KeyRange::default()], each_limit: 10_240, ..Default::default() };
    assert_whole(&client.raw_batch_scan(batch_scan).await.unwrap().into_inner().kvs);

    let items = vec![(1, Command::RawScan(scan())), (2, Command::RawBatchGet(batch_get))];
    let mut answers = client.batch_commands(tokio_stream::once(commands(items))).await.unwrap().into_inner();
    let mut seen = 0;
    while let Some(message) = answers.message().await.unwrap() {
        for response in message.responses {
            match response.cmd.unwrap() {
                Answer::RawScan(scan) => assert_whole(&scan.kvs),
                Answer::RawBatchGet(get) => assert_whole(&get.pairs),
                other => panic!("an answer of another kind: {other:?}"),
            }
            seen += 1;
        }
    }
    assert_eq!(seen, 2);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn max_response_size_limits_each_scan_and_batch_get() {
    let mut config = config();
    config.storage.max_response_size = ByteSize::kib(128);
    let (node, mut client) = start_with(config).await;
    fill(&mut client).await;
    let too_large = |error: Option<errorpb::Error>| error.is_some_and(|error| error.message.contains("131072 bytes"));
    // Two values fit and three do not. A batch get of 100 keys takes another path than a small one.
    for (count, fits) in [(2, true), (3, false), (PAIRS, false), (2, true)] {
        let expected = (if fits { count } else { 0 }, !fits);
        let scan = RawScanRequest { limit: count as u32, ..Default::default() };
        let response = client.raw_scan(scan).await.unwrap().into_inner();
        assert_eq!((response.kvs.len(), too_large(response.region_error)), expected, "scan of {count}");
        let batch_get = RawBatchGetRequest { keys: (0..count).map(key).collect(), ..Default::default() };
        let response = client.raw_batch_get(batch_get).await.unwrap().into_inner();
        assert_eq!((response.pairs.len(), too_large(response.region_error)), expected, "batch get of {count}");
    }
    node.stop().await.unwrap();
}

/// What the status port says of a metric.
async fn metric(status: SocketAddr, name: &str) -> u64 {
    let metrics = http_get(status, "/metrics").await;
    let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in {metrics}")).parse().unwrap()
}

async fn wait_for(status: SocketAddr, name: &str, holds: impl Fn(u64) -> bool) {
    let reached = async {
        while !holds(metric(status, name).await) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(BOUND, reached).await.unwrap_or_else(|_| panic!("{name} does not get there"));
}

const BYTES: &str = "tinykv_answer_bytes";
const REFUSED: &str = "tinykv_answers_refused_total";
const MEMORY: ByteSize = ByteSize(40 << 20);

fn bounded() -> Config {
    let mut config = config();
    config.server.answer_memory = MEMORY;
    config
}

fn is_busy(error: &Option<errorpb::Error>) -> bool {
    error.as_ref().is_some_and(|error| error.server_is_busy.is_some())
}

#[tokio::test]
async fn one_message_of_commands_whose_answers_nobody_reads_leaves_room_for_others() {
    let (node, client) = start_with(bounded()).await;
    let status = node.status_addr().unwrap();
    let mut client = client.max_decoding_message_size(usize::MAX);
    fill(&mut client).await;
    let greedy = TikvClient::connect(format!("http://{}", node.addr())).await.unwrap();
    let items = (0..100).map(|id| (id, Command::RawScan(scan()))).collect();
    let mut greedy = greedy.max_decoding_message_size(usize::MAX);
    let mut answers = greedy.batch_commands(tokio_stream::once(commands(items))).await.unwrap().into_inner();
    wait_for(status, REFUSED, |refused| refused > 0).await;
    let held = metric(status, BYTES).await;
    assert!(held > 0 && held <= MEMORY.0 / 2, "{held}");
    assert_whole(&client.raw_scan(scan()).await.unwrap().into_inner().kvs);

    let (mut whole, mut busy) = (0, 0);
    while let Some(message) = answers.message().await.unwrap() {
        for response in message.responses {
            match response.cmd.unwrap() {
                Answer::RawScan(scan) if is_busy(&scan.region_error) => {
                    assert_eq!(scan.kvs, []);
                    busy += 1;
                }
                Answer::RawScan(scan) => {
                    assert_whole(&scan.kvs);
                    whole += 1;
                }
                other => panic!("an answer of another kind: {other:?}"),
            }
        }
    }
    assert!(whole > 0 && busy > 0 && whole + busy == 100, "{whole} whole, {busy} busy");
    wait_for(status, BYTES, |bytes| bytes == 0).await;
    node.stop().await.unwrap();
}

#[tokio::test]
async fn single_requests_whose_answers_nobody_reads_leave_room_for_others() {
    let (node, client) = start_with(bounded()).await;
    let status = node.status_addr().unwrap();
    let mut client = client.max_decoding_message_size(usize::MAX);
    fill(&mut client).await;
    let channel =
        proto::client::connect(Channel::from_shared(format!("http://{}", node.addr())).unwrap()).await.unwrap();
    // As a stream, an answer is read when it is asked for.
    let ask = || {
        let mut greedy = tonic::client::Grpc::new(channel.clone()).max_decoding_message_size(usize::MAX);
        async move {
            greedy.ready().await.unwrap();
            let codec = proto::codec::Codec::<RawScanRequest, RawScanResponse>::default();
            let path = PathAndQuery::from_static("/tikvpb.Tikv/RawScan");
            greedy.server_streaming(tonic::Request::new(scan()), path, codec).await.unwrap().into_inner()
        }
    };
    let mut unread = join_all((0..100).map(|_| ask())).await;
    assert!(metric(status, REFUSED).await > 0);
    let held = metric(status, BYTES).await;
    assert!(held > 0 && held <= MEMORY.0 / 2, "{held}");
    assert_whole(&client.raw_scan(scan()).await.unwrap().into_inner().kvs);

    // All at a time: HTTP/2 lets those that nobody reads hold the others of their connection up.
    let (answers, mut whole) = (join_all(unread.iter_mut().map(|answer| answer.message())).await, 0);
    for answer in answers {
        let answer = answer.unwrap().unwrap();
        if !is_busy(&answer.region_error) {
            assert_whole(&answer.kvs);
            whole += 1;
        }
    }
    assert!(whole > 0, "what was accepted arrives");
    drop(ask().await);
    drop(unread);
    wait_for(status, BYTES, |bytes| bytes == 0).await;
    node.stop().await.unwrap();
}

const CLOSED: &str = "tinykv_connections_closed_total";

async fn connect(address: SocketAddr) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{address}")).unwrap();
    proto::client::connect(endpoint.initial_stream_window_size(64 << 10)).await.unwrap()
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn connections_that_stop_reading_are_closed_when_others_need_their_memory() {
    let (node, client) = start_with(bounded()).await;
    let (status, mut client) = (node.status_addr().unwrap(), client.max_decoding_message_size(usize::MAX));
    fill(&mut client).await;
    let mut unread = Vec::new();
    for limit in [100, 100, 100, 100, 100, 60] {
        let request = commands(vec![(0, Command::RawScan(RawScanRequest { limit, ..scan() }))]);
        let mut stalled = TikvClient::new(connect(node.addr()).await);
        unread.push(stalled.batch_commands(tokio_stream::once(request)).await.unwrap());
        wait_for(status, BYTES, |bytes| bytes >= (unread.len().min(5) * PAIRS * VALUE) as u64).await;
    }
    wait_for(status, CLOSED, |closed| closed == 1).await;
    wait_for(status, BYTES, |bytes| bytes < MEMORY.0 / 4 * 3).await;
    assert_whole(&client.raw_scan(scan()).await.unwrap().into_inner().kvs);
    drop(unread);
    node.stop().await.unwrap();
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn unfinished_uploads_delay_no_heartbeat_and_are_closed() {
    use tokio_stream::StreamExt;
    use tonic::codegen::{Service, http};

    const QUOTA: u64 = 1 << 20;
    let mut config = config();
    config.server.request_memory = ByteSize(QUOTA);
    let (node, mut client) = start_with(config).await;
    let (status, mut uploads) = (node.status_addr().unwrap(), Vec::new());
    // Each takes nearly half of the rest, until no request fits.
    while let free @ 17_000.. = QUOTA - metric(status, "tinykv_request_bytes").await {
        let prefix = Bytes::from([&[0][..], &(free as u32 / 2 - 500).to_be_bytes()].concat());
        let frames = tokio_stream::once(Ok::<_, tonic::Status>(http_body::Frame::data(prefix)));
        let body = tonic::body::Body::new(http_body_util::StreamBody::new(frames.chain(tokio_stream::pending())));
        let mut channel = connect(node.addr()).await;
        std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
        uploads.push(channel.call(http::Request::post("/tikvpb.Tikv/RawPut").body(body).unwrap()));
        wait_for(status, "tinykv_request_bytes", |bytes| (QUOTA - bytes).abs_diff(free) >= free / 2 - 500).await;
    }
    client.kv_txn_heart_beat(TxnHeartBeatRequest::default()).await.unwrap();
    wait_for(status, CLOSED, |closed| closed > 0).await;
    wait_for(status, "tinykv_request_bytes", |bytes| bytes <= QUOTA / 4 * 3).await;
    fill(&mut client).await;
}

#[tokio::test]
async fn a_checksum_waits_only_for_the_scans_of_its_own_connection() {
    use proto::tikvpb::tikv_server::Tikv;

    let (metrics, (_trigger, signal)) = (Arc::new(Metrics::new()), stop::pair());
    let storage = TestStorage::new(MemEngine::new());
    let raw = RawCommands::new(storage, Default::default(), Arc::new(SystemClock), 0, metrics.clone());
    let _all_turns = join_all((0..super::walks::AT_A_TIME).map(|_| raw.walks.turn(None))).await;
    let service = TikvService::new(raw, AnswerMemory::new(1 << 20, &metrics), NoRaft, 1, metrics, signal);
    let (mut request, remote_addr) =
        (tonic::Request::new(RawChecksumRequest::default()), Some(([127, 0, 0, 1], 1).into()));
    request.extensions_mut().insert(tonic::transport::server::TcpConnectInfo { local_addr: None, remote_addr });
    assert_eq!(service.raw_checksum(request).await.unwrap().into_inner(), RawChecksumResponse::default());
}

/// Counts the reads that run at a time.
#[derive(Default)]
struct Counting {
    now: AtomicUsize,
    most: AtomicUsize,
}

#[tonic::async_trait]
impl Hooks for Counting {
    async fn before_read(&self, _ctx: &Context) -> storage::Result<()> {
        let now = self.now.fetch_add(1, Ordering::SeqCst) + 1;
        self.most.fetch_max(now, Ordering::SeqCst);
        // Whoever may run at the same time gets here before the first one leaves.
        tokio::task::yield_now().await;
        self.now.fetch_sub(1, Ordering::SeqCst);
        Ok(())
    }
}

#[tokio::test]
async fn the_commands_of_one_message_run_a_few_at_a_time_and_answers_are_sent_in_portions() {
    const LIMIT: usize = 8;
    const COMMANDS: u64 = 50;
    const LARGE: usize = 300 << 10;
    let reads = Arc::new(Counting::default());
    let storage = TestStorage::new(MemEngine::new()).with_hooks(reads.clone());
    let put = Modify::Put { cf: storage::Cf::Raw, key: "k".into(), value: vec![0; LARGE + 8].into() };
    storage.write(&Context::default(), vec![put], None).await.unwrap();
    let metrics = Arc::new(Metrics::new());
    let (_trigger, signal) = stop::pair();
    let raw = RawCommands::new(storage, Default::default(), Arc::new(SystemClock), 0, metrics.clone());
    let answers = AnswerMemory::new(1 << 30, &metrics);
    let service = TikvService::new(raw, answers, NoRaft, LIMIT, metrics, signal.clone());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let server = Server::builder().add_service(TikvServer::new(service));
    tokio::spawn(server.serve_with_incoming_shutdown(TcpIncoming::from(listener), signal.stopped()));

    let mut client = TikvClient::connect(format!("http://{addr}")).await.unwrap();
    let get = RawGetRequest { key: "k".into(), ..Default::default() };
    let items = (0..COMMANDS).map(|id| (id, Command::RawGet(get.clone()))).collect();
    let mut answers = client.batch_commands(tokio_stream::once(commands(items))).await.unwrap().into_inner();
    let mut seen = BTreeSet::new();
    while let Some(message) = answers.message().await.unwrap() {
        assert!(message.encoded_len() < (1 << 20) + 2 * LARGE, "{} bytes in one message", message.encoded_len());
        seen.extend(message.request_ids);
    }
    assert_eq!(seen, (0..COMMANDS).collect());
    assert_eq!(reads.most.load(Ordering::SeqCst), LIMIT);
}
