//! Invariant H-NAMED: if a region has not served for 30 s, a critical problem names it.
//!
//! Whether a region serves is read from the replicas and the network, not from the stores' reports. The time counts
//! while one scheduler runs and knows the region.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use scheduler::ext::health::{Severity, TICK_MS};

use super::super::cluster::lacks_quorum;
use super::super::run::Run;
use super::now_ms;
use crate::ext::workload::Checker;
use crate::sim::driver::{Broken, Simulation};
use crate::view::{PeerKey, PeerRole, PeerView};

pub(super) const BOUND_MS: u64 = 30_000;

/// Why a region does not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    NoWorkingLeader,
    /// By the flashback with this start timestamp.
    Closed(u64),
}

#[derive(Default)]
pub(super) struct OutageCheck {
    run: Rc<Run>,
    /// The applied index of each leader at the last turn.
    applied: BTreeMap<PeerKey, u64>,
    /// The regions that have had a working leader since the last check.
    led: BTreeSet<u64>,
    /// When each current outage began.
    outages: BTreeMap<(u64, Reason), u64>,
    scheduler_resets: u64,
    next_ms: u64,
}

impl OutageCheck {
    pub(super) fn new(run: &Rc<Run>) -> Self {
        Self { run: run.clone(), ..Self::default() }
    }

    fn check(&mut self, sim: &Simulation) -> Result<(), Broken> {
        let (led, before) = (std::mem::take(&mut self.led), std::mem::take(&mut self.outages));
        let was_reset = std::mem::replace(&mut self.scheduler_resets, sim.scheduler.resets()) != self.scheduler_resets;
        let Some(problems) = sim.scheduler.call(|cluster| cluster.problems()).filter(|_| !was_reset) else {
            return Ok(());
        };
        let newest = sim.newest_regions();
        for id in sim.scheduler.regions().iter().map(|region| region.id) {
            let reason = match newest.iter().find(|region| region.id == id && region.is_in_flashback) {
                _ if !led.contains(&id) => Reason::NoWorkingLeader,
                Some(closed) => Reason::Closed(closed.flashback_start_ts),
                None => continue,
            };
            let since_ms = before.get(&(id, reason)).copied().unwrap_or(now_ms(sim) - TICK_MS.min(now_ms(sim)));
            self.outages.insert((id, reason), since_ms);
            if now_ms(sim) < since_ms + BOUND_MS {
                continue;
            }
            if !problems.iter().any(|problem| problem.severity == Severity::Critical && problem.regions().contains(&id))
            {
                let details = format!(
                    "region {id} has not served since {since_ms} ms ({reason:?}), but no critical problem names it: \
                     {problems:#?}"
                );
                return Err(Broken::safety("H-NAMED", details));
            }
            self.run.had_long_outage.set(true);
        }
        Ok(())
    }
}

/// Whether a leader runs and reaches a quorum. After a majority loss, it does not need the stores that were removed.
fn has_quorum(sim: &Simulation, leader: &PeerView) -> bool {
    let own = leader.key.store;
    let runs = |id| sim.stores.get(&id).is_some_and(|store| store.running.is_some());
    let is_removed =
        |id| sim.lost.contains_key(&id) && sim.scheduler.call(|it| it.stores().get_live(id).is_err()) == Some(true);
    let counts = |voter: &&u64| {
        sim.view.stores.get(&(leader.key.region, **voter)).is_none_or(|&host| {
            (runs(host) && !sim.network.is_cut(own, host) && !sim.network.is_cut(host, own)) || is_removed(host)
        })
    };
    runs(own) && !lacks_quorum(leader, counts)
}

impl Checker for OutageCheck {
    fn observe(&mut self, sim: &Simulation) -> Result<(), Broken> {
        for leader in sim.view.peers.values().filter(|peer| peer.role == PeerRole::Leader) {
            let has_advanced = self.applied.insert(leader.key, leader.applied) != Some(leader.applied);
            if has_advanced || (leader.applied == leader.last && has_quorum(sim, leader)) {
                self.led.insert(leader.key.region);
            }
        }
        if now_ms(sim) < self.next_ms {
            return Ok(());
        }
        self.next_ms += TICK_MS;
        self.check(sim)
    }
}
