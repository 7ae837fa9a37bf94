//! What becomes of the operators' mistakes ([`crate::mistakes`]) in a run. The answers to them are those of production: the state machine of
//! the scheduler, the rule by which a store takes a stream, and raftstore itself.
//!
//! | file | what it does |
//! |---|---|
//! | `outsider.rs` | a process that should not run: a whole store, to which nobody talks and which talks to everybody |
//! | `forgotten.rs` | a store of another cluster, and words of somebody whom no region knows |
//! | `twice.rs` | a copy of a store's folder that is started while the store runs |
//! | `set_back.rs` | a scheduler that works on an old copy of its folder |
//! | `absence.rs` | a store that was given up, and comes back |
//!
//! Beside the rules for everybody there are two for these:
//!
//! | id | rule |
//! |---|---|
//! | S-END | a peer with data that did not apply its own removal has its tombstone only if its region goes on without it somewhere |
//! | S-ONE-START | no second process is registered as a store while the first one reports, or leads a region |

mod absence;
mod forgotten;
mod outsider;
mod set_back;
mod twice;

use std::collections::BTreeMap;

use proto::raft_serverpb::{RaftMessage, StoreIdent};
use raftstore::store::check_sender;

use self::absence::Absent;
use self::outsider::Outsider;
use super::driver::{Broken, Simulation};
use super::event::Event;
use crate::mistakes::Mistake;
use crate::rng::SeededRng;

/// The cluster of a run.
pub(super) const CLUSTER_ID: u64 = 1;

/// What became of mistakes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MistakeCounters {
    /// Messages of another cluster that were refused.
    pub refused: u64,
    /// Words of strangers that would have ended a peer.
    pub slanders: u64,
    /// Times that the scheduler was set back.
    pub set_back: u64,
    /// Copies of folders that ran for a while before they were refused.
    pub copies: u64,
    /// Messages that they sent.
    pub copied_voices: u64,
    /// Peers that a store had when it came back from a long absence.
    pub brought_back: u64,
    /// Those of them that were not wanted any more.
    pub unwanted: u64,
}

impl MistakeCounters {
    /// Adds what another run came to.
    pub fn add(&mut self, other: &Self) {
        let pairs = [
            (&mut self.refused, other.refused),
            (&mut self.slanders, other.slanders),
            (&mut self.set_back, other.set_back),
            (&mut self.copies, other.copies),
            (&mut self.copied_voices, other.copied_voices),
            (&mut self.brought_back, other.brought_back),
            (&mut self.unwanted, other.unwanted),
        ];
        pairs.into_iter().for_each(|(sum, part)| *sum += part);
    }
}

/// Mistakes whose consequences are not over yet.
pub(super) struct Consequences {
    /// Draws everything that has to do with mistakes, so that nothing else of a seed depends on them.
    rng: SeededRng,
    outsiders: BTreeMap<u64, Outsider>,
    absent: Option<Absent>,
    pub counters: MistakeCounters,
}

impl Consequences {
    pub fn new(rng: SeededRng) -> Self {
        Self { rng, outsiders: BTreeMap::new(), absent: None, counters: MistakeCounters::default() }
    }

    /// Whether a store is absent, or a second process runs under its id.
    pub fn involve(&self, store: u64) -> bool {
        self.absent.is_some_and(|absent| absent.store == store)
            || self.outsiders.values().any(|outsider| outsider.ident.store_id == store)
    }
}

/// How a store names itself.
pub(super) fn ident(cluster_id: u64, store_id: u64) -> StoreIdent {
    StoreIdent { cluster_id, store_id, ..Default::default() }
}

impl Simulation {
    pub(super) fn on_mistake(&mut self, mistake: Mistake) -> Result<(), Broken> {
        match mistake {
            Mistake::ForgottenStore { store, lasts } => self.start_forgotten(store, lasts),
            Mistake::Slander { store } => self.slander(store),
            Mistake::BackUpScheduler => {
                self.scheduler.back_up();
                Ok(())
            }
            Mistake::SetBackScheduler { down } => self.stop_scheduler(down),
            Mistake::SecondStart { store, lasts } => self.start_copy(store, lasts),
            Mistake::Absence { store, late } => self.give_up(store, late),
        }
    }

    /// A message of a process that should not run is on its way.
    fn send_from_outside(&mut self, sender: StoreIdent, message: RaftMessage) {
        let delay = self.consequences.rng.within(50..=1_000);
        self.push_in(delay, Event::FromOutside { sender, message: Box::new(message) });
    }

    /// It has arrived at whoever has the address of its receiver now.
    pub(super) fn on_message_from_outside(&mut self, sender: StoreIdent, message: RaftMessage) -> Result<(), Broken> {
        let (to, region) = (message.to_peer.map_or(0, |peer| peer.store_id), message.region_id);
        if check_sender(&ident(CLUSTER_ID, to), Some(&sender)).is_err() {
            self.consequences.counters.refused += 1;
            return Ok(());
        }
        let Some(running) = self.stores.get(&to).and_then(|store| store.running.as_ref()) else { return Ok(()) };
        let (kind, term) =
            message.message.as_ref().map_or(("", 0), |inner| (inner.msg_type().as_str_name(), inner.term));
        let fields = vec![("from", sender.store_id.into()), ("type", kind.into()), ("term", term.into())];
        running.parts.router.raft_message(message);
        self.note("deliver from outside", to, region, fields);
        self.after_step(to, &[])
    }
}
