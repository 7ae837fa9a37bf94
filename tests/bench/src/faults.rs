//! What clients notice of a leader's crash, a rolling restart and a member's return, beside etcd: `make bench-faults`.
//!
//! The official Go clients put at a fixed rate, whatever the responses take, and latency counts from the scheduled time.
//! All keys are in one region, so that no other region hides a gap. Each measurement has new servers.
//!
//! Environment: `PARTS` (crash,restart,return), `RATE` of puts per second (500), `TIMEOUT` of an attempt (0.5),
//! `SECONDS` that are measured (5, 15 and 30), `MEGABYTES` that the member misses (1024), `REPEATS` (3), `BASELINE`.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::common::data::{DataSet, Kind};
use crate::common::load::{Phase, in_turn};
use crate::common::report::{Goal, Report, median};
use crate::common::servers::{self, BOUND, Servers, System};
use crate::common::{go, settings};

/// With this size, both systems get the backlog in batches of about 1 MiB.
const VALUE_BYTES: usize = 8000;
/// The pause after each server of a rolling restart, in which clients reconnect to it.
const PAUSE: Duration = Duration::from_secs(2);

pub async fn run() {
    if go::PROGRAM.is_none() {
        return;
    }
    let mut report = Report::default();
    for part in settings::parts(&["crash", "restart", "return"]) {
        let mut results = [System::TinyKv, System::Baseline, System::Etcd].map(|system| (system, Vec::new()));
        for repeat in 0..settings::variable("REPEATS", 3).max(1) {
            for (system, phases) in in_turn(repeat, &mut results) {
                let Some(servers) = system.start(servers::default_options()).await else { continue };
                phases.push(measure(servers, part).await);
                eprintln!("{part}, {}: {:.1?}", system.name(), phases[repeat]);
            }
        }
        let mut push = |name: &str, unit, goal: Option<Goal>, figure: fn(&(Phase, Duration)) -> f64| {
            for (system, phases) in results.iter().filter(|(_, phases)| !phases.is_empty()) {
                let value = median(phases.iter().map(figure));
                report.push(&format!("{part}: {name}, {}", system.name()), value, unit, Goal::None);
                if let (System::Etcd, Some(goal)) = (system, goal) {
                    let ours = median(results[0].1.iter().map(figure));
                    report.push(&format!("{part}: {name}, to etcd"), ours / value, "", goal);
                }
            }
        };
        // In a restart, neither system waits for an election timeout.
        let goal = Some(Goal::AtMost(if part == "restart" { 0.7 } else { 0.5 }));
        push("longest gap", "ms", goal, |(phase, _)| phase.gap_millis);
        push("p99", "ms", goal, |(phase, _)| phase.p99_millis);
        push("retried puts", "", None, |(phase, _)| phase.errors as f64);
        if part != "crash" {
            push("duration", "s", None, |(_, duration)| duration.as_secs_f64());
        }
    }
    report.finish("faults");
}

/// Returns what the clients saw, and how long the event took.
async fn measure(mut servers: Servers, part: &str) -> (Phase, Duration) {
    let (rate, timeout) = (settings::variable("RATE", 500).max(1), settings::seconds("TIMEOUT", 0.5));
    // Percentiles are comparable only over equal periods.
    let seconds = match part {
        "crash" => 5.0,
        "restart" => 15.0,
        _ => 30.0,
    };
    let (period, mut duration) = (settings::seconds("SECONDS", seconds), Duration::ZERO);
    // A server that has just started refuses votes, or hurries its election.
    sleep(PAUSE).await;
    let follower = (servers.leader().await + 1) % 3;
    if part == "return" {
        let bytes = settings::variable("MEGABYTES", 1024_u64) << 20;
        servers.take(follower).terminate(BOUND).await;
        servers.load(DataSet::new(Kind::Raw, bytes, VALUE_BYTES, 4).incompressible()).await;
        servers::wait_idle(&servers.pids()).await;
    }
    let event = async |servers: &mut Servers| {
        let (leader, started) = (servers.leader().await, Instant::now());
        match part {
            "crash" => servers.take(leader).kill(),
            "restart" => {
                // The leader is last, so that leadership need move only once.
                for number in [(leader + 1) % 3, (leader + 2) % 3, leader] {
                    servers.take(number).terminate(BOUND).await;
                    servers.restart(number).await;
                    sleep(PAUSE).await;
                }
            }
            _ => servers.restart(follower).await,
        }
        duration = started.elapsed();
        match period.checked_sub(duration) {
            Some(rest) => sleep(rest).await,
            None => eprintln!("the {part} took {duration:.1?}; raise SECONDS, or the p99 covers unequal periods"),
        }
    };
    (go::open_loop(&mut servers, rate, timeout, event).await, duration)
}
