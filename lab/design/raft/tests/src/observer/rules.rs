//! Shows the observed nodes to the invariants of `raft-rules`.

use std::collections::BTreeMap;

use design_harness::sim_kit::view::PeerView;
use design_harness::{Broken, Checked};
use raft_interface::eraftpb::EntryType;
use raft_rules::{
    CommitSame, ElectionSafety, Entry, LeaderAppendOnly, LeaderCompleteness, LogMatching, Look, Monotone, Node,
    Numbers, OneChange, ReadsAreFresh, Rule, Voters,
};

use super::Observed;
use crate::disk::position;
use crate::machine::digest;

/// The rules that hold even though the observer may learn a commit index late. `commit` and `votes` check the others.
#[derive(Default)]
pub struct Rules {
    election: ElectionSafety,
    monotone: Monotone,
    log_matching: LogMatching,
    commit_same: CommitSame,
    completeness: LeaderCompleteness,
    pub reads: ReadsAreFresh<String>,
}

fn check<R: Rule>(rule: &mut R, seen: &Seen) -> Checked {
    rule.look(seen).map_err(|details| Broken::safety(R::ID, details))
}

impl Rules {
    /// Forgets who led each term, and which entries it created.
    pub fn forget_terms(&mut self) {
        (self.election, self.log_matching) = Default::default();
    }

    pub fn check(&mut self, id: u64, nodes: &BTreeMap<u64, Observed>, only_outcomes: bool) -> Checked {
        let seen = &Seen { node: &nodes[&id], nodes };
        check(&mut self.reads, seen)?;
        if only_outcomes {
            return Ok(());
        }
        check(&mut self.election, seen)?;
        check(&mut self.monotone, seen)?;
        check(&mut LeaderAppendOnly, seen)?;
        check(&mut OneChange, seen)?;
        check(&mut self.log_matching, seen)?;
        check(&mut self.commit_same, seen)?;
        check(&mut self.completeness, seen)
    }
}

impl Observed {
    /// Copies the written state into the view. The log may have changed from the index `changed` on.
    pub(super) fn mirror(&mut self, changed: Option<u64>) {
        let (view, written) = (&mut self.view, &self.disk.written);
        let (snapshot_index, snapshot_term) = position(&written.0.snapshot);
        (view.term, view.vote) = (written.term(), written.0.hard_state.vote);
        (view.truncated, view.last) = (snapshot_index, written.last_index());
        let Some(from) = changed.map(|index| index.max(snapshot_index + 1)) else { return };
        let entries = (from..=view.last).filter_map(|index| written.entry(index)).map(|entry| Entry {
            term: entry.term,
            digest: Some(digest(entry)),
            changes_members: entry.entry_type() == EntryType::EntryConfChange,
        });
        view.log.compact(snapshot_index + 1, Some(snapshot_term));
        view.log_changed_from = view.log.replace(from, entries).from.into_iter().chain(view.log_changed_from).min();
    }

    /// Makes the current view the one that the next check compares with.
    pub(crate) fn mark_checked(&mut self) {
        self.checked = self.view.numbers();
        self.view.log_changed_from = None;
    }

    /// The view at the last check.
    pub(crate) fn checked(&self) -> Numbers {
        self.checked
    }
}

struct Seen<'a> {
    node: &'a Observed,
    nodes: &'a BTreeMap<u64, Observed>,
}

impl Look for Seen<'_> {
    type Node = PeerView;

    fn node(&self) -> &PeerView {
        &self.node.view
    }

    fn before(&self) -> Numbers {
        self.node.checked
    }

    fn changed_from(&self) -> Option<u64> {
        self.node.view.log_changed_from
    }

    fn voters(&self) -> Voters {
        [self.node.machine.voters.clone(), Vec::new()]
    }

    /// Only the rules about transfers count ticks, and a transfer cannot be observed.
    fn ticks(&self) -> u64 {
        0
    }

    fn is_durable(&self, voter: u64, index: u64, term: u64) -> bool {
        self.nodes.get(&voter).is_some_and(|node| node.disk.durable.holds(index, term))
    }

    fn running(&self) -> impl Iterator<Item = &PeerView> {
        self.nodes.values().map(|node| &node.view)
    }
}
