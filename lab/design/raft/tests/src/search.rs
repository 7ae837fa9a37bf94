//! A breadth-first search of the orders of events in a group of three voters.
//!
//! Nodes cannot be cloned, so each run starts new ones and replays its events, while virtual time stands still. Case
//! `n` of a test is the `n`th run of the search. Shorter runs come first, so the first failure is a shortest one.
//!
//! A node's state and outputs, and here also its random numbers, follow from its own inputs. Two runs that give each
//! node the same actions in the same order therefore reach the same state, and the search skips the second.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::process::ExitCode;

use design_harness::sim_kit::rng::SeededRng;
use design_harness::{Checked, Graded, SUPERVISOR, Step, World};
use raft_interface::Start;
use raft_interface::eraftpb::{ConfChangeType, Message, MessageType};

use crate::cluster::{Cluster, Event, TICK};
use crate::machine::digest;
use crate::script::TIMEOUT;
use crate::{GROUP, catching, words};
use Action::*;

const RUNS_PER_ORIGIN: usize = 5_000;

/// After a run of up to this many events, every kind of request must succeed.
const SERVED_DEPTH: usize = 2;

/// An exchange ends after this many turns, even if its nodes have more to say.
const MOST_TURNS: usize = 100;

/// What happens to a node. Nodes are named by their places in `Run::ids`; `Run::perform` explains each action.
#[derive(Clone, Copy, PartialEq, Hash)]
pub enum Action {
    Receive(usize),
    Sync,
    Exchange(usize),
    Duplicate,
    Lose,
    Timer,
    Crash,
    Propose,
    Compact,
    Transfer(usize),
    Change(ConfChangeType, usize),
    Read,
    Tick,
    /// In a prefix: the node works with a peer until a message of this type is on its way to that peer.
    UntilSent(MessageType, usize),
    /// In a prefix: the node works with a peer until it leads and has applied its whole log.
    UntilApplied(usize),
}

type Move = (usize, Action);

/// A state from which the search starts.
pub struct Origin {
    pub milestone: u64,
    /// What leads to it from a group with a leader. A move that a design does not make possible is skipped.
    pub prefix: &'static [Move],
    /// Each of these can occur once in a run, at any point.
    pub actions: &'static [Move],
}

pub fn run(test: &Graded, start: Start, origins: &[Origin]) -> ExitCode {
    let paths = (0..origins.len()).map(|origin| (origin, Vec::new())).collect();
    let search =
        RefCell::new(Search { start, origins, paths, expanded: 0, seen: vec![BTreeSet::new(); origins.len()] });
    test.each_case(|world, case| {
        let (mut search, case, seed) = (search.borrow_mut(), case as usize, world.rng("search").next_u64());
        // To replay one case, the search has to find its path again.
        while case >= search.paths.len() && search.expanded < search.paths.len() {
            let next = search.expanded;
            // A failure on the way is that of another case.
            let _ = search.visit(&mut World::new(seed, 0, None), next);
        }
        world.reseed(seed);
        search.visit(world, case)
    })
}

struct Search<'a> {
    start: Start,
    origins: &'a [Origin],
    /// The origin and the moves of each run, shortest first.
    paths: Vec<(usize, Vec<Move>)>,
    /// How many runs have added their continuations to `paths`.
    expanded: usize,
    /// For each origin, the `Run::histories` that its paths lead to.
    seen: Vec<BTreeSet<[u64; 4]>>,
}

impl Search<'_> {
    fn visit(&mut self, world: &mut World<Event>, case: usize) -> Checked<bool> {
        let Some((origin, path)) = self.paths.get(case).cloned() else { return Ok(false) };
        let Origin { milestone, prefix, actions } = self.origins[origin];
        let mut story = vec!["the shortest failing run that the search found:".to_owned()];
        SUPERVISOR.get().inspect(|supervisor| supervisor.begin_run(true));
        let outcome = catching(|| {
            let mut run = Run::new(world, self.start, milestone, &mut story)?;
            prefix.iter().try_for_each(|&next| run.perform(next))?;
            if !run.is_prepared && path.is_empty() {
                println!("note: the nodes did not reach prepared state {origin}, so the search starts from another");
            }
            run.story.extend(path.first().map(|_| "from that prepared state, the search chose:".to_owned()));
            path.iter().try_for_each(|&next| run.perform(next))?;
            let moves = actions.iter().copied().filter(|next| !path.contains(next)).chain(run.pending_moves());
            let continuations = Vec::from_iter(moves.map(|next| (next, run.histories_after(next))));
            run.finish((path.len() <= SERVED_DEPTH).then_some(milestone)).map(|()| continuations)
        });
        if case == self.expanded {
            self.expanded += 1;
            for &(next, histories) in outcome.iter().flatten() {
                if self.seen[origin].len() < RUNS_PER_ORIGIN && self.seen[origin].insert(histories) {
                    self.paths.push((origin, [&path[..], &[next]].concat()));
                }
            }
        }
        outcome.map(|_| true).map_err(|broken| words::explain(broken, &story.join("\n")))
    }
}

struct Run<'a> {
    cluster: Cluster<'a>,
    /// The first leader, its followers, and the node that a conf change can add.
    ids: Vec<u64>,
    /// A digest of each node's inputs.
    histories: [u64; 4],
    last_received: [Option<Message>; 4],
    is_prepared: bool,
    story: &'a mut Vec<String>,
}

impl<'a> Run<'a> {
    fn new(world: &'a mut World<Event>, start: Start, milestone: u64, story: &'a mut Vec<String>) -> Checked<Self> {
        let mut cluster = Cluster::new(world, start, 3)?;
        let leader = cluster.await_leader(&[1, 2, 3])?;
        cluster.await_applied(&[1, 2, 3], cluster.node(leader).view.last)?;
        if milestone >= 6 {
            cluster.add_node(4)?;
        }
        cluster.run_for(TICK / 10)?;
        cluster.held = Some(Vec::new());
        story.push(format!("  node {leader} leads the voters [1, 2, 3], which have applied its log"));
        let ids = [vec![leader], cluster.voters_except(leader), vec![4]].concat();
        Ok(Self { cluster, ids, histories: [0, 1, 2, 3], last_received: Default::default(), is_prepared: true, story })
    }

    /// The messages on their way to a node, oldest first, with their positions among the held events.
    fn inbox(&self, node: usize) -> impl Iterator<Item = (usize, &Message)> {
        self.cluster.held.iter().flatten().enumerate().filter_map(move |(at, (_, event))| match event {
            Event::Deliver(message) if message.to == self.ids[node] => Some((at, &**message)),
            _ => None,
        })
    }

    fn oldest_sync(&self, node: usize) -> Option<usize> {
        self.cluster.held.iter().flatten().position(|held| matches!(held.1, Event::Synced(id) if id == self.ids[node]))
    }

    /// The node whose turn it is in an exchange between two, and the position of its event.
    fn next_turn(&self, one: usize, other: usize) -> Option<(usize, usize)> {
        [(one, other), (other, one)].into_iter().find_map(|(node, peer)| {
            let message = self.inbox(node).find(|(_, message)| message.from == self.ids[peer]);
            Some((node, self.oldest_sync(node).or(message.map(|(at, _)| at))?))
        })
    }

    fn pending_moves(&self) -> Vec<Move> {
        let pairs = [(0, 1), (0, 2), (1, 2)].into_iter().filter(|&(one, other)| self.next_turn(one, other).is_some());
        let mut moves = Vec::new();
        for node in 0..self.ids.len() {
            moves.extend((0..self.inbox(node).count()).map(|nth| (node, Receive(nth))));
            moves.extend(self.oldest_sync(node).map(|_| (node, Sync)));
        }
        moves.extend(pairs.map(|(one, other)| (one, Exchange(other))));
        moves
    }

    fn histories_after(&self, (node, action): Move) -> [u64; 4] {
        let mut histories = self.histories;
        let input = match action {
            Receive(nth) => {
                digest(self.inbox(node).nth(nth).map(|(_, message)| prost::Message::encode_to_vec(message)))
            }
            Exchange(other) => {
                histories[other] = digest((histories[other], histories[node]));
                histories[other]
            }
            // Which read indexes are correct depends on the other nodes.
            Read => digest((action, self.cluster.observer.nodes.values().map(|node| node.view.commit).max())),
            Duplicate if self.last_received[node].is_none() => return histories,
            UntilSent(..) | UntilApplied(_) => return histories,
            _ => digest(action),
        };
        histories[node] = digest((histories[node], input));
        histories
    }

    fn perform(&mut self, (node, action): Move) -> Checked {
        self.histories = self.histories_after((node, action));
        // Neither random numbers nor the contents of a request may depend on what other nodes did before.
        self.cluster.node_rng = SeededRng::stream(self.histories[node], "search");
        self.cluster.requests = self.histories[node] / 2;
        let (id, ids) = (self.ids[node], self.ids.clone());
        match action {
            Receive(nth) => {
                let Some((at, message)) = self.inbox(node).nth(nth) else { return Ok(()) };
                self.tell(id, &format!("receives from node {}: {}", message.from, words::message(message)));
                self.release(node, at)
            }
            Sync => {
                let Some(at) = self.oldest_sync(node) else { return Ok(()) };
                self.tell(id, "completes its oldest sync");
                self.release(node, at)
            }
            Exchange(other) => {
                self.tell(id, &format!("and node {} sync and exchange messages until none is left", ids[other]));
                let turn = |_| self.next_turn(node, other).map(|(node, at)| self.release(node, at));
                (0..MOST_TURNS).map_while(turn).collect()
            }
            Duplicate => {
                let Some(message) = self.last_received[node].clone() else { return Ok(()) };
                self.tell(id, "receives its last message again").take(Step::Event(Event::Deliver(Box::new(message))))
            }
            Lose => {
                let held = self.tell(id, "loses the messages on their way to it").held.get_or_insert_default();
                held.retain(|(_, event)| !matches!(event, Event::Deliver(message) if message.to == id));
                Ok(())
            }
            Timer => {
                let cluster = self.tell(id, "ticks until it acts");
                let before = cluster.counts.messages + cluster.counts.syncs;
                for _ in 0..TIMEOUT {
                    if cluster.counts.messages + cluster.counts.syncs == before {
                        cluster.call(id, |node, host| node.tick(host))?;
                    }
                }
                Ok(())
            }
            Tick => self.tell(id, "ticks").call(id, |node, host| node.tick(host)),
            UntilSent(kind, peer) => self.drive(node, peer, |run| {
                run.inbox(peer).any(|(_, message)| message.from == id && message.msg_type() == kind)
            }),
            UntilApplied(peer) => self.drive(node, peer, |run| {
                run.cluster.node(id).leads() && run.cluster.have_applied(&[id], run.cluster.node(id).view.last)
            }),
            Crash => {
                let cluster = self.tell(id, "crashes, loses its unsynced writes, and restarts");
                cluster.held.get_or_insert_default().retain(|held| !matches!(held.1, Event::Synced(own) if own == id));
                cluster.crash(id).and_then(|()| cluster.restart(id))
            }
            Propose => self.tell(id, "gets a proposal").propose(id).map(drop),
            Compact => self.tell(id, "compacts its log").compact(id),
            Read => self.tell(id, "gets a read").read(id).map(drop),
            Transfer(to) => self.tell(id, &format!("gets a transfer to node {}", ids[to])).transfer_leader(id, ids[to]),
            Change(kind, other) => {
                let cluster = self.tell(id, &format!("gets the conf change {kind:?} {}", ids[other]));
                cluster.propose_conf_change(id, kind, ids[other]).map(drop)
            }
        }
    }

    /// Gives two nodes each other's messages, else their syncs, else ticks, until `is_reached`. Designs differ in
    /// which of these they need. No rule promises the goal, so missing it is not a failure.
    fn drive(&mut self, node: usize, peer: usize, is_reached: impl Fn(&Self) -> bool) -> Checked {
        for _ in 0..MOST_TURNS {
            if is_reached(self) {
                return Ok(());
            }
            let receive = [(peer, node), (node, peer)].into_iter().find_map(|(to, from)| {
                Some((to, Receive(self.inbox(to).position(|(_, message)| message.from == self.ids[from])?)))
            });
            let sync = [node, peer].into_iter().find_map(|one| self.oldest_sync(one).map(|_| (one, Sync)));
            match receive.or(sync) {
                Some(next) => self.perform(next)?,
                None => [node, peer].into_iter().try_for_each(|one| self.perform((one, Tick)))?,
            }
        }
        self.is_prepared = false;
        Ok(())
    }

    /// Notes in the report and the trace what is about to happen.
    fn tell(&mut self, id: u64, what: &str) -> &mut Cluster<'a> {
        self.story.push(format!("  node {id} {what}"));
        self.cluster.world.begin("search", id, GROUP, vec![("what", what.to_owned().into())]);
        &mut self.cluster
    }

    fn release(&mut self, node: usize, at: usize) -> Checked {
        let (cause, event) = self.cluster.held.get_or_insert_default().remove(at);
        if let Event::Deliver(message) = &event {
            self.cluster.world.trace.record(cause, "deliver", message.to, GROUP, vec![("from", message.from.into())]);
            self.last_received[node] = Some((**message).clone());
        }
        self.cluster.take(Step::Event(event))
    }

    /// Lets time pass again, so that a damaged state shows. With a milestone, its requests must then succeed.
    fn finish(mut self, milestone: Option<u64>) -> Checked {
        self.story.push("then the remaining syncs and messages complete, and the group runs without faults".to_owned());
        for (_, event) in self.cluster.held.take().unwrap_or_default() {
            match event {
                Event::Deliver(message) => self.cluster.send(*message),
                sync => self.cluster.world.after(0, sync),
            }
        }
        self.cluster.requests = 0;
        self.cluster.run_for(TICK)?;
        milestone.map_or(Ok(()), |milestone| self.cluster.recover_and_serve(milestone))
    }
}
