//! Released API that the simulator no longer uses: mainly the invariants of 97be2a8, as wrappers of [`raft_rules`].

use std::collections::BTreeMap;

use raft_rules::{Entry, LogMirror, Node, Numbers, Rule, Said, Violation};

use crate::clock::VirtualTime;
use crate::faults::{Fault, FaultPlan};
use crate::invariants::{Invariants, Seen};
use crate::network::{LinkQuality, Network, NodeId};
use crate::view::{ClusterView, DiskProbe, PeerKey, PeerView};

/// One invariant, for all regions. New code implements [`raft_rules::Rule`].
pub trait Invariant {
    /// Its id, such as `R-ELECT`.
    fn id(&self) -> &'static str;

    /// Checks a peer that a step has changed.
    ///
    /// # Errors
    /// A description of the violation.
    fn check(&mut self, view: &ClusterView, peer: &PeerView, disks: &dyn DiskProbe) -> Result<(), String>;

    /// Checks a message that a peer sends.
    ///
    /// # Errors
    /// A description of the violation.
    fn on_send(&mut self, _message: &SentMessage) -> Result<(), String> {
        Ok(())
    }
}

/// A Raft message that a peer sends. New code uses [`raft_rules::Said`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentMessage {
    /// The sender's store and region.
    pub key: PeerKey,
    /// The sender's peer id.
    pub from: u64,
    /// The receiver's peer id.
    pub to: u64,
    /// The message's term.
    pub term: u64,
    /// What the sender must have persisted.
    pub promise: Promise,
}

/// What the sender of a message must have persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    /// Its vote in the message's term.
    Vote {
        /// The peer that it voted for.
        candidate: u64,
    },
    /// The message's term.
    Term,
    /// Nothing, as for a pre-vote.
    Nothing,
}

impl SentMessage {
    fn said(&self) -> Said {
        let (term, vote) = match self.promise {
            Promise::Vote { candidate } => (self.term, Some((self.term, candidate))),
            Promise::Term => (self.term, None),
            Promise::Nothing => (0, None),
        };
        Said { by: self.from, term, vote }
    }
}

impl Invariants {
    /// All rules, with nothing observed yet.
    #[deprecated(note = "use `Invariants::default`")]
    pub fn all() -> Self {
        Self::default()
    }

    /// Checks a message that a peer sends.
    ///
    /// # Errors
    /// The first violation.
    #[deprecated(note = "use `Invariants::hear`")]
    pub fn on_send(&mut self, message: &SentMessage) -> Result<(), Violation> {
        self.hear(message.key.region, &message.said())
    }
}

/// Wraps rules that need their own history, or a peer's previous state.
macro_rules! stateful {
    ($($name:ident: $rule:ident),*) => {$(
        #[doc = concat!("[`raft_rules::", stringify!($rule), "`] for every region.")]
        #[derive(Debug, Default)]
        pub struct $name {
            regions: BTreeMap<u64, raft_rules::$rule>,
            /// The state and tick count at the last check, by region and peer.
            before: BTreeMap<(u64, u64), (Numbers, u64)>,
        }

        impl Invariant for $name {
            fn id(&self) -> &'static str {
                raft_rules::$rule::ID
            }

            fn check(&mut self, view: &ClusterView, peer: &PeerView, disks: &dyn DiskProbe) -> Result<(), String> {
                let last = self.before.insert((peer.key.region, peer.peer), (peer.numbers(), peer.ticks));
                self.regions.entry(peer.key.region).or_default().look(&Seen::since(last, peer, view, disks))
            }

            fn on_send(&mut self, message: &SentMessage) -> Result<(), String> {
                self.regions.entry(message.key.region).or_default().hear(&message.said())
            }
        }
    )*};
}

/// Wraps rules that need only a peer's current state.
macro_rules! stateless {
    ($($name:ident),*) => {$(
        #[doc = concat!("[`raft_rules::", stringify!($name), "`] for every region.")]
        #[derive(Debug, Default)]
        pub struct $name;

        impl Invariant for $name {
            fn id(&self) -> &'static str {
                raft_rules::$name::ID
            }

            fn check(&mut self, view: &ClusterView, peer: &PeerView, disks: &dyn DiskProbe) -> Result<(), String> {
                raft_rules::$name.look(&Seen::since(None, peer, view, disks))
            }
        }
    )*};
}

stateless!(IndexOrder, OneChange);
stateful!(
    BoundTransfer: BoundTransfer,
    CommitOwnTerm: CommitOwnTerm,
    CommitQuorum: CommitQuorum,
    ElectionSafety: ElectionSafety,
    LeaderAppendOnly: LeaderAppendOnly,
    LeaderCompleteness: LeaderCompleteness,
    LogMatching: LogMatching,
    Monotone: Monotone,
    OneVote: OneVote,
    QuietTransfer: QuietTransfer,
    StateMachineSafety: CommitSame
);

/// A log's terms and digests. [`PeerView::log`] is a [`LogMirror`], into which this converts.
#[derive(Clone, Debug)]
pub struct LogView {
    log: LogMirror,
    changed_from: Option<u64>,
}

impl Default for LogView {
    fn default() -> Self {
        Self::new(0, 0)
    }
}

impl From<LogView> for LogMirror {
    fn from(view: LogView) -> Self {
        view.log
    }
}

impl LogView {
    /// An empty log after a truncated entry.
    pub fn new(truncated_index: u64, truncated_term: u64) -> Self {
        let mut log = LogMirror::default();
        log.compact(truncated_index + 1, Some(truncated_term));
        Self { log, changed_from: None }
    }

    /// The index after the truncated entry.
    pub fn first_index(&self) -> u64 {
        self.log.first()
    }

    /// The last index; that of the truncated entry if the log is empty.
    pub fn last_index(&self) -> u64 {
        self.log.last()
    }

    /// The entry at `index`.
    pub fn get(&self, index: u64) -> Option<Entry> {
        self.log.get(index)
    }

    /// The term at `index`, from the truncated entry on.
    pub fn term(&self, index: u64) -> Option<u64> {
        self.log.term(index)
    }

    /// Discards the entries up to `index`.
    pub fn truncate_to(&mut self, index: u64, term: u64) {
        if index >= self.log.first() {
            self.log.compact(index + 1, Some(term));
        }
    }

    /// Replaces the entries from `from` on, which must be in the log or directly after it.
    pub fn replace_from(&mut self, from: u64, entries: impl IntoIterator<Item = Entry>) {
        self.log.replace(from, entries);
        self.changed_from = Some(self.changed_from.map_or(from, |changed| changed.min(from)));
    }

    /// The lowest index that was replaced since [`mark_seen`](Self::mark_seen).
    pub fn changed_from(&self) -> Option<u64> {
        self.changed_from
    }

    /// Resets [`changed_from`](Self::changed_from).
    pub fn mark_seen(&mut self) {
        self.changed_from = None;
    }
}

impl FaultPlan {
    /// The longest time that a crashed store of this plan stays down.
    #[deprecated(note = "inspect `FaultPlan::faults`")]
    pub fn longest_downtime(&self) -> u64 {
        let downtime = |(_, fault): &(VirtualTime, Fault)| match fault {
            Fault::Crash { down, .. } | Fault::CrashAll { down } => *down,
            _ => 0,
        };
        self.faults.iter().map(downtime).max().unwrap_or(0)
    }
}

impl Network {
    /// Gives one directed link a quality of its own.
    #[deprecated(note = "use `Network::set_quality` or `Network::cut`")]
    pub fn set_link(&mut self, from: NodeId, to: NodeId, quality: LinkQuality) {
        self.links.insert((from, to), quality);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::{DurableEntry, PeerRole};

    struct NoDisks;

    impl DiskProbe for NoDisks {
        fn durable_entry(&self, _store: u64, _region: u64, _peer: u64, _index: u64) -> DurableEntry {
            DurableEntry::Missing
        }
    }

    #[test]
    fn a_single_invariant_checks_each_region_separately() {
        let leader = |peer, region, term| {
            let key = PeerKey { store: peer, region };
            PeerView { key, peer, term, role: PeerRole::Leader, ..PeerView::default() }
        };
        let holds = |rule: &mut dyn Invariant, last| {
            [leader(1, 7, 2), leader(2, 8, 2), last]
                .map(|it| rule.check(&ClusterView::default(), &it, &NoDisks).is_ok())
        };
        assert_eq!(holds(&mut ElectionSafety::default(), leader(3, 7, 2)), [true, true, false]);
        assert_eq!(holds(&mut Monotone::default(), leader(1, 7, 1)), [true, true, false]);
        assert_eq!(holds(&mut IndexOrder, PeerView { commit: 1, ..leader(1, 7, 2) }), [true, true, false]);
    }

    #[test]
    #[allow(deprecated)]
    fn a_second_vote_in_a_term_is_a_violation() {
        let (mut all, mut one) = (Invariants::all(), OneVote::default());
        for (to, holds) in [(2, true), (2, true), (3, false)] {
            let promise = Promise::Vote { candidate: to };
            let vote = SentMessage { key: PeerKey::default(), from: 1, to, term: 5, promise };
            assert_eq!((all.on_send(&vote).is_ok(), one.on_send(&vote).is_ok()), (holds, holds));
        }
    }

    #[test]
    fn a_log_view_follows_conflicts_and_compaction() {
        let (mut log, entry) = (LogView::new(5, 5), |term| Entry { term, digest: None, changes_members: false });
        log.replace_from(6, [6, 6, 6].map(entry));
        log.mark_seen();
        log.replace_from(8, [7, 7].map(entry));
        log.truncate_to(7, 6);
        log.truncate_to(5, 5);
        assert_eq!((log.first_index(), log.last_index(), log.changed_from()), (8, 9, Some(8)));
        assert_eq!([6, 7, 8].map(|index| log.term(index)), [None, Some(6), Some(7)]);
    }
}
