//! What a client sees of panics, and of the commands that the generated messages lack, over real sockets.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{BufMut, Bytes};
use client::bulk::{PageLimit, PageRequest, PageResponse};
use prost::Message;
use proto::codec::{Codec, Incoming, Outgoing};
use proto::kvrpcpb::*;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::tikvpb::tikv_client::TikvClient;
use storage::MemEngine;
use tonic::transport::{Channel, Server, server::TcpIncoming};

use super::TikvService;
use super::answers::AnswerMemory;
use super::raft::NoRaft;
use super::raw::RawCommands;
use super::router::TikvRouter;
use super::tests::commands;
use crate::clock::SystemClock;
use crate::metrics::Metrics;
use crate::stop::StopTrigger;
use crate::test_storage::{Hooks, TestStorage};

/// The region in which the outcome of every write is unknown.
const DEPOSED: u64 = 99;

/// A region that ends at "m", and panics once when it is told to.
struct Faulty(Arc<AtomicBool>);

#[tonic::async_trait]
impl Hooks for Faulty {
    async fn before_read(&self, _ctx: &Context) -> storage::Result<()> {
        assert!(!self.0.swap(false, Ordering::SeqCst), "injected fault");
        Ok(())
    }

    fn before_write(&self) {
        assert!(!self.0.swap(false, Ordering::SeqCst), "injected fault");
    }

    fn after_write(&self, ctx: &Context) -> storage::Result<()> {
        if ctx.region_id == DEPOSED { Err(storage::Error::Undetermined { reason: "injected".into() }) } else { Ok(()) }
    }

    fn end_key(&self) -> Bytes {
        "m".into()
    }
}

async fn serve() -> (Channel, Arc<AtomicBool>, StopTrigger) {
    serve_for("test").await
}

/// The channel appends tonic to `user_agent`, as a forwarding store does.
async fn serve_for(user_agent: &str) -> (Channel, Arc<AtomicBool>, StopTrigger) {
    let (metrics, panics, (trigger, stop)) = (Arc::new(Metrics::new()), Arc::default(), crate::stop::pair());
    let storage = TestStorage::new(MemEngine::new()).with_hooks(Arc::new(Faulty(Arc::clone(&panics))));
    let raw = RawCommands::new(storage, Default::default(), Arc::new(SystemClock), 7, metrics.clone());
    let service =
        TikvService::new(raw, AnswerMemory::new(1 << 20, &metrics), NoRaft, 16, metrics, stop).with_store_id(3);
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", incoming.local_addr().unwrap());
    tokio::spawn(Server::builder().add_service(TikvRouter::new(service, 1 << 20)).serve_with_incoming(incoming));
    (Channel::from_shared(url).unwrap().user_agent(user_agent).unwrap().connect().await.unwrap(), panics, trigger)
}

#[tokio::test]
async fn a_panic_fails_its_command_and_neither_the_stream_nor_the_key() {
    let (channel, panics, _trigger) = serve().await;
    let (sender, receiver) = tokio::sync::mpsc::channel(1);
    let requests = tokio_stream::wrappers::ReceiverStream::new(receiver);
    let mut responses = TikvClient::new(channel).batch_commands(requests).await.unwrap().into_inner();
    let mut run = async |command| {
        sender.send(commands(vec![(1, command)])).await.unwrap();
        let response = tokio::time::timeout(Duration::from_secs(60), responses.message()).await;
        response.expect("no latch is left").expect("the stream lives").unwrap().responses.remove(0).cmd.unwrap()
    };
    let prewrite = |count: usize, start_version| {
        let mutations = (0..count).map(|key| Mutation { key: key.to_string().into(), ..Default::default() }).collect();
        Command::Prewrite(PrewriteRequest { mutations, start_version, ..Default::default() })
    };
    let rollback = BatchRollbackRequest { keys: vec!["0".into()], start_version: 1, ..Default::default() };
    // On the calling thread and in the pool, with and without latches.
    let table = [
        (Command::Get(GetRequest::default()), "KvGet", false),
        (Command::Scan(ScanRequest { limit: 1, ..Default::default() }), "KvScan", false),
        (Command::Coprocessor(Default::default()), "Coprocessor", false),
        (prewrite(1, 1), "KvPrewrite", true),
        (Command::BatchRollback(rollback), "KvBatchRollback", false),
        (prewrite(300, 2), "KvPrewrite", true),
        (Command::RawPut(RawPutRequest::default()), "RawPut", false),
        (Command::RawScan(RawScanRequest { limit: 1, ..Default::default() }), "RawScan", false),
    ];
    for (command, name, is_undetermined) in table {
        panics.store(true, Ordering::SeqCst);
        let failed = format!("{:?}", run(command.clone()).await);
        assert!(failed.contains(&format!("{name} panicked: injected fault")), "{failed}");
        assert_eq!(failed.contains("undetermined_result: Some"), is_undetermined, "{failed}");
        match run(command).await {
            Answer::Prewrite(response) => assert_eq!(response, PrewriteResponse::default()),
            response => assert!(!format!("{response:?}").contains("panicked"), "{response:?}"),
        }
    }
}

#[tokio::test]
async fn each_client_gets_an_unknown_outcome_in_the_form_that_it_understands() {
    let context = || Some(Context { region_id: DEPOSED, ..Default::default() });
    let prewrite = |key: &'static str| PrewriteRequest {
        context: context(),
        mutations: vec![Mutation { key: key.into(), ..Default::default() }],
        primary_lock: key.into(),
        start_version: 1,
        ..Default::default()
    };
    let commit = |key: &'static str| CommitRequest {
        context: context(),
        keys: vec![key.into()],
        start_version: 1,
        commit_version: 2,
        ..Default::default()
    };
    fn form(response: impl std::fmt::Debug) -> &'static str {
        match format!("{response:?}") {
            text if text == "None" => "empty",
            text if text.contains("code: Unavailable") => "status",
            text if text.contains("undetermined_result: Some") => "typed",
            text if text.contains("stale_command: Some") => "retry",
            text if text.contains("raft_entry_too_large: Some") => "final",
            text if text.contains("region_error: None") && text.contains("undetermined") => "text",
            text => panic!("{text}"),
        }
    }
    for (agent, unary, batched, swap) in [
        ("grpc-go/1.26.0", "status", "empty", "text"),
        ("application", "status", "typed", "typed"),
        ("grpc-java-netty/1.60.0", "typed", "typed", "final"),
        ("grpc-python/1.60.0", "typed", "typed", "text"),
    ] {
        let (channel, _, _trigger) = serve_for(agent).await;
        let mut client = TikvClient::new(channel);
        assert_eq!(form(client.kv_prewrite(prewrite("a")).await), unary, "{agent}");
        assert_eq!(form(client.kv_commit(commit("a")).await), unary, "{agent}");
        let swapped = client.raw_compare_and_swap(RawCasRequest { context: context(), ..Default::default() }).await;
        assert_eq!(form(&swapped), swap, "{agent}");
        assert!(swapped.unwrap().get_ref().error.contains("result undetermined"), "released clients need these words");
        let rollback =
            BatchRollbackRequest { context: context(), keys: vec!["c".into()], start_version: 1, ..Default::default() };
        for (command, expected) in [
            (Command::Prewrite(prewrite("b")), batched),
            (Command::Commit(commit("b")), batched),
            (Command::RawPut(RawPutRequest { context: context(), ..Default::default() }), "typed"),
            (Command::BatchRollback(rollback), "retry"),
        ] {
            let stream = client.batch_commands(tokio_stream::once(commands(vec![(1, command)]))).await;
            let message = stream.unwrap().into_inner().message().await.unwrap().unwrap();
            assert_eq!(form(&message.responses[0].cmd), expected, "{agent}");
        }
    }
}

/// A message as it is on the wire.
struct Encoded(Bytes);

impl Outgoing for Encoded {
    fn write(&self, buffer: &mut tonic::codec::EncodeBuf<'_>) {
        buffer.put_slice(&self.0);
    }
}

impl Incoming for Encoded {
    fn read(bytes: Bytes) -> Result<Self, tonic::Status> {
        Ok(Self(bytes))
    }
}

/// Sends one message to an RPC, and returns the first response.
async fn call(channel: &Channel, rpc: &str, request: Vec<u8>) -> Bytes {
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.unwrap();
    let (request, path) = (tonic::Request::new(Encoded(request.into())), format!("/tikvpb.Tikv/{rpc}"));
    let responses = client.server_streaming(request, path.parse().unwrap(), Codec::<Encoded, Encoded>::default());
    responses.await.unwrap().into_inner().message().await.unwrap().unwrap().0
}

fn field(number: u32, body: Vec<u8>) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::bytes::encode(number, &body, &mut encoded);
    encoded
}

/// Takes the body of the first field of a message, which must have this number.
fn body_of(number: u32, mut message: Bytes) -> Bytes {
    let (found, wire_type) = prost::encoding::decode_key(&mut message).unwrap();
    assert_eq!(found, number);
    let mut body = Bytes::new();
    prost::encoding::bytes::merge(wire_type, &mut body, &mut message, Default::default()).unwrap();
    body
}

async fn send_in_batch(channel: &Channel, number: u32, request: Vec<u8>) -> Bytes {
    let request = [field(1, field(number, request)), field(2, vec![9])].concat();
    body_of(number, body_of(1, call(channel, "BatchCommands", request).await))
}

async fn call_in_batch(channel: &Channel, number: u32) -> Bytes {
    send_in_batch(channel, number, field(2, b"key".to_vec())).await
}

#[tokio::test]
async fn pipelined_commands_are_served_alone_and_in_a_batch() {
    let (channel, _, _trigger) = serve().await;
    let mut client = TikvClient::new(channel.clone());
    let flush = |generation, value: &'static str| {
        let mutations = vec![Mutation { key: "a".into(), value: value.into(), ..Default::default() }];
        FlushRequest { mutations, primary_key: "a".into(), start_ts: 5, generation, ..Default::default() }
    };
    let get = BufferBatchGetRequest { keys: vec!["a".into()], version: 5, context: None };
    assert_eq!(client.kv_flush(flush(1, "alone")).await.unwrap().into_inner(), FlushResponse::default());
    let read = BufferBatchGetResponse::decode(send_in_batch(&channel, 38, get.encode_to_vec()).await).unwrap();
    assert_eq!(read.pairs[0].value, "alone");
    assert_eq!(send_in_batch(&channel, 37, flush(2, "batched").encode_to_vec()).await, "");
    assert_eq!(client.kv_buffer_batch_get(get).await.unwrap().into_inner().pairs[0].value, "batched");
    let invalid = FlushResponse::decode(send_in_batch(&channel, 37, flush(0, "").encode_to_vec()).await).unwrap();
    assert!(invalid.errors[0].abort.contains("generation"), "{invalid:?}");
    client.broadcast_txn_status(BroadcastTxnStatusRequest::default()).await.unwrap();
    assert_eq!(call_in_batch(&channel, 40).await, "");
}

#[tokio::test]
async fn health_feedback_names_the_store_alone_and_in_a_batch() {
    let (channel, _, _trigger) = serve().await;
    let (mut client, request) = (TikvClient::new(channel), GetHealthFeedbackRequest::default());
    let first = client.get_health_feedback(request.clone()).await.unwrap().into_inner().health_feedback.unwrap();
    assert_eq!((first.store_id, first.slow_score), (3, 1));
    let requests = tokio_stream::once(commands(vec![(1, Command::GetHealthFeedback(request))]));
    let mut message = client.batch_commands(requests).await.unwrap().into_inner().message().await.unwrap().unwrap();
    let Some(Answer::GetHealthFeedback(response)) = message.responses.remove(0).cmd else { panic!("{message:?}") };
    let next = Some(HealthFeedback { feedback_seq_no: first.feedback_seq_no + 1, ..first });
    assert_eq!((response.health_feedback, message.health_feedback), (next, next));
}

#[tokio::test]
async fn an_unsupported_command_fails_by_name_in_its_own_response() {
    let (channel, _, _trigger) = serve().await;
    let assert_names = |rpc: &str, text: Bytes| {
        assert!(text.starts_with(format!("{rpc} is not supported").as_bytes()), "{text:?}");
    };
    for (rpc, number) in [("KvImport", 5), ("RawCoprocessor", 34)] {
        assert_names(rpc, body_of(2, call(&channel, rpc, Vec::new()).await));
        assert_names(rpc, body_of(2, call_in_batch(&channel, number).await));
    }
    for (rpc, path) in [
        ("BatchCoprocessor", &[2][..]),
        ("DelegateCoprocessor", &[5]),
        ("DispatchMPPTask", &[1, 2]),
        ("CancelMPPTask", &[1, 2]),
        ("ReportMPPTaskStatus", &[1, 2]),
        ("EstablishMPPConnection", &[2, 2]),
    ] {
        let response = call(&channel, rpc, Vec::new()).await;
        assert_names(rpc, path.iter().fold(response, |message, number| body_of(*number, message)));
    }
    let query = proto::coprocessor::Response::decode(call(&channel, "CoprocessorStream", Vec::new()).await).unwrap();
    assert!(query.other_error.starts_with("CoprocessorStream is not supported"), "{query:?}");
    let error = proto::errorpb::Error::decode(body_of(1, call_in_batch(&channel, 99).await)).unwrap();
    assert!(error.message.contains("command 99") && error.raft_entry_too_large.is_some(), "{error:?}");
}

async fn with_raw_keys(channel: Channel) -> TikvClient<Channel> {
    let mut client = TikvClient::new(channel);
    let pairs = ["a", "b", "c"].map(|key| KvPair { key: key.into(), ..Default::default() }).to_vec();
    let response = client.raw_batch_put(RawBatchPutRequest { pairs, ..Default::default() }).await.unwrap();
    assert_eq!(response.into_inner(), RawBatchPutResponse::default());
    client
}

#[tokio::test]
async fn a_reverse_raw_scan_must_start_in_its_region() {
    let (channel, _, _trigger) = serve().await;
    let mut client = with_raw_keys(channel).await;
    for (upper, is_inside) in [("d", true), ("m", true), ("m\0", false), ("", false)] {
        let scan = RawScanRequest { start_key: upper.into(), limit: 1, reverse: true, ..Default::default() };
        let RawScanResponse { region_error, kvs } = client.raw_scan(scan).await.unwrap().into_inner();
        assert_eq!(kvs.first().map(|pair| &pair.key[..]), is_inside.then_some(&b"c"[..]), "{upper:?}");
        assert_eq!(region_error.map(|error| error.key_not_in_region.is_some()), (!is_inside).then_some(true));
    }
}

#[tokio::test]
async fn an_open_range_of_a_raw_batch_scan_ends_where_the_next_one_starts() {
    let (channel, _, _trigger) = serve().await;
    let ranges = ["a", "c"].map(|start| KeyRange { start_key: start.into(), ..Default::default() }).to_vec();
    let scan = RawBatchScanRequest { ranges, each_limit: 9, ..Default::default() };
    let found = with_raw_keys(channel).await.raw_batch_scan(scan).await.unwrap().into_inner().kvs;
    assert_eq!(found.into_iter().map(|pair| pair.key).collect::<Vec<_>>(), ["a", "b", "c"]);
}

#[tokio::test]
async fn a_context_that_the_store_cannot_honour_is_rejected_by_name() {
    let (channel, _, _trigger) = serve().await;
    let mut client = TikvClient::new(channel);
    for (context, name) in [
        (Context { isolation_level: 9, ..Default::default() }, "isolation_level 9"),
        (Context { api_version: 3, ..Default::default() }, "API version 3"),
        (Context { cluster_id: 8, ..Default::default() }, "cluster 8"),
    ] {
        let get = GetRequest { context: Some(context.clone()), ..Default::default() };
        let split = SplitRegionRequest { context: Some(context), ..Default::default() };
        let get = client.kv_get(get).await.unwrap().into_inner().error;
        for error in [get, client.split_region(split).await.unwrap().into_inner().errors.pop()] {
            assert!(error.as_ref().is_some_and(|error| error.abort.contains(name)), "{name}: {error:?}");
        }
    }
}

#[tokio::test]
async fn a_node_serves_through_the_router() {
    let (node, _) = super::tests::start_with(super::tests::config()).await;
    let channel = Channel::from_shared(format!("http://{}", node.addr())).unwrap().connect().await.unwrap();
    let error = body_of(2, call_in_batch(&channel, 5).await);
    assert!(error.starts_with(b"KvImport is not supported"), "{error:?}");
    drop(channel);
    node.stop().await.unwrap();
}

/// Sends a scan with a byte limit.
async fn scan_page<Q: Message, A: Message + Default>(
    channel: &Channel,
    rpc: &str,
    base: Q,
    max_bytes: usize,
) -> PageResponse<A> {
    let request = PageRequest { base, extra: PageLimit::new(max_bytes) };
    PageResponse::decode(call(channel, rpc, request.encode_to_vec()).await).unwrap()
}

/// Four pairs of 100 bytes. The last one is outside the region.
fn hundreds() -> Vec<KvPair> {
    let pair = |key: &'static str| KvPair { key: key.into(), value: vec![b'v'; 99].into(), ..Default::default() };
    ["a", "b", "c", "x"].map(pair).into()
}

#[tokio::test]
async fn a_raw_page_ends_at_its_byte_limit_and_has_the_expiry_times() {
    let (channel, _, _trigger) = serve().await;
    let put = RawBatchPutRequest { pairs: hundreds(), ttls: vec![0, 5000, 0, 0], ..Default::default() };
    assert_eq!(TikvClient::new(channel.clone()).raw_batch_put(put).await.unwrap().into_inner().error, "");
    let scan = RawScanRequest { limit: 10, ..Default::default() };
    for (max_bytes, count, is_truncated) in [(1, 1, true), (101, 2, true), (301, 3, false)] {
        let page: PageResponse<RawScanResponse> = scan_page(&channel, "RawScan", scan.clone(), max_bytes).await;
        assert_eq!((&page.base.kvs[..], page.extra.is_truncated), (&hundreds()[..count], is_truncated));
        let hours = page.extra.expires_at.iter().map(|time| time.checked_sub(page.extra.now).map(|ttl| ttl / 3600));
        assert_eq!(Vec::from_iter(hours), [None, Some(1), None][..count]);
    }
    let official = RawScanResponse { kvs: hundreds()[..3].to_vec(), region_error: None };
    assert_eq!(call(&channel, "RawScan", scan.encode_to_vec()).await, official.encode_to_vec());
}

#[tokio::test]
async fn a_transactional_page_ends_at_its_byte_limit_and_reports_locks() {
    let (channel, _, _trigger) = serve().await;
    let (mut client, pairs) = (TikvClient::new(channel.clone()), &hundreds()[..3]);
    let mutations =
        pairs.iter().cloned().map(|KvPair { key, value, .. }| Mutation { key, value, ..Default::default() });
    let (mutations, primary_lock) = (mutations.collect(), "a".into());
    let prewrite = PrewriteRequest { mutations, primary_lock, start_version: 1, ..Default::default() };
    assert_eq!(client.kv_prewrite(prewrite).await.unwrap().into_inner(), PrewriteResponse::default());
    let keys = vec!["a".into(), "b".into()];
    let commit = CommitRequest { keys, start_version: 1, commit_version: 2, ..Default::default() };
    assert_eq!(client.kv_commit(commit).await.unwrap().into_inner().error, None);

    let scan = ScanRequest { limit: 10, version: 3, ..Default::default() };
    for (max_bytes, count) in [(1, 1), (101, 2)] {
        let page: PageResponse<ScanResponse> = scan_page(&channel, "KvScan", scan.clone(), max_bytes).await;
        assert_eq!((&page.base.pairs[..], page.extra.is_truncated), (&pairs[..count], true));
    }
    let whole: PageResponse<ScanResponse> = scan_page(&channel, "KvScan", scan.clone(), 1000).await;
    assert!(!whole.extra.is_truncated && whole.base.pairs[2].error.is_some(), "{whole:?}");
    assert_eq!(call(&channel, "KvScan", scan.encode_to_vec()).await, whole.base.encode_to_vec());
}
