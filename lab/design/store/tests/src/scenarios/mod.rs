//! One function for each graded test, by milestone, and the steps that several of them share.
//!
//! Region 1 starts with peer `10 + s` on store `s`, and a second region with peer `20 + s`. The scheduler allocates ids
//! from 101. Only [`limits`] and runs with many regions have other ids. No scenario removes a peer from store 1.

pub mod basic;
pub mod efficiency;
pub mod limits;
pub mod membership;
mod races;
mod random;
pub mod replication;
pub mod snapshots;
pub mod splits;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use design_harness::sim_kit::history::Operation;
use design_harness::{Checked, World};
use eraftpb::MessageType::{MsgAppendResponse, MsgRequestVote, MsgRequestVoteResponse};
use store_interface::{Envelope, Epoch, Peer, Region};

use crate::cluster::{Cluster, CrashPoint, ELECTION, Event, LOSE_ALL, Solution, TICK};
use crate::scheduler::Goal;
use crate::size::{Occasion, Size, add_neighbours};
use crate::wire::{holds, is};
use crate::workload::{Kind, READS, VALUE_BYTES, WRITES, pick};

/// The world and the solution of one run.
pub struct Setup<'a> {
    pub world: &'a mut World<Event>,
    pub solution: Solution,
}

impl<'a> Setup<'a> {
    /// Starts `stores` stores and one region on the first `peers` of them, which store 1 leads.
    fn one_region(self, stores: u64, peers: u64) -> Checked<Cluster<'a>> {
        self.start(stores, vec![region(1, "", "", peers)])
    }

    /// The same with two regions that meet at the key `m`.
    fn two_regions(self, stores: u64, peers: u64) -> Checked<Cluster<'a>> {
        self.start(stores, vec![region(1, "", "m", peers), region(2, "m", "", peers)])
    }

    /// Starts one region, and `spare` stores without it. It has `usual` peers, but every fifth seed takes the next
    /// number from `others`.
    fn any_region(self, usual: u64, others: RangeInclusive<u64>, spare: u64) -> Checked<Cluster<'a>> {
        let (seed, others) = (self.world.seed(), Vec::from_iter(others.filter(|&peers| peers != usual)));
        let peers = if seed % 5 == 4 { others[(seed / 5) as usize % others.len()] } else { usual };
        self.one_region((peers + spare).max(2), peers)
    }

    /// Starts the regions at the size that the seed selects.
    fn start(self, stores: u64, mut regions: Vec<Region>) -> Checked<Cluster<'a>> {
        let size = Size::of(self.world.seed());
        if size == Size::Regions {
            add_neighbours(&mut regions);
        }
        let mut cluster = self.start_small(stores, regions)?;
        cluster.size = size;
        match size {
            Size::Small => {}
            Size::Regions => (cluster.occasions, cluster.scheduler.last_id) = (Some(Vec::new()), 1_000),
            Size::Keys => cluster.fill()?,
            Size::Inputs => cluster.occasions = Some(Vec::new()),
        }
        Ok(cluster)
    }

    /// For the scenarios that have no fault, or choose their own size.
    fn start_small(self, stores: u64, regions: Vec<Region>) -> Checked<Cluster<'a>> {
        let mut cluster = self.open(&Vec::from_iter(1..=stores), regions)?;
        cluster.elect(1)?;
        Ok(cluster)
    }

    fn open(self, stores: &[u64], regions: Vec<Region>) -> Checked<Cluster<'a>> {
        self.world.stop_loops();
        let mut cluster = Cluster::with_stores(self.world, self.solution, stores, regions)?;
        cluster.divides_appends = cluster.world.seed() % 5 == 3;
        Ok(cluster)
    }
}

fn region(id: u64, start: &'static str, end: &'static str, peers: u64) -> Region {
    let peers = (1..=peers).map(|store| Peer { id: 10 * id + store, store }).collect();
    Region { id, start: Bytes::from(start), end: Bytes::from(end), epoch: Epoch { conf_ver: 1, version: 1 }, peers }
}

fn is_between(sent: &Envelope, one: u64, other: u64) -> bool {
    [(one, other), (other, one)].contains(&(sent.from.store, sent.to.store))
}

impl Cluster<'_> {
    /// Performs a random kind of write on each key.
    fn write_each(&mut self, keys: &[impl AsRef<[u8]>]) -> Checked {
        keys.iter().try_for_each(|key| {
            let kind = pick(&mut self.rng, WRITES);
            self.execute(kind, key)
        })
    }

    fn submit_reads(&mut self, store: u64, region: &Region, key: &str) -> Checked {
        READS.iter().try_for_each(|&kind| self.submit(store, region, kind, key).map(drop))
    }

    /// Submits each kind of write, on one of the keys each and in random order, and then each kind of read.
    fn submit_every_command(&mut self, store: u64, region: &Region, keys: [&str; 3]) -> Checked {
        let mut kinds = WRITES.to_vec();
        self.rng.shuffle(&mut kinds);
        kinds.into_iter().zip(keys).try_for_each(|(kind, key)| self.submit(store, region, kind, key).map(drop))?;
        self.submit_reads(store, region, keys[0])
    }

    /// Lets a leader replicate every command, and isolates it before it learns that they are committed.
    fn leave_undecided(&mut self, leader: u64) -> Checked {
        self.phase("blocks the acknowledgements of some commands, and then isolates the leader");
        self.block(move |sent| sent.to.store == leader && is(sent, MsgAppendResponse));
        self.submit_every_command(leader, &self.scheduler.region_of("b").clone(), ["b", "e", "h"])?;
        self.run_for(2 * TICK)?;
        self.isolate(leader);
        Ok(())
    }

    /// Performs two compare-and-swaps on an unused key. The first fails, but succeeds if both are applied again.
    fn write_unrepeatably(&mut self, key: &'static str) -> Checked {
        let [once, twice] =
            ["once", "twice"].map(|how| self.clients.workload.new_value(&format!("{key}-applied-{how}")));
        let swap = |expected, value| Operation::CompareAndSwap { key: key.into(), expected, value };
        self.execute_exactly(swap(Some(once.clone()), twice))?;
        self.execute_exactly(swap(None, once))
    }

    /// Writes more than stores 1 and 2 may keep, and waits for their log GC. A peer that misses this needs a snapshot.
    fn outgrow_log(&mut self, keys: &[&'static str]) -> Checked {
        self.add_inputs(Occasion::LogGc, keys[0])?;
        keys.iter().cycle().take(self.writes_to_outgrow_log()).try_for_each(|key| self.execute(Kind::Put, key))?;
        if self.is_large() {
            return self.pause_for_log_gc();
        }
        self.await_space(1)?;
        self.await_space(2)
    }

    /// Gives a periodic log GC time to run, where the space limit does not force it to.
    fn pause_for_log_gc(&mut self) -> Checked {
        self.run_for(ELECTION + TICK)
    }

    fn writes_to_outgrow_log(&self) -> usize {
        // A large run's limit is out of reach. It writes what a small one does, and cannot insist on a snapshot.
        if self.is_large() { 50 } else { self.allowance(1).max(self.allowance(2)) / VALUE_BYTES + 2 }
    }

    /// Runs `part` with the crash that `case` selects: one of four kinds, before one of the writes and syncs. Returns
    /// whether there is a further case. A large run tries only the crashes around bulk writes, and one at the end.
    fn crash_during(&mut self, case: u64, part: impl FnOnce(&mut Self) -> Checked) -> Checked<bool> {
        self.crash_during_change(case, None, part)
    }

    /// The same for a `part` that starts with `goal` for region 1, whose request then shares the step of many inputs.
    fn crash_during_change(
        &mut self,
        case: u64,
        goal: Option<Goal>,
        part: impl FnOnce(&mut Self) -> Checked,
    ) -> Checked<bool> {
        let kinds = [(LOSE_ALL, true), (LOSE_ALL, false), ([true, false], false), ([false, true], false)];
        let case = match (self.size, case) {
            (Size::Regions, 0) => self.rng.below(400),
            (Size::Regions, _) => {
                // The neighbours' puts would use up the crash point before `part` writes anything.
                self.occasions = None;
                self.rng.within(12 * (case - 1).pow(2)..=12 * case.pow(2) - 1)
            }
            _ => case,
        };
        let (survival, of_all_stores) = kinds[case as usize % kinds.len()];
        self.crash_point = Some(match self.size {
            Size::Keys | Size::Inputs => CrashPoint { after: case, survival: None, of_all_stores: false },
            _ => CrashPoint { after: case / kinds.len() as u64, survival: Some(survival), of_all_stores },
        });
        let repeats = self.second_crash.is_some();
        match goal.filter(|_| self.size == Size::Inputs).map(|goal| self.scheduler.plan(1, goal)) {
            Some(admin) => self.send_admin(self.scheduler.leader(1).unwrap_or(1), &[admin])?,
            None => self.add_inputs(Occasion::Crash, "b")?,
        }
        self.occasions = None;
        part(self)?;
        self.run_for(2 * TICK)?;
        let has_crashed = self.crash_point.take().is_none() || repeats && self.second_crash.is_none();
        if self.is_large() && !has_crashed {
            self.restart_all()?;
        }
        Ok(has_crashed || self.size == Size::Regions)
    }

    /// Lets stores 1 and 2, which must be unable to reach each other, campaign in the same term, while their vote
    /// requests to store 3 are blocked. Store 3 then gets one request, and the other after `between`. It may
    /// grant neither, so this checks only safety.
    fn ask_for_two_votes(&mut self, region_id: u64, between: impl FnOnce(&mut Self) -> Checked) -> Checked {
        let mut by_term = BTreeMap::<u64, BTreeMap<u64, _>>::new();
        for _ in 0..6 {
            self.run_for(ELECTION)?;
            for sent in self.recorded(|sent| sent.region_id == region_id && sent.to.store == 3) {
                if let Some(request) = sent.raft.as_ref().filter(|_| is(&sent, MsgRequestVote)) {
                    by_term.entry(request.term).or_default().insert(sent.from.store, sent.clone());
                }
            }
            let Some(rivals) = by_term.values().rfind(|rivals| rivals.len() == 2) else { continue };
            self.phase("delivers two vote requests of one term to store 3");
            let is_grant = |sent: &Envelope| is(sent, MsgRequestVoteResponse) && holds(sent, |vote| !vote.reject);
            self.block(move |sent| sent.region_id == region_id);
            let before = self.recorded(is_grant).len();
            self.deliver_late(3, &[rivals[&1].clone()])?;
            self.run_until(TICK, |cluster| cluster.recorded(is_grant).len() > before)?;
            between(self)?;
            self.deliver_late(3, &[rivals[&2].clone()])?;
            return self.run_for(TICK);
        }
        // Store 3 ignores pre-votes for a region that it does not know, which is safe.
        Ok(())
    }
}
