//! A [`World`] with a clock, for the playground of projects 2AA and 2AB. Only its user injects faults.
//!
//! Invariants: it calls no exercise of a later project, and all messages take the same time, so they arrive in order.

use std::collections::VecDeque;

use proto::eraftpb::{ConfState, Message, MessageType};
use raft_core::Config;
use sim_kit::clock::VirtualTime;
use sim_kit::trace;

use crate::group::{Action, Trace, World};
use crate::invariants::Violation;

/// All nodes tick together, so only their random timeouts prevent a split vote.
const TICK_MS: u64 = 20;
const DELAY_MS: u64 = 12;
/// More messages in flight than this are a storm, which would freeze the page.
const MAX_IN_FLIGHT: usize = 500;

/// A group of voters in virtual time. Each method that changes it fails with the first invariant that is violated.
pub struct Timeline {
    world: World,
    /// Whether the exercises of project 2AB run.
    replicates: bool,
    now_ms: u64,
    /// When each message on the wire arrives.
    arrivals: VecDeque<u64>,
    /// How many messages have left the wire.
    arrived: u64,
}

impl Timeline {
    /// Starts nodes 1 to `nodes`. Unless the group `replicates`, it only elects leaders and sends heartbeats.
    pub fn new(seed: u64, nodes: u64, replicates: bool) -> Self {
        let config =
            |id| Config { id, election_tick: 10, heartbeat_tick: 3, seed: seed.wrapping_add(id), ..Config::lab() };
        let voters = ConfState { voters: (1..=nodes).collect(), ..ConfState::default() };
        let mut world = World::new(&Vec::from_iter((1..=nodes).map(config)), &voters, None, Trace::recorded());
        world.rules.avoid_raw_node();
        Self { world, replicates, now_ms: 0, arrivals: VecDeque::new(), arrived: 0 }
    }

    /// The nodes and their links.
    pub fn world(&self) -> &World {
        &self.world
    }

    /// What has happened.
    pub fn events(&self) -> &trace::Trace {
        &self.world.trace.recorder.as_ref().expect("invariant: a timeline is recorded").events
    }

    /// The time since the start.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Each message in flight, with a unique number and the thousandths of its way that are left.
    pub fn in_flight(&self) -> impl Iterator<Item = (u64, u64, &Message)> {
        let messages = (self.arrived..).zip(&self.arrivals).zip(&self.world.group.wire);
        messages.map(|((number, at), message)| (number, (at - self.now_ms) * 1000 / DELAY_MS, message))
    }

    /// Lets one millisecond pass.
    pub fn advance(&mut self) -> Result<(), Violation> {
        self.now_ms += 1;
        self.world.trace.record(|it| {
            it.now = VirtualTime::from_micros(self.now_ms * 1000);
            it.events.begin_step(self.world.step, it.now);
        });
        while self.arrivals.front() == Some(&self.now_ms) {
            self.arrivals.pop_front();
            self.arrived += 1;
            self.deliver()?;
        }
        if self.now_ms.is_multiple_of(TICK_MS) {
            (1..=self.world.group.members.len() as u64).try_for_each(|id| self.perform(id, &Action::Tick(id)))?;
        }
        Ok(())
    }

    fn deliver(&mut self) -> Result<(), Violation> {
        let message = &self.world.group.wire[0];
        if self.replicates || message.msg_type() != MessageType::MsgHeartbeatResponse {
            return self.perform(message.to, &Action::Deliver(0));
        }
        // Its handler is an exercise of 2AB.
        self.world.trace.record(|it| it.arrive(message, None));
        self.world.group.wire.pop_front();
        Ok(())
    }

    /// Performs an action of the node `id`, such as a crash or a proposal. It must not concern a message.
    pub fn perform(&mut self, id: u64, action: &Action) -> Result<(), Violation> {
        self.world.perform(action)?;
        self.world.settle(id, self.replicates)?;
        self.arrivals.resize(self.world.group.wire.len(), self.now_ms + DELAY_MS);
        if self.arrivals.len() > MAX_IN_FLIGHT {
            let message =
                format!("over {MAX_IN_FLIGHT} messages are in flight; does each response cause several requests?");
            return Err(Violation { id: "MESSAGES", message });
        }
        Ok(())
    }

    /// Cuts the link between two nodes, or restores it.
    pub fn set_cut(&mut self, one: u64, other: u64, is_cut: bool) {
        let links = &mut self.world.group.cut;
        links.retain(|link| ![(one, other), (other, one)].contains(link));
        if is_cut {
            links.extend([(one, other), (other, one)]);
        }
        let state = if is_cut { "cut" } else { "restored" };
        self.world.trace.record(|it| it.remark(0, format!("the link between nodes {one} and {other} is {state}")));
    }
}
