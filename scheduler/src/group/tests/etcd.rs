//! The etcd API's commit path under faults, with many writes in flight.
//!
//! Whatever a client has seen must be in the final history, and a write that has failed for certain must not. Revisions
//! only grow, a revision in pieces is seen whole or not at all, and at most one client owns a leased key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::*;
use rand::RngExt;
use storage::{Engine, MemEngine, WriteBatch};

use super::faults::{disturb, heal};
use super::world::{World, seed_count};
use crate::ext::etcd::{Etcd, Log, News, Receipt, SerializableReader, Watch};
use crate::group::{Member, Position, not_leading};
use crate::state::records::{FORMAT, put_u64};
use crate::state::{Error, Result};

/// The keys that are always written together.
const TWINS: usize = 4;
/// Seconds.
const TTL: i64 = 3;
/// What an owner counts on, in milliseconds: clocks of schedulers may be a little fast.
const COUNTED_ON_MS: u64 = TTL as u64 * 950;
/// The longest that a write may wait for its outcome.
const WRITE_BOUND_MS: u64 = 40_000;

/// What the shell gives the state.
struct SessionLog<'a> {
    world: &'a mut World,
    node: u64,
    session: u64,
    /// Whether the member drops the next proposal, as Raft does when too much is uncommitted.
    drops: bool,
}

impl SessionLog<'_> {
    fn end_session(&mut self) -> storage::Error {
        if self.world.member(self.node).unwrap().current_session() == Some(self.session) {
            self.world.drive(self.node, Member::end_session);
        }
        not_leading()
    }
}

impl Log for SessionLog<'_> {
    fn propose(&mut self, changes: WriteBatch) -> storage::Result<Position> {
        if std::mem::take(&mut self.drops) {
            return Err(self.end_session());
        }
        let session = self.session;
        self.world.drive(self.node, |member| member.propose(session, changes)).unwrap().map_err(|_| self.end_session())
    }

    fn is_committed(&mut self, entry: Position) -> bool {
        self.world.member(self.node).unwrap().is_committed(entry)
    }

    fn outcome(&mut self, entry: Position) -> Option<storage::Result<()>> {
        let is_applied = self.world.member(self.node).unwrap().outcome(entry)?;
        Some(if is_applied { Ok(()) } else { Err(self.end_session()) })
    }
}

/// A request whose response waits for a commit.
struct Pending {
    receipt: Receipt,
    sent_ms: u64,
    /// What it writes, if it is applied.
    value: Bytes,
    /// The lease with which it tries to become the owner.
    lease: Option<i64>,
    response: Result<TxnResponse>,
}

/// What a process has in memory.
struct Leading {
    start: u64,
    session: u64,
    etcd: Etcd<MemEngine>,
    pending: VecDeque<Pending>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    writes: u64,
    /// Writes that were acknowledged together with an earlier one.
    shared: u64,
    elections: u64,
    undetermined: u64,
    rejected: u64,
}

struct Clients {
    world: World,
    piece_bytes: usize,
    loaded: BTreeMap<u64, Leading>,
    /// The newest revision that any client has seen.
    revision: i64,
    /// The newest compaction that any client has seen.
    compacted: i64,
    /// Each version that a client has seen, with a revision in which it was current.
    seen: Vec<(KeyValue, i64)>,
    /// The values of writes that were not applied, according to their errors.
    rejected: BTreeSet<Bytes>,
    /// What one watch of all keys has received, by key and revision.
    history: BTreeMap<(Bytes, i64), KeyValue>,
    watch: Watch,
    watched_to: i64,
    /// The lease of the key `owner`.
    owner: Option<i64>,
    /// Its client relies on having it until then.
    owned_until_ms: u64,
    /// By member and start.
    readers: BTreeMap<(u64, u64), SerializableReader>,
    next: i64,
    counts: Counts,
}

fn operation(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn put(key: &str, value: &Bytes, lease: i64) -> RequestOp {
    let (key, value) = (key.to_owned().into(), value.clone());
    operation(Request::RequestPut(PutRequest { key, value, lease, ..Default::default() }))
}

fn all_keys() -> RangeRequest {
    RangeRequest { key: "a".into(), range_end: "z".into(), ..Default::default() }
}

fn watch_from(start_revision: i64) -> Watch {
    let RangeRequest { key, range_end, .. } = all_keys();
    Watch::new(&WatchCreateRequest { key, range_end, start_revision, ..Default::default() }, 0)
}

impl Clients {
    fn new(world: World, piece_bytes: usize) -> Self {
        Self {
            world,
            piece_bytes,
            loaded: BTreeMap::new(),
            revision: 0,
            compacted: 1,
            seen: Vec::new(),
            rejected: BTreeSet::new(),
            history: BTreeMap::new(),
            watch: watch_from(1),
            watched_to: 0,
            owner: None,
            owned_until_ms: 0,
            readers: BTreeMap::new(),
            next: 1,
            counts: Counts::default(),
        }
    }

    /// The state of a scheduler that serves requests. The caller puts it back.
    fn load(&mut self, node: u64) -> Option<Leading> {
        let session = self.world.session(node).filter(|_| !self.world.is_stalled(node))?;
        let (start, engine) = (self.world.nodes[&node].start, self.world.nodes[&node].engine.clone());
        let current = self.loaded.remove(&node).filter(|state| (state.start, state.session) == (start, session));
        Some(current.unwrap_or_else(|| {
            let etcd = Etcd::open(engine, self.world.local_ms(node)).unwrap();
            let etcd = etcd.with_piece_bytes(self.piece_bytes).with_group_commit();
            Leading { start, session, etcd, pending: VecDeque::new() }
        }))
    }

    /// Sends one request to a scheduler.
    fn ask(&mut self, node: u64) {
        let Some(mut state) = self.load(node).filter(|state| !state.etcd.is_congested()) else { return };
        self.next += 1;
        let (value, local_ms) = (Bytes::from(self.next.to_string()), self.world.local_ms(node));
        state
            .etcd
            .catch_up(&mut SessionLog { world: &mut self.world, node, session: state.session, drops: false }, local_ms);
        let txn = |success| TxnRequest { success, ..Default::default() };
        match self.world.rng.random_range(0..12) {
            _ if state.pending.len() > 30 => self.read(&state.etcd),
            key @ 0..3 => {
                let request =
                    txn(vec![put(&format!("k/{key}"), &value, 0), operation(Request::RequestRange(all_keys()))]);
                self.submit(&mut state, value, None, |etcd| etcd.txn(&request));
            }
            3 => {
                let request = txn((0..TWINS).map(|twin| put(&format!("twin/{twin}"), &value, 0)).collect());
                self.submit(&mut state, value, None, |etcd| etcd.txn(&request));
            }
            4 | 5 => self.read(&state.etcd),
            6 => self.follow(&mut state.etcd),
            7 => {
                let overdue = state.etcd.overdue(local_ms);
                drop(state.etcd.submit(|etcd| overdue.into_iter().try_for_each(|id| etcd.expire(id, local_ms))));
            }
            8 => {
                let request = CompactionRequest { revision: self.watched_to, physical: false };
                drop(state.etcd.submit(|etcd| etcd.compact(&request)));
            }
            9 => self.read_followers(),
            10 => self.renew(&mut state.etcd, local_ms),
            _ => self.campaign(&mut state, value, local_ms),
        }
        self.loaded.insert(node, state);
    }

    fn submit(
        &mut self,
        state: &mut Leading,
        value: Bytes,
        lease: Option<i64>,
        call: impl FnOnce(&mut Etcd<MemEngine>) -> Result<TxnResponse>,
    ) {
        let (response, receipt) = state.etcd.submit(call);
        let revision = response.as_ref().map_or(i64::MAX, |response| response.header.unwrap().revision);
        assert!(revision >= self.revision, "a write at revision {revision} after {}", self.revision);
        state.pending.push_back(Pending { receipt, sent_ms: self.world.now_ms, value, lease, response });
    }

    /// What the shell's task does, for each process that runs.
    fn advance(&mut self) {
        for (node, mut state) in std::mem::take(&mut self.loaded) {
            if self.world.nodes[&node].start != state.start {
                continue;
            }
            if !self.world.is_stalled(node) {
                let (local_ms, drops) = (self.world.local_ms(node), self.world.rng.random_range(0..300) == 0);
                let mut log = SessionLog { world: &mut self.world, node, session: state.session, drops };
                state.etcd.advance(&mut log, local_ms);
                let before = self.counts.writes;
                while let Some(outcome) = state.pending.front().and_then(|first| state.etcd.outcome(first.receipt)) {
                    self.respond(state.pending.pop_front().unwrap(), outcome);
                }
                self.counts.shared += (self.counts.writes - before).saturating_sub(1);
            }
            let is_overdue = |first: &Pending| self.world.now_ms > first.sent_ms + WRITE_BOUND_MS;
            assert!(!state.pending.front().is_some_and(is_overdue), "S-BOUND: a write has no outcome");
            self.loaded.insert(node, state);
        }
    }

    fn respond(&mut self, pending: Pending, outcome: storage::Result<()>) {
        match outcome {
            Ok(()) => {}
            Err(storage::Error::Region(cause)) if cause.undetermined_result.is_some() => {
                return self.counts.undetermined += 1;
            }
            Err(_) => {
                self.rejected.insert(pending.value);
                return self.counts.rejected += 1;
            }
        }
        let response = pending.response.unwrap();
        let revision = response.header.unwrap().revision;
        (self.revision, self.counts.writes) = (self.revision.max(revision), self.counts.writes + 1);
        for read in response.responses {
            if let Some(Response::ResponseRange(range)) = read.response {
                self.see(range);
            }
        }
        if pending.lease.is_some() && response.succeeded {
            assert!(self.world.now_ms >= self.owned_until_ms, "two owners at {} ms", self.world.now_ms);
            // The lease counts from when it was asked for.
            (self.owner, self.owned_until_ms) = (pending.lease, pending.sent_ms + COUNTED_ON_MS);
            self.counts.elections += 1;
        }
    }

    fn see(&mut self, RangeResponse { header, kvs, .. }: RangeResponse) {
        let twins = Vec::from_iter(kvs.iter().filter(|kv| kv.key.starts_with(b"twin/")));
        let is_whole = twins.iter().all(|kv| kv.mod_revision == twins[0].mod_revision);
        assert!(is_whole && [0, TWINS].contains(&twins.len()), "a part of a revision is visible: {twins:?}");
        self.seen.extend(kvs.into_iter().map(|kv| (kv, header.unwrap().revision)));
    }

    fn read(&mut self, etcd: &Etcd<MemEngine>) {
        let found = etcd.range(&all_keys()).unwrap();
        let revision = found.header.unwrap().revision;
        assert!(revision >= self.revision, "a read at revision {revision} after {}", self.revision);
        let is_owned = found.kvs.iter().any(|kv| kv.key == "owner");
        assert!(is_owned || self.world.now_ms >= self.owned_until_ms, "a lease has ended early");
        self.revision = revision;
        self.see(found);
        if matches!(etcd.range(&RangeRequest { revision: self.compacted, ..all_keys() }), Err(Error::Etcd(_))) {
            let News::Compacted(compacted) = etcd.news(&mut watch_from(1)) else { panic!("a read was refused") };
            assert!(compacted > self.compacted, "revision {} was compacted, and is not", self.compacted);
            self.compacted = compacted;
        }
        let is_readable =
            self.compacted > 1 && etcd.range(&RangeRequest { revision: self.compacted - 1, ..all_keys() }).is_ok();
        assert!(!is_readable, "the compaction to revision {} was visible, and is lost", self.compacted);
    }

    fn read_followers(&mut self) {
        let nodes = self.world.nodes.iter().map(|(id, node)| ((*id, node.start), node.engine.snapshot()));
        for (process, snapshot) in Vec::from_iter(nodes) {
            let reader = self.readers.entry(process).or_default();
            reader.catch_up(&snapshot).unwrap();
            let found = reader.range(&all_keys(), usize::MAX).unwrap();
            self.revision = self.revision.max(found.header.unwrap().revision);
            self.see(found);
        }
    }

    fn follow(&mut self, etcd: &mut Etcd<MemEngine>) {
        let News::Events(events) = etcd.news(&mut self.watch) else { panic!("only what it has read is compacted") };
        for kv in events.into_iter().filter_map(|event| event.kv) {
            assert!(kv.mod_revision >= self.watched_to, "revision {} after {}", kv.mod_revision, self.watched_to);
            self.watched_to = kv.mod_revision;
            let earlier = self.history.insert((kv.key.clone(), kv.mod_revision), kv);
            assert_eq!(earlier, None, "an event comes twice");
        }
        self.revision = self.revision.max(self.watched_to);
        etcd.forget_compacted(self.watched_to);
    }

    /// The owner renews its lease, or dies.
    fn renew(&mut self, etcd: &mut Etcd<MemEngine>, local_ms: u64) {
        let is_alive = self.world.rng.random_range(0..20) > 0;
        self.owner = self.owner.filter(|lease| is_alive && etcd.keep_alive(*lease, local_ms).ttl == TTL);
        if self.owner.is_some() {
            self.owned_until_ms = self.world.now_ms + COUNTED_ON_MS;
        }
    }

    /// A client tries to become the owner. If it fails, it learns who is.
    fn campaign(&mut self, state: &mut Leading, value: Bytes, local_ms: u64) {
        let (id, target_union) = (self.next, Some(TargetUnion::CreateRevision(0)));
        let is_free =
            Compare { target: CompareTarget::Create as i32, key: "owner".into(), target_union, ..Default::default() };
        let (success, failure) = (vec![put("owner", &value, id)], vec![operation(Request::RequestRange(all_keys()))]);
        drop(state.etcd.submit(|etcd| etcd.grant(&LeaseGrantRequest { id, ttl: TTL }, local_ms).unwrap()));
        self.submit(state, value, Some(id), |etcd| etcd.txn(&TxnRequest { compare: vec![is_free], success, failure }));
    }

    fn check_history(&self) {
        for (kv, revision) in &self.seen {
            let versions = self.history.range((kv.key.clone(), 0)..=(kv.key.clone(), *revision));
            assert_eq!(versions.map(|(_, kv)| kv).next_back(), Some(kv), "it was seen at revision {revision}");
        }
        let applied = self.history.values().find(|kv| self.rejected.contains(&kv.value));
        assert_eq!(applied, None, "its client was told that it had failed");
    }
}

fn run(seed: u64, duration_ms: u64) -> Counts {
    let size = [1, 3, 3, 5][seed as usize % 4];
    let mut world = World::with_members(seed, size);
    world.run_until("leader", 5_000, |world| world.answering().is_some());
    let ((node, session), mut format) = (world.answering().unwrap(), WriteBatch::new());
    put_u64(&mut format, FORMAT, proto::format::CURRENT.into());
    world.drive(node, |member| member.propose(session, format)).unwrap().unwrap();
    world.nodes.values_mut().for_each(|node| node.sync_ms = 0..=[0, 10][seed as usize % 2]);
    // A version in each piece, two or three, and no pieces.
    let mut clients = Clients::new(world, [1, 700, 1 << 20][seed as usize % 3]);
    let end = clients.world.now_ms + duration_ms;
    while clients.world.now_ms < end {
        let pause = clients.world.rng.random_range(0..10);
        clients.world.run_for(pause);
        if clients.world.rng.random_range(0..100) == 0 {
            disturb(&mut clients.world);
        }
        let node = clients.world.rng.random_range(1..=size);
        (0..clients.world.rng.random_range(0..4)).for_each(|_| clients.ask(node));
        clients.advance();
    }
    heal(&mut clients.world);
    while clients.loaded.values().any(|state| !state.pending.is_empty()) {
        clients.world.step();
        clients.advance();
    }
    clients.world.run_for(5_000);
    clients.world.run_until("leader after all is healed", 10_000, |world| world.answering().is_some());
    let (node, _) = clients.world.answering().unwrap();
    let mut etcd = Etcd::open(clients.world.nodes[&node].engine.clone(), 0).unwrap();
    clients.read(&etcd);
    while !clients.watch.is_up_to(etcd.revision()) {
        clients.follow(&mut etcd);
    }
    clients.check_history();
    clients.counts
}

fn search(seeds: Range<u64>, duration_ms: u64) {
    let run = |seed| std::panic::catch_unwind(|| run(seed, duration_ms)).unwrap_or_else(|_| panic!("seed {seed}"));
    let counts = Vec::from_iter(seeds.map(run));
    let is_reached =
        |count: fn(&Counts) -> u64, least| counts.iter().map(count).sum::<u64>() > least * counts.len() as u64;
    let has_served =
        is_reached(|it| it.writes, 100) && is_reached(|it| it.shared, 10) && is_reached(|it| it.elections, 1);
    assert!(has_served && is_reached(|it| it.undetermined, 1) && is_reached(|it| it.rejected, 1), "{counts:?}");
}

#[test]
#[ignore = "slow: make test-all PARTS=placement"]
fn writes_leases_and_watches_survive_the_schedulers() {
    search(0..seed_count(48), 40_000);
}
