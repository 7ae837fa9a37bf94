//! A store's Raft log, its KV engine or both become very slow or hang, for long enough that the stores react.
//!
//! The first stall begins in the fault phase and outlasts it, so that it meets the other features. Once the cluster has
//! settled, a *trial* makes a second stall the only fault.
//!
//! Invariant L-DISK: while one disk hangs, its store loses all leaderships and every region serves a write within 15 s;
//! with a slow disk, within 30 s. While all disks are slow, no store is singled out. Afterwards, all disks are healthy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, Sender, channel};

use proto::metapb::Region;
use raftstore::ext::disk::DiskCondition;
use raftstore::membership::{conf_state, is_joint};
use raftstore::region::peer_on_store;
use raftstore::{RequestHeader, Write, WriteCommand};
use storage::{Cf, Modify};

use super::{Pace, note, now_ms};
use crate::ext::hooks::small_entry_quota;
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::verdict::FailureKind;
use crate::view::PeerRole;

const HUNG_BOUND_MS: u64 = 15_000;
const SLOW_BOUND_MS: u64 = 30_000;
/// How long all disks stay slow: longer than it takes to detect a single one.
const ALL_SLOW_MS: u64 = 12_000;
/// How long a store may take to find its disk healthy again.
const RECOVERY_MS: u64 = 30_000;
/// How long after its end a stall may still be detected: recurring stalls count for six more seconds.
const DETECTION_LAG_MS: u64 = 7_000;
const RETRY_MS: u64 = 500;
/// More than the clients write during one stall.
const AMPLE_QUOTA_BYTES: u64 = 1 << 20;

struct Stall {
    /// `None` for all stores.
    victim: Option<u64>,
    /// Whether it affects the log writer, and the apply workers.
    stages: [bool; 2],
    /// How long a write takes; `None` if it hangs.
    delay_ms: Option<u64>,
    began_ms: u64,
    /// Since when each stage of each store has had work.
    waiting: BTreeMap<(u64, usize), u64>,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Before,
    Mixed { until_ms: u64 },
    Settling,
    TrialDue,
    Trial,
    Done,
}

pub(super) struct StalledDisks {
    pace: Pace,
    phase: Phase,
    stall: Option<Stall>,
    /// The victim of the first stall, and when that ended.
    earlier: Option<(u64, u64)>,
    next_write_ms: u64,
    /// The regions that have served a write in the trial, and the channel through which the callbacks report them.
    served: BTreeSet<u64>,
    responses: (Sender<u64>, Receiver<u64>),
}

impl StalledDisks {
    #[allow(clippy::disallowed_methods, reason = "one message for each request")]
    pub(super) fn new(pace: Pace) -> Self {
        let (served, responses) = (BTreeSet::new(), channel());
        Self { pace, phase: Phase::Before, stall: None, earlier: None, next_write_ms: 0, served, responses }
    }

    fn begin(&mut self, sim: &mut Simulation) {
        let rng = &mut self.pace.rng;
        let leaders = sim.view.peers.values().filter(|peer| peer.role == PeerRole::Leader);
        let victim = rng.pick(&Vec::from_iter(leaders.map(|peer| peer.key.store))).copied().filter(|_| rng.chance(850));
        let log = sim.layout.log_writer && rng.chance(750);
        let apply = !log || rng.chance(300);
        // Stores tolerate a KV engine that is merely slow.
        let delay_ms = (victim.is_none() || (log && rng.chance(500))).then(|| rng.within(250..=500));
        let effect = delay_ms.map_or("hang".to_owned(), |delay| format!("take {delay} ms"));
        let place = victim.map_or("all stores".to_owned(), |store| format!("store {store}"));
        let how = format!("writes {effect} on {place} (Raft log: {log}, KV engine: {apply})");
        note(sim, victim.unwrap_or(0), "stall_disk", how);
        let (began_ms, waiting) = (now_ms(sim), BTreeMap::new());
        self.stall = Some(Stall { victim, stages: [log, apply], delay_ms, began_ms, waiting });
    }

    /// Returns whether the trial has passed.
    fn step_trial(&mut self, sim: &mut Simulation) -> Result<bool, Broken> {
        let Some(Stall { victim, delay_ms, began_ms, .. }) = self.stall else { return Ok(true) };
        let elapsed_ms = now_ms(sim) - began_ms;
        let broken = |details| Err(Broken { kind: FailureKind::Stuck, id: "L-DISK", details });
        let recent =
            self.earlier.filter(|(_, ended_ms)| began_ms < ended_ms + DETECTION_LAG_MS).map(|(store, _)| store);
        if let Some(store) = unhealthy_stores(sim).find(|store| ![victim, recent].contains(&Some(*store))) {
            return broken(format!("store {store} reports a slow or hung disk, but no other disk is faster"));
        }
        self.served.extend(self.responses.1.try_iter());
        let mut regions = sim.newest_regions();
        let led = regions.iter().position(|region| victim.is_none() || leader_of(sim, region) == victim);
        match led {
            // Only one region gets writes at first, so that the victim's other regions may hibernate.
            Some(position) => regions = vec![regions.swap_remove(position)],
            None => regions.retain(|region| !self.served.contains(&region.id)),
        }
        if regions.is_empty() || (victim.is_none() && elapsed_ms >= ALL_SLOW_MS && !self.served.is_empty()) {
            return Ok(true);
        }
        if elapsed_ms > delay_ms.map_or(HUNG_BOUND_MS, |_| SLOW_BOUND_MS) {
            let problem = if led.and(victim).is_some() { "is still led from it" } else { "has served no write" };
            return broken(format!("{elapsed_ms} ms after a disk stalled, region {} {problem}", regions[0].id));
        }
        if now_ms(sim) >= self.next_write_ms {
            self.next_write_ms = now_ms(sim) + RETRY_MS;
            regions.iter().try_for_each(|region| write(sim, region, self.responses.0.clone()))?;
        }
        Ok(false)
    }

    /// Holds the affected stages back, and releases a slow one for one turn when its write is due.
    fn hold_stages(&mut self, sim: &mut Simulation) {
        let now_ms = now_ms(sim);
        for store in Vec::from_iter(sim.stores.keys().copied()) {
            let Some(running) = sim.stores.get_mut(&store).and_then(|it| it.running.as_mut()) else { continue };
            let has_work = [
                running.parts.log_writer.iter().any(|writer| !writer.tasks().is_empty()),
                running.parts.apply_workers.iter().any(|worker| worker.has_work()),
            ];
            running.threads.stalled = match &mut self.stall {
                Some(stall) if stall.victim.is_none_or(|victim| victim == store) => [0, 1].map(|stage| {
                    let since_ms = stall.waiting.remove(&(store, stage)).unwrap_or(now_ms);
                    let is_due = stall.delay_ms.is_some_and(|delay_ms| now_ms >= since_ms + delay_ms);
                    stall.waiting.extend((has_work[stage] && !is_due).then_some(((store, stage), since_ms)));
                    stall.stages[stage] && !is_due
                }),
                _ => [false; 2],
            };
            sim.schedule_threads(store);
        }
    }
}

/// Behind a stalled log, one entry exhausts a reduced quota, and the store rightly rejects the clients' final writes.
fn lift_reduced_quotas(sim: &Simulation) {
    let reduced = sim.stores.values().filter(|store| small_entry_quota(sim, store.id).is_some());
    for running in reduced.filter_map(|store| store.running.as_ref()).filter(|it| it.threads.stalled[0]) {
        running.parts.router.set_entry_quotas(AMPLE_QUOTA_BYTES);
    }
}

/// Sends the leader a write that changes no data. If it succeeds, `served` gets the region's id.
pub(super) fn write(sim: &mut Simulation, region: &Region, served: Sender<u64>) -> Result<(), Broken> {
    let Some(&peer) = leader_of(sim, region).and_then(|store| peer_on_store(region, store)) else { return Ok(()) };
    let Some(running) = sim.stores.get(&peer.store_id).and_then(|it| it.running.as_ref()) else { return Ok(()) };
    let (region_id, epoch) = (region.id, region.region_epoch.unwrap_or_default());
    let key = [&region.start_key[..], b"\0\0stall"].concat().into();
    running.parts.router.write(WriteCommand {
        header: RequestHeader { region_id, epoch, peer, ..Default::default() },
        write: Write::Changes(vec![Modify::Delete { cf: Cf::Raw, key }]),
        callback: Box::new(move |result| {
            if result.is_ok() {
                let _run_has_ended = served.send(region_id);
            }
        }),
    });
    sim.after_step(peer.store_id, &[])
}

pub(super) fn leader_of(sim: &Simulation, region: &Region) -> Option<u64> {
    let leaders = sim.view.region(region.id).filter(|peer| peer.role == PeerRole::Leader);
    leaders.max_by_key(|peer| peer.term).map(|peer| peer.key.store)
}

pub(super) fn unhealthy_stores(sim: &Simulation) -> impl Iterator<Item = u64> {
    sim.stores.values().filter_map(|store| {
        let condition = store.running.as_ref()?.parts.router.disk_monitor().condition();
        (condition != DiskCondition::Healthy).then_some(store.id)
    })
}

/// The bounds hold for the default timeouts, and for regions that can spare any one store.
pub(super) fn allows_trial(sim: &Simulation) -> bool {
    let can_spare_one = |region: &Region| !is_joint(region) && conf_state(region).voters.len() >= 3;
    sim.timings.are_equal() && sim.lost.is_empty() && sim.newest_regions().iter().all(can_spare_one)
}

impl Workload for StalledDisks {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        match self.phase {
            Phase::Before if self.pace.is_due(sim) => {
                self.begin(sim);
                let length_ms = self.pace.rng.within(3_000..=12_000);
                // The time limit for healing counts from the end of the last fault.
                sim.settings.heal_limit += 1_000 * (length_ms + RECOVERY_MS);
                self.phase = Phase::Mixed { until_ms: now_ms(sim) + length_ms };
            }
            Phase::Mixed { until_ms } if now_ms(sim) >= until_ms => {
                self.earlier = self.stall.take().and_then(|stall| Some((stall.victim?, until_ms)));
                self.phase = Phase::Settling;
            }
            Phase::Mixed { .. } if sim.phase == RunPhase::Reading => lift_reduced_quotas(sim),
            Phase::TrialDue => {
                self.phase = if allows_trial(sim) { Phase::Trial } else { Phase::Done };
                if self.phase == Phase::Trial {
                    self.begin(sim);
                }
            }
            Phase::Trial => {
                let has_passed = self.step_trial(sim)?;
                if has_passed {
                    (self.phase, self.stall) = (Phase::Done, None);
                }
            }
            _ => {}
        }
        self.hold_stages(sim);
        Ok(())
    }

    /// Epilogues run one at a time. In `step`, `has_settled` would not see the faults of other workloads.
    fn begin_epilogue(&mut self, sim: &Simulation) -> Option<u64> {
        if self.phase != Phase::Settling {
            return None;
        }
        self.phase = Phase::TrialDue;
        let elapsed = sim.clock.now().as_micros() - sim.heal_at.as_micros();
        Some(sim.settings.heal_limit.saturating_sub(elapsed) + 1_000 * (SLOW_BOUND_MS + RECOVERY_MS))
    }

    fn pending(&self, sim: &Simulation) -> Option<(&'static str, String)> {
        let reason = match unhealthy_stores(sim).next() {
            Some(store) => format!("store {store} still reports a slow or hung disk"),
            None if self.stall.is_none() && self.phase != Phase::TrialDue => return None,
            None => "a disk is still stalled".to_owned(),
        };
        Some(("L-DISK", reason))
    }
}

#[cfg(test)]
mod tests {
    use super::super::false_alarms::{pace, settled};
    use super::*;

    #[test]
    fn a_disk_that_hung_just_before_the_trial_may_still_be_reported() {
        let (mut sim, mut disks) = (settled(3, 3), StalledDisks::new(pace()));
        let hang = |store, began_ms| {
            Some(Stall { victim: Some(store), stages: [true; 2], delay_ms: None, began_ms, waiting: BTreeMap::new() })
        };
        disks.stall = hang(1, now_ms(&sim));
        disks.step(&mut sim).unwrap();
        for region in sim.regions() {
            write(&mut sim, &region, disks.responses.0.clone()).unwrap();
        }
        while unhealthy_stores(&sim).next().is_none() {
            disks.step(&mut sim).and_then(|()| sim.run_event()).unwrap();
        }
        disks.phase = Phase::Mixed { until_ms: now_ms(&sim) };
        disks.step(&mut sim).unwrap();

        disks.stall = hang(2, now_ms(&sim));
        assert!(disks.step_trial(&mut sim).is_ok());
        disks.earlier = None;
        assert_eq!(disks.step_trial(&mut sim).unwrap_err().id, "L-DISK");
    }

    #[allow(clippy::disallowed_methods, reason = "one message for each request")]
    #[test]
    fn a_reduced_quota_rejects_no_write_behind_a_stalled_log() {
        let mut sim = settled(3, 3);
        let region = sim.regions().remove(0);
        let leader = leader_of(&sim, &region).unwrap();
        (sim.seed, sim.settings.ext.combined) = (4, true);
        let store = sim.stores.get_mut(&leader).unwrap();
        store.ext.is_paced = true;
        let running = store.running.as_mut().unwrap();
        running.threads.stalled[0] = true;
        running.parts.router.set_entry_quotas(1);
        let is_rejected = |sim: &mut Simulation| {
            let (sender, response) = std::sync::mpsc::channel();
            write(sim, &region, sender).unwrap();
            let until_ms = now_ms(sim) + 20;
            while now_ms(sim) < until_ms {
                sim.run_event().unwrap();
            }
            response.try_recv() == Err(std::sync::mpsc::TryRecvError::Disconnected)
        };
        assert!((0..2).any(|_| is_rejected(&mut sim)));
        lift_reduced_quotas(&sim);
        assert!(!is_rejected(&mut sim));
    }
}
