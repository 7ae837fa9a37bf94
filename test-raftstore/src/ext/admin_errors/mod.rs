//! Carries out administrator errors ([`crate::mistakes`]). Production code has to withstand them: the scheduler's state
//! machine, a store's check of a sender, and raftstore.
//!
//! | File | Error |
//! |---|---|
//! | `other_cluster.rs` | a store of another cluster connects; a non-member sends messages |
//! | `copied_store.rs` | a copy of a store's directory is started while the store runs |
//! | `outsider.rs` | the extra process of those two, which sends messages but receives none |
//! | `old_backup.rs` | the scheduler is restored from an old backup |
//! | `absence.rs` | a store returns long after its peers were removed |
//!
//! | Id | Invariant |
//! |---|---|
//! | S-END | an initialised peer is destroyed only if a conf change has removed it |
//! | S-ONE-START | a copy of a running store is never registered, and never leads |

mod absence;
mod copied_store;
mod old_backup;
mod other_cluster;
mod outsider;

use std::collections::BTreeMap;

use proto::raft_serverpb::{RaftMessage, StoreIdent};
use raftstore::store::check_sender;

use self::absence::Absent;
use self::outsider::Outsider;
use crate::ext::ExtEvent;
use crate::faults::{Fault, FaultPlan};
use crate::mistakes::{Mistake, Mistakes};
use crate::rng::SeededRng;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::store::{CLUSTER_ID, ident};

/// What became of mistakes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MistakeCounters {
    /// Messages of another cluster that were refused.
    pub refused: u64,
    /// Messages of non-members that would have ended a peer.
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
pub(crate) struct AdminErrors {
    /// Draws everything that has to do with mistakes, so that nothing else of a seed depends on them.
    rng: SeededRng,
    outsiders: BTreeMap<u64, Outsider>,
    absent: Option<Absent>,
    pub counters: MistakeCounters,
}

impl AdminErrors {
    pub fn new(seed: u64) -> Self {
        let rng = SeededRng::stream(seed, "mistakes");
        Self { rng, outsiders: BTreeMap::new(), absent: None, counters: MistakeCounters::default() }
    }

    /// Whether a store is absent, or a second process runs under its id.
    pub fn involve(&self, store: u64) -> bool {
        self.absent.is_some_and(|absent| absent.store == store)
            || self.outsiders.values().any(|outsider| outsider.ident.store_id == store)
    }
}

impl Simulation {
    /// Draws the administrator errors of the run, and appends them to its faults.
    pub(crate) fn plan_admin_errors(&mut self, stores: &[u64], plan: &mut FaultPlan) {
        let rng = &mut self.ext.admin_errors.rng;
        let kinds = self.settings.faults.map_or_else(|| Mistakes::draw(rng), |mix| mix.mistakes);
        let errors = Mistake::draw_all(rng, kinds, stores, self.heal_at);
        plan.faults.extend(errors.into_iter().map(|(at, error)| (at, Fault::Mistake(error))));
        if kinds.old_schedulers || kinds.copied_folders {
            self.scheduler.ask_again();
        }
    }

    pub(crate) fn on_mistake(&mut self, mistake: Mistake) -> Result<(), Broken> {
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
        let delay = self.ext.admin_errors.rng.within(50..=1_000);
        self.push_in(delay, ExtEvent::FromOutside { sender, message: Box::new(message) });
    }

    /// It has arrived at whoever has the address of its receiver now.
    pub(crate) fn on_message_from_outside(&mut self, sender: StoreIdent, message: RaftMessage) -> Result<(), Broken> {
        let (to, region) = (message.to_peer.map_or(0, |peer| peer.store_id), message.region_id);
        if check_sender(&ident(CLUSTER_ID, to), Some(&sender)).is_err() {
            self.ext.admin_errors.counters.refused += 1;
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
