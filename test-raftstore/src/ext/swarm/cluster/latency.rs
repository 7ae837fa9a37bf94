//! Sync times and link delays from a continuous range, steady or intermittent, on any subset of the stores.
//!
//! One draw meets the other features in the fault phase. After the run has passed its other checks, a *trial* makes a
//! second draw, and takes down a store that leads.
//!
//! Invariant L-SLOW: while the slowness lasts, every region elects a leader within ten sync times and round trips, plus
//! the usual failover time, and then keeps serving writes. No store with a fast disk reports a slow one.
//!
//! Invariant L-CATCH-UP: when that store returns, it catches up although the slowness and the writes continue.
//! The writes are no faster than `max_inflight_bytes` lets a leader send them: above that rate, no follower could.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, TryRecvError, channel};

use proto::metapb::Region;
use raftstore::region::peer_on_store;

use super::stalled_disks::{allows_trial, leader_of, unhealthy_stores, write};
use super::{Pace, note, now_ms};
use crate::ext::hooks::small_entry_quota;
use crate::ext::workload::Workload;
use crate::faults::HEALTHY_SYNC;
use crate::rng::SeededRng;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::verdict::FailureKind;

/// The failover time on fast disks and links: waking from hibernation, and a few election timeouts.
const USUAL_FAILOVER_MS: u64 = 5_000;
/// How long a store that shuts down waits for its leader transfers.
const DRAIN_MS: u64 = 2_000;
/// How many writes in a row each region must serve, all in one term unless the slowness is intermittent.
const WRITES: u32 = 3;
const WRITE_INTERVAL_MS: u64 = 500;
/// About the size of a write's log entry.
const WRITE_BYTES: u64 = 100;
/// The writes of one region during the longest round trip, of 6 s.
const WRITES_PER_ROUND_TRIP: u64 = 6_000 / WRITE_INTERVAL_MS;
/// The time to catch up on fast disks and links, which may include a snapshot's timeout.
const CATCH_UP_MS: u64 = 30_000;
/// How often a returning store must apply all that was committed when it last had, each within the election bound.
const TARGETS: u32 = 3;
/// How long stores may take to find their disks healthy again, after several relapses.
const RECOVERY_MS: u64 = 180_000;

/// Microseconds from one of the `octaves` octaves below `most`. Each octave is equally likely.
fn log_uniform(rng: &mut SeededRng, most: u64, octaves: u64) -> u64 {
    let high = most >> rng.below(octaves);
    rng.within(high / 2..=high)
}

/// The slowness of one store's disk, or of its links. All times are microseconds.
#[derive(Clone, Copy, Debug)]
struct Delay {
    length: u64,
    /// It applies for `active` in every `period`.
    active: u64,
    period: u64,
}

/// By store.
#[derive(Debug, Default)]
struct Delays(BTreeMap<u64, Delay>);

impl Delays {
    fn draw(rng: &mut SeededRng, sim: &Simulation, most: u64) -> Self {
        // Most draws stay near the timeouts, where failures are likely.
        let octaves = if rng.chance(700) { 4 } else { 18 };
        let (common, permille) = (log_uniform(rng, most, octaves), rng.within(300..=1_200).min(1_000) as u32);
        let is_intermittent = rng.chance(300);
        let draw = |store: &u64| {
            let length = if rng.chance(600) { common } else { log_uniform(rng, most, octaves) };
            let period = log_uniform(rng, 10_000_000, 6);
            let active = if is_intermittent { rng.within(period / 10..=period) } else { period };
            rng.chance(permille).then_some((*store, Delay { length, active, period }))
        };
        Self(sim.stores.keys().filter_map(draw).collect())
    }

    fn at(&self, store: u64, now: u64) -> u64 {
        self.0.get(&store).filter(|delay| now % delay.period < delay.active).map_or(0, |delay| delay.length)
    }

    fn length_ms(&self, store: u64) -> u64 {
        self.0.get(&store).map_or(0, |delay| delay.length / 1_000)
    }

    fn longest_ms(&self) -> u64 {
        self.0.values().map(|delay| delay.length / 1_000).max().unwrap_or(0)
    }
}

#[derive(Debug, Default)]
struct Slowness {
    syncs: Delays,
    links: Delays,
}

impl Slowness {
    fn draw(rng: &mut SeededRng, sim: &Simulation) -> Self {
        match rng.below(4) {
            0 => Self { syncs: Delays::draw(rng, sim, 3_000_000), links: Delays::draw(rng, sim, 1_500_000) },
            1 => Self { links: Delays::draw(rng, sim, 3_000_000), ..Self::default() },
            _ => Self { syncs: Delays::draw(rng, sim, 6_000_000), ..Self::default() },
        }
    }

    /// Sets the times that apply now, or with `is_on` false the healthy ones.
    fn apply(&self, sim: &mut Simulation, is_on: bool) {
        let now = sim.clock.now().as_micros();
        for store in sim.stores.values_mut() {
            if self.syncs.0.contains_key(&store.id) {
                let sync = self.syncs.at(store.id, now);
                store.sync_micros = if is_on && sync > 0 { sync } else { HEALTHY_SYNC };
            }
            sim.network.set_delay(store.id, if is_on { self.links.at(store.id, now) } else { 0 });
        }
    }

    fn is_steady(&self) -> bool {
        self.syncs.0.values().chain(self.links.0.values()).all(|delay| delay.active == delay.period)
    }

    fn election_bound_ms(&self) -> u64 {
        USUAL_FAILOVER_MS + 10 * (self.syncs.longest_ms() + 2 * self.links.longest_ms())
    }
}

/// A client that writes to one region, one request at a time.
#[derive(Default)]
struct Writer {
    response: Option<Receiver<u64>>,
    next_ms: u64,
    /// The time between writes, if that exceeds [`WRITE_INTERVAL_MS`].
    interval_ms: u64,
    has_seen_leader: bool,
    /// How many writes have succeeded, and the latest term.
    served: u32,
    term: u64,
    /// The commit index that the returning store must apply next, and how many it has reached.
    target: Option<u64>,
    reached: u32,
}

impl Writer {
    #[allow(clippy::disallowed_methods, reason = "one message for each request")]
    fn step(&mut self, sim: &mut Simulation, region: &Region, needs_one_term: bool) -> Result<(), Broken> {
        self.has_seen_leader |= leader_of(sim, region).is_some();
        let term = sim.view.region(region.id).map(|peer| peer.term).max().unwrap_or(0);
        if std::mem::replace(&mut self.term, term) != term && needs_one_term {
            (self.served, self.response) = (0, None);
        }
        match self.response.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => {}
            Some(result) => (self.served, self.response) = (self.served + u32::from(result.is_ok()), None),
            None if now_ms(sim) < self.next_ms => {}
            None => {
                let (sender, receiver) = channel();
                (self.response, self.next_ms) = (Some(receiver), now_ms(sim) + self.interval_ms.max(WRITE_INTERVAL_MS));
                write(sim, region, sender)?;
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Before,
    Mixed,
    Healed,
    /// The trial has begun, and all stores run.
    Slow {
        until_ms: u64,
    },
    Draining {
        victim: u64,
        until_ms: u64,
    },
    Failover {
        victim: u64,
        since_ms: u64,
    },
    CatchUp {
        victim: u64,
        since_ms: u64,
    },
    Done,
}

pub(super) struct Latency {
    pace: Pace,
    phase: Phase,
    slowness: Slowness,
    /// By region.
    writers: BTreeMap<u64, Writer>,
    /// The stores whose disks any fault has slowed down.
    slowed: BTreeSet<u64>,
}

impl Latency {
    pub(super) fn new(sim: &mut Simulation, pace: Pace) -> Self {
        // As in the server, one thread syncs all that is queued. Otherwise a step would take many sync times.
        sim.layout.log_writer = true;
        sim.config.max_write_batch_bytes = raftstore::Config::default().max_write_batch_bytes;
        // With a smaller window, the follower behind a slow link falls back without limit, and so does a failover to it.
        let messages = WRITES_PER_ROUND_TRIP.div_ceil((sim.config.max_message_bytes / WRITE_BYTES).max(1));
        sim.config.max_inflight_messages = sim.config.max_inflight_messages.max(messages as usize);
        sim.config.max_inflight_bytes = sim.config.max_inflight_bytes.max(WRITES_PER_ROUND_TRIP * WRITE_BYTES);
        let (slowness, writers, slowed) = Default::default();
        Self { pace, phase: Phase::Before, slowness, writers, slowed }
    }

    /// Chooses a store that leads, which either crashes at once or first transfers its leaderships.
    fn begin_shutdown(&mut self, sim: &mut Simulation) -> Result<Phase, Broken> {
        note(sim, 0, "latency", format!("{:?}", self.slowness));
        let leaders = Vec::from_iter(sim.newest_regions().iter().filter_map(|region| leader_of(sim, region)));
        let victim = *self.pace.rng.pick(&leaders).or(sim.stores.keys().next()).expect("invariant: a store is left");
        let Some(running) = sim.stores[&victim].running.as_ref().filter(|_| self.pace.rng.chance(400)) else {
            return Ok(Phase::Draining { victim, until_ms: 0 });
        };
        let router = &running.parts.router;
        router.region_ids().into_iter().for_each(|region| router.hand_over(region, Box::new(|| ())));
        sim.note("stopping", victim, 0, Vec::new());
        sim.after_step(victim, &[])?;
        Ok(Phase::Draining { victim, until_ms: now_ms(sim) + self.pace.rng.within(0..=DRAIN_MS) })
    }

    /// Returns whether all regions have served their writes.
    fn step_failover(&mut self, sim: &mut Simulation, elapsed_ms: u64) -> Result<bool, Broken> {
        let (bound_ms, mut has_passed) = (self.slowness.election_bound_ms(), true);
        for region in sim.newest_regions() {
            let writer = self.writers.entry(region.id).or_default();
            if writer.served >= WRITES {
                continue;
            }
            has_passed = false;
            writer.step(sim, &region, self.slowness.is_steady())?;
            let problem = match writer.has_seen_leader {
                false if elapsed_ms > bound_ms => "has elected no leader",
                true if elapsed_ms > 2 * bound_ms => "has no leader that stays and serves",
                _ => continue,
            };
            return Err(self.broken(format!("{elapsed_ms} ms after a store stopped, region {} {problem}", region.id)));
        }
        match unhealthy_stores(sim).find(|store| !self.slowed.contains(store)) {
            Some(store) => Err(self.broken(format!("store {store} reports a slow or hung disk, but its disk is fast"))),
            None => Ok(has_passed),
        }
    }

    /// A store persists at most one quota of entries per sync, so it can catch up only if that is more than the writes
    /// add meanwhile. A reduced quota is raised to twice as much.
    fn fit_quota_to_writes(&self, sim: &Simulation, store: u64) {
        let (Some(small), Some(running)) = (small_entry_quota(sim, store), &sim.stores[&store].running) else { return };
        let sync_ms = self.slowness.syncs.length_ms(store);
        let bytes_per_sync = sim.newest_regions().len() as u64 * WRITE_BYTES * sync_ms / WRITE_INTERVAL_MS;
        running.parts.router.set_entry_quotas(small.max(2 * bytes_per_sync));
    }

    /// The time between a region's writes at which they fill the largest catch-up window, half of `max_inflight_bytes`,
    /// in one round trip. The regions that one store leads share that window, so it cannot carry faster writes.
    fn fastest_write_interval_ms(&self, sim: &Simulation, store: u64) -> u64 {
        let round_trip_ms = 2 * (self.slowness.syncs.length_ms(store) + self.slowness.links.longest_ms());
        let regions = sim.newest_regions().into_iter().filter(|region| peer_on_store(region, store).is_some());
        let senders = Vec::from_iter(regions.filter_map(|region| leader_of(sim, &region)));
        let most_regions = senders.iter().map(|sender| senders.iter().filter(|it| *it == sender).count()).max();
        most_regions.unwrap_or(0) as u64 * WRITE_BYTES * round_trip_ms / (sim.config.max_inflight_bytes / 2)
    }

    fn catch_up_bound_ms(&self) -> u64 {
        CATCH_UP_MS + u64::from(TARGETS) * self.slowness.election_bound_ms()
    }

    /// Returns whether the store has caught up in all its regions.
    fn step_catch_up(&mut self, sim: &mut Simulation, store: u64, elapsed_ms: u64) -> Result<bool, Broken> {
        let (mut lagging, interval_ms) = (None, self.fastest_write_interval_ms(sim, store));
        for region in sim.newest_regions().iter().filter(|region| peer_on_store(region, store).is_some()) {
            let writer = self.writers.entry(region.id).or_default();
            writer.interval_ms = interval_ms;
            writer.step(sim, region, false)?;
            let commit = sim.view.region(region.id).map(|peer| peer.commit).max().unwrap_or(0);
            let target = *writer.target.get_or_insert(commit);
            if sim.view.region(region.id).any(|peer| peer.key.store == store && peer.applied >= target) {
                (writer.target, writer.reached) = (None, writer.reached + 1);
            }
            lagging = lagging.or((writer.reached < TARGETS).then_some(region.id));
        }
        match lagging {
            Some(region) if elapsed_ms > self.catch_up_bound_ms() => {
                let problem = format!("{elapsed_ms} ms after its return, store {store} still lags in region {region}");
                Err(Broken { id: "L-CATCH-UP", ..self.broken(problem) })
            }
            lagging => Ok(lagging.is_none()),
        }
    }

    fn broken(&self, problem: String) -> Broken {
        Broken { kind: FailureKind::Stuck, id: "L-SLOW", details: format!("{problem}, with {:?}", self.slowness) }
    }

    fn end_slowness(&mut self, sim: &mut Simulation, next: Phase) {
        std::mem::take(&mut self.slowness).apply(sim, false);
        self.phase = next;
    }
}

impl Workload for Latency {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        let now_ms = now_ms(sim);
        match self.phase {
            Phase::Before if self.pace.is_due(sim) => {
                (self.slowness, self.phase) = (Slowness::draw(&mut self.pace.rng, sim), Phase::Mixed);
                note(sim, 0, "latency", format!("{:?}", self.slowness));
                // The last syncs and messages outlast the fault phase.
                sim.settings.heal_limit += 1_000 * self.slowness.election_bound_ms();
            }
            Phase::Before | Phase::Mixed if sim.phase != RunPhase::Faults => self.end_slowness(sim, Phase::Healed),
            // Half of the regions get no writes, so that they may hibernate.
            Phase::Slow { until_ms } if now_ms < until_ms => {
                for region in sim.newest_regions().iter().step_by(2) {
                    self.writers.entry(region.id).or_default().step(sim, region, false)?;
                }
            }
            Phase::Slow { .. } => self.phase = self.begin_shutdown(sim)?,
            Phase::Draining { victim, until_ms } if now_ms >= until_ms => {
                sim.crash([victim].into(), 3_000 * self.slowness.election_bound_ms())?;
                self.writers.clear();
                self.phase = Phase::Failover { victim, since_ms: now_ms };
            }
            Phase::Failover { victim, since_ms } => {
                // A conf change that was pending may have left a region that needs the victim.
                let is_over = !allows_trial(sim) || self.step_failover(sim, now_ms - since_ms)?;
                if is_over {
                    self.phase = Phase::CatchUp { victim, since_ms: now_ms };
                    sim.on_restart(victim, sim.stores[&victim].incarnation)?;
                    self.fit_quota_to_writes(sim, victim);
                }
            }
            Phase::CatchUp { victim, since_ms } => {
                let is_over = !allows_trial(sim) || self.step_catch_up(sim, victim, now_ms - since_ms)?;
                if is_over {
                    self.end_slowness(sim, Phase::Done);
                }
            }
            _ => {}
        }
        self.slowness.apply(sim, true);
        let slowed = sim.stores.values().filter(|store| {
            store.sync_micros > HEALTHY_SYNC || store.running.iter().any(|it| it.threads.stalled.contains(&true))
        });
        self.slowed.extend(slowed.map(|store| store.id));
        Ok(())
    }

    fn begin_epilogue(&mut self, sim: &Simulation) -> Option<u64> {
        if self.phase != Phase::Healed || !allows_trial(sim) {
            return None;
        }
        // From before any store notices, until after the disk detectors have reacted.
        let length_ms = log_uniform(&mut self.pace.rng, 20_000, 6);
        self.slowness = Slowness::draw(&mut self.pace.rng, sim);
        self.phase = Phase::Slow { until_ms: now_ms(sim) + length_ms };
        Some(
            1_000
                * (length_ms
                    + DRAIN_MS
                    + 2 * self.slowness.election_bound_ms()
                    + self.catch_up_bound_ms()
                    + RECOVERY_MS),
        )
    }

    fn pending(&self, sim: &Simulation) -> Option<(&'static str, String)> {
        let reason = match self.phase {
            Phase::Before | Phase::Mixed | Phase::Healed => return None,
            Phase::Done => format!("store {} still reports a slow or hung disk", unhealthy_stores(sim).next()?),
            _ => "the trial with slow disks or links has not ended".to_owned(),
        };
        Some(("L-SLOW", reason))
    }
}

#[cfg(test)]
mod tests {
    use super::super::false_alarms::{pace, settled};
    use super::*;

    #[test]
    fn writes_slow_down_only_if_the_catch_up_window_cannot_carry_them() {
        for (max_inflight_bytes, slow_store, are_slower) in [(1_200, 1, true), (1_200, 2, false), (1 << 20, 1, false)] {
            let mut sim = settled(3, 3);
            let mut latency = Latency::new(&mut sim, pace());
            sim.config.max_inflight_bytes = max_inflight_bytes;
            latency.slowness.syncs.0.insert(slow_store, Delay { length: 3_000_000, active: 1, period: 1 });
            latency.step_catch_up(&mut sim, 1, 0).unwrap();
            let next_ms = latency.writers.values().map(|writer| writer.next_ms).min().unwrap();
            assert_eq!(next_ms > now_ms(&sim) + WRITE_INTERVAL_MS, are_slower);
        }
    }
}
