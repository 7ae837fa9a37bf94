//! The rules of Raft, which are in the crate [`raft_rules`], for every region of a cluster.
//!
//! They look at the peers that a step has changed, and hear every message that leaves one. Each region is a group of its own, its nodes are the
//! peers. Rules about more than a Raft group, such as those of regions and their data, are beside the driver (`sim/*_check.rs`).

use std::collections::BTreeMap;

pub use raft_rules::Violation;
use raft_rules::{Entry, Look, Node, Numbers, Rules, Said, Voters};

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::{
    BoundTransfer, CommitOwnTerm, CommitQuorum, ElectionSafety, IndexOrder, Invariant, LeaderAppendOnly,
    LeaderCompleteness, LogMatching, Monotone, OneChange, OneVote, QuietTransfer, StateMachineSafety,
};
use crate::view::{ClusterView, DiskProbe, PeerKey, PeerRole, PeerView};

/// What the rules remember of each region.
#[derive(Debug, Default)]
pub struct Invariants {
    regions: BTreeMap<u64, Group>,
}

#[derive(Debug, Default)]
struct Group {
    rules: Rules,
    /// What each peer showed when it was looked at last, and the ticks that it had seen by then.
    before: BTreeMap<u64, (Numbers, u64)>,
}

impl Invariants {
    /// Checks the peers that a step has changed.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(&mut self, view: &ClusterView, changed: &[PeerKey], disks: &dyn DiskProbe) -> Result<(), Violation> {
        for peer in changed.iter().filter_map(|key| view.peers.get(key)) {
            let group = self.regions.entry(peer.key.region).or_default();
            let seen = group.before.insert(peer.peer, (peer.numbers(), peer.ticks));
            let look = Seen::since(seen, peer, view, disks);
            group.rules.look(&look).map_err(|violation| in_region(peer.key.region, violation))?;
        }
        Ok(())
    }

    /// Forgets what was committed, and who led; what each peer showed last is no news.
    pub fn forget_the_past(&mut self) {
        self.regions.values_mut().for_each(|group| group.rules = Rules::default());
    }

    /// Like [`forget_the_past`](Self::forget_the_past), for one region.
    pub fn forget_region(&mut self, region: u64) {
        self.regions.entry(region).and_modify(|group| group.rules = Rules::default());
    }

    /// Checks what a message of a peer promises.
    ///
    /// # Errors
    /// The first violation.
    pub fn hear(&mut self, region: u64, said: &Said) -> Result<(), Violation> {
        let group = self.regions.entry(region).or_default();
        group.rules.hear(said).map_err(|violation| in_region(region, violation))
    }
}

fn in_region(region: u64, violation: Violation) -> Violation {
    Violation { message: format!("region {region}: {}", violation.message), ..violation }
}

impl Node for PeerView {
    fn id(&self) -> u64 {
        self.peer
    }

    fn numbers(&self) -> Numbers {
        Numbers {
            life: self.incarnation,
            term: self.term,
            leads: self.role == PeerRole::Leader,
            first: self.log.first(),
            truncated: self.truncated,
            applied: self.applied,
            commit: self.commit,
            last: self.last,
            transfer: self.transfer,
        }
    }

    fn entry(&self, index: u64) -> Option<Entry> {
        self.log.get(index)
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.log.term(index)
    }
}

/// A peer that a step has changed.
pub(crate) struct Seen<'a> {
    peer: &'a PeerView,
    before: Numbers,
    ticks: u64,
    view: &'a ClusterView,
    disks: &'a dyn DiskProbe,
}

impl<'a> Seen<'a> {
    /// `last` is the peer's state and tick count at its previous check.
    pub(crate) fn since(
        last: Option<(Numbers, u64)>,
        peer: &'a PeerView,
        view: &'a ClusterView,
        disks: &'a dyn DiskProbe,
    ) -> Self {
        let (before, ticks) = last.unwrap_or_default();
        Self { peer, before, ticks: peer.ticks.saturating_sub(ticks), view, disks }
    }
}

impl Look for Seen<'_> {
    type Node = PeerView;

    fn node(&self) -> &PeerView {
        self.peer
    }

    fn before(&self) -> Numbers {
        self.before
    }

    fn changed_from(&self) -> Option<u64> {
        self.peer.log_changed_from
    }

    fn voters(&self) -> Voters {
        self.peer.voters.clone()
    }

    fn voters_before(&self) -> Option<Voters> {
        self.peer.voters_before.clone()
    }

    fn ticks(&self) -> u64 {
        self.ticks
    }

    fn is_durable(&self, voter: u64, index: u64, term: u64) -> bool {
        let region = self.peer.key.region;
        let store = self.view.store_of(region, voter);
        store.is_some_and(|store| self.disks.durable_entry(store, region, voter, index).stands_for(term))
    }

    fn running(&self) -> impl Iterator<Item = &PeerView> {
        self.view.region(self.peer.key.region)
    }
}

#[cfg(test)]
mod tests {
    use raft_rules::LogMirror;

    use super::*;
    use crate::view::DurableEntry;

    /// What every disk holds at every index.
    struct Disks(DurableEntry);

    impl DiskProbe for Disks {
        fn durable_entry(&self, _store: u64, _region: u64, _peer: u64, _index: u64) -> DurableEntry {
            self.0
        }
    }

    /// The peer of a region on a store leads term 2 and has committed its only entry. It is the region's only voter.
    fn leader(store: u64, region: u64) -> PeerView {
        let mut log = LogMirror::default();
        log.compact(1, Some(0));
        let change = log.replace(1, [Entry { term: 2, digest: Some(store), changes_members: false }]);
        PeerView {
            key: PeerKey { store, region },
            peer: store,
            incarnation: 1,
            role: PeerRole::Leader,
            term: 2,
            commit: 1,
            last: 1,
            log,
            log_changed_from: change.from,
            voters: [vec![store], Vec::new()],
            ..PeerView::default()
        }
    }

    fn check(peers: &[PeerView], disks: DurableEntry) -> Result<(), &'static str> {
        let mut view = ClusterView::default();
        let mut invariants = Invariants::default();
        for peer in peers {
            view.stores.insert((peer.key.region, peer.peer), peer.key.store);
            view.peers.insert(peer.key, peer.clone());
            invariants.check(&view, &[peer.key], &Disks(disks)).map_err(|violation| violation.id)?;
        }
        Ok(())
    }

    #[test]
    fn each_region_is_a_group_of_its_own() {
        assert_eq!(check(&[leader(1, 7), leader(2, 8)], DurableEntry::Term(2)), Ok(()));
        assert_eq!(check(&[leader(1, 7), leader(2, 7)], DurableEntry::Term(2)), Err("R-ELECT"));
    }

    #[test]
    fn a_voter_that_acknowledged_and_was_then_removed_takes_nothing_away() {
        assert_eq!(check(&[leader(1, 7)], DurableEntry::Buried), Ok(()));
        assert_eq!(check(&[leader(1, 7)], DurableEntry::Missing), Err("R-COMMIT-QUORUM"));
        assert_eq!(check(&[leader(1, 7)], DurableEntry::Term(1)), Err("R-COMMIT-QUORUM"));
    }
}
