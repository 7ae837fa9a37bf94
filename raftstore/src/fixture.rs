//! Test support: the shared state of store 1 without its stages, so that a unit test can drive one peer or one worker.
//!
//! The last digit of a peer id is its store, so peers 11 and 21 are successive peers on store 1.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use crossbeam_channel::Receiver;
use proto::{
    eraftpb::{self, ConfChangeType, Entry, MessageType},
    metapb::{self, Region, RegionEpoch},
    pdpb,
    raft_cmdpb::{AdminCmdType, AdminRequest, BatchSplitRequest, ChangePeerRequest, SplitRequest},
    raft_serverpb::RaftMessage,
};
use slog::{Discard, Logger, o};
use storage::{
    Cf, Cursor, Durability, Engine, MemEngine, Modify, Reader, WriteBatch, codec::encode_bytes,
    ext::in_memory_locks::InMemoryLocks,
};

use crate::{
    Config, Engines, Refusal, RegionCallback, Router, SchedulerLink, SplitIdsCallback, Write,
    batch::{Mail, ReadyMailbox},
    ext::{lease::Leases, liveness::LivingStores},
    message::PeerMessage,
    metrics::Metrics,
    peer::{Peer, PeerContext},
    records::put_first_state,
    snapshot::{MemDir, SnapshotStore},
    store::StoreMachine,
};

/// The id of the region under test.
pub const REGION: u64 = 10;

pub type EngineSnapshot = <MemEngine as Engine>::Snapshot;

pub struct Fixture {
    pub context: Arc<PeerContext<MemEngine>>,
    pub router: Router<MemEngine>,
    pub snapshots: SnapshotStore,
    pub kv: MemEngine,
    pub raft: MemEngine,
    ready: Receiver<ReadyMailbox<MemEngine>>,
}

impl Fixture {
    /// A store without regions.
    pub fn new() -> Self {
        let (kv, raft) = (MemEngine::new(), MemEngine::new());
        let (config, metrics) = (Arc::new(Config::default()), Arc::new(Metrics::default()));
        let (living, scheduler) = (Arc::new(LivingStores::default()), Arc::new(SilentScheduler));
        let machine = Box::new(StoreMachine::new(1, &config, living.clone(), scheduler.clone()));
        let leases = Arc::new(Leases::new(kv.clone(), metrics.clone()));
        let locks = InMemoryLocks::new(config.lock_memory);
        let (router, ready) = Router::new(machine, &config, metrics.clone(), leases.clone(), locks.clone());
        let context = Arc::new(PeerContext {
            store_id: 1,
            engines: Engines { kv: kv.clone(), raft: raft.clone() },
            config,
            metrics,
            meta: router.meta().clone(),
            subscribers: router.subscribers().clone(),
            scheduler,
            leases,
            locks,
            concurrency: router.concurrency().clone(),
            living,
            logger: Logger::root(Discard, o!()),
        });
        let snapshots = SnapshotStore::new(Arc::new(MemDir::new()), kv.clone());
        Fixture { context, router, snapshots, kv, raft, ready }
    }

    /// Writes a region's first records, adds it to the region map, and loads its peer.
    pub fn load(&self, region: &Region) -> Peer<MemEngine> {
        self.write_kv(|batch| put_first_state(batch, region));
        self.context.meta.lock().put(Arc::new(region.clone()));
        Peer::load(self.context.clone(), Arc::new(region.clone())).unwrap()
    }

    /// An uninitialised peer of [`REGION`].
    pub fn uninitialized(&self, peer_id: u64) -> Peer<MemEngine> {
        Peer::uninitialized(self.context.clone(), REGION, peer(peer_id)).unwrap()
    }

    /// Gives [`REGION`] a mailbox, which [`Fixture::delivered`] reads.
    pub fn open_mailbox(&self) {
        self.router.register(Box::new(self.uninitialized(11)));
    }

    /// Takes the messages that were delivered to the store's peers, without writes and reports.
    pub fn delivered(&self) -> Vec<PeerMessage<EngineSnapshot>> {
        let message = |mail| if let Mail::Message(message) = mail { Some(message) } else { None };
        self.mail().into_iter().filter_map(message).collect()
    }

    /// Takes the messages, the writes and the apply worker's reports.
    pub fn mail(&self) -> Vec<Mail<PeerMessage<EngineSnapshot>>> {
        let mut messages = Vec::new();
        for ready in self.ready.try_iter() {
            if let ReadyMailbox::Peer(mailbox) = ready {
                let taken = mailbox.take().unwrap();
                messages.extend(mailbox.drain_mail());
                assert!(!mailbox.release(taken.machine), "the mailbox was just drained");
            }
        }
        messages
    }

    /// Writes a batch durably to the KV engine.
    pub fn write_kv(&self, fill: impl FnOnce(&mut WriteBatch)) {
        write(&self.kv, fill);
    }

    /// Writes these keys to every data column family.
    pub fn put_keys(&self, keys: &[&'static str]) {
        for cf in Cf::DATA {
            self.write_kv(|batch| batch.extend(keys.iter().map(|key| put(cf, key))));
        }
    }

    /// The KV engine as a crash now would leave it.
    pub fn durable_kv(&self) -> MemEngine {
        self.kv.crash_image(0)
    }
}

struct SilentScheduler;

impl SchedulerLink for SilentScheduler {
    fn region_heartbeat(&self, _: pdpb::RegionHeartbeatRequest) {}
    fn store_heartbeat(&self, _: pdpb::StoreStats) {}
    fn ask_split(&self, _: Region, _: u32, _: SplitIdsCallback) {}
    fn ask_region(&self, _: &Region, _: RegionCallback) {}
    fn report_split(&self, _: Vec<Region>) {}
    fn has_admitted(&self) -> bool {
        true
    }
}

/// Records what callbacks receive, as lines such as `7: Ok` and `8: StaleCommand`.
#[derive(Clone, Default)]
pub struct Responses(Arc<Mutex<Vec<String>>>);

impl Responses {
    pub fn callback<T: 'static>(&self, label: u64) -> Box<dyn FnOnce(Result<T, Refusal>) + Send> {
        let lines = self.0.clone();
        Box::new(move |result| lines.lock().unwrap().push(format!("{label}: {}", outcome(&result))))
    }

    /// The lines since the last call, sorted.
    pub fn take(&self) -> Vec<String> {
        let mut lines = std::mem::take(&mut *self.0.lock().unwrap());
        lines.sort();
        lines
    }
}

/// `Ok`, or the name of the refusal's variant.
pub fn outcome<T>(result: &Result<T, Refusal>) -> String {
    match result {
        Ok(_) => "Ok".to_owned(),
        Err(refusal) => format!("{refusal:?}").chars().take_while(char::is_ascii_alphabetic).collect(),
    }
}

/// Writes a batch durably.
pub fn write(engine: &MemEngine, fill: impl FnOnce(&mut WriteBatch)) {
    let mut batch = WriteBatch::new();
    fill(&mut batch);
    engine.write(batch, Durability::Sync).unwrap();
}

/// The keys of a column family, separated by spaces.
pub fn keys_in(reader: &impl Reader, cf: Cf) -> String {
    let (mut cursor, mut keys) = (reader.cursor(cf, None, None).unwrap(), Vec::new());
    cursor.seek_to_first();
    while cursor.valid() {
        keys.push(cursor.key().escape_ascii().to_string());
        cursor.next();
    }
    cursor.status().unwrap();
    keys.join(" ")
}

pub fn peer(id: u64) -> metapb::Peer {
    metapb::Peer { id, store_id: id % 10, ..Default::default() }
}

pub fn epoch(conf_ver: u64, version: u64) -> Option<RegionEpoch> {
    Some(RegionEpoch { conf_ver, version })
}

/// [`REGION`] with the keys from `c` to `t`, these voters, and 5 in both counters of its epoch.
pub fn region(voters: &[u64]) -> Region {
    let peers = voters.iter().copied().map(peer).collect();
    let (start_key, end_key) = ("c".into(), "t".into());
    Region { id: REGION, start_key, end_key, region_epoch: epoch(5, 5), peers, ..Default::default() }
}

/// An entry without a command.
pub fn no_op(index: u64, term: u64) -> Entry {
    Entry { index, term, ..Default::default() }
}

pub fn put(cf: Cf, key: &'static str) -> Modify {
    Modify::Put { cf, key: key.into(), value: Bytes::from_static(b"value") }
}

pub fn raw_put(key: &'static str) -> Write {
    Write::Changes(vec![put(Cf::Raw, key)])
}

pub fn message(msg_type: MessageType, from: u64, to: u64, term: u64) -> eraftpb::Message {
    eraftpb::Message { msg_type: msg_type as i32, from, to, term, ..Default::default() }
}

/// A message of term 7 for [`REGION`], from a sender that has this `conf_ver`.
pub fn envelope(msg_type: MessageType, from: u64, to: u64, conf_ver: u64) -> RaftMessage {
    RaftMessage {
        region_id: REGION,
        from_peer: Some(peer(from)),
        to_peer: Some(peer(to)),
        region_epoch: epoch(conf_ver, 5),
        message: Some(message(msg_type, from, to, 7)),
        ..Default::default()
    }
}

pub fn conf_change(change_type: ConfChangeType, peer_id: u64) -> AdminRequest {
    let change_peer = Some(ChangePeerRequest { change_type: change_type as i32, peer: Some(peer(peer_id)) });
    AdminRequest { cmd_type: AdminCmdType::ChangePeer as i32, change_peer, ..Default::default() }
}

/// A split of a region with three peers. Each key comes with the id of a new region, whose peers get the next ids.
pub fn split(keys: &[(&str, u64)]) -> AdminRequest {
    let request = |(key, id): &(&str, u64)| SplitRequest {
        split_key: encode_bytes(key.as_bytes()).into(),
        new_region_id: *id,
        new_peer_ids: vec![id + 1, id + 2, id + 3],
        ..Default::default()
    };
    let requests = keys.iter().map(request).collect();
    let splits = Some(BatchSplitRequest { requests, right_derive: true, ..Default::default() });
    AdminRequest { cmd_type: AdminCmdType::BatchSplit as i32, splits, ..Default::default() }
}
