//! L-PARTITION: while a majority of a region's voters reach each other, the scheduler and the clients, the region serves raw and transactional
//! requests within 15 s.
//!
//! A trial cuts some links of one or two stores in a settled cluster, and never mends them. A client for each region and kind of request then
//! retries until it is served, twice in a row. The run ends when all have been.
//!
//! Owner: the driver.

use std::task::{Context as TaskContext, Poll, Waker};

use proto::kvrpcpb::Context;
use proto::metapb::Region;
use raftstore::membership::conf_state;

use super::request::{self, Oracle, Response, Target};
use super::{Cuts, Node, cut_link, describe_cuts};
use crate::clock::VirtualTime;
use crate::ext::ExtEvent;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::verdict::FailureKind;
use crate::view::PeerRole;

/// Microseconds within which a region must serve.
const BOUND: u64 = 15_000_000;
/// Microseconds between two steps of the clients.
const STEP: u64 = 20_000;
/// Microseconds for which a client waits for a response, and after an error.
const TIMEOUT: u64 = 500_000;
const BACKOFF: u64 = 200_000;
/// How often each client must be served. The first success may come before the cuts have had any effect.
const ROUNDS: u32 = 2;
/// Regions that are tested, at most.
const MAX_REGIONS: usize = 6;

/// See the module.
pub struct Trial {
    pub(super) cuts: Cuts,
    oracle: Oracle,
    clients: Vec<Client>,
}

struct Client {
    target: Target,
    rounds_left: u32,
    /// Since when it has been waiting for a region that must serve.
    since: VirtualTime,
    /// When it sends its next request, whether or not the last one has a response.
    next_attempt: VirtualTime,
    /// The store that it believes to lead.
    leader: Option<u64>,
    /// How often it has had to pick a replica.
    guesses: usize,
    /// The store that works on its request.
    pending: Option<(u64, Response)>,
    last_error: String,
}

impl Simulation {
    /// Begins a trial, if this run has one.
    pub(crate) fn begin_trial(&mut self) -> bool {
        if !self.ext.partitions.wants_trial || !self.timings.are_equal() {
            return false;
        }
        let cuts = self.draw_cuts();
        for cut in &cuts {
            if let (Node::Store(from), Node::Store(to)) = *cut {
                self.network.cut(from, to);
            }
        }
        self.current = 0;
        let how = format!("links are cut: {}", describe_cuts(&cuts));
        self.note("fault", 0, 0, vec![("what", "partial_partition".into()), ("how", how.into())]);
        let now = self.clock.now();
        let regions = self.scheduler.regions();
        let tested = regions.iter().step_by(regions.len().div_ceil(MAX_REGIONS).max(1));
        let clients = tested.flat_map(|region| {
            let leader = self.scheduler.leader(region.id).map(|leader| leader.store_id);
            Target::all_in(region).into_iter().map(move |target| Client {
                target,
                rounds_left: ROUNDS,
                since: now,
                next_attempt: now,
                leader,
                guesses: 0,
                pending: None,
                last_error: String::new(),
            })
        });
        self.ext.partitions.trial = Some(Trial { cuts, oracle: Oracle::default(), clients: clients.collect() });
        self.push_in(STEP, ExtEvent::Trial);
        true
    }

    /// Cuts some links of a store that leads, and sometimes another store's link to the scheduler.
    fn draw_cuts(&mut self) -> Cuts {
        let leaders = self.view.peers.values().filter(|peer| peer.role == PeerRole::Leader);
        let leaders: Vec<Node> = leaders.map(|peer| Node::Store(peer.key.store)).collect();
        let (rng, mut cuts) = (&mut self.ext.partitions.rng, Cuts::new());
        let Some(&victim) = rng.pick(&leaders) else { return cuts };
        let others: Vec<Node> = self.stores.keys().map(|id| Node::Store(*id)).filter(|node| *node != victim).collect();
        if rng.chance(600) {
            cut_link(&mut cuts, rng, victim, Node::Scheduler);
        }
        if rng.chance(300) {
            cut_link(&mut cuts, rng, victim, Node::Clients);
        }
        if cuts.is_empty() || rng.chance(300) {
            let some = others.iter().filter(|_| rng.chance(600)).copied().collect::<Vec<_>>();
            some.into_iter().for_each(|other| cut_link(&mut cuts, rng, victim, other));
        }
        if let Some(&second) = rng.pick(&others).filter(|_| rng.chance(200)) {
            cut_link(&mut cuts, rng, second, Node::Scheduler);
        }
        cuts
    }

    /// Advances every client of the trial.
    pub(crate) fn on_trial(&mut self) -> Result<(), Broken> {
        let Some(trial) = &mut self.ext.partitions.trial else { return Ok(()) };
        let (mut clients, oracle) = (std::mem::take(&mut trial.clients), trial.oracle.clone());
        for client in &mut clients {
            self.step_client(client, &oracle)?;
        }
        clients.retain(|client| client.rounds_left > 0);
        if clients.is_empty() {
            self.enter(RunPhase::Done);
        }
        if let Some(trial) = &mut self.ext.partitions.trial {
            trial.clients = clients;
        }
        self.push_in(STEP, ExtEvent::Trial);
        Ok(())
    }

    fn step_client(&mut self, client: &mut Client, oracle: &Oracle) -> Result<(), Broken> {
        let now = self.clock.now();
        if now >= client.next_attempt {
            // A split may leave the key without a region for a moment.
            let region = self.scheduler.find(&client.target.routing_key()).map(|(region, _)| region);
            if region.as_ref().is_some_and(|region| !self.has_connected_majority(region)) {
                client.rounds_left = 0;
                return Ok(());
            }
            if now > client.since + BOUND {
                return Err(self.unserved(client, region.as_ref()));
            }
            if let Some(region) = region {
                self.send_request(client, &region, oracle);
            }
        }
        let Some((store, response)) = &mut client.pending else { return Ok(()) };
        let (store, polled) = (*store, response.as_mut().poll(&mut TaskContext::from_waker(Waker::noop())));
        if let Poll::Ready(result) = polled {
            (client.pending, client.next_attempt) = (None, now + BACKOFF);
            match result {
                Ok(()) => {
                    (client.rounds_left, client.since, client.leader) = (client.rounds_left - 1, now, Some(store))
                }
                Err(error) => {
                    client.leader = self.next_store(client, store, &error);
                    client.last_error = format!("store {store}: {error}");
                }
            }
        }
        self.after_step(store, &[])
    }

    /// Where to retry after an error from `store`. Like real clients, it leaves a store that responds only after a region error, for the leader
    /// that the error or else the scheduler names.
    fn next_store(&self, client: &Client, store: u64, error: &storage::Error) -> Option<u64> {
        let storage::Error::Region(error) = error else { return Some(store) };
        let hint = error.not_leader.as_ref().and_then(|not_leader| not_leader.leader).map(|leader| leader.store_id);
        hint.or_else(|| self.scheduler.find(&client.target.routing_key())?.1)
    }

    /// Sends a request to the presumed leader, or to the next replica if the last attempt got no response.
    fn send_request(&mut self, client: &mut Client, region: &Region, oracle: &Oracle) {
        (client.pending, client.next_attempt) = (None, self.clock.now() + TIMEOUT);
        let leader = client.leader.take().and_then(|store| region.peers.iter().find(|peer| peer.store_id == store));
        client.guesses += usize::from(leader.is_none());
        let Some(&peer) = leader.or_else(|| region.peers.iter().cycle().nth(client.guesses)) else { return };
        let store = Node::Store(peer.store_id);
        self.note("trial call", peer.store_id, region.id, vec![("what", client.target.describe().into())]);
        let running = self.stores.get(&peer.store_id).and_then(|store| store.running.as_ref());
        // A connection needs both directions.
        let Some(running) = running.filter(|_| self.are_connected(Node::Clients, store)) else {
            client.last_error = format!("store {} is unreachable", peer.store_id);
            return;
        };
        let ctx =
            Context { region_id: region.id, region_epoch: region.region_epoch, peer: Some(peer), ..Default::default() };
        let (router, has_scheduler) = (running.parts.router.clone(), self.are_connected(store, Node::Scheduler));
        let response = request::send(client.target.clone(), ctx, router, oracle.clone(), has_scheduler);
        client.pending = Some((peer.store_id, response));
    }

    /// Whether some majority of the voters, in both halves of a joint configuration, reach each other, the scheduler and the clients.
    fn has_connected_majority(&self, region: &Region) -> bool {
        let members = conf_state(region);
        (0..1_u32 << region.peers.len()).any(|subset| {
            let chosen = || region.peers.iter().enumerate().filter(move |(at, _)| subset >> at & 1 == 1);
            let nodes = || chosen().map(|(_, peer)| Node::Store(peer.store_id));
            let reaches_all =
                |node| nodes().chain([Node::Scheduler, Node::Clients]).all(|other| self.are_connected(node, other));
            let is_majority = |voters: &[u64]| {
                voters.is_empty() || 2 * chosen().filter(|(_, peer)| voters.contains(&peer.id)).count() > voters.len()
            };
            is_majority(&members.voters) && is_majority(&members.voters_outgoing) && nodes().all(reaches_all)
        })
    }

    fn unserved(&self, client: &Client, region: Option<&Region>) -> Broken {
        let cuts = self.ext.partitions.trial.as_ref().map(|trial| &trial.cuts);
        let peers = region.into_iter().flat_map(|region| self.view.region(region.id));
        let roles: Vec<String> =
            peers.map(|peer| format!("{:?} on store {}", peer.role, peer.key.store).to_lowercase()).collect();
        let details = format!(
            "region {} has a connected majority, but did not serve {} from {} to {}\ncut links: {}\n\
             replicas: {}\nlast error: {}",
            region.map_or(0, |region| region.id),
            client.target.describe(),
            client.since,
            self.clock.now(),
            cuts.map(describe_cuts).unwrap_or_default(),
            roles.join(", "),
            client.last_error
        );
        Broken { kind: FailureKind::Stuck, id: "L-PARTITION", details }
    }
}
