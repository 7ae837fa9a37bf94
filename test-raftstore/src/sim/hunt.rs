//! The workload of the bug hunts of projects 2B, 2C and 3B: a short campaign that needs no later exercise.
//!
//! The stores have the settings of the graded tests. Unlike in those, the seed plans all faults and operations, so a
//! failed run can be shrunk. `lab/tools/src/hunt/workload.rs` defines the environment variables.

use std::env;

use super::admin::ADMIN_INTERVAL;
use super::driver::{Broken, Simulation};
use super::event::Event;
use super::external::Externals;
use super::finish::RunPhase;
use super::members::MEMBER_INTERVAL;
use super::settings::Settings;
use super::shrink::minimize;
use crate::cluster::Setup;
use crate::faults::{Fault, FaultMix, Victim};
use crate::history::{Operation, Outcome, Record};
use crate::network::LinkQuality;
use crate::rng::SeededRng;
use crate::show::error_counts;
use crate::trace::default_folder;
use crate::verdict::FailureKind;

const STORES: u64 = 3;
/// The last client only scans, so that it sees damage before a write repairs it.
const READER: u64 = 5;
const SHRINK_RUNS: usize = 400;
/// The failures that a client or the administrator can see.
const VISIBLE: [&str; 3] = ["LINEARIZABLE", "L-CLIENT", "L-CONF"];
/// About ten times the steps of a correct run. A bug can make messages circle for ever.
pub(super) const STEP_LIMIT: u64 = 400_000;
/// The microseconds for which clients with even and odd ids wait. The former see late responses, and the latter keep
/// writing while a store is cut off.
pub(super) const TIMEOUTS: [u64; 2] = [3_000_000, 100_000];

/// What a hunt's run checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checks {
    All,
    /// Only the clients' history, so that a bug has time to do harm.
    Clients,
}

/// Runs one seed of the hunts of `project`, prints the report of a failure, and returns whether the run passed.
///
/// # Panics
/// If `ONLY` is invalid, or the trace cannot be written.
pub fn run(project: &str, seed: u64) -> bool {
    let is_set = |name| env::var_os(name).is_some();
    let checks = if is_set("HUNT_CLIENTS") { Checks::Clients } else { Checks::All };
    let mut settings = settings(project, seed, checks);
    let parse = |text: String| text.parse::<Externals>().unwrap_or_else(|error| panic!("ONLY: {error}"));
    settings.only = env::var("HUNT_ONLY").ok().map(parse);
    if let Some(shrunk) = is_set("HUNT_SHRINK").then(|| minimize(seed, &settings, SHRINK_RUNS)).flatten() {
        println!("\nshrunk from {} to {} faults and operations", shrunk.before, shrunk.needed.0.len());
        settings = shrunk.settings;
    }
    let only = settings.only.as_ref().map(|only| format!(" ONLY={only}")).unwrap_or_default();
    settings.replay = Some(format!("make test-hunt SEED={seed}{only}"));
    let mut simulation = Simulation::with_settings(seed, settings);
    let failure = simulation.run().err().filter(|it| checks == Checks::All || VISIBLE.contains(&it.id));
    let Some(mut failure) = failure else { return true };
    if is_set("HUNT_TRACE") {
        failure.trace = Some(simulation.trace().write(&default_folder(), &failure).expect("cannot write the trace"));
    }
    println!("\n{failure}");
    false
}

fn settings(project: &str, seed: u64, checks: Checks) -> Settings {
    let setup = Setup { log_limit: (project != "2b").then_some(6), ..Setup::new(STORES) };
    Settings {
        name: "hunt".to_owned(),
        stores: Some(STORES),
        clients: Some(READER),
        conf_changes: project == "3b",
        faults: Some(FaultMix { crashes: true, ..FaultMix::NONE }),
        fault_time: 8_000_000,
        trace_capacity: 200_000,
        config: Some(setup.config(seed)),
        scripted: true,
        hunt: Some(checks),
        ..Settings::campaign()
    }
}

/// Keeps reports readable: ends a scan just after the workload's keys, and removes the padding of a large value.
pub(super) fn shorten(operation: Operation) -> Operation {
    match operation {
        Operation::Scan { start, end, limit } if start < "z" && end > "z" => {
            Operation::Scan { start, end: "z".into(), limit }
        }
        Operation::Put { key, value } => {
            Operation::Put { key, value: value.into_iter().filter(|byte| *byte != b'.').collect() }
        }
        other => other,
    }
}

impl Simulation {
    /// Whether the invariants inside the cluster go unchecked.
    pub(crate) fn checks_only_clients(&self) -> bool {
        self.settings.hunt == Some(Checks::Clients)
    }

    /// Plans faults that are far enough apart for clients to see their effects.
    pub(super) fn plan_hunt(&mut self) {
        let mut rng = SeededRng::stream(self.seed, "hunt");
        // One key is contended. Damage to the others lasts until a client reads it.
        self.workload.keys = vec![(0..20_u64).map(|key| format!("k{:02}", key.min(15)).into()).collect()];
        self.rest = 0..0;
        self.clients.entry(READER).and_modify(|client| client.only_scans = true);
        // Slow restores, which a crash often interrupts.
        (self.work_micros, self.targeted_crash_permille) = (100_000, 700);
        let (mut at, mut faults) = (rng.within(900_000..=1_300_000), Vec::new());
        while at < self.settings.fault_time {
            let (store, down) = (rng.within(1..=STORES), rng.within(100_000..=900_000));
            let victim = if rng.chance(500) { Victim::Leader } else { Victim::Store(store) };
            let fault = match rng.below(10) {
                0 | 1 | 8 => Fault::Crash { victim, down },
                2 => Fault::CrashAll { down: down / 10 },
                3 | 4 => Fault::Isolate { victim },
                5 | 6 => Fault::OneWay { victim, inbound: true },
                7 => Fault::SetDisk { store, sync_micros: down / 20 },
                _ => Fault::SetNetwork(LinkQuality { drop_permille: 50, max_delay: 20_000, ..LinkQuality::CLEAN }),
            };
            let is_cut = matches!(fault, Fault::Isolate { .. } | Fault::OneWay { .. });
            faults.push((at, fault));
            if is_cut {
                // Often long enough for a new leader to compact its log.
                at += 1_000_000 + down;
                faults.push((at, Fault::Reconnect));
            }
            at += rng.within(200_000..=1_200_000);
        }
        for (number, (at, fault)) in (1..).zip(faults) {
            self.push_in(at, Event::Fault { number, fault });
        }
        self.push(self.heal_at, Event::Heal);
        if self.settings.conf_changes {
            self.admin_speedup = 2;
            self.push_in(ADMIN_INTERVAL, Event::AdminRequest);
            self.push_in(MEMBER_INTERVAL, Event::MemberRequest);
        }
    }

    /// Replaces the reason for which a run ended with what the clients saw, if they saw anything wrong.
    pub(super) fn as_seen_by_clients(&self, broken: Broken) -> Broken {
        if let Err(wrong) = self.check_history() {
            return wrong;
        }
        let has_failed = |record: &&Record| record.completed.is_some() && !matches!(record.outcome, Outcome::Ok(_));
        let is_waiting = broken.kind == FailureKind::Stuck && self.phase != RunPhase::Settling;
        let Some(last) = self.history.records().iter().rfind(has_failed).filter(|_| is_waiting) else {
            let operator = self.unsettled_members().filter(|_| broken.id == "L-CONF");
            return Broken { details: operator.map_or(broken.details, |(_, details)| details), ..broken };
        };
        let Record { client, operation, invoked_at, .. } = last;
        let details = format!(
            "the faults ended at {}, but client {client}'s `{operation}` at {invoked_at} still failed\n\
             its errors in this run: {}",
            self.heal_at,
            error_counts(&self.clients[client].causes)
        );
        Broken { kind: FailureKind::Stuck, id: "L-CLIENT", details }
    }
}
