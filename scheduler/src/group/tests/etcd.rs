//! The small etcd on several schedulers under faults: no acknowledged write is lost, revisions only grow, followers miss nothing, and of two clients
//! that want to own something at most one does. A revision that is written in pieces is seen whole, or not at all.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest,
    WatchCreateRequest,
};
use rand::RngExt;
use storage::{Durability, Engine, MemEngine, WriteBatch};

use super::faults::{disturb, heal};
use super::world::{Door, World};
use crate::ext::etcd::{Etcd, News, SerializableReader, Watch};
use crate::group::{Proposer, Replicated};
use crate::state::Result;
use crate::state::records::{ETCD_OPEN_REVISION, FORMAT, Records};

const OWNERS: usize = 3;
/// The keys that are always written together, each in a piece of its own.
const TWINS: usize = 4;
/// Seconds.
const TTL: i64 = 3;
/// What an owner counts on, in milliseconds: clocks of schedulers may be a little fast.
const COUNTED_ON_MS: u64 = TTL as u64 * 950;

type State = Etcd<Replicated<MemEngine>>;

/// Lets faults begin between the pieces of a revision.
struct BetweenPieces(Door);

impl Proposer for BetweenPieces {
    fn commit(&self, session: u64, changes: WriteBatch, durability: Durability) -> storage::Result<()> {
        let is_piece = changes.ops().iter().any(|op| op.key() == ETCD_OPEN_REVISION);
        if is_piece && self.0.world.lock().unwrap().rng.random_range(0..40) == 0 {
            disturb(&mut self.0.world.lock().unwrap());
        }
        self.0.commit(session, changes, durability)
    }
}

struct Clients {
    world: Arc<Mutex<World>>,
    /// What each process has in memory: its start and its session, and the state.
    loaded: BTreeMap<u64, ((u64, u64), State)>,
    revision: i64,
    /// What a key may hold: the last value that was acknowledged, and those written since of which nobody knows.
    values: BTreeMap<Bytes, Vec<Option<Bytes>>>,
    /// Acknowledged writes by revision, and those that the follower was told.
    written: BTreeMap<i64, Bytes>,
    told: BTreeMap<i64, Bytes>,
    watch: Watch,
    /// Who has the key `owner`, and his lease.
    owner: Option<(usize, i64)>,
    /// Somebody relies on having it until then.
    owned_until_ms: u64,
    elections: u64,
    /// Writes of the twins that have failed.
    interrupted: u64,
    /// By member and start.
    readers: BTreeMap<(u64, u64), SerializableReader>,
    next: i64,
}

impl Clients {
    fn new(world: Arc<Mutex<World>>) -> Self {
        let all =
            WatchCreateRequest { key: "k".into(), range_end: "l".into(), start_revision: 1, ..Default::default() };
        Self {
            world,
            loaded: BTreeMap::new(),
            revision: 0,
            values: BTreeMap::new(),
            written: BTreeMap::new(),
            told: BTreeMap::new(),
            watch: Watch::new(&all, 0),
            owner: None,
            owned_until_ms: 0,
            elections: 0,
            interrupted: 0,
            readers: Default::default(),
            next: 1,
        }
    }

    /// Asks one scheduler for something, if it answers clients.
    fn ask(&mut self, node: u64) {
        let (session, start, wish) = {
            let mut world = self.world.lock().unwrap();
            if world.is_stalled(node) {
                return;
            }
            let Some(session) = world.session(node) else { return };
            (session, world.nodes[&node].start, world.rng.random_range(0..11))
        };
        let current = self.loaded.remove(&node).filter(|(of, _)| *of == (start, session));
        let mut etcd = match current {
            Some((_, etcd)) => etcd,
            None => {
                let door = Door { world: self.world.clone(), node, start };
                let engine = self.world.lock().unwrap().nodes[&node].engine.clone();
                let engine = Replicated::new(engine, session, Arc::new(BetweenPieces(door)));
                if Records::new(engine.clone()).commit_u64(FORMAT, proto::format::CURRENT.into()).is_err() {
                    return;
                }
                Etcd::open(engine, self.world.lock().unwrap().local_ms(node)).unwrap().with_piece_bytes(1)
            }
        };
        // Whoever gets an error knows nothing, and the state is loaded anew as soon as there is another session.
        drop(self.carry_out(&mut etcd, wish, node));
        self.loaded.insert(node, ((start, session), etcd));
    }

    fn carry_out(&mut self, etcd: &mut State, wish: usize, node: u64) -> Result<()> {
        let (now_ms, local_ms) = {
            let world = self.world.lock().unwrap();
            (world.now_ms, world.local_ms(node))
        };
        match wish {
            0..3 => self.write(etcd, wish),
            3 => self.read(etcd),
            4 => {
                self.follow(etcd);
                Ok(())
            }
            5 => etcd.overdue(local_ms).into_iter().try_for_each(|lease| etcd.expire(lease, local_ms)),
            10 => self.write_twins(etcd),
            _ => self.own(etcd, wish % OWNERS, (now_ms, local_ms)),
        }
    }

    fn answered(&mut self, header: Option<ResponseHeader>) -> i64 {
        let revision = header.unwrap().revision;
        assert!(revision >= self.revision, "revision {revision} after {}", self.revision);
        self.revision = revision;
        revision
    }

    fn write(&mut self, etcd: &mut State, key: usize) -> Result<()> {
        self.next += 1;
        let (key, value) = (Bytes::from(format!("k/{key}")), Bytes::from(self.next.to_string()));
        let candidates = self.values.entry(key.clone()).or_insert_with(|| vec![None]);
        candidates.push(Some(value.clone()));
        let answer = etcd.put(&PutRequest { key, value: value.clone(), ..Default::default() })?;
        *candidates = vec![Some(value.clone())];
        let before = self.revision;
        let revision = self.answered(answer.header);
        assert!(revision > before, "a write at revision {revision} after {before}");
        self.written.insert(revision, value);
        Ok(())
    }

    fn write_twins(&mut self, etcd: &mut State) -> Result<()> {
        self.next += 1;
        let value = Bytes::from(self.next.to_string());
        let put = |twin| PutRequest { key: format!("twin/{twin}").into(), value: value.clone(), ..Default::default() };
        let success = (0..TWINS).map(|twin| RequestOp { request: Some(Request::RequestPut(put(twin))) }).collect();
        let written = etcd.txn(&TxnRequest { success, ..Default::default() });
        self.interrupted += u64::from(written.is_err());
        // Followers are often in the middle of the revision.
        for (id, node) in &self.world.lock().unwrap().nodes {
            let reader = self.readers.entry((*id, node.start)).or_default();
            reader.catch_up(&node.engine.snapshot()).unwrap();
            check_twins(reader.range(&twins(), usize::MAX).unwrap());
        }
        self.answered(written?.header);
        Ok(())
    }

    fn read(&mut self, etcd: &State) -> Result<()> {
        check_twins(etcd.range(&twins())?);
        for (key, candidates) in &mut self.values {
            let answer = etcd.range(&RangeRequest { key: key.clone(), ..Default::default() })?;
            let value = answer.kvs.first().map(|kv| kv.value.clone());
            assert!(candidates.contains(&value), "{key:?} is {value:?}, and not one of {candidates:?}");
            *candidates = vec![value];
        }
        Ok(())
    }

    fn follow(&mut self, etcd: &State) {
        let News::Events(events) = etcd.news(&mut self.watch) else { panic!("nothing was compacted") };
        for kv in events.into_iter().filter_map(|event| event.kv) {
            let last = self.told.last_key_value().map_or(0, |(revision, _)| *revision);
            assert!(kv.mod_revision > last, "the follower is told revision {} after {last}", kv.mod_revision);
            self.told.insert(kv.mod_revision, kv.value);
        }
    }

    /// The owner renews his lease; anybody else tries to become the owner.
    fn own(&mut self, etcd: &mut State, who: usize, (now_ms, local_ms): (u64, u64)) -> Result<()> {
        let key = Bytes::from("owner");
        let is_free = etcd.range(&RangeRequest { key: key.clone(), ..Default::default() })?.kvs.is_empty();
        assert!(!is_free || now_ms >= self.owned_until_ms, "at {now_ms} ms a lease has ended early");
        if let Some((_, lease)) = self.owner.filter(|(owner, _)| *owner == who) {
            // Now and then he dies, and nobody renews it any more.
            let is_alive = self.world.lock().unwrap().rng.random_range(0..20) > 0;
            if is_alive && etcd.keep_alive(lease, local_ms).ttl == TTL {
                self.owned_until_ms = now_ms + COUNTED_ON_MS;
                return Ok(());
            }
            self.owner = None;
        }
        self.next += 1;
        let lease = self.next;
        etcd.grant(&LeaseGrantRequest { id: lease, ttl: TTL }, local_ms)?;
        let target_union = Some(TargetUnion::CreateRevision(0));
        let is_new =
            Compare { target: CompareTarget::Create as i32, key: key.clone(), target_union, ..Default::default() };
        let put = Request::RequestPut(PutRequest { key, lease, ..Default::default() });
        let success = vec![RequestOp { request: Some(put) }];
        let answer = etcd.txn(&TxnRequest { compare: vec![is_new], success, ..Default::default() })?;
        self.answered(answer.header);
        if answer.succeeded {
            let elected_ms = self.world.lock().unwrap().now_ms;
            assert!(elected_ms >= self.owned_until_ms, "two owners at {elected_ms} ms, one of them is {who}");
            // The lease counts from when it was asked for.
            (self.owner, self.owned_until_ms) = (Some((who, lease)), now_ms + COUNTED_ON_MS);
            self.elections += 1;
        }
        Ok(())
    }
}

fn twins() -> RangeRequest {
    RangeRequest { key: "twin/".into(), range_end: "twin0".into(), ..Default::default() }
}

fn check_twins(RangeResponse { kvs, .. }: RangeResponse) {
    let are_equal = kvs.iter().all(|kv| (&kv.value, kv.mod_revision) == (&kvs[0].value, kvs[0].mod_revision));
    assert!(are_equal && [0, TWINS].contains(&kvs.len()), "a part of a revision is visible: {kvs:?}");
}

fn run(seed: u64, size: u64) -> (usize, u64, u64) {
    let world = Arc::new(Mutex::new(World::with_members(seed, size)));
    let mut clients = Clients::new(world.clone());
    let end = world.lock().unwrap().now_ms + 60_000;
    let mut is_over = false;
    while !is_over {
        let node = {
            let mut world = world.lock().unwrap();
            let pause = world.rng.random_range(0..40);
            world.run_for(pause);
            if world.rng.random_range(0..60) == 0 {
                disturb(&mut world);
            }
            is_over = world.now_ms > end;
            let index = world.rng.random_range(0..size as usize);
            *world.nodes.keys().nth(index).unwrap()
        };
        clients.ask(node);
    }
    let (node, session) = {
        let mut world = world.lock().unwrap();
        heal(&mut world);
        world.run_until("scheduler that answers after all is healed", 10_000, |world| world.answering().is_some());
        world.answering().unwrap()
    };
    let start = world.lock().unwrap().nodes[&node].start;
    let etcd = Etcd::open(Door { world, node, start }.engine(session), 0).unwrap();
    clients.read(&etcd).unwrap();
    while !clients.watch.is_up_to(etcd.revision()) {
        clients.follow(&etcd);
    }
    for (revision, value) in &clients.written {
        assert_eq!(clients.told.get(revision), Some(value), "revision {revision} was not told");
    }
    (clients.written.len(), clients.elections, clients.interrupted)
}

#[test]
#[ignore = "slow: make test-all PARTS=placement"]
fn writes_leases_and_watches_survive_the_schedulers() {
    let (mut writes, mut elections, mut interrupted) = (0, 0, 0);
    for seed in 0..40 {
        let size = [1, 3, 3, 5][seed as usize % 4];
        let done =
            std::panic::catch_unwind(|| run(seed, size)).unwrap_or_else(|_| panic!("seed {seed}, {size} members"));
        (writes, elections, interrupted) = (writes + done.0, elections + done.1, interrupted + done.2);
    }
    assert!(interrupted > 50, "only {interrupted} writes in pieces were interrupted");
    assert!(
        writes > 5_000 && elections > 100,
        "only {writes} writes and {elections} elections: clients were hardly ever served"
    );
}
