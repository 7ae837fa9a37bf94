//! The transport over real sockets: two ends in one process.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::Context;
use proto::metapb::{Peer, Region};
use proto::raft_serverpb::RaftMessage;
use raftstore::snapshot::{MemDir, ReceivedSnapshot, SnapshotStore};
use storage::MemEngine;
use tokio::sync::mpsc;

use super::*;
use crate::clock::SystemClock;
use crate::config::RaftstoreConfig;
use crate::identity::Identity;
use crate::service::TikvService;
use crate::service::answers::AnswerMemory;
use crate::service::raft::RaftInbox;
use crate::service::raw::RawCommands;
use crate::service::region_error::Failure;
use crate::service::split::RegionSplitter;
use crate::stop;
use crate::test_storage::TestStorage;

const STORE: u64 = 2;
const MAX_MESSAGE: usize = 16 << 20;
const OWN: Identity = Identity { cluster_id: 7, store_id: STORE };
/// Whose messages the tests send.
const SENDER: Identity = Identity { cluster_id: 7, store_id: 1 };

fn logger() -> Logger {
    Logger::root(slog::Discard, slog::o!())
}

/// A store that only takes messages.
#[derive(Clone)]
struct Inbox(mpsc::UnboundedSender<u64>);

impl RaftInbox for Inbox {
    fn identity(&self) -> Option<Identity> {
        Some(OWN)
    }

    fn deliver(&self, message: RaftMessage) {
        self.0.send(message.region_id).unwrap();
    }

    fn deliver_snapshot(&self, snapshot: ReceivedSnapshot) {
        self.deliver(snapshot.message);
    }

    fn takes_entries(&self) -> bool {
        true
    }

    fn heard_from(&self, _store_id: u64) {}

    fn refused(&self, _reason: &str) {}
}

#[tonic::async_trait]
impl RegionSplitter for Inbox {
    async fn split(&self, _ctx: &Context, _keys: Vec<Bytes>) -> Result<Vec<Region>, Failure> {
        Err(Failure::Text("this store only takes messages".to_owned()))
    }
}

/// Serves an inbox at `addr` until the trigger is dropped.
#[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
async fn serve(addr: &str) -> (SocketAddr, mpsc::UnboundedReceiver<u64>, stop::StopTrigger) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let listener = tokio::net::TcpListener::bind(addr).await.unwrap();
    let addr = listener.local_addr().unwrap();
    let metrics = Arc::new(Metrics::new());
    let (trigger, signal) = stop::pair();
    let storage = TestStorage::new(MemEngine::new());
    let raw = RawCommands::new(storage, Default::default(), Arc::new(SystemClock), 0, metrics.clone());
    let answers = AnswerMemory::new(1 << 20, &metrics);
    let service = TikvService::new(raw, answers, Inbox(sender), 8, metrics, signal.clone());
    let server = tonic::transport::Server::builder()
        .add_service(proto::tikvpb::tikv_server::TikvServer::new(service).max_decoding_message_size(MAX_MESSAGE))
        .serve_with_incoming_shutdown(tonic::transport::server::TcpIncoming::from(listener), signal.stopped());
    tokio::spawn(server);
    (addr, receiver, trigger)
}

#[derive(Clone, Default)]
struct Directory(Arc<Mutex<Option<String>>>);

impl Addresses for Directory {
    async fn lookup(&self, _store_id: u64) -> Lookup {
        match self.0.lock().unwrap().clone() {
            Some(address) if address == "gone" => Lookup::Gone,
            Some(address) => Lookup::At(address),
            None => Lookup::Unknown("not registered".to_owned()),
        }
    }
}

#[derive(Clone, Default)]
struct Reports(Arc<AtomicU64>);

impl Unreachable for Reports {
    fn report(&self, _store_id: u64) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }

    fn snapshot_sent(&self, _region_id: u64, _to_peer: u64, _ok: bool) {}
}

fn transport(directory: &Directory, reports: &Reports) -> RaftTransport<Directory, Reports> {
    let metrics = Arc::new(Metrics::new());
    let snapshots = SnapshotStore::new(Arc::new(MemDir::new()), storage::MemEngine::new());
    let snapshots = SnapshotTraffic::new(snapshots, &RaftstoreConfig::default(), MAX_MESSAGE, &metrics, logger());
    let (directory, reports, runtime) = (directory.clone(), reports.clone(), Handle::current());
    RaftTransport::new(SENDER, directory, reports, metrics, logger(), runtime, 64, MAX_MESSAGE, snapshots)
}

fn message(region_id: u64, store_id: u64) -> RaftMessage {
    let peer = |store_id| Some(Peer { id: 10 + store_id, store_id, ..Default::default() });
    RaftMessage { region_id, from_peer: peer(1), to_peer: peer(store_id), ..Default::default() }
}

/// Sends until a message arrives and returns its region id; what is lost while the connection comes up is sent again.
async fn until_received(
    transport: &mut RaftTransport<Directory, Reports>,
    inbox: &mut mpsc::UnboundedReceiver<u64>,
    region_id: u64,
) {
    let arrived = async {
        loop {
            transport.send(message(region_id, STORE));
            transport.flush();
            match tokio::time::timeout(Duration::from_millis(50), inbox.recv()).await {
                Ok(Some(got)) if got == region_id => return,
                Ok(None) => panic!("the inbox is closed"),
                Ok(Some(_)) | Err(_) => {}
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), arrived).await.expect("the message arrives in time");
}

#[tokio::test]
async fn messages_arrive_in_order_and_only_at_their_store() {
    let (addr, mut inbox, _trigger) = serve("127.0.0.1:0").await;
    let directory = Directory(Arc::new(Mutex::new(Some(addr.to_string()))));
    let mut transport = transport(&directory, &Reports::default());
    until_received(&mut transport, &mut inbox, 1).await;
    transport.send(message(2, STORE));
    transport.send(message(0, STORE)); // malformed: dropped by the receiver
    transport.send(message(3, STORE));
    transport.send(RaftMessage::default()); // no destination: dropped here
    transport.flush();
    let mut got = Vec::new();
    while got.last() != Some(&3) {
        got.extend(inbox.recv().await.filter(|region| *region != 1));
    }
    assert_eq!(got, [2, 3]);
    transport.stop();
}

/// The largest message that the other side takes, between two that would fill a frame with it.
#[tokio::test]
async fn a_large_message_holds_up_none_beside_it() {
    let (addr, mut inbox, _trigger) = serve("127.0.0.1:0").await;
    let directory = Directory(Arc::new(Mutex::new(Some(addr.to_string()))));
    let mut transport = transport(&directory, &Reports::default());
    until_received(&mut transport, &mut inbox, 1).await;
    let with = |region: u64, bytes: usize| RaftMessage { start_key: vec![0; bytes].into(), ..message(region, STORE) };
    for large in [with(2, 900 << 10), with(3, MAX_MESSAGE - 1024), with(4, MAX_MESSAGE), with(5, 10)] {
        transport.send(large);
    }
    transport.flush();
    let mut got = Vec::new();
    while got.last() != Some(&5) {
        let next = tokio::time::timeout(Duration::from_secs(60), inbox.recv()).await.expect("all arrive in time");
        got.extend(next.filter(|region| *region != 1));
    }
    assert_eq!(got, [2, 3, 5], "what no frame can carry is dropped alone");
    transport.stop();
}

#[tokio::test]
async fn a_store_that_comes_back_elsewhere_is_found_again() {
    let (addr, mut inbox, trigger) = serve("127.0.0.1:0").await;
    let directory = Directory(Arc::new(Mutex::new(Some(addr.to_string()))));
    let reports = Reports::default();
    let mut transport = transport(&directory, &reports);
    until_received(&mut transport, &mut inbox, 1).await;
    drop(trigger);
    let (addr, mut inbox, _trigger) = serve("127.0.0.1:0").await;
    *directory.0.lock().unwrap() = Some(addr.to_string());
    transport.heard_from(STORE);
    until_received(&mut transport, &mut inbox, 2).await;
    assert!(reports.0.load(Ordering::SeqCst) > 0, "the loss was reported");
    transport.stop();
}

#[tokio::test]
async fn a_store_that_is_unknown_or_gone_costs_its_messages_only() {
    let directory = Directory::default();
    let reports = Reports::default();
    let mut transport = transport(&directory, &reports);
    let lost = |reports: &Reports| reports.0.load(Ordering::SeqCst);
    for phase in [None, Some("gone".to_owned())] {
        *directory.0.lock().unwrap() = phase;
        let before = lost(&reports);
        let reported = async {
            while lost(&reports) < before + 3 {
                transport.send(message(1, STORE));
                transport.flush();
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), reported).await.expect("losses are reported");
    }
    // A new scheduler may know the store again.
    let (addr, mut inbox, _trigger) = serve("127.0.0.1:0").await;
    *directory.0.lock().unwrap() = Some(addr.to_string());
    let arrived = async {
        while inbox.try_recv().is_err() {
            transport.heard_from(STORE);
            transport.send(message(1, STORE));
            transport.flush();
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), arrived).await.expect("it is reached again");
    transport.stop();
}

/// Anybody may ask for an answer in the name of a store that does not exist.
#[tokio::test(start_paused = true)]
async fn an_invented_store_costs_nothing_once_nobody_writes_to_it() {
    let (directory, reports) = (Directory::default(), Reports::default());
    let mut transport = transport(&directory, &reports);
    for store_id in 100..200 {
        transport.send(message(1, store_id));
    }
    transport.flush();
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert_eq!(reports.0.load(Ordering::SeqCst), 100, "each was looked for once");
    transport.send(message(1, STORE));
    transport.flush();
    assert_eq!(transport.outboxes.keys().collect::<Vec<_>>(), [&STORE]);
    assert_eq!(transport.shared.links.lock().unwrap().len(), 1);
    transport.stop();
}

#[tokio::test]
async fn a_stream_for_another_store_is_refused() {
    let (addr, mut inbox, _trigger) = serve("127.0.0.1:0").await;
    let mut client = connect(SENDER, &addr.to_string()).await.unwrap();
    let frame = proto::tikvpb::BatchRaftMessage { msgs: vec![message(1, 9)], ..Default::default() };
    let status = client.batch_raft(tokio_stream::once(frame)).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::FailedPrecondition, "{status}");
    client.raft(tokio_stream::once(message(5, STORE))).await.unwrap();
    assert_eq!(inbox.recv().await, Some(5));
}

#[tokio::test]
async fn a_stream_of_another_cluster_is_refused_before_it_says_anything() {
    let (addr, mut inbox, _trigger) = serve("127.0.0.1:0").await;
    let foreign = Identity { cluster_id: 8, ..SENDER };
    let mut client = connect(foreign, &addr.to_string()).await.unwrap();
    let frame = proto::tikvpb::BatchRaftMessage { msgs: vec![message(1, STORE)], ..Default::default() };
    let frames = client.batch_raft(tokio_stream::once(frame)).await.unwrap_err();
    let single = client.raft(tokio_stream::once(message(1, STORE))).await.unwrap_err();
    let silent = client.raft(tokio_stream::pending()).await.unwrap_err();
    for status in [frames, single, silent] {
        assert_eq!(status.code(), tonic::Code::FailedPrecondition, "{status}");
        assert!(
            status.message().contains("store 1 of cluster 8") && status.message().contains("cluster 7"),
            "{status}"
        );
    }
    // Who does not say where it comes from is no better.
    let mut nameless = proto::tikvpb::tikv_client::TikvClient::connect(format!("http://{addr}")).await.unwrap();
    let status = nameless.raft(tokio_stream::once(message(1, STORE))).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::FailedPrecondition, "{status}");
    let mut member = connect(SENDER, &addr.to_string()).await.unwrap();
    member.raft(tokio_stream::once(message(5, STORE))).await.unwrap();
    assert_eq!(inbox.recv().await, Some(5), "nothing of what was refused has arrived");
}

#[tokio::test]
async fn stores_that_somebody_makes_up_get_no_queues_without_end() {
    let mut transport = transport(&Directory::default(), &Reports::default());
    (1..=2 * LINKS as u64).for_each(|store_id| transport.send(message(1, store_id)));
    assert_eq!(transport.shared.links.lock().unwrap().len(), LINKS);
    assert_eq!(transport.shared.metrics.raft_dropped.with_label_values(&["too many stores"]).get(), LINKS as u64);
}
