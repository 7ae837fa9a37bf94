//! The invariants that hold while a store has a lease, in true time, whatever the clocks show.
//!
//! - S-LEASE: the region has no leader of a later term, and no majority of its voters has an election timeout that is
//!   shorter than the rest of the lease.
//! - S-AHEAD: no other store has applied more entries, because any replica may serve reads.

use prost::Message;
use proto::raft_serverpb::RaftApplyState;
use raftstore::keys;
use storage::{Cf, Reader};

use crate::sim::driver::{Broken, Simulation};
use crate::view::{PeerKey, PeerRole, PeerView};

/// Microseconds after a restart in which a lease may still rest on the store's previous settings.
const RESTARTED: u64 = 1_000_000;

/// Compares stores that have a lease with those that lead, each with the term.
///
/// # Errors
/// Says who leads although somebody else has a lease.
fn check(leases: impl Iterator<Item = (u64, u64)>, leader: Option<(u64, u64)>) -> Result<(), String> {
    let Some((leader, leads)) = leader else { return Ok(()) };
    leases.into_iter().try_for_each(|(store, term)| match leads > term {
        true => {
            Err(format!("store {store} holds a lease of term {term}, but store {leader} is leader in term {leads}"))
        }
        false => Ok(()),
    })
}

/// Compares what stores have applied, those that have a lease and all others.
///
/// # Errors
/// Says who is ahead.
fn check_ahead(applied: &[(u64, bool, u64)]) -> Result<(), String> {
    let Some((ahead, _, newest)) = applied.iter().max_by_key(|(_, _, index)| *index) else { return Ok(()) };
    match applied.iter().find(|(_, has_lease, index)| *has_lease && index < newest) {
        Some((holder, _, index)) => {
            Err(format!("store {ahead} has applied index {newest}, but the leaseholder, store {holder}, only {index}"))
        }
        None => Ok(()),
    }
}

impl Simulation {
    /// Called when a peer of the region has worked: only that elects a leader or extends a lease.
    pub(crate) fn check_leases(&self, region: u64) -> Result<(), Broken> {
        let leaders = self.view.region(region).filter(|peer| peer.role == PeerRole::Leader);
        let newest = leaders.max_by_key(|peer| peer.term).map(|peer| (peer.key.store, peer.term));
        let running = self.stores.iter().filter_map(|(id, store)| Some((*id, store.running.as_ref()?)));
        let leases = running.filter_map(|(id, running)| Some((id, running.parts.router.leases().term_of(region)?)));
        let leases: Vec<(u64, u64)> = leases.collect();
        let broken = |id| move |details| Broken::safety(id, format!("region {region}: {details}"));
        check(leases.iter().copied(), newest).map_err(broken("S-LEASE"))?;
        if leases.is_empty() {
            return Ok(());
        }
        if !self.timings.are_equal() {
            leases.iter().try_for_each(|(store, _)| self.check_length(*store, region)).map_err(broken("S-LEASE"))?;
        }
        let applied = self.stores.iter().filter_map(|(id, store)| {
            let state = store.engines.kv.get(Cf::Raft, &keys::apply_state(region)).ok()??;
            let has_lease = leases.iter().any(|(holder, _)| holder == id);
            Some((*id, has_lease, RaftApplyState::decode(state).ok()?.applied_index))
        });
        check_ahead(&applied.collect::<Vec<_>>()).map_err(broken("S-AHEAD"))
    }

    /// Finds a lease during which the other voters could elect a leader if its holder were cut off now. Few seeds cut
    /// it off at that moment.
    fn check_length(&self, store: u64, region: u64) -> Result<(), String> {
        let running = self.stores.get(&store).and_then(|store| store.running.as_ref());
        let left = running.and_then(|running| running.parts.router.leases().left(region));
        let (Some(left), Some(holder)) = (left, self.view.peers.get(&PeerKey { store, region })) else { return Ok(()) };
        let times_out_first = |peer: &&PeerView| {
            let timing = self.stores.get(&peer.key.store).and_then(|store| store.timing);
            timing.is_some_and(|timing| timing.since + RESTARTED < self.clock.now() && timing.election_timeout() < left)
        };
        let early: Vec<u64> = self.view.region(region).filter(times_out_first).map(|peer| peer.peer).collect();
        let is_majority = |half: &Vec<u64>| 2 * half.iter().filter(|voter| early.contains(voter)).count() > half.len();
        let [incoming, outgoing] = &holder.voters;
        match is_majority(incoming) && (outgoing.is_empty() || is_majority(outgoing)) {
            true => {
                Err(format!("the lease of store {store} lasts another {left:?}, but peers {early:?} time out sooner"))
            }
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_leader_beside_a_lease_is_noticed() {
        assert!(check([(1, 6), (2, 7)].into_iter(), None).is_ok());
        assert!(check([(1, 7)].into_iter(), Some((1, 7))).is_ok());
        assert!(check([(1, 7)].into_iter(), Some((2, 6))).is_ok(), "who has been deposed and does not know it");
        assert!(check([(2, 8), (1, 7)].into_iter(), Some((2, 8))).unwrap_err().contains("store 1"));
    }

    #[test]
    fn who_shows_more_than_a_lease_holder_is_noticed() {
        assert!(check_ahead(&[(1, true, 7), (2, false, 7), (3, false, 2)]).is_ok());
        assert!(check_ahead(&[(1, false, 7), (2, false, 8)]).is_ok(), "nobody reads without asking");
        assert!(check_ahead(&[(1, true, 7), (2, false, 8)]).unwrap_err().starts_with("store 2"));
    }
}
