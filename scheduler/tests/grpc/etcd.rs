//! Etcd's protocol over gRPC: headers, refusals, leases that end, and streams of watches.

mod progress;

use proto::etcdserverpb::event::EventType;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use proto::v3electionpb::{CampaignRequest, election_client::ElectionClient};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::common::*;

pub fn put(key: &str, value: impl Into<bytes::Bytes>) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() }
}

/// A stream of watches.
pub struct Watches {
    requests: Option<mpsc::Sender<WatchRequest>>,
    answers: Streaming<WatchResponse>,
}

impl Watches {
    pub async fn open(scheduler: &TestScheduler) -> Self {
        let (requests, outgoing) = mpsc::channel(8);
        let answers = WatchClient::new(scheduler.channel().await).watch(ReceiverStream::new(outgoing)).await;
        Self { requests: Some(requests), answers: answers.unwrap().into_inner() }
    }

    async fn ask(&mut self, request: RequestUnion) -> WatchResponse {
        let requests = self.requests.as_ref().unwrap();
        requests.send(WatchRequest { request_union: Some(request) }).await.unwrap();
        self.next().await
    }

    pub async fn create(&mut self, request: WatchCreateRequest) -> WatchResponse {
        let answer = self.ask(RequestUnion::CreateRequest(request)).await;
        assert!(answer.created, "{answer:?}");
        answer
    }

    pub async fn next(&mut self) -> WatchResponse {
        timeout(BOUND, self.answers.message())
            .await
            .expect("the stream is silent")
            .unwrap()
            .expect("the stream has ended")
    }
}

pub fn create(key: &str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.to_owned().into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_leases_survive_a_restart() {
    let scheduler = TestScheduler::start().await;
    let (mut kv, mut lease) = (KvClient::new(scheduler.channel().await), LeaseClient::new(scheduler.channel().await));
    let granted = lease.lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await.unwrap().into_inner();
    assert!(granted.id > 0 && granted.ttl == 60);
    let header = kv.put(PutRequest { lease: granted.id, ..put("k", "v") }).await.unwrap().into_inner().header.unwrap();
    assert_eq!((header.cluster_id, header.revision), (CLUSTER_ID, 2));
    assert!(header.member_id != 0 && header.raft_term > 0);

    let scheduler = scheduler.restart().await;
    let (mut kv, mut lease) = (KvClient::new(scheduler.channel().await), LeaseClient::new(scheduler.channel().await));
    let found = kv.range(RangeRequest { key: "k".into(), ..Default::default() }).await.unwrap().into_inner().kvs;
    assert_eq!((found[0].value.as_ref(), found[0].lease, found[0].mod_revision), (&b"v"[..], granted.id, 2));
    let leases = lease.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner().leases;
    assert_eq!(leases, [LeaseStatus { id: granted.id }]);
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_have_etcds_codes_and_words() {
    let scheduler = TestScheduler::start().await;
    let mut kv = KvClient::new(scheduler.channel().await);
    let mut refused = async |request| {
        let status = kv.put(request).await.unwrap_err();
        (status.code(), status.message().to_owned())
    };
    let lease = refused(PutRequest { lease: 7, ..put("k", "v") }).await;
    assert_eq!(lease, (Code::NotFound, "etcdserver: requested lease not found".into()));
    assert_eq!(refused(put("", "v")).await, (Code::InvalidArgument, "etcdserver: key is not provided".into()));
    for bytes in [3 << 19, 3 << 20] {
        let large = refused(put("k", vec![0; bytes])).await;
        assert_eq!(large, (Code::InvalidArgument, "etcdserver: request is too large".into()));
    }
    let revision = CompactionRequest { revision: 5, physical: false };
    assert_eq!(kv.compact(revision).await.unwrap_err().code(), Code::OutOfRange);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_nobody_renews_ends_with_its_keys() {
    let scheduler = TestScheduler::start().await;
    let (mut kv, mut lease) = (KvClient::new(scheduler.channel().await), LeaseClient::new(scheduler.channel().await));
    let mut watches = Watches::open(&scheduler).await;
    watches.create(create("owner")).await;
    // On a busy machine, a lease can expire before its key is put.
    let leased_put = async {
        loop {
            let id = lease.lease_grant(LeaseGrantRequest { ttl: 2, id: 0 }).await.unwrap().into_inner().id;
            match kv.put(PutRequest { lease: id, ..put("owner", "") }).await {
                Ok(_) => break id,
                Err(status) => assert_eq!(status.code(), Code::NotFound, "{status}"),
            }
        }
    };
    let id = timeout(BOUND, leased_put).await.expect("no lease lasted until its put");
    let mut events = Vec::new();
    while events.len() < 2 {
        events.extend(watches.next().await.events.iter().map(|event| event.r#type()));
    }
    assert_eq!(events, [EventType::Put, EventType::Delete]);
    let alive = lease.lease_keep_alive(tokio_stream::iter([LeaseKeepAliveRequest { id }])).await.unwrap();
    assert_eq!(alive.into_inner().message().await.unwrap().unwrap().ttl, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_of_a_stream_are_told_apart() {
    let scheduler = TestScheduler::start().await;
    let mut kv = KvClient::new(scheduler.channel().await);
    for value in ["1", "2", "3"] {
        kv.put(put("a", value)).await.unwrap();
    }
    kv.compact(CompactionRequest { revision: 3, physical: true }).await.unwrap();
    let mut watches = Watches::open(&scheduler).await;
    let first = watches.create(create("b")).await;
    assert_eq!((first.watch_id, first.canceled, first.header.unwrap().revision), (0, false, 4));
    let second =
        watches.create(WatchCreateRequest { watch_id: 5, start_revision: 3, prev_kv: true, ..create("a") }).await;
    assert_eq!(second.watch_id, 5);
    let told = watches.next().await;
    let values = told.events.iter().map(|event| event.kv.clone().unwrap().value).collect::<Vec<_>>();
    assert_eq!((told.watch_id, values), (5, vec!["2".into(), "3".into()]));

    for (wrong, reason) in [
        (WatchCreateRequest { watch_id: 5, ..create("a") }, "duplicate watch ID"),
        (WatchCreateRequest { range_end: "a".into(), ..create("b") }, "range is empty"),
        (WatchCreateRequest { start_revision: -1, ..create("b") }, "compacted"),
    ] {
        let refused = watches.create(wrong).await;
        assert!(refused.canceled && refused.watch_id == -1 && refused.cancel_reason.contains(reason), "{refused:?}");
    }
    let late = watches.create(WatchCreateRequest { start_revision: 1, ..create("a") }).await;
    let compacted = watches.next().await;
    assert_eq!((compacted.watch_id, compacted.canceled, compacted.compact_revision), (late.watch_id, true, 3));

    let canceled = watches.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 5 })).await;
    assert!(canceled.canceled && canceled.watch_id == 5);
    kv.put(put("a", "4")).await.unwrap();
    let progress = watches.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
    assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, 5));
    // Who asks for nothing more is still told.
    watches.requests = None;
    kv.put(put("b", "5")).await.unwrap();
    assert_eq!(watches.next().await.events.len(), 1);
    scheduler.stop().await;
    assert_eq!(watches.answers.message().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_does_not_cancel_a_watch_that_has_missed_nothing() {
    let scheduler = TestScheduler::start().await;
    let mut kv = KvClient::new(scheduler.channel().await);
    let mut watches = Watches::open(&scheduler).await;
    let quiet = watches.create(create("quiet")).await.watch_id;
    // Its events fill the stream, which is not read meanwhile, so the compaction overtakes both watches.
    watches.create(create("busy")).await;
    let mut revision = 0;
    for _ in 0..24 {
        revision = kv.put(put("busy", vec![0; 1 << 20])).await.unwrap().into_inner().header.unwrap().revision;
    }
    kv.compact(CompactionRequest { revision, physical: false }).await.unwrap();
    kv.put(put("quiet", "")).await.unwrap();
    let mut response = watches.next().await;
    while response.watch_id != quiet {
        response = watches.next().await;
    }
    assert_eq!((response.canceled, response.events.len()), (false, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn large_news_come_in_parts_for_those_who_want_it() {
    let scheduler = TestScheduler::start().await;
    let mut kv = KvClient::new(scheduler.channel().await);
    for key in ["k/1", "k/2", "k/3"] {
        kv.put(put(key, vec![b'v'; 1 << 20])).await.unwrap();
    }
    // Each event of the one revision has the value that was deleted.
    kv.delete_range(DeleteRangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() })
        .await
        .unwrap();
    let mut watches = Watches::open(&scheduler).await;
    let from =
        WatchCreateRequest { range_end: "k0".into(), start_revision: 5, prev_kv: true, fragment: true, ..create("k/") };
    watches.create(from).await;
    for fragment in [true, true, false] {
        let part = watches.next().await;
        assert_eq!((part.events.len(), part.fragment), (1, fragment));
    }
}

/// Everything is asked for at once, and nobody reads: what does not fit is refused, and small answers still come.
#[tokio::test(flavor = "multi_thread")]
async fn answers_that_nobody_reads_take_no_more_than_their_room() {
    const VALUE: usize = 1 << 20;
    const KEYS: usize = 50;
    let scheduler = TestScheduler::start().await;
    let mut kv = KvClient::new(scheduler.channel().await).max_decoding_message_size(usize::MAX);
    for key in 0..KEYS {
        kv.put(put(&format!("{key:02}"), vec![0; VALUE])).await.unwrap();
    }
    let all = RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    let read = RequestOp { request: Some(request_op::Request::RequestRange(all.clone())) };
    let delete = DeleteRangeRequest { key: "00".into(), ..Default::default() };
    let delete = RequestOp { request: Some(request_op::Request::RequestDeleteRange(delete)) };
    let greedy = TxnRequest { success: [vec![delete], vec![read; 100]].concat(), ..Default::default() };
    let refused = kv.txn(greedy).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "it never fits: {refused}");

    let mut answers = Vec::new();
    for _ in 0..10 {
        let mut greedy = tonic::client::Grpc::new(scheduler.channel().await).max_decoding_message_size(usize::MAX);
        greedy.ready().await.unwrap();
        let codec = proto::codec::Codec::<RangeRequest, RangeResponse>::default();
        let path = tonic::codegen::http::uri::PathAndQuery::from_static("/etcdserverpb.KV/Range");
        // As a stream, an answer is read when it is asked for.
        answers.push(greedy.server_streaming(tonic::Request::new(all.clone()), path, codec).await);
    }
    let small = kv.range(RangeRequest { count_only: true, ..all.clone() }).await.unwrap().into_inner();
    assert_eq!(small.count, KEYS as i64, "what was refused has changed nothing");
    let (mut whole, mut too_many) = (0, 0);
    for answer in answers {
        match answer {
            Ok(answer) => {
                assert_eq!(answer.into_inner().message().await.unwrap().unwrap().kvs.len(), KEYS);
                whole += 1;
            }
            Err(refused) => {
                assert_eq!(
                    (refused.code(), refused.message()),
                    (Code::ResourceExhausted, "etcdserver: too many requests")
                );
                assert!(
                    refused.metadata().get("tinykv-cause").unwrap().to_str().unwrap().starts_with("the memory quota")
                );
                too_many += 1;
            }
        }
    }
    assert!(whole > 0 && too_many > 0, "{whole} were whole, {too_many} too many");
    assert_eq!(kv.range(all).await.unwrap().into_inner().kvs.len(), KEYS, "there is room again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_gets_no_progress_before_its_start() {
    let scheduler = TestScheduler::start().await;
    let (mut kv, mut watches) = (KvClient::new(scheduler.channel().await), Watches::open(&scheduler).await);
    watches.create(WatchCreateRequest { start_revision: 4, ..create("a") }).await;
    let request_union = Some(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    watches.requests.as_ref().unwrap().send(WatchRequest { request_union }).await.unwrap();
    // Requests are handled in order, so a premature notification would precede this response.
    watches.create(create("b")).await;
    for value in ["2", "3"] {
        kv.put(put("a", value)).await.unwrap();
    }
    let progress = watches.next().await;
    assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_events_beyond_the_quota_wait_for_their_client_and_delay_no_other() {
    let scheduler = TestScheduler::start().await;
    KvClient::new(scheduler.channel().await).put(put("a", vec![0; 1 << 20])).await.unwrap();
    let from_start = WatchCreateRequest { start_revision: 1, ..create("a") };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(from_start.clone())) };
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", scheduler.address)).unwrap();
    let mut stalled =
        WatchClient::new(proto::client::connect(endpoint.initial_stream_window_size(32 << 10)).await.unwrap());
    let mut streams = Vec::new();
    for _ in 0..100 {
        let mut stream = stalled.watch(tokio_stream::once(request.clone())).await.unwrap().into_inner();
        // The first response may share its frame with the event, so the stream stays unread.
        streams.push(async move {
            stream.message().await?;
            stream.message().await
        });
    }
    let mut other = Watches::open(&scheduler).await;
    other.create(from_start).await;
    assert_eq!(other.next().await.events.len(), 1);

    for response in timeout(BOUND, tokio::task::JoinSet::from_iter(streams).join_all()).await.unwrap() {
        assert_eq!(response.unwrap().unwrap().events.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_campaign_survives_the_cancellation_of_its_first_attempt() {
    let scheduler = TestScheduler::start().await;
    let (channel, mut watches) = (scheduler.channel().await, Watches::open(&scheduler).await);
    watches.create(WatchCreateRequest { range_end: "e0".into(), ..create("e/") }).await;
    let (mut leases, mut campaigns) = (LeaseClient::new(channel.clone()), Vec::new());
    for id in 1..=3 {
        leases.lease_grant(LeaseGrantRequest { id, ttl: 600 }).await.unwrap();
    }
    for (lease, value) in [(1, "owner"), (2, "first"), (2, "retry"), (3, "only")] {
        let mut election = ElectionClient::new(channel.clone());
        let request = CampaignRequest { name: "e".into(), lease, value: value.into() };
        campaigns.push(tokio::spawn(async move { election.campaign(request).await }));
        watches.next().await;
    }
    for cancelled in [1, 3] {
        campaigns[cancelled].abort();
        (&mut campaigns[cancelled]).await.unwrap_err();
    }
    assert_eq!(watches.next().await.events[0].kv.as_ref().unwrap().key, "e/3");
    leases.lease_revoke(LeaseRevokeRequest { id: 1 }).await.unwrap();
    timeout(BOUND, &mut campaigns[2]).await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn etcds_http_routes_are_rejected_by_name() {
    let scheduler = TestScheduler::start().await;
    for (request, status, words) in [
        ("POST /v3/kv/range", " 501 ", "/v3/kv/range: etcd's HTTP/JSON gateway"),
        ("POST /v3beta/cluster/member/list", " 501 ", "etcd's HTTP/JSON gateway"),
        ("GET /v3alpha", " 501 ", "etcd's HTTP/JSON gateway"),
        ("PUT /v2/keys/a?value=1", " 501 ", "etcd's v2 API"),
        ("GET /version", " 501 ", "etcd's HTTP API"),
        ("GET /readyz", " 501 ", "use /health and /ready"),
        ("GET /v30", " 404 ", "not found"),
    ] {
        let (head, body) = crate::pages::ask(&scheduler, request, "").await;
        assert!(head.contains(status) && body.contains(words), "{request}: {head} {body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_reserved_keys_are_a_problem_until_they_are_deleted() {
    let scheduler = TestScheduler::start().await;
    let (client, prefix) = (scheduler.scheduler_client().await, proto::BACKUP_RECORD_PREFIX);
    let problem =
        async || client.get_health().await.unwrap().problems.into_iter().find(|it| it.kind == "etcd-quota-full");
    for number in 0..62 {
        client.etcd_put(format!("{prefix}{number}").into(), vec![0; 1 << 20].into()).await.unwrap();
    }
    assert!(problem().await.unwrap().remedy.contains(prefix));
    client.etcd_delete(format!("{prefix}0").into()).await.unwrap();
    assert_eq!(problem().await, None);
}
