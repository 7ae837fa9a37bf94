//! The size of a run, which is a parameter of every scenario that [`Setup`](crate::scenarios::Setup) starts.
//!
//! A scenario is written for eight keys. A large run adds [ballast](crate::ballast) to it, and crashes stores in the
//! middle of the bulk writes that result. Invariant: the seed alone selects the size.

use std::cell::Cell;
use std::mem::Discriminant;

use bytes::Bytes;
use design_harness::{Checked, World};
use store_interface::{Action, Input, Peer, Region};

use crate::cluster::{Cluster, ELECTION, Event, KEEP_ALL, PATIENCE, Survival, TICK};
use crate::machine::{DATA, Effect, LOG};
use crate::workload::Kind;

/// The specification's limits.
pub const MANY_KEYS: usize = 5_000;
pub const MANY_INPUTS: usize = 1_000;
pub const MANY_REGIONS: u64 = 128;

/// Of this many consecutive seeds, one has each large size.
const SEEDS: u64 = 50;
/// The case numbers that are reserved for each size, and the most that a large size uses.
const CASES: u64 = 20_000;
const LARGE_CASES: u64 = 40;
const REGIONS_CASES: u64 = 4;
/// The small size ends when its failed cases have taken this many steps, which is half of what the harness allows.
/// As there, each counts for a few more.
const FAILED_STEPS: u64 = 200_000;
const STEPS_OF_A_START: u64 = 500;
/// Where the keys of a scenario end, and those of its neighbouring regions start.
const NEIGHBOURS: &str = "z";
/// A key before the ballast and one after it, which no scenario names.
const OUTER_KEYS: [&str; 2] = ["c", "x"];

/// The values are the remainders of the seeds.
#[derive(Clone, Copy, PartialEq)]
pub enum Size {
    Small = 0,
    /// Store 1 hosts about [`MANY_REGIONS`], which all get a write on each [`Occasion`].
    Regions = 6,
    /// The regions start with [`MANY_KEYS`] and 8 MiB.
    Keys = 7,
    /// A step has [`MANY_INPUTS`] on each [`Occasion`].
    Inputs = 8,
}

impl Size {
    const ALL: [Self; 4] = [Self::Small, Self::Regions, Self::Keys, Self::Inputs];

    pub fn of(seed: u64) -> Self {
        Self::ALL.into_iter().find(|&size| size as u64 == seed % SEEDS).unwrap_or(Self::Small)
    }
}

/// A moment at which a large run adds inputs. Each counts once in a run.
#[derive(PartialEq)]
pub enum Occasion {
    Admin(Discriminant<Action>),
    PendingCommand,
    LogGc,
    Crash,
}

/// Turns a scenario with cases into one that runs them at each size, starting with the small one.
pub fn at_each_size(
    scenario: impl Fn(&mut World<Event>, u64) -> Checked<bool>,
) -> impl Fn(&mut World<Event>, u64) -> Checked<bool> {
    // Only a run shows that its case is the last of its size.
    let last = Cell::new(u64::MAX);
    let (last_failed, failed_steps) = (Cell::new(None), Cell::new(0));
    move |world, case| {
        let Some(&size) = Size::ALL.get((case / CASES) as usize) else { return Ok(false) };
        if case > last.get() && case / CASES == last.get() / CASES {
            return Ok(true);
        }
        if Size::of(world.seed()) != size {
            world.reseed(world.seed() / SEEDS * SEEDS + size as u64);
        }
        let outcome = scenario(world, case % CASES);
        // The harness repeats a failed case for its report.
        if outcome.is_err() && last_failed.replace(Some(case)) != Some(case) {
            failed_steps.set(failed_steps.get() + world.steps() + STEPS_OF_A_START);
        }
        let is_exhausted = match size {
            Size::Small => failed_steps.get() >= FAILED_STEPS,
            Size::Regions => case % CASES + 1 >= REGIONS_CASES,
            Size::Keys | Size::Inputs => case % CASES + 1 >= LARGE_CASES,
        };
        if matches!(outcome, Ok(false)) || is_exhausted {
            last.set(case);
        }
        outcome.map(|_| true)
    }
}

/// Gives the end of the last region to many new ones, and leaves room for splits. They have one peer, because the
/// heartbeats of larger ones would dominate the run.
pub fn add_neighbours(regions: &mut Vec<Region>) {
    for number in 0..MANY_REGIONS - 16 {
        let last = regions.last_mut().expect("a scenario has a region");
        last.end = format!("{NEIGHBOURS}{number:03}").into();
        let (id, start, epoch) = (100 + number, last.end.clone(), last.epoch);
        regions.push(Region { id, start, end: Bytes::new(), epoch, peers: vec![Peer { id, store: 1 }] });
    }
}

/// For a store's last two writes or syncs, the engine if it was a bulk write that is still unsynced.
#[derive(Default)]
pub struct BulkWrites([Option<usize>; 2]);

impl BulkWrites {
    /// The crash to try before `effect`: one that keeps a bulk write without what follows it, or the reverse.
    pub fn crash_before(&mut self, effect: &Effect) -> Option<Survival> {
        let [older, newer] = self.0;
        self.0 = match *effect {
            Effect::Write { engine, is_bulk, .. } => [newer, is_bulk.then_some(engine)],
            Effect::Sync(engine) if newer == Some(engine) => [None, None],
            _ => [newer, None],
        };
        match (older, newer, self.0[1]) {
            // Of a series of chunks, only the first and the last differ from the others.
            (Some(_), Some(_), Some(_)) | (None, None, _) => None,
            (_, Some(_), _) => Some(KEEP_ALL),
            (Some(engine), None, _) => Some([engine != LOG, engine != DATA]),
        }
    }
}

impl Cluster<'_> {
    pub fn is_large(&self) -> bool {
        self.size != Size::Small
    }

    /// All regions except those of [`add_neighbours`].
    pub fn own_regions(&self) -> Vec<Region> {
        let is_own = |region: &&Region| self.size != Size::Regions || region.start < NEIGHBOURS;
        self.scheduler.regions.values().filter(is_own).cloned().collect()
    }

    /// Writes [`MANY_KEYS`], in steps as large as the leaders accept.
    pub fn fill(&mut self) -> Checked {
        self.phase("writes thousands of keys");
        let (mut batch, mut deadline) = (MANY_INPUTS, self.world.now() + PATIENCE);
        // Most keys are in one place, so that a split or a second region does not halve the size.
        for (stem, total) in [("e", MANY_KEYS / 8), ("t", MANY_KEYS)] {
            let region = self.scheduler.region_of(stem).clone();
            while self.ballast.acknowledged < total {
                let (before, store) = (self.ballast.acknowledged, self.scheduler.leader(region.id).unwrap_or(1));
                let puts = self.ballast.puts(&region, &[stem.into()], batch.min(total - before));
                let responses = self.ballast.responses + puts.len();
                self.input(store, puts)?;
                self.run_until(2 * ELECTION, |cluster| cluster.ballast.responses >= responses)?;
                batch = MANY_INPUTS.min(2 * (self.ballast.acknowledged - before) + 1);
                if self.ballast.acknowledged > before {
                    deadline = self.world.now() + PATIENCE;
                } else if self.world.now() < deadline {
                    self.run_for(TICK)?;
                } else {
                    return Err(self.stuck("D-PROGRESS", format!("no put succeeds after the first {before}")));
                }
            }
        }
        self.execute_all(Kind::Put, &OUTER_KEYS)?;
        self.run_for(4 * TICK)?;
        self.elect(1)
    }

    /// Deletes keys while a store is down, so that repeating its interrupted bulk write cannot cover what that left.
    pub fn outdate_bulk_write(&mut self) -> Checked {
        OUTER_KEYS.into_iter().try_for_each(|key| {
            let region = self.scheduler.region_of(key).clone();
            self.submit(self.scheduler.leader(region.id).unwrap_or(1), &region, Kind::Delete, key).map(drop)
        })
    }

    /// Gives `inputs` for a region to a store. In a large run, many writes precede and follow them in their step.
    pub fn input_on(&mut self, occasion: Occasion, store: u64, region_id: u64, inputs: Vec<Input>) -> Checked {
        let Some(occasions) = self.occasions.as_mut().filter(|past| !past.contains(&occasion)) else {
            return self.input(store, inputs);
        };
        occasions.push(occasion);
        let (busy, mut puts) = if self.size == Size::Regions {
            let neighbours = self.scheduler.regions.values().filter(|region| region.start >= NEIGHBOURS);
            (1, neighbours.flat_map(|it| self.ballast.puts(it, std::slice::from_ref(&it.start), 1)).collect())
        } else {
            let region = self.region(region_id);
            (store, self.ballast.puts(&region, &self.clients.workload.keys_in(&region), MANY_INPUTS - inputs.len()))
        };
        self.note_input(busy, 0, format!("receives {} puts of new keys in one step", puts.len()));
        if busy != store {
            return self.input(busy, puts).and_then(|()| self.input(store, inputs));
        }
        // Late in the step, so that they are beyond any limit on a batch.
        let at = puts.len() * self.rng.within(60..=95) as usize / 100;
        puts.splice(at..at, inputs);
        self.input(store, puts)
    }

    /// The same for the leader of `key`, without other inputs.
    pub fn add_inputs(&mut self, occasion: Occasion, key: &str) -> Checked {
        let region_id = self.scheduler.region_of(key).id;
        self.input_on(occasion, self.scheduler.leader(region_id).unwrap_or(1), region_id, Vec::new())
    }
}
