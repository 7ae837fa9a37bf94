//! No client holds up another, or the cluster's own requests: not with threads, queues or memory.

use bytes::Bytes;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::*;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetClusterInfoRequest, PutStoreRequest, UpdateServiceGcSafePointRequest};
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderRequest};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tonic::Code;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;

use crate::common::*;
use crate::disk_failures::{Hang, wait_until};
use crate::etcd::{Watches, create, put};

/// Nearly all that one connection carries. Up to 32 share a commit, and race with the responses of the next one.
const WRITERS: usize = 240;

/// Follows the calls that were spawned on this connection to the scheduler.
async fn round_trips(channel: &Channel) {
    for _ in 0..3 {
        let mut pd = PdClient::new(channel.clone());
        tokio::spawn(async move { pd.get_cluster_info(GetClusterInfoRequest::default()).await.unwrap() })
            .await
            .unwrap();
    }
}

/// Calls that wait for a hung disk.
struct Backlog {
    hang: Hang,
    channel: Channel,
    calls: JoinSet<usize>,
}

impl Backlog {
    async fn of<F: Future + Send + 'static>(scheduler: &TestScheduler, write: impl Fn(Channel, usize) -> F) -> Self {
        let channel = scheduler.channel().await;
        write(channel.clone(), WRITERS).await;
        let mut backlog = Self { hang: Hang::of(scheduler), channel, calls: JoinSet::new() };
        (0..WRITERS).for_each(|number| backlog.add(write(backlog.channel.clone(), number)));
        round_trips(&backlog.channel).await;
        backlog
    }

    async fn of_puts(scheduler: &TestScheduler) -> Self {
        Self::of(scheduler, |channel, _| async { KvClient::new(channel).put(put("key", "")).await.unwrap() }).await
    }

    fn add(&mut self, call: impl Future + Send + 'static) {
        let number = self.calls.len();
        self.calls.spawn(async move {
            call.await;
            number
        });
    }

    /// Resumes the disk, and returns the calls in the order of their responses. None may have timed out.
    async fn finish(self) -> Vec<usize> {
        drop(self.hang);
        self.calls.join_all().await
    }

    async fn assert_overtaken_by(mut self, call: impl Future + Send + 'static) {
        self.add(call);
        round_trips(&self.channel).await;
        let order = self.finish().await;
        assert!(order[..WRITERS * 3 / 4].contains(&WRITERS), "{order:?}");
    }
}

async fn grant(channel: &Channel, id: i64, ttl: i64) {
    LeaseClient::new(channel.clone()).lease_grant(LeaseGrantRequest { id, ttl }).await.unwrap();
}

#[test]
fn more_waiting_requests_than_threads_do_not_stop_the_runtime() {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads(2).max_blocking_threads(WRITERS / 3).enable_all().build().unwrap().block_on(async {
        let scheduler = TestScheduler::bootstrapped().await;
        let client = scheduler.scheduler_client().await;
        client.tso(1).await.unwrap();
        let backlog = Backlog::of_puts(&scheduler).await;
        client.tso(1).await.unwrap();
        backlog.finish().await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_renewed_while_writes_wait() {
    let scheduler = TestScheduler::start().await;
    let channel = scheduler.channel().await;
    grant(&channel, 1, 600).await;
    let backlog = Backlog::of_puts(&scheduler).await;
    let renewals =
        LeaseClient::new(channel).lease_keep_alive(tokio_stream::once(LeaseKeepAliveRequest { id: 1 })).await;
    assert_eq!(renewals.unwrap().into_inner().message().await.unwrap().unwrap().ttl, 600);
    backlog.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reserved_key_overtakes_the_writes_of_applications() {
    let scheduler = TestScheduler::start().await;
    // Most of these wait for room in the commit queue.
    let large_put = |channel, _| async { KvClient::new(channel).put(put("key", vec![0; 128 << 10])).await.unwrap() };
    let backlog = Backlog::of(&scheduler, large_put).await;
    let mut kv = KvClient::new(backlog.channel.clone());
    let request = DeleteRangeRequest { key: proto::RANGE_DELETION_PREFIX.into(), ..Default::default() };
    backlog.assert_overtaken_by(async move { kv.delete_range(request).await.unwrap() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_overtakes_the_writes_of_clients() {
    let scheduler = TestScheduler::bootstrapped().await;
    let write = |channel: Channel, number: usize| async move {
        let service_id = number.to_string().into();
        let request = UpdateServiceGcSafePointRequest { header: header(), service_id, ttl: 60, safe_point: 9 };
        PdClient::new(channel).update_service_gc_safe_point(request).await.unwrap()
    };
    let backlog = Backlog::of(&scheduler, write).await;
    let mut pd = PdClient::new(backlog.channel.clone());
    let request = PutStoreRequest { header: header(), store: Some(store(1)) };
    backlog.assert_overtaken_by(async move { pd.put_store(request).await.unwrap() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_watch_survives_the_compaction_of_revisions_that_did_not_wake_it() {
    let scheduler = TestScheduler::start().await;
    let (mut kv, mut watches) = (KvClient::new(scheduler.channel().await), Watches::open(&scheduler).await);
    watches.create(create("idle")).await;
    // More events and keys than the scheduler keeps for lagging watches.
    for _ in 0..16 {
        kv.put(put(&"k".repeat(1 << 20), "")).await.unwrap();
    }
    kv.compact(CompactionRequest { revision: 17, physical: false }).await.unwrap();
    kv.put(put("idle", "")).await.unwrap();
    assert_eq!(watches.next().await.events.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn contenders_hold_no_permit_and_are_woken_by_their_own_key_and_their_predecessor() {
    let scheduler = TestScheduler::start().await;
    let channel = scheduler.channel().await;
    let scenario = async {
        let (mut election, mut campaigns) = (ElectionClient::new(channel.clone()), Vec::new());
        let mut leaders = election.observe(LeaderRequest { name: "e".into() }).await.unwrap().into_inner();
        for lease in 1..=8 {
            grant(&channel, lease, 600).await;
            let (mut election, request) =
                (election.clone(), CampaignRequest { name: "e".into(), lease, value: "".into() });
            campaigns.push(tokio::spawn(async move { election.campaign(request).await }));
            let own = RangeRequest { key: format!("e/{lease}").into(), ..Default::default() };
            wait_until(async || KvClient::new(channel.clone()).range(own.clone()).await.unwrap().get_ref().count == 1)
                .await;
        }
        assert_eq!(leaders.message().await.unwrap().unwrap().kv.unwrap().lease, 1);
        let mut leases = LeaseClient::new(channel.clone());
        leases.lease_revoke(LeaseRevokeRequest { id: 2 }).await.unwrap();
        assert_eq!((&mut campaigns[1]).await.unwrap().unwrap_err().code(), Code::FailedPrecondition);
        leases.lease_revoke(LeaseRevokeRequest { id: 1 }).await.unwrap();
        (&mut campaigns[2]).await.unwrap().unwrap();
        assert_eq!(leaders.message().await.unwrap().unwrap().kv.unwrap().lease, 3);
    };
    timeout(BOUND, scenario).await.unwrap();
}

/// Begins puts of 1 MiB on a new connection until one is rejected, and finishes none.
async fn stall_uploads(scheduler: &TestScheduler) -> JoinSet<Code> {
    let (mut channel, mut uploads) = (scheduler.channel().await, JoinSet::new());
    for _ in 0..130 {
        let prefix = tokio_stream::once(Ok::<_, tonic::Status>(Bytes::from_static(&[0, 0, 0x10, 0, 0])));
        let body = tonic::body::Body::new(axum::body::Body::from_stream(prefix.chain(tokio_stream::pending())));
        let request = http::Request::post("/etcdserverpb.KV/Put").header("content-type", "application/grpc");
        std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
        let response = channel.call(request.body(body).unwrap());
        uploads.spawn(async { tonic::Status::from_header_map(response.await.unwrap().headers()).unwrap().code() });
    }
    assert_eq!(timeout(BOUND, uploads.join_next()).await.unwrap().unwrap().unwrap(), Code::ResourceExhausted);
    uploads
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_uploads_leave_memory_for_other_clients() {
    let scheduler = TestScheduler::start().await;
    let _uploads = stall_uploads(&scheduler).await;
    KvClient::new(scheduler.channel().await).put(put("key", vec![0; 1 << 20])).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn raft_messages_are_received_when_clients_have_exhausted_their_quota() {
    let (scheduler, mut uploads) = (TestScheduler::start().await, Vec::new());
    for _ in 0..7 {
        uploads.push(stall_uploads(&scheduler).await);
    }
    let piece = proto::memberpb::Piece { data: vec![0; 1 << 20].into(), continues: true };
    let mut request = tonic::Request::new(tokio_stream::once(piece));
    request.metadata_mut().insert("source_cluster_id", CLUSTER_ID.into());
    proto::memberpb::members_client::MembersClient::new(scheduler.channel().await).raft(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leaked_watches_leave_memory_for_other_clients() {
    let scheduler = TestScheduler::start().await;
    let (large, mut leaked) = (create(&"k".repeat(1 << 20)), Watches::open(&scheduler).await);
    while !leaked.create(large.clone()).await.canceled {}
    assert!(!Watches::open(&scheduler).await.create(large).await.canceled);
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_responses_leave_memory_for_other_clients() {
    let scheduler = TestScheduler::start().await;
    let mut kv = KvClient::new(scheduler.channel().await);
    kv.put(put("key", vec![0; 5 << 18])).await.unwrap();
    let read = RangeRequest { key: "key".into(), ..Default::default() };
    let endpoint = Channel::from_shared(format!("http://{}", scheduler.address)).unwrap();
    let channel = proto::client::connect(endpoint.initial_stream_window_size(1 << 10)).await.unwrap();
    let (mut stalled, mut unread) = (tonic::client::Grpc::new(channel), Vec::new());
    let rejection = loop {
        stalled.ready().await.unwrap();
        let codec = proto::codec::Codec::<RangeRequest, RangeResponse>::default();
        let path = http::uri::PathAndQuery::from_static("/etcdserverpb.KV/Range");
        match stalled.server_streaming(tonic::Request::new(read.clone()), path, codec).await {
            Ok(response) => unread.push(response),
            Err(status) => break status,
        }
    };
    assert_eq!(rejection.code(), Code::ResourceExhausted);
    kv.range(read).await.unwrap();
}
