//! Etcd's clients do not look for the leader: any of three schedulers does, also while the one that leads is killed.

use std::time::Duration;

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseGrantRequest, MemberListRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
    WatchRequest,
};
use tokio_stream::StreamExt;
use tonic::Code;
use tonic::transport::Endpoint;

use super::group::{Group, wait_until};

fn put(number: i64, lease: i64) -> PutRequest {
    PutRequest { key: format!("k/{number}").into(), lease, ..Default::default() }
}

/// Follows the keys at one scheduler from a revision on, until it has been told `last`. Returns the revisions.
async fn follow(url: String, from: i64, last: i64) -> Vec<i64> {
    let mut told = Vec::new();
    wait_until("all events", async || {
        let start_revision = told.last().map_or(from, |last| last + 1);
        let create =
            WatchCreateRequest { key: "k/".into(), range_end: "k0".into(), start_revision, ..Default::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = tokio_stream::once(create).chain(tokio_stream::pending());
        let mut answers = WatchClient::connect(url.clone()).await.ok()?.watch(requests).await.ok()?.into_inner();
        // A stream ends with the leadership; then another one goes on where it was.
        while let Ok(Some(answer)) = answers.message().await {
            told.extend(answer.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
            if told.last() >= Some(&last) {
                return Some(());
            }
        }
        None
    })
    .await;
    told
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn any_scheduler_serves_etcds_clients_while_leaders_are_killed() {
    let mut group = Group::start().await;
    let url = |group: &Group, number: usize| format!("http://{}", group.addresses[number]);
    let (mut written, mut lease) = (Vec::new(), 0);
    for round in 0..3 {
        let leader = group.leader().await;
        // One that does not lead.
        let asked = url(&group, (leader + 1) % 3);
        let mut kv = KvClient::connect(asked.clone()).await.unwrap();
        if lease == 0 {
            let grant = LeaseGrantRequest { ttl: 600, id: 0 };
            lease =
                LeaseClient::connect(asked.clone()).await.unwrap().lease_grant(grant).await.unwrap().into_inner().id;
        }
        for number in 0..40 {
            if number == 20 {
                group.kill(leader);
            }
            let revision = wait_until("answer", async || match kv.put(put(round * 100 + number, lease)).await {
                Ok(answer) => answer.into_inner().header.map(|header| header.revision),
                Err(status) => {
                    assert_eq!(status.code(), Code::Unavailable, "{status}");
                    None
                }
            })
            .await;
            assert!(written.last() < Some(&revision), "revision {revision} after {:?}", written.last());
            written.push(revision);
        }
        group.run(leader);
        group.wait_complete().await;
    }
    let last = *written.last().unwrap();
    for number in 0..3 {
        let told = follow(url(&group, number), 1, last).await;
        assert!(
            written.iter().all(|revision| told.contains(revision)),
            "scheduler {number} has told {told:?} of {written:?}"
        );
        let mut kv = KvClient::connect(url(&group, number)).await.unwrap();
        let all = RangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
        let found = kv.range(all).await.unwrap().into_inner().kvs;
        assert!(found.len() == 120 && found.iter().all(|kv| kv.lease == lease), "{} keys", found.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_member_without_a_quorum_serves_serializable_reads_and_holds_plain_watches() {
    let mut group = Group::start().await;
    let survivor = (group.leader().await + 1) % 3;
    let url = format!("http://{}", group.addresses[survivor]);
    let mut kv = KvClient::connect(url.clone()).await.unwrap();
    let members = async |linearizable| {
        let mut cluster = ClusterClient::connect(url.clone()).await.unwrap();
        let list = cluster.member_list(MemberListRequest { linearizable }).await;
        list.map(|list| list.into_inner().members.len()).map_err(|status| status.code())
    };
    let txn = |request| TxnRequest { success: vec![RequestOp { request: Some(request) }], ..Default::default() };
    // Larger than an HTTP/2 frame, so that the follower reads it in parts before it forwards it.
    let write = txn(Request::RequestPut(PutRequest { value: vec![7; 1 << 20].into(), ..put(1, 0) }));
    wait_until("write", async || kv.txn(write.clone()).await.ok()).await;
    let too_large = kv.put(PutRequest { value: vec![7; 3 << 20].into(), ..put(2, 0) }).await.unwrap_err();
    assert_eq!(too_large.message(), "etcdserver: request is too large");
    assert_eq!(wait_until("member list", async || members(true).await.ok()).await, 3);
    let read = RangeRequest { key: "k/1".into(), serializable: true, ..Default::default() };
    wait_until("replication", async || kv.range(read.clone()).await.ok()?.into_inner().kvs.pop()).await;

    (0..3).filter(|number| *number != survivor).for_each(|number| group.kill(number));
    assert_eq!(kv.range(read.clone()).await.unwrap().into_inner().kvs[0].value.len(), 1 << 20);
    assert_eq!(kv.txn(txn(Request::RequestRange(read.clone()))).await.unwrap().into_inner().responses.len(), 1);
    assert_eq!(members(false).await, Ok(3));
    let watch = |has_leader: &'static str| {
        let create = WatchCreateRequest { key: "k/1".into(), start_revision: 1, ..Default::default() };
        let (url, create) = (url.clone(), WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
        tokio::spawn(async move {
            loop {
                let mut request = tonic::Request::new(tokio_stream::once(create.clone()));
                request.metadata_mut().insert("hasleader", has_leader.parse().unwrap());
                match WatchClient::connect(url.clone()).await.unwrap().watch(request).await {
                    // It was forwarded to the dead leader, and etcd's clients retry that.
                    Err(status) if status.message().ends_with("connection lost") => {}
                    result => return result,
                }
            }
        })
    };
    let plain = watch("false");
    let linearizable = kv.range(RangeRequest { serializable: false, ..read });
    let (read, listed, strict) = tokio::join!(linearizable, members(true), watch("true"));
    assert_eq!((read.unwrap_err().code(), listed), (Code::Unavailable, Err(Code::Unavailable)));
    assert_eq!(strict.unwrap().unwrap_err().message(), "etcdserver: no leader");
    group.run((survivor + 1) % 3);
    assert!(plain.await.unwrap().unwrap().into_inner().message().await.unwrap().unwrap().created);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_followers_client_is_not_delayed_by_the_streams_of_others() {
    let group = Group::start().await;
    let url = format!("http://{}", group.addresses[(group.leader().await + 1) % 3]);
    let connect = async || Endpoint::new(url.clone()).unwrap().connect().await.unwrap();
    let watch = async |channel, key: &'static str| {
        let create = WatchCreateRequest { key: key.into(), ..Default::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = tokio_stream::once(create).chain(tokio_stream::pending());
        let mut responses = WatchClient::new(channel).watch(requests).await.unwrap().into_inner();
        assert!(responses.message().await.unwrap().unwrap().created);
        responses
    };
    let scenario = async {
        // One client opens as many streams as a connection allows, and reads none of their events.
        let (greedy, mut unread) = (connect().await, Vec::new());
        for number in 0..256 {
            unread.push(watch(greedy.clone(), if number < 8 { "k/1" } else { "idle" }).await);
        }
        let other = connect().await;
        let (mut events, mut kv) = (watch(other.clone(), "k/1").await, KvClient::new(other));
        for _ in 0..6 {
            kv.put(PutRequest { value: vec![7; 1 << 20].into(), ..put(1, 0) }).await.unwrap();
            assert_eq!(events.message().await.unwrap().unwrap().events.len(), 1);
        }
    };
    tokio::time::timeout(Duration::from_secs(60), scenario).await.expect("the other client is served");
}

/// tonic's client finds a status in any headers. The Go and C clients do only if the stream ends with them.
#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_error_ends_the_stream_with_its_headers() {
    use tonic::codegen::{Body as _, Service, http};

    let group = Group::start().await;
    let url = format!("http://{}", group.addresses[(group.leader().await + 1) % 3]);
    let mut channel = Endpoint::new(url).unwrap().connect().await.unwrap();
    let request = http::Request::post("/etcdserverpb.KV/Put").header("content-type", "application/grpc");
    let empty_message = tonic::body::Body::new("\0".repeat(5));
    std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
    let response = channel.call(request.body(empty_message).unwrap()).await.unwrap();
    assert_eq!(tonic::Status::from_header_map(response.headers()).unwrap().code(), Code::InvalidArgument);
    assert!(response.body().is_end_stream());
}
