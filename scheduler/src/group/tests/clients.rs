//! Clients that remember all that they were told, and find contradictions in it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use proto::metapb::Store;
use rand::RngExt;
use storage::MemEngine;

use super::world::{Door, World, options};
use crate::group::{Position, Replicated, TICK_MS};
use crate::state::tso::renewal::Renewal;
use crate::state::{Cluster, Result, TimestampOracle};

type State = (Cluster<Replicated<MemEngine>>, TimestampOracle<Replicated<MemEngine>>, Option<(Position, Renewal)>);

/// See the module's documentation.
pub struct Clients {
    world: Arc<Mutex<World>>,
    /// What each process has in memory: its start and its session, and the state.
    loaded: BTreeMap<u64, ((u64, u64), State)>,
    last_timestamp: (i64, i64),
    ids: BTreeSet<u64>,
    stores: BTreeSet<u64>,
    safe_point: u64,
    pub answers: u64,
}

impl Clients {
    pub fn new(world: Arc<Mutex<World>>) -> Self {
        Self {
            world,
            loaded: BTreeMap::new(),
            last_timestamp: (0, 0),
            ids: BTreeSet::new(),
            stores: BTreeSet::new(),
            safe_point: 0,
            answers: 0,
        }
    }

    /// Asks one scheduler for something, if it answers clients.
    pub fn ask(&mut self, node: u64) {
        self.request(node, false);
    }

    /// Asks for a timestamp on a correct wall clock. Returns whether it got one.
    pub fn ask_timestamp(&mut self, node: u64) -> bool {
        let before = self.answers;
        self.request(node, true);
        self.answers > before
    }

    fn request(&mut self, node: u64, is_plain_timestamp: bool) {
        let (session, start, wish, wall_ms) = {
            let mut world = self.world.lock().unwrap();
            if world.is_stalled(node) {
                return;
            }
            let Some(session) = world.admit(node) else { return };
            // Wall clocks are set by people.
            let (wish, error_ms) = if is_plain_timestamp {
                (0, 0)
            } else {
                (world.rng.random_range(0..10), world.rng.random_range(0..10_000))
            };
            (session, world.nodes[&node].start, wish, 1_700_000_000_000 + world.now_ms + error_ms)
        };
        let current = self.loaded.remove(&node).filter(|(of, _)| *of == (start, session));
        let mut state = match current {
            Some((_, state)) => state,
            None => {
                let door = Door { world: self.world.clone(), node, start };
                let cluster = Cluster::open(door.engine(session), options(None)).expect("the state can be read");
                (cluster, TimestampOracle::load(door.engine(session)).unwrap(), None)
            }
        };
        self.renew_window(node, session, &mut state, wall_ms);
        // Whoever gets an error knows nothing, and the state is loaded anew as soon as there is another session.
        if self.carry_out(&mut state, wish, wall_ms).is_ok() {
            self.answers += 1;
        }
        self.loaded.insert(node, ((start, session), state));
    }

    /// One step of what the process does in the background.
    fn renew_window(&self, node: u64, session: u64, (_, oracle, pending): &mut State, wall_ms: u64) {
        self.world.lock().unwrap().drive(node, |member| {
            oracle.set_sync_time(u64::from(member.sync_ticks()) * TICK_MS);
            if let Some((_, renewal)) = pending.take_if(|(position, _)| member.outcome(*position) == Some(true)) {
                oracle.finish_renewal(renewal);
            }
            if let Some(renewal) = oracle.due_renewal(wall_ms).filter(|_| pending.is_none()) {
                *pending = member.propose(session, renewal.to_batch()).ok().map(|position| (position, renewal));
            }
        });
    }

    fn carry_out(&mut self, (cluster, oracle, _): &mut State, wish: u32, wall_ms: u64) -> Result<()> {
        match wish {
            0..4 => {
                let count = 1 + wish * 100;
                let largest = oracle.generate(count, wall_ms)?;
                let first = (largest.physical, largest.logical - i64::from(count) + 1);
                assert!(first > self.last_timestamp, "{first:?} was given out after {:?}", self.last_timestamp);
                self.last_timestamp = (largest.physical, largest.logical);
            }
            4..6 => {
                let count = 300;
                let largest = cluster.alloc_ids(count)?;
                for id in largest - u64::from(count) + 1..=largest {
                    assert!(self.ids.insert(id), "the id {id} was given out twice");
                }
            }
            6..8 => {
                let id = cluster.alloc_ids(1)?;
                assert!(self.ids.insert(id), "the id {id} was given out twice");
                cluster.put_store(&Store { id, address: format!("store-{id}:1"), ..Default::default() })?;
                self.stores.insert(id);
            }
            8 => {
                let known: BTreeSet<u64> = cluster.stores().iter().map(|store| store.meta.id).collect();
                let lost: Vec<&u64> = self.stores.difference(&known).collect();
                assert!(lost.is_empty(), "the stores {lost:?} were acknowledged and are lost");
            }
            _ => {
                let safe_point = cluster.gc_safe_point();
                assert!(safe_point >= self.safe_point, "the safe point went back to {safe_point}");
                self.safe_point = cluster.advance_gc_safe_point(safe_point + 1, wall_ms)?;
            }
        }
        Ok(())
    }
}
