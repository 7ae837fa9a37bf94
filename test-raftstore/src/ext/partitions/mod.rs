//! One-way and partial cuts between stores, the scheduler and clients, in the campaigns with a scheduler in charge or with transactions.
//!
//! - In the fault phase, one store may lose its link to the scheduler or to the raw clients, on top of all other faults.
//! - After the cluster has healed and settled, a *trial* makes such cuts the only fault and checks L-PARTITION while they last (`trial.rs`).
//!
//! Owner: the driver. Cuts between stores belong to [`crate::network`]. The simulator has one scheduler; cuts that separate schedulers are
//! simulated in `scheduler/src/group/tests`.

mod request;
mod trial;

use std::collections::BTreeSet;

use self::trial::Trial;
use crate::faults::FaultMix;
use crate::rng::SeededRng;
use crate::show::listed;
use crate::sim::driver::Simulation;
use crate::sim::finish::RunPhase;
use crate::sim::settings::Settings;
use crate::sim::world::Node;

/// Links that drop everything, as sender and receiver.
type Cuts = BTreeSet<(Node, Node)>;

/// The cut links, for traces and reports.
fn describe_cuts(cuts: &Cuts) -> String {
    let name = |node: &Node| match node {
        Node::Store(store) => format!("store {store}"),
        Node::Scheduler => "the scheduler".to_owned(),
        Node::Clients => "the clients".to_owned(),
    };
    listed(cuts.iter().map(|(from, to)| format!("from {} to {}", name(from), name(to))))
}

/// Cuts the link between two nodes in one direction or in both.
fn cut_link(cuts: &mut Cuts, rng: &mut SeededRng, one: Node, other: Node) {
    match rng.below(4) {
        0 => cuts.extend([(one, other)]),
        1 => cuts.extend([(other, one)]),
        _ => cuts.extend([(one, other), (other, one)]),
    }
}

/// The cuts of a run.
pub struct Partitions {
    rng: SeededRng,
    /// The cuts of the fault phase, and the virtual microsecond at which they begin.
    early: (Cuts, u64),
    wants_trial: bool,
    trial: Option<Trial>,
}

impl Partitions {
    /// Draws them from a random stream of their own.
    pub fn new(seed: u64, settings: &Settings, mix: FaultMix, stores: &[u64]) -> Self {
        let mut rng = SeededRng::stream(seed, "partitions");
        let is_on = (settings.ext.auto_schedule || settings.ext.transactions)
            && !settings.scripted
            && !settings.ext.majority_loss;
        let mut early = Cuts::new();
        if let Some(store) = rng.pick(stores).filter(|_| is_on && mix.partitions && rng.chance(300)) {
            let other = if rng.chance(700) { Node::Scheduler } else { Node::Clients };
            cut_link(&mut early, &mut rng, Node::Store(*store), other);
        }
        let early = (early, rng.within(0..=settings.fault_time / 3));
        // The bound of the trial holds for the default timeouts only.
        let wants_trial = is_on && settings.config.is_none() && rng.chance(500);
        Self { rng, early, wants_trial, trial: None }
    }
}

impl Simulation {
    /// Whether messages from one node to the other are dropped.
    pub(crate) fn is_cut(&self, from: Node, to: Node) -> bool {
        let Partitions { early: (early, since), trial, .. } = &self.ext.partitions;
        match trial {
            Some(trial) => trial.cuts.contains(&(from, to)),
            None => {
                self.phase == RunPhase::Faults && early.contains(&(from, to)) && self.clock.now().as_micros() >= *since
            }
        }
    }
}
