//! Faults aimed at the nth message of a client or the nth write of the engines, and the record of all faults.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use design_harness::sim_kit::faults::{Fault, FaultMix};
use design_harness::sim_kit::network::LinkQuality;
use design_harness::{FIRST_CLIENT, MILLISECOND, SECOND};
use txn_interface::{LOCK_TTL, ShardId, Signal};

use crate::link::Envelope;
use crate::report::Entry;
use crate::sim::{ClientId, Sim};

/// [`LOCK_TTL`] in microseconds.
pub const TTL: u64 = LOCK_TTL.as_micros() as u64;

/// How long a server is down after an aimed crash.
pub const DOWNTIME: u64 = 100 * MILLISECOND;

/// Trouble at this position never strikes, but sets [`Faults::counted`].
pub const ONLY_COUNT: u64 = 1 << 40;

/// What happens to a request or response, and at the same moment to its client.
#[derive(Clone, Copy, Debug)]
pub struct Mishap(pub Transit, pub Health);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transit {
    Normal,
    Lost,
    /// This message is lost, and so are all later ones to and from the client, until it dies or the faults end.
    AllLost,
    /// The same, but only between the client and this message's shard, and with random inputs any others.
    LinkLost,
    Delayed(u64),
    /// The message arrives, and a copy arrives this much later.
    Repeated(u64),
    /// The server crashes before the request arrives, or after the response has left.
    ShardCrashes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Runs,
    Stalls(u64),
    /// The client stalls beyond its TTL, and resumes at the moment when an engine next starts a write.
    StallsUntilWrite,
    Dies,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    BeforeWrite,
    AfterWrite,
}

/// Any fault that can be aimed.
#[derive(Clone, Copy)]
pub enum Trouble {
    Message(Mishap),
    /// Messages count only after the client has got its commit timestamp.
    AfterTimestamp(Mishap),
    Crash(Crash),
    SlowWrite(u64),
}

#[derive(Default)]
pub struct Faults {
    /// Whether the run has had a fault.
    pub occurred: bool,
    /// When the last fault ended or will end.
    pub until: u64,
    /// When each client's last stall ended or will end.
    pub stalled_until: BTreeMap<ClientId, u64>,
    pub write_started: Rc<Signal>,
    /// Each with the number of messages or writes that still pass before it strikes.
    mishaps: BTreeMap<ClientId, (u64, Mishap)>,
    pub crash: Option<(u64, Crash)>,
    pub slow_write: Option<(u64, u64)>,
    /// How many timestamps the solution takes in `commit` before its commit timestamp.
    pub spare_timestamps: usize,
    pub awaiting_timestamp: BTreeSet<ClientId>,
    cut_off: BTreeSet<ClientId>,
    cut_links: BTreeSet<(ClientId, ShardId)>,
    dying: BTreeSet<ClientId>,
    /// How many positions the trouble at [`ONLY_COUNT`] could have had.
    pub counted: u64,
}

/// Counts a write, and returns the fault if it is aimed at this one.
pub fn count_down<T: Copy>(aimed: &mut Option<(u64, T)>) -> Option<T> {
    let (passing, fault) = aimed.take()?;
    *aimed = passing.checked_sub(1).map(|passing| (passing, fault));
    aimed.is_none().then_some(fault)
}

impl Faults {
    fn last_until(&mut self, time: u64) {
        self.occurred = true;
        self.until = self.until.max(time);
    }
}

impl Sim {
    /// Lets `n` messages to or from `client` pass, or `n` writes of any engine, and hits the next.
    pub(crate) fn aim(&self, client: ClientId, n: u64, trouble: Trouble) {
        let faults = &mut self.state().faults;
        match trouble {
            Trouble::Message(mishap) => drop(faults.mishaps.insert(client, (n, mishap))),
            Trouble::AfterTimestamp(mishap) => {
                faults.mishaps.insert(client, (n, mishap));
                faults.awaiting_timestamp.insert(client);
            }
            Trouble::Crash(crash) => (faults.occurred, faults.crash) = (true, Some((n, crash))),
            Trouble::SlowWrite(duration) => (faults.occurred, faults.slow_write) = (true, Some((n, duration))),
        }
    }

    /// Whether trouble is still waiting for a message of `client`, or for a write.
    pub(crate) fn is_aimed_at(&self, client: ClientId) -> bool {
        let faults = &self.state().faults;
        faults.mishaps.contains_key(&client) || faults.crash.is_some() || faults.slow_write.is_some()
    }

    /// Withdraws the trouble, and returns whether it had struck.
    pub(crate) fn disarm(&self, client: ClientId) -> bool {
        let struck = !self.is_aimed_at(client);
        let faults = &mut self.state().faults;
        let left = faults.mishaps.remove(&client).map(|it| it.0);
        let left = left.or(faults.crash.map(|it| it.0)).or(faults.slow_write.map(|it| it.0));
        if let Some(left) = left.filter(|left| (ONLY_COUNT / 2..=ONLY_COUNT).contains(left)) {
            faults.counted = ONLY_COUNT - left;
        }
        faults.awaiting_timestamp.remove(&client);
        (faults.crash, faults.slow_write) = (None, None);
        struck
    }

    pub(crate) async fn restart_servers(&self) {
        self.inputs.ranges.iter().for_each(|&(shard, _)| self.crash(shard));
        self.heal();
        self.sleep(MILLISECOND).await;
    }

    /// Keeps the shard down for five minutes, or for less if hundreds of calls may be retried all the time.
    pub(crate) fn start_outage(&self, shard: ShardId) {
        let duration = if self.inputs.size.has_many_keys() { 12 } else { 300 } * SECOND;
        let end = self.now() + duration;
        self.state().faults.last_until(end);
        self.state().world.crash(shard, Some(duration));
    }

    /// Crashes the shard's server. It stays down until [`Sim::heal`].
    pub(crate) fn crash(&self, shard: ShardId) {
        let mut state = self.state();
        state.faults.occurred = true;
        state.world.crash(shard, None);
    }

    /// Sets the sync time of the next write that any engine starts, and that of all writes after it.
    pub(crate) fn set_write_times(&self, next: u64, later: u64) {
        let set = |sim: &Sim, sync_micros| {
            sim.inputs
                .ranges
                .iter()
                .for_each(|&(store, _)| sim.state().world.inject(&Fault::SetDisk { store, sync_micros }));
        };
        let later = if self.inputs.size.has_many_keys() { MILLISECOND } else { later };
        set(self, next);
        self.state().log(Entry::Fault(format!("the next write takes {} ms", next / MILLISECOND), None));
        let write_started = self.state().faults.write_started.clone();
        self.background(async move |sim| {
            write_started.wait().await;
            set(&sim, later);
        });
    }

    /// Starts random crashes, slow disks and network faults, which end after `duration`.
    pub(crate) fn start_random_faults(&self, duration: u64) {
        let mut state = self.state();
        let end = state.now() + duration;
        state.faults.last_until(end);
        let slows = !self.inputs.size.has_many_keys();
        let mix = FaultMix { crashes: true, unreliable: slows, slow_disks: slows, ..FaultMix::NONE };
        state.world.plan_faults(mix, duration);
        if !slows {
            state.world.inject(&Fault::SetNetwork(LinkQuality { duplicate_permille: 100, ..LinkQuality::CLEAN }));
        }
        state.log(Entry::Fault(format!("random faults occur for {} s", duration / SECOND), None));
        self.background(async move |sim| {
            sim.sleep(duration).await;
            sim.heal();
        });
    }

    /// Restarts all servers that are down, and repairs the network and the disks.
    pub(crate) fn heal(&self) {
        let mut state = self.state();
        state.faults.cut_off.clear();
        state.faults.cut_links.clear();
        state.world.heal();
    }

    /// Counts a message towards its client's mishap, and returns what happens to it.
    pub(crate) fn transit_of(&self, envelope: &Envelope) -> Transit {
        let client = envelope.call.client;
        let is_link_cut = self.state().faults.cut_links.contains(&(client, envelope.call.shard));
        if is_link_cut || self.state().faults.cut_off.contains(&client) {
            return Transit::AllLost;
        }
        let is_dying = self.state().faults.dying.contains(&client);
        if is_dying && self.varies(400) {
            return Transit::Lost;
        }
        if self.state().faults.awaiting_timestamp.contains(&client) {
            return Transit::Normal;
        }
        let aimed = self.state().faults.mishaps.remove(&client);
        match aimed {
            None => Transit::Normal,
            Some((0, mishap)) => {
                self.strike(envelope, mishap);
                mishap.0
            }
            Some((passing, mishap)) => {
                self.aim(client, passing - 1, Trouble::Message(mishap));
                Transit::Normal
            }
        }
    }

    fn strike(&self, envelope: &Envelope, Mishap(transit, health): Mishap) {
        let (client, now) = (envelope.call.client, self.now());
        self.state().faults.last_until(now);
        let message = if envelope.response.is_some() { "response" } else { "request" };
        let fate = match transit {
            Transit::Normal => "arrives".to_owned(),
            Transit::ShardCrashes => "is in flight when its shard crashes,".to_owned(),
            Transit::Lost => "is lost".to_owned(),
            Transit::AllLost => "and all later messages are lost".to_owned(),
            Transit::LinkLost => "and all later messages on its link are lost".to_owned(),
            Transit::Delayed(delay) => format!("is delayed by {} ms", delay / MILLISECOND),
            Transit::Repeated(delay) => format!("is repeated after {} ms", delay / MILLISECOND),
        };
        let verb = match health {
            Health::Runs => "continues",
            Health::Stalls(_) | Health::StallsUntilWrite => "stalls",
            Health::Dies => "dies",
        };
        let what = format!("the {message} {fate} and client {client} {verb}");
        self.note_fault(client, format!("{what}: {}", envelope.describe()));
        self.state().log(Entry::Fault(what, Some(envelope.call.clone())));
        if transit == Transit::AllLost {
            self.state().faults.cut_off.insert(client);
        } else if transit == Transit::LinkLost {
            for &(shard, _) in self.inputs.ranges.iter().filter(|it| it.0 == envelope.call.shard || self.varies(300)) {
                self.state().faults.cut_links.insert((client, shard));
            }
        } else if transit == Transit::ShardCrashes {
            self.state().world.crash(envelope.call.shard, Some(DOWNTIME));
        }
        match health {
            Health::Runs => {}
            Health::Stalls(duration) => self.stall(client, duration, false),
            Health::StallsUntilWrite => self.stall(client, TTL + SECOND / 2, true),
            Health::Dies => {
                self.executor.kill(FIRST_CLIENT + client);
                self.state().faults.dying.insert(client);
                self.background(async move |sim| {
                    sim.state().faults.cut_off.remove(&client);
                    sim.state().faults.dying.remove(&client);
                });
            }
        }
    }

    fn stall(&self, client: ClientId, duration: u64, until_write: bool) {
        /// How long a client waits for a write that may never come.
        const LONGEST_WAIT: u64 = 2 * SECOND;
        self.executor.stall(FIRST_CLIENT + client);
        let mut state = self.state();
        let end = state.now() + duration + if until_write { LONGEST_WAIT } else { 0 };
        state.faults.last_until(end);
        state.faults.stalled_until.insert(client, end);
        let open = state.records.values_mut().filter(|record| record.client == client && record.ended.is_none());
        open.for_each(|record| record.may_be_undetermined = true);
        let write_started = state.faults.write_started.clone();
        self.background(async move |sim| {
            sim.sleep(duration).await;
            if until_write {
                let timer = write_started.clone();
                sim.background(async move |sim| {
                    sim.sleep(LONGEST_WAIT).await;
                    timer.notify_all();
                });
                write_started.wait().await;
            }
            sim.note_fault(client, format!("client {client} resumes"));
            sim.executor.resume(FIRST_CLIENT + client);
        });
    }

    pub(crate) fn note_fault(&self, client: ClientId, what: String) {
        self.state().world.note("fault", FIRST_CLIENT + client, 0, vec![("what", what.into())]);
    }
}
