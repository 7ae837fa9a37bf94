//! A cluster that does what the scenario says, answers at once, and writes down what it was asked. Its clock moves when the client waits.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use client_core::call::{Incoming, Outgoing};
use client_core::{Answer, Call, Cluster, Event, Located, Unreachable};
use kv_types::codec::encode_bound;
use proto::errorpb;
use proto::kvrpcpb::{BatchGetResponse, Context, GetResponse, KvPair, RawCasResponse, ScanResponse};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::response::Cmd as Response;

use crate::Result;

/// The scheduler among the stores.
const SCHEDULER: u64 = 0;

pub struct World(Mutex<State>);

#[derive(Default)]
struct State {
    /// In the order of their keys.
    regions: Vec<Located>,
    /// What those know who are behind.
    behind: BTreeMap<u64, Vec<Located>>,
    dead: BTreeSet<u64>,
    near: BTreeSet<u64>,
    reported_down: BTreeSet<u64>,
    down_peers: BTreeSet<u64>,
    events: BTreeMap<String, u32>,
    refusals: BTreeMap<u64, VecDeque<errorpb::Error>>,
    now: Duration,
    told: String,
}

fn peer(store_id: u64) -> Peer {
    Peer { id: 100 + store_id, store_id, ..Default::default() }
}

fn name(region_id: u64, epoch: Option<RegionEpoch>) -> String {
    format!("region {region_id}@{}", epoch.unwrap_or_default().version)
}

fn not_leader(leader: Option<Peer>) -> errorpb::Error {
    let message = leader.map_or("nobody leads".to_owned(), |leader| format!("store {} leads", leader.store_id));
    let not_leader = Some(errorpb::NotLeader { leader, ..Default::default() });
    errorpb::Error { message, not_leader, ..Default::default() }
}

fn refusal(why: &str) -> Result<errorpb::Error> {
    let mut error = errorpb::Error { message: why.replace('-', " "), ..Default::default() };
    match why {
        "busy" => error.server_is_busy = Some(Default::default()),
        "too-large" => error.raft_entry_too_large = Some(Default::default()),
        "not-ready" => error.data_is_not_ready = Some(Default::default()),
        "no-region" => error.region_not_found = Some(Default::default()),
        "other-store" => error.store_not_match = Some(Default::default()),
        "no-leader" => error = not_leader(None),
        store => error = not_leader(Some(peer(store.parse()?))),
    }
    Ok(error)
}

impl World {
    pub fn new() -> Self {
        let (peers, region_epoch) = ((1..=3).map(peer).collect(), Some(RegionEpoch { conf_ver: 1, version: 1 }));
        let whole = Region { id: 1, peers, region_epoch, ..Default::default() };
        Self(Mutex::new(State { regions: vec![(whole, Some(peer(1)))], ..Default::default() }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub fn take_events(&self) -> String {
        std::mem::take(&mut self.state().events).iter().map(|(event, count)| format!("{event}: {count}\n")).collect()
    }

    pub fn take_told(&self) -> String {
        std::mem::take(&mut self.state().told)
    }

    /// A command that is none of the client's.
    pub fn change(&self, command: &str, words: &[&str], times: usize) -> Result<()> {
        let mut state = self.state();
        match (command, words) {
            ("split", [key]) => state.split(key),
            ("transfer", [key, store]) => state.region_of(key).1 = Some(peer(store.parse()?)),
            ("move", [key, from, to]) => {
                let (from, to, (region, _)) = (peer(from.parse()?), peer(to.parse()?), state.region_of(key));
                region.peers.retain(|peer| *peer != from);
                region.peers.push(to);
                region.region_epoch.get_or_insert_default().conf_ver += 2;
            }
            ("store", [store, how]) => state.set(store.parse()?, how)?,
            ("peer", [store, "down"]) => _ = state.down_peers.insert(peer(store.parse()?).id),
            ("peer", [store, "up"]) => _ = state.down_peers.remove(&peer(store.parse()?).id),
            ("scheduler", [how]) => state.set(SCHEDULER, how)?,
            ("refuse", [store, why]) => {
                state.refusals.entry(store.parse()?).or_default().extend(vec![refusal(why)?; times]);
            }
            ("pass", [seconds]) => state.now += Duration::from_secs(seconds.parse()?),
            _ => return Err(format!("no such command: {command} {}", words.join(" ")).into()),
        }
        Ok(())
    }
}

impl State {
    fn tell(&mut self, line: String) {
        self.told += &(line + "\n");
        assert!(self.told.len() < 10_000, "the client runs in circles:\n{}", self.told);
    }

    fn region_of(&mut self, key: &str) -> &mut Located {
        let key = encode_bound(key.as_bytes());
        self.regions
            .iter_mut()
            .rfind(|(region, _)| region.start_key <= key)
            .expect("the first one begins with all keys")
    }

    fn split(&mut self, key: &str) {
        let (id, start_key) = (self.regions.len() as u64 + 1, encode_bound(key.as_bytes()));
        let (left, leader) = self.region_of(key);
        left.region_epoch.get_or_insert_default().version += 1;
        let right = (Region { id, start_key: start_key.clone(), ..left.clone() }, *leader);
        left.end_key = start_key;
        self.regions.push(right);
        self.regions.sort_by_key(|(region, _)| region.start_key.clone());
    }

    fn set(&mut self, who: u64, how: &str) -> Result<()> {
        match how {
            "up" => _ = (self.dead.remove(&who), self.behind.remove(&who), self.reported_down.remove(&who)),
            "down" => _ = (self.dead.insert(who), self.reported_down.insert(who)),
            "dead" => _ = self.dead.insert(who),
            "near" => _ = self.near.insert(who),
            "behind" => _ = self.behind.insert(who, self.regions.clone()),
            _ => return Err(format!("nobody can be {how}").into()),
        }
        Ok(())
    }

    fn known_to(&self, who: u64) -> &[Located] {
        self.behind.get(&who).unwrap_or(&self.regions)
    }

    /// What a store has against a request.
    fn check(&mut self, store: u64, context: &Context) -> Option<errorpb::Error> {
        if let Some(error) = self.refusals.get_mut(&store).and_then(VecDeque::pop_front) {
            return Some(error);
        }
        let own = || self.known_to(store).iter().filter(|(region, _)| region.peers.contains(&peer(store)));
        let Some((region, leader)) = own().find(|(region, _)| region.id == context.region_id) else {
            return refusal("no-region").ok();
        };
        if *leader != Some(peer(store)) && !context.replica_read && !context.stale_read {
            return Some(not_leader(*leader));
        }
        let version = |epoch: Option<RegionEpoch>| epoch.unwrap_or_default().version;
        (version(region.region_epoch) != version(context.region_epoch)).then(|| {
            let current_regions: Vec<Region> = own().map(|(region, _)| region.clone()).collect();
            let names: Vec<_> = current_regions.iter().map(|region| name(region.id, region.region_epoch)).collect();
            let epoch_not_match = Some(errorpb::EpochNotMatch { current_regions });
            errorpb::Error { message: format!("here are {}", names.join(", ")), epoch_not_match, ..Default::default() }
        })
    }
}

/// What a command asks for, and the answer to it.
fn answer(command: Outgoing, region_error: Option<errorpb::Error>) -> (String, Incoming) {
    let text = |key: &Bytes| key.escape_ascii().to_string();
    let pair = |key: Bytes| KvPair { key, ..Default::default() };
    let (what, response) = match command {
        Outgoing::Swap(swap) => {
            let answer = RawCasResponse { region_error, ..Default::default() };
            return (format!("swap {}", text(&swap.key)), Incoming::Swap(answer));
        }
        Outgoing::Batched(Request::Get(get)) => {
            (format!("get {}", text(&get.key)), Response::Get(GetResponse { region_error, ..Default::default() }))
        }
        Outgoing::Batched(Request::BatchGet(get)) => {
            let what = format!("get {}", get.keys.iter().map(text).collect::<Vec<_>>().join(" "));
            let pairs = get.keys.into_iter().map(pair).collect();
            (what, Response::BatchGet(BatchGetResponse { region_error, pairs, ..Default::default() }))
        }
        Outgoing::Batched(Request::Scan(scan)) => {
            let (first, last) = (&scan.start_key, &scan.end_key);
            let letters = (b'a'..=b'z').map(|letter| Bytes::from(vec![letter]));
            let pairs = match scan.reverse {
                false => letters.filter(|key| (first..last).contains(&key)).map(pair).collect(),
                true => letters.filter(|key| (last..first).contains(&key)).rev().map(pair).collect(),
            };
            let what = format!("scan {} from {} to {}", scan.limit, text(first), text(last));
            (what, Response::Scan(ScanResponse { region_error, pairs, ..Default::default() }))
        }
        other => panic!("contract of the test: no scenario sends {other:?}"),
    };
    (what, Incoming::Batched(response))
}

impl Cluster for World {
    fn cluster_id(&self) -> u64 {
        1
    }

    async fn regions(&self, start: Bytes, limit: u32) -> std::result::Result<Vec<Located>, Unreachable> {
        let mut state = self.state();
        if state.dead.contains(&SCHEDULER) {
            state.tell("scheduler: no answer".to_owned());
            return Err(Unreachable::unsent("no answer"));
        }
        let is_wanted = |(region, _): &&Located| region.end_key.is_empty() || region.end_key > start;
        let found: Vec<_> = state.known_to(SCHEDULER).iter().filter(is_wanted).take(limit as usize).cloned().collect();
        let names: Vec<_> = found.iter().map(|(region, _)| name(region.id, region.region_epoch)).collect();
        state.tell(format!("scheduler: {}", names.join(", ")));
        Ok(found)
    }

    async fn regions_and_down_peers(
        &self,
        start: Bytes,
        _: Bytes,
        limit: u32,
    ) -> std::result::Result<(Vec<Located>, Vec<u64>), Unreachable> {
        Ok((self.regions(start, limit).await?, self.state().down_peers.iter().copied().collect()))
    }

    async fn timestamp(&self) -> std::result::Result<u64, Unreachable> {
        Ok(1)
    }

    async fn send<C: Call>(&self, store: u64, mut call: C) -> std::result::Result<C::Answer, Unreachable> {
        let (mut state, context) = (self.state(), call.take_context());
        let (error, is_dead) = (state.check(store, &context), state.dead.contains(&store));
        let said = if is_dead { "no answer" } else { error.as_ref().map_or("ok", |error| &error.message) }.to_owned();
        let (what, incoming) = answer(call.into_outgoing(), error);
        let how = [(context.replica_read, ", as a replica"), (context.stale_read, ", stale")];
        let how: String = how.iter().filter(|(is_so, _)| *is_so).map(|(_, words)| *words).collect();
        state.tell(format!("store {store}: {what} in {}{how}: {said}", name(context.region_id, context.region_epoch)));
        match is_dead {
            true => Err(Unreachable { reason: said, is_unsent: false, is_final: false }),
            false => Ok(C::Answer::from_incoming(incoming).expect("a command has one kind of answer")),
        }
    }

    fn is_elsewhere(&self, store: u64) {
        self.state().tell(format!("forgets the address of store {store}"));
    }

    fn is_near(&self, store: u64) -> bool {
        self.state().near.contains(&store)
    }

    async fn down_stores(&self) -> Vec<u64> {
        self.state().reported_down.iter().copied().collect()
    }

    fn observe(&self, event: Event) {
        *self.state().events.entry(format!("{event:?}")).or_default() += 1;
    }

    fn now(&self) -> Duration {
        self.state().now
    }

    async fn sleep(&self, time: Duration) {
        let mut state = self.state();
        state.now += time;
        state.tell(format!("waits {} ms", time.as_millis()));
    }

    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.state().tell("in the background:".to_owned());
        pollster::block_on(work);
    }

    fn random(&self) -> u64 {
        0
    }
}
