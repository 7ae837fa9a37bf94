//! Snapshots over real sockets: two stores in one process.

use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{Message, MessageType, Snapshot, SnapshotMetadata};
use proto::kvrpcpb::Context;
use proto::metapb::{Peer, Region};
use proto::raft_serverpb::{RaftMessage, RaftSnapshotData, SnapshotChunk};
use raftstore::snapshot::{DurableFile, MemDir, ReceivedSnapshot, SnapshotDir, SnapshotId, SnapshotStore};
use storage::{Cf, Engine, MemEngine};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tonic::Code;

use super::*;
use crate::clock::SystemClock;
use crate::config::ByteSize;
use crate::identity::Identity;
use crate::service::TikvService;
use crate::service::answers::AnswerMemory;
use crate::service::raft::RaftInbox;
use crate::service::raw::RawCommands;
use crate::service::region_error::Failure;
use crate::service::split::RegionSplitter;
use crate::stop;
use crate::test_storage::TestStorage;
use crate::transport::{Addresses, Lookup, RaftTransport, Unreachable, connect};

const ID: SnapshotId = SnapshotId { region_id: 7, term: 3, index: 42 };
const MESSAGE_SIZE: usize = 16 << 20;
/// Whose snapshots the tests send.
const SENDER: Identity = Identity { cluster_id: 7, store_id: 1 };

#[derive(Clone)]
struct Inbox(UnboundedSender<ReceivedSnapshot>);

impl RaftInbox for Inbox {
    fn identity(&self) -> Option<Identity> {
        Some(Identity { store_id: 2, ..SENDER })
    }

    fn deliver(&self, message: RaftMessage) {
        panic!("only snapshots are sent here: {message:?}");
    }

    fn deliver_snapshot(&self, snapshot: ReceivedSnapshot) {
        self.0.send(snapshot).unwrap_or_else(|_| panic!("the test is over"));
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

/// A store with its folder of snapshots and its engine in memory.
struct End {
    dir: MemDir,
    kv: MemEngine,
    store: SnapshotStore,
    traffic: SnapshotTraffic,
}

fn end(config: &RaftstoreConfig) -> End {
    let dir = MemDir::new();
    let kv = MemEngine::new();
    let store = SnapshotStore::new(Arc::new(dir.clone()), kv.clone());
    let log = Logger::root(slog::Discard, slog::o!());
    let traffic = SnapshotTraffic::new(store.clone(), config, MESSAGE_SIZE, &Arc::new(Metrics::new()), log);
    End { dir, kv, store, traffic }
}

/// Serves the receiving end until the trigger is dropped.
#[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
async fn serve(end: &End) -> (SocketAddr, UnboundedReceiver<ReceivedSnapshot>, stop::StopTrigger) {
    let (sender, receiver) = unbounded_channel();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let metrics = Arc::new(Metrics::new());
    let (trigger, signal) = stop::pair();
    let storage = TestStorage::new(MemEngine::new());
    let raw = RawCommands::new(storage, Default::default(), Arc::new(SystemClock), 0, metrics.clone());
    let answers = AnswerMemory::new(1 << 20, &metrics);
    let service =
        TikvService::new(raw, answers, Inbox(sender), 8, metrics, signal.clone()).with_snapshots(end.traffic.clone());
    let service = proto::tikvpb::tikv_server::TikvServer::new(service).max_decoding_message_size(MESSAGE_SIZE);
    let server = tonic::transport::Server::builder()
        .add_service(service)
        .serve_with_incoming_shutdown(tonic::transport::server::TcpIncoming::from(listener), signal.stopped());
    tokio::spawn(server);
    (addr, receiver, trigger)
}

/// A snapshot of about three megabytes in the folder of `end`, and the message for it.
fn make(end: &End, to_store: u64) -> RaftMessage {
    let mut builder = end.store.build(ID);
    for number in 0..3_000_u32 {
        builder.add(Cf::Raw, &number.to_be_bytes(), &[number as u8; 1_000]).unwrap();
    }
    let meta = Some(builder.finish().unwrap());
    let region = Some(Region { id: ID.region_id, ..Default::default() });
    let data = RaftSnapshotData { region, meta, ..Default::default() }.encode_to_vec().into();
    let metadata = Some(SnapshotMetadata { index: ID.index, term: ID.term, ..Default::default() });
    let snapshot = Some(Box::new(Snapshot { data, metadata }));
    let message = Message { msg_type: MessageType::MsgSnapshot as i32, snapshot, ..Default::default() };
    let peer = |store_id| Some(Peer { id: 70 + store_id, store_id, ..Default::default() });
    RaftMessage {
        region_id: ID.region_id,
        from_peer: peer(1),
        to_peer: peer(to_store),
        message: Some(message),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_snapshot_arrives_whole_before_its_message() {
    let config = RaftstoreConfig::default();
    let (from, to) = (end(&config), end(&config));
    let (addr, mut inbox, _trigger) = serve(&to).await;
    let message = make(&from, 2);
    assert!(from.traffic.send(SENDER, &addr.to_string(), message.clone()).await);
    let received = inbox.try_recv().unwrap();
    assert_eq!(received.message, message);
    assert!(is_whole(&to, &received));
    assert!(from.dir.list().unwrap().is_empty(), "what was sent goes");
    assert_eq!(to.store.collect(100).unwrap(), 0, "what was received is still to be restored");
}

#[tokio::test]
async fn a_snapshot_that_is_damaged_or_gone_is_not_delivered() {
    let config = RaftstoreConfig::default();
    for gone in [false, true] {
        let (from, to) = (end(&config), end(&config));
        let (addr, mut inbox, _trigger) = serve(&to).await;
        let message = make(&from, 2);
        let files = from.dir.list().unwrap();
        match gone {
            false => from.dir.damage(&files[0], 1_000_000).unwrap(),
            true => from.dir.remove(&files[0]).unwrap(),
        }
        assert!(!from.traffic.send(SENDER, &addr.to_string(), message).await, "gone: {gone}");
        assert!(inbox.try_recv().is_err());
        assert!(from.store.offered(ID).is_none(), "the next one is made anew");
        to.store.collect(100).unwrap();
        assert!(to.dir.list().unwrap().is_empty(), "nothing is left behind");
        assert!(to.kv.table_names().unwrap().is_empty(), "nothing is left behind");
    }
}

#[tokio::test]
async fn a_store_that_cannot_be_reached_costs_the_transfer_only() {
    let from = end(&RaftstoreConfig::default());
    let message = make(&from, 2);
    assert!(!from.traffic.send(SENDER, "127.0.0.1:1", message).await);
    from.store.collect(100).unwrap();
    assert!(!from.dir.list().unwrap().is_empty(), "it can be sent again");
}

/// Are the tables of a received snapshot all there?
fn is_whole(end: &End, received: &ReceivedSnapshot) -> bool {
    received.tables.cfs().iter().all(|cf| end.kv.check_tables(received.tables.name(), *cf).is_ok())
}

/// A stream that has begun to bring a snapshot and then stands still.
async fn begin(addr: SocketAddr, message: RaftMessage) -> tokio::task::JoinHandle<Result<(), tonic::Status>> {
    let mut client = connect(SENDER, &addr.to_string()).await.unwrap();
    let first = SnapshotChunk { message: Some(message), data: Bytes::new() };
    let chunks = futures_util::StreamExt::chain(tokio_stream::once(first), tokio_stream::pending());
    tokio::spawn(async move { client.snapshot(chunks).await.map(drop) })
}

/// Waits until so many snapshots are being received.
async fn until_receiving(end: &End, config: &RaftstoreConfig, count: usize) {
    let wait = async {
        while end.traffic.shared.receiving.slots.available_permits() != config.snapshot_concurrency - count {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait).await.expect("a stream begins, and one that breaks ends");
}

#[tokio::test]
async fn surplus_streams_wait_for_a_slot_up_to_a_limit() {
    let config = RaftstoreConfig { snapshot_concurrency: 1, ..Default::default() };
    let (from, to) = (end(&config), end(&config));
    let (addr, mut inbox, _trigger) = serve(&to).await;
    let (message, waiting) = (make(&from, 2), &to.traffic.shared.waiting);
    let first = begin(addr, message.clone()).await;
    until_receiving(&to, &config, 1).await;

    let others = waiting.try_acquire_many(WAITING_PER_SLOT as u32).unwrap();
    let rejected = begin(addr, message.clone()).await.await.unwrap().unwrap_err();
    assert_eq!(rejected.code(), Code::ResourceExhausted, "{rejected}");
    assert!(!from.traffic.send(SENDER, &addr.to_string(), message.clone()).await);
    assert!(from.store.offered(ID).is_some(), "it need not be made again");
    drop(others);

    let second = tokio::spawn(async move { from.traffic.send(SENDER, &addr.to_string(), message).await });
    while waiting.available_permits() == WAITING_PER_SLOT && !second.is_finished() {
        tokio::task::yield_now().await;
    }
    first.abort();
    assert!(second.await.unwrap(), "its first attempt must succeed");
    assert!(is_whole(&to, &inbox.recv().await.unwrap()));
}

/// A folder that takes its time with the first file, as a busy disk does.
struct Slow {
    dir: MemDir,
    first: Mutex<Option<Receiver<()>>>,
}

impl SnapshotDir for Slow {
    fn create(&self, name: &str) -> std::io::Result<Box<dyn DurableFile>> {
        let first = self.first.lock().unwrap().take();
        if let Some(gate) = first {
            let _opened = gate.recv();
        }
        self.dir.create(name)
    }

    fn open(&self, name: &str) -> std::io::Result<Box<dyn std::io::Read + Send>> {
        self.dir.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> std::io::Result<()> {
        self.dir.rename(from, to)
    }

    fn remove(&self, name: &str) -> std::io::Result<()> {
        self.dir.remove(name)
    }

    fn sync(&self) -> std::io::Result<()> {
        self.dir.sync()
    }

    fn list(&self) -> std::io::Result<Vec<String>> {
        self.dir.list()
    }
}

#[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
#[tokio::test]
async fn a_stream_that_breaks_keeps_its_place_and_its_tables_until_its_thread_has_ended() {
    let config = RaftstoreConfig::default();
    let (from, mut to) = (end(&config), end(&config));
    let (open, gate) = channel();
    let slow = Slow { dir: to.dir.clone(), first: Mutex::new(Some(gate)) };
    to.store = SnapshotStore::new(Arc::new(slow), to.kv.clone());
    let log = Logger::root(slog::Discard, slog::o!());
    to.traffic = SnapshotTraffic::new(to.store.clone(), &config, MESSAGE_SIZE, &Arc::new(Metrics::new()), log);
    let (addr, mut inbox, _trigger) = serve(&to).await;
    let (traffic, message) = (from.traffic.clone(), make(&from, 2));
    let broken = tokio::spawn(async move { traffic.send(SENDER, &addr.to_string(), message).await });
    // Everything has come, and the thread is about to write the last of it.
    while to.kv.table_names().unwrap().is_empty() {
        tokio::task::yield_now().await;
    }
    broken.abort();
    let _cancelled = broken.await;
    assert!(from.traffic.send(SENDER, &addr.to_string(), make(&from, 2)).await, "the next one comes all the same");
    let received = inbox.recv().await.unwrap();
    until_receiving(&to, &config, 1).await;
    drop(open);
    until_receiving(&to, &config, 0).await;
    let wait = async {
        while to.kv.table_names().unwrap() != [received.tables.name()] {
            to.store.collect(100).unwrap();
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait).await.expect("the late thread leaves nothing");
    assert!(is_whole(&to, &received));
}

#[tokio::test]
async fn streams_that_make_no_sense_are_refused() {
    let config = RaftstoreConfig::default();
    let (from, to) = (end(&config), end(&config));
    let (addr, _inbox, _trigger) = serve(&to).await;
    let rejected = begin(addr, make(&from, 9)).await.await.unwrap().unwrap_err();
    assert_eq!(rejected.code(), Code::FailedPrecondition, "{rejected}");
    let empty = RaftMessage { message: Some(Message::default()), ..make(&from, 2) };
    let empty = begin(addr, empty).await.await.unwrap().unwrap_err();
    assert_eq!(empty.code(), Code::InvalidArgument, "{empty}");
    let mut client = connect(SENDER, &addr.to_string()).await.unwrap();
    let data = SnapshotChunk { message: None, data: Bytes::from_static(b"data") };
    let headless = client.snapshot(tokio_stream::once(data)).await.unwrap_err();
    assert_eq!(headless.code(), Code::InvalidArgument, "{headless}");
}

#[tokio::test]
async fn a_snapshot_of_another_cluster_is_refused_and_leaves_nothing() {
    let config = RaftstoreConfig::default();
    let (from, to) = (end(&config), end(&config));
    let (addr, mut inbox, _trigger) = serve(&to).await;
    let message = make(&from, 2);
    let foreign = Identity { cluster_id: 8, ..SENDER };
    assert!(!from.traffic.send(foreign, &addr.to_string(), message.clone()).await);
    assert!(inbox.try_recv().is_err());
    assert!(to.dir.list().unwrap().is_empty() && to.kv.table_names().unwrap().is_empty());
    assert!(from.traffic.send(SENDER, &addr.to_string(), message).await, "a member's is taken");
}

/// Hears how the sending of snapshots went.
#[derive(Clone)]
struct Reports(UnboundedSender<(u64, u64, bool)>);

impl Unreachable for Reports {
    fn report(&self, _store_id: u64) {}

    fn snapshot_sent(&self, region_id: u64, to_peer: u64, ok: bool) {
        self.0.send((region_id, to_peer, ok)).unwrap();
    }
}

#[derive(Clone)]
struct At(Option<SocketAddr>);

impl Addresses for At {
    async fn lookup(&self, _store_id: u64) -> Lookup {
        self.0.map_or_else(|| Lookup::Unknown("not registered".to_owned()), |addr| Lookup::At(addr.to_string()))
    }
}

#[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
#[tokio::test]
async fn raft_hears_once_how_it_went_whatever_ends_it() {
    let config = RaftstoreConfig::default();
    let (from, to) = (end(&config), end(&config));
    let (addr, _inbox, _trigger) = serve(&to).await;
    let (sender, mut reports) = unbounded_channel();
    let transport = |address| {
        let (metrics, log) = (Arc::new(Metrics::new()), Logger::root(slog::Discard, slog::o!()));
        let (runtime, traffic) = (tokio::runtime::Handle::current(), from.traffic.clone());
        RaftTransport::new(
            SENDER,
            At(address),
            Reports(sender.clone()),
            metrics,
            log,
            runtime,
            64,
            MESSAGE_SIZE,
            traffic,
        )
    };
    for (address, ok) in [(Some(addr), true), (None, false), (Some("127.0.0.1:1".parse().unwrap()), false)] {
        let mut transport = transport(address);
        transport.send(make(&from, 2));
        assert_eq!(reports.recv().await, Some((ID.region_id, 72, ok)));
    }
    // A listener that never answers; the transport is stopped meanwhile.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stopped = transport(Some(silent.local_addr().unwrap()));
    stopped.send(make(&from, 2));
    let _connected = silent.accept().await.unwrap();
    stopped.stop();
    assert_eq!(reports.recv().await, Some((ID.region_id, 72, false)));
    drop((stopped, sender));
    assert!(reports.try_recv().is_err(), "one report for each");
}

#[tokio::test]
async fn the_rate_is_kept() {
    let config = RaftstoreConfig { snapshot_rate: ByteSize::mib(6), ..Default::default() };
    let (from, to) = (end(&config), end(&config));
    let (addr, _inbox, _trigger) = serve(&to).await;
    let began = Instant::now();
    assert!(from.traffic.send(SENDER, &addr.to_string(), make(&from, 2)).await);
    assert!(began.elapsed() > Duration::from_millis(350), "three megabytes took {:?}", began.elapsed());
}
