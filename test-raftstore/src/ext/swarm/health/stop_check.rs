//! Invariant H-STOP: if the scheduler says that a store can stop, each of its regions has a quorum of other voters that
//! run, are not shutting down, and whose logs have all that was committed ten seconds ago.
//!
//! The logs are read from the replicas, not from the stores' reports.

use std::collections::{BTreeMap, VecDeque};

use proto::metapb::Region;
use raftstore::membership::conf_state;
use scheduler::ext::health::ReportMark;

use crate::sim::driver::{Broken, Simulation};
use crate::sim::store::SimStore;
use crate::sim::store::records::of_region;
use crate::view::DurableEntry;

/// The lag of a current voter, plus the time for which a report counts, with a margin for slow ticks.
const BOUND_SECONDS: usize = 10;

#[derive(Default)]
pub(super) struct StopCheck {
    /// For each recent second, the oldest first: the commit index of each region.
    commits: VecDeque<BTreeMap<u64, u64>>,
}

impl StopCheck {
    /// Called every second, when the stores have reported after `since`.
    pub(super) fn check(&mut self, sim: &Simulation, since: ReportMark) -> Result<(), Broken> {
        let (regions, known) = (sim.newest_regions(), sim.scheduler.regions());
        let commit = |id| sim.view.region(id).map(|peer| peer.commit).max().unwrap_or(0);
        self.commits.push_back(regions.iter().map(|region| (region.id, commit(region.id))).collect());
        let due = if self.commits.len() > BOUND_SECONDS { self.commits.pop_front() } else { None }.unwrap_or_default();
        let can_stop = |id: &&u64| matches!(sim.scheduler.call(|it| it.stop_obstacle(&[**id], since)), Some(Ok(None)));
        for &stopped in sim.stores.keys().filter(can_stop) {
            // No answer can take into account a conf change whose heartbeat is still in flight.
            for region in regions.iter().filter(|region| known.contains(region) && !has_newer_record(sim, region)) {
                // A recovery from a majority loss gives up committed entries.
                let index = due.get(&region.id).copied().filter(|_| sim.lost.is_empty()).unwrap_or(0);
                let host =
                    |voter: u64| region.peers.iter().find(|peer| peer.id == voter).map_or(0, |peer| peer.store_id);
                let counts = |voter: &&u64| {
                    let store = sim.stores.get(&host(**voter)).filter(|it| it.id != stopped && it.running.is_some());
                    let store = store.filter(|it| it.ext.stopping != Some(it.incarnation));
                    store.is_some_and(|store| has_entry(sim, store, region.id, **voter, index))
                };
                let configuration = conf_state(region);
                let needs_it = |voters: &Vec<u64>| {
                    voters.iter().any(|voter| host(*voter) == stopped)
                        && 2 * voters.iter().filter(counts).count() <= voters.len()
                };
                if needs_it(&configuration.voters) || needs_it(&configuration.voters_outgoing) {
                    let details = format!(
                        "the scheduler says that store {stopped} can stop, but region {} has no other quorum that \
                         runs and has index {index}",
                        region.id
                    );
                    return Err(Broken::safety("H-STOP", details));
                }
            }
        }
        Ok(())
    }
}

/// A leader that has applied its own removal may leave the only record of the latest epoch, in its tombstone.
fn has_newer_record(sim: &Simulation, region: &Region) -> bool {
    let conf_ver = |region: &Region| region.region_epoch.unwrap_or_default().conf_ver;
    sim.stores.values().any(|store| {
        let states = store.region_states();
        of_region(&states, region.id).and_then(|state| state.region.as_ref()).map(conf_ver) > Some(conf_ver(region))
    })
}

/// A store that has just started has no replicas in the view until it polls them, so its disk decides.
fn has_entry(sim: &Simulation, store: &SimStore, region: u64, peer: u64, index: u64) -> bool {
    match sim.view.region(region).find(|it| it.peer == peer) {
        Some(replica) => replica.last >= index,
        None => {
            matches!(store.durable().entry(region, peer, index.max(1)), DurableEntry::Compacted | DurableEntry::Term(_))
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::raft_serverpb::{PeerState, RegionLocalState};
    use storage::{Cf, Durability, Engine, WriteBatch};

    use super::*;
    use crate::sim::Settings;

    #[test]
    fn a_tombstone_can_have_the_latest_epoch() {
        let sim = Simulation::with_settings(0, Settings::campaign());
        let known = sim.regions().remove(0);
        assert!(!has_newer_record(&sim, &known));
        let (mut removed, mut batch) = (known.clone(), WriteBatch::new());
        removed.region_epoch.as_mut().unwrap().conf_ver += 1;
        let record =
            RegionLocalState { state: PeerState::Tombstone as i32, region: Some(removed), ..Default::default() };
        batch.put(Cf::Raft, raftstore::keys::region_state(known.id).to_vec(), record.encode_to_vec());
        sim.stores[&1].engines.kv.write(batch, Durability::Sync).unwrap();
        assert!(has_newer_record(&sim, &known));
    }
}
