//! L-QUORUM: a leader that hears from no quorum steps down (Raft thesis, 6.2), so that its clients move on.
//!
//! A leader checks once per election timeout, so it notices within two. They are counted in its own ticks, because a
//! busy store misses some. If its quorum was slow to commit, a timeout lasts twice that latency.

use std::collections::BTreeMap;

use crate::sim::driver::{Broken, Simulation};
use crate::verdict::FailureKind;
use crate::view::{PeerKey, PeerRole, PeerView};

/// Election timeouts after which a leader must have noticed.
const PATIENCE: u64 = 3;

/// A moment in the life of a peer: its store's start, and the ticks since then.
type Moment = (u64, u64);

fn moment(peer: &PeerView) -> Moment {
    (peer.incarnation, peer.ticks)
}

/// Who has spoken to whom, and when.
#[derive(Debug, Default)]
pub struct QuorumCheck {
    /// By region, receiver and sender; in the life of the receiver.
    last: BTreeMap<(u64, u64, u64), Moment>,
    /// The term in which a peer leads, and since when it does so with the same voters.
    reigns: BTreeMap<PeerKey, (u64, Moment)>,
}

impl QuorumCheck {
    /// A message of `from` has reached a peer.
    pub fn note(&mut self, peer: &PeerView, from: u64) {
        self.last.insert((peer.key.region, peer.peer, from), moment(peer));
    }

    /// Looks at a peer that has worked.
    ///
    /// # Errors
    /// It leads, and has heard of too few voters for more than `limit` ticks.
    pub fn check(&mut self, peer: &PeerView, limit: u64) -> Result<(), String> {
        if peer.role != PeerRole::Leader {
            self.reigns.remove(&peer.key);
            return Ok(());
        }
        let now = moment(peer);
        let is_recent = |then: Moment| then.0 == now.0 && then.1 + limit >= now.1;
        let reign = self.reigns.entry(peer.key).or_insert((peer.term, now));
        if (reign.0, reign.1.0) != (peer.term, now.0) || peer.voters_before.is_some() {
            *reign = (peer.term, now);
        }
        if is_recent(reign.1) {
            return Ok(());
        }
        let last = |voter: u64| self.last.get(&(peer.key.region, peer.peer, voter)).copied();
        let speaks = |voter: &&u64| **voter == peer.peer || last(**voter).is_some_and(is_recent);
        let is_lost = |half: &&Vec<u64>| !half.is_empty() && half.iter().filter(speaks).count() <= half.len() / 2;
        match peer.voters.iter().find(is_lost) {
            Some(half) => Err(format!(
                "peer {} is still leader in term {}, \
                 but has heard from no majority of voters {half:?} for {limit} ticks",
                peer.peer, peer.term
            )),
            None => Ok(()),
        }
    }
}

impl Simulation {
    /// Looks at a peer that has worked.
    pub(crate) fn check_quorum(&mut self, key: PeerKey, latency: usize) -> Result<(), Broken> {
        let Some(peer) = self.view.peers.get(&key) else { return Ok(()) };
        let timing = self.stores.get(&key.store).and_then(|store| store.timing);
        let timeout = timing.map_or(self.config.election_ticks, |timing| timing.election_ticks);
        let limit = PATIENCE * timeout.max(2 * latency) as u64;
        self.quorum.check(peer, limit).map_err(|details| Broken {
            kind: FailureKind::Stuck,
            id: "L-QUORUM",
            details: format!("store {} region {}: {details}", key.store, key.region),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_nobody_speaks_to_has_to_notice() {
        let leader = PeerView {
            key: PeerKey { store: 1, region: 7 },
            peer: 1,
            role: PeerRole::Leader,
            term: 6,
            voters: [vec![1, 2, 3], Vec::new()],
            ..PeerView::default()
        };
        let at = |ticks| PeerView { ticks, ..leader.clone() };
        let mut quorum = QuorumCheck::default();
        assert_eq!(quorum.check(&at(100), 50), Ok(()));
        assert_eq!(quorum.check(&at(150), 50), Ok(()), "it has just begun");
        quorum.note(&at(140), 3);
        assert_eq!(quorum.check(&at(190), 50), Ok(()));
        assert!(quorum.check(&at(191), 50).unwrap_err().contains("no majority"));
        let others = PeerView { voters_before: Some([vec![1], Vec::new()]), ..at(200) };
        assert_eq!(quorum.check(&others, 50), Ok(()), "others vote from now on");
        assert_eq!(quorum.check(&PeerView { role: PeerRole::Follower, ..at(900) }, 50), Ok(()));
        assert_eq!(quorum.check(&at(901), 50), Ok(()), "it leads again");
    }
}
