//! Random faults, and random requests of the scheduler.

use design_harness::sim_kit::faults::FaultMix;
use design_harness::{Checked, MILLISECOND, SECOND};
use eraftpb::MessageType::{MsgHeartbeat, MsgHeartbeatResponse};

use crate::cluster::{Cluster, CrashPoint, TICK};
use crate::scheduler::Goal;
use crate::size::{Occasion, Size};
use crate::wire::is;
use crate::workload::{ALL_KINDS, KEYS, Kind, WRITES, pick};

impl Cluster<'_> {
    pub(super) fn chaos(&mut self, milestone: u32) -> Checked {
        self.execute_all(Kind::Put, &KEYS)?;
        self.run_faults(milestone, 15 * SECOND)?;
        self.finish(milestone)
    }

    /// Runs random clients, faults and, from milestone 3 on, requests of the scheduler.
    pub(super) fn run_faults(&mut self, milestone: u32, duration: u64) -> Checked {
        let mix = FaultMix { failing_disks: false, ..FaultMix::draw(&mut self.rng) };
        self.world.plan_faults(FaultMix { crashes: true, ..mix }, duration);
        self.start_clients(4, 120, ALL_KINDS, 200 * MILLISECOND);
        for _ in 0..duration / (4 * TICK) {
            // A crash at a random time rarely falls between two writes of a step.
            if self.rng.chance(40) {
                self.plan_repeated_crash(20);
                self.add_inputs(Occasion::Crash, "b")?;
            }
            if milestone >= 3 {
                self.request_random_change(if milestone >= 4 { 150 } else { 0 })?;
            }
            self.run_for(4 * TICK)?;
        }
        self.repeat_old_messages()
    }

    /// Crashes a store at one of the cluster's next `points` writes and syncs, and again a few later.
    pub(super) fn plan_repeated_crash(&mut self, points: u64) {
        let (after, survival) = (self.rng.below(points), [self.rng.chance(500), self.rng.chance(500)]);
        let is_in_bulk = matches!(self.size, Size::Keys | Size::Inputs) && self.rng.chance(700);
        let (after, survival) = if is_in_bulk { (0, None) } else { (after, Some(survival)) };
        self.crash_point = Some(CrashPoint { after, survival, of_all_stores: false });
        self.second_crash = Some(self.rng.below(5));
    }

    /// Store 3 misses random writes and changes, and then gets all their messages in one step.
    pub(super) fn miss_random_changes(&mut self, split_permille: u32) -> Checked {
        self.execute_all(Kind::Put, &KEYS)?;
        let before = self.sent.len();
        self.block(|sent| sent.to.store == 3);
        self.frozen.insert(3);
        self.start_clients(1, 8, WRITES, 2 * TICK);
        for _ in 0..self.rng.within(2..=8) {
            self.request_random_change(split_permille)?;
            self.run_for(2 * TICK)?;
        }
        if self.rng.chance(500) {
            self.plan_repeated_crash(20);
        }
        let missed = self.sent[before..].to_vec();
        self.deliver_late(3, &missed)?;
        self.unblock();
        self.run_for(4 * TICK)?;
        self.repeat_old_messages()
    }

    /// Delivers a sample of the whole run's messages again, in random order.
    fn repeat_old_messages(&mut self) -> Checked {
        let mut old = self.recorded(|sent| !is(sent, MsgHeartbeat) && !is(sent, MsgHeartbeatResponse));
        self.rng.shuffle(&mut old);
        old.truncate(100);
        self.stores().into_iter().try_for_each(|store| self.deliver_late(store, &old))
    }

    fn request_random_change(&mut self, split_permille: u32) -> Checked {
        if let Some(old) = self.rng.pick(&self.scheduler.requests).cloned() {
            self.wish(old)?;
        }
        let (key, stores) = (self.clients.workload.any_key(&mut self.rng), self.stores());
        let region = self.scheduler.region_of(&key).clone();
        let store = pick(&mut self.rng, &stores);
        let goal = match region.peer_on(store) {
            _ if self.own_regions().len() < 5 && self.rng.chance(split_permille) => Goal::Split(&key),
            None => Goal::Add(store),
            Some(_) if store == 1 || self.rng.chance(400) => Goal::Transfer(store),
            Some(_) => Goal::Remove(store),
        };
        let admin = self.scheduler.plan(region.id, goal);
        self.wish(admin)
    }
}
