//! The wall clock of one store or of the scheduler is hours off, by a jump or from the start of its process.
//!
//! The members vote with the production code, while stores crash and the scheduler is away, restored or rebuilt. The
//! rest of the simulation reads the true time, which the invariant shows to be the same.
//!
//! Invariant A-CLOCK, checked during the fault: every member's cluster time is the true time, and a majority that
//! reaches the scheduler gets the wrong clock named.

use std::collections::BTreeMap;
use std::rc::Rc;

use client_core::clock::{ClusterClock, Reading};
use proto::healthpb::CompareClocksRequest;
use proto::pdpb::Member;
use scheduler::ext::clocks::LeaderClocks;
use scheduler::ext::health::Subject;

use super::super::run::Run;
use super::{Pace, note, now_ms};
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;

const HOUR_MS: i64 = 3_600_000;
/// The true wall time at which a run starts, so that a clock can be behind.
const EPOCH_MS: u64 = 1 << 40;
/// Stands for the scheduler among the store ids.
const SCHEDULER: u64 = 0;
const MEMBER_ID: u64 = 1;

pub(super) struct WrongClocks {
    run: Rc<Run>,
    pace: Pace,
    /// The incarnation and the clock of each running member.
    members: BTreeMap<u64, (u64, ClusterClock)>,
    scheduler_incarnation: u64,
    /// The error of the wrong clock. It grows with each fault, so that the reports of two faults never agree.
    error_ms: i64,
}

impl WrongClocks {
    pub(super) fn new(run: &Rc<Run>, pace: Pace) -> Self {
        Self { run: run.clone(), pace, members: BTreeMap::new(), scheduler_incarnation: 0, error_ms: HOUR_MS }
    }

    fn read(&self, sim: &Simulation, member: u64) -> Reading {
        let error_ms = if self.run.wrong_clock.get() == Some(member) { self.error_ms } else { 0 };
        Reading::new(now_ms(sim), (EPOCH_MS + now_ms(sim)).saturating_add_signed(error_ms))
    }

    fn report(&self, sim: &Simulation, member: u64) {
        let (sender @ Reading { monotonic_ms, wall_ms, .. }, own) = (self.read(sim, member), self.read(sim, SCHEDULER));
        let report = CompareClocksRequest { store_id: member, wall_ms, token: monotonic_ms, ..Default::default() };
        let cluster_ms = self.members[&SCHEDULER].1.time_ms(monotonic_ms);
        let leader = LeaderClocks::new(MEMBER_ID, monotonic_ms, own.wall_ms, cluster_ms);
        let schedulers = BTreeMap::from([(MEMBER_ID, Member::default())]);
        if let Some(vote) = sim.scheduler.call(|cluster| cluster.compare_clocks(&report, leader, &schedulers)) {
            self.members[&SCHEDULER].1.adopt(&vote, own);
            self.members[&member].1.adopt(&vote, sender);
        }
    }

    /// Everybody learns of everybody's clock. A jump discards earlier reports, so that takes three rounds.
    fn report_all(&self, sim: &Simulation) {
        (0..3).flat_map(|_| self.members.keys()).for_each(|member| self.report(sim, *member));
    }

    /// Whether the scheduler is there, knows `wrong`, and hears a majority without it.
    fn can_outvote(sim: &Simulation, wrong: u64) -> bool {
        let stores = sim.scheduler.call(|cluster| {
            Vec::from_iter(cluster.stores().iter().filter(|store| !store.is_tombstone()).map(|store| store.meta.id))
        });
        let voters = Vec::from_iter(stores.into_iter().flatten().chain([SCHEDULER]));
        let runs = |id: u64| id == SCHEDULER || sim.stores.get(&id).is_some_and(|store| store.running.is_some());
        let right = voters.iter().filter(|id| **id != wrong && runs(**id)).count();
        voters.contains(&wrong) && runs(wrong) && right > voters.len() / 2
    }

    /// Gives each new process a clock.
    fn follow_restarts(&mut self, sim: &Simulation) {
        let stores = sim.stores.values().filter(|it| it.running.is_some()).map(|it| (it.id, it.incarnation));
        let mut running = BTreeMap::from_iter(stores.chain([(SCHEDULER, self.scheduler_incarnation)]));
        self.members.retain(|member, (incarnation, _)| running.get(member) == Some(&*incarnation));
        running.retain(|member, _| !self.members.contains_key(member));
        for (&member, &incarnation) in &running {
            // A process that starts without a majority has only its own clock to go by.
            if self.run.wrong_clock.get() == Some(member) && !Self::can_outvote(sim, member) {
                self.run.wrong_clock.set(None);
            }
            self.members.insert(member, (incarnation, ClusterClock::new(self.read(sim, member))));
        }
        if !running.is_empty() {
            self.report_all(sim);
        }
    }

    /// Corrects the wrong clock, and lets another one jump.
    fn jump(&mut self, sim: &mut Simulation) {
        let confirmed = self.members.iter().filter(|(_, (_, clock))| clock.is_confirmed()).map(|(member, _)| *member);
        let Some(member) = self.pace.rng.pick(&Vec::from_iter(confirmed)).copied() else { return };
        self.error_ms = (self.error_ms.abs() + HOUR_MS) * if self.pace.rng.chance(500) { 1 } else { -1 };
        self.run.wrong_clock.set(Some(member));
        self.scheduler_incarnation += u64::from(self.pace.rng.chance(300));
        note(sim, member, "wrong_clock", format!("the clock of {} is {} ms off", name(member), self.error_ms));
    }

    fn check_named(&self, sim: &Simulation) -> Result<(), Broken> {
        let Some(wrong) = self.run.wrong_clock.get().filter(|it| Self::can_outvote(sim, *it)) else { return Ok(()) };
        self.report_all(sim);
        let subject = if wrong == SCHEDULER { Subject::Scheduler(String::new()) } else { Subject::Store(wrong) };
        let problems = sim.scheduler.call(|cluster| cluster.clock_problems()).unwrap_or_default();
        match problems.iter().any(|problem| problem.subject == subject) {
            true => Ok(()),
            false => Err(violation(format!("health does not name the clock of {}", name(wrong)))),
        }
    }
}

fn violation(details: String) -> Broken {
    Broken::safety("A-CLOCK", details)
}

fn name(member: u64) -> String {
    if member == SCHEDULER { "the scheduler".to_owned() } else { format!("store {member}") }
}

impl Workload for WrongClocks {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        self.follow_restarts(sim);
        if self.pace.is_due(sim) {
            self.check_named(sim)?;
            self.jump(sim);
        } else if sim.phase != RunPhase::Faults && self.run.wrong_clock.take().is_some() {
            self.report_all(sim);
        }
        for member in self.members.keys() {
            if self.pace.rng.chance(50) {
                self.report(sim, *member);
            }
        }
        for (member, (_, clock)) in &self.members {
            let error_ms = clock.time_ms(0).wrapping_sub(EPOCH_MS) as i64;
            if error_ms != 0 {
                return Err(violation(format!("the cluster time of {} is {error_ms} ms off", name(*member))));
            }
        }
        Ok(())
    }
}
