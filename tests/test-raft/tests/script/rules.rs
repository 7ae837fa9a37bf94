//! Checks Raft's safety invariants from [`raft_rules`] after every command of every scenario.
//!
//! One command may perform many steps, so only the invariants that need no view of each step are used.

use std::collections::BTreeMap;

use raft_rules::{CommitSame, ElectionSafety, Entry, LogMatching, Look, Numbers, Rule, Voters};
use test_raft::group::digest_of;

use super::node::Node;

/// The history of one scenario.
#[derive(Default)]
pub struct Rules {
    elections: ElectionSafety,
    commits: CommitSame,
    suspended: bool,
}

impl Rules {
    /// Ends all checks.
    pub fn suspend(&mut self) {
        self.suspended = true;
    }

    /// Checks the whole log of every node.
    pub fn check(&mut self, nodes: &BTreeMap<u64, Node>) -> Result<(), String> {
        if self.suspended {
            return Ok(());
        }
        // Without history, because a scenario may replace a node's disk.
        let mut logs = LogMatching::default();
        nodes.values().try_for_each(|node| {
            let view = View { node, nodes };
            view.check(&mut self.elections)?;
            view.check(&mut self.commits)?;
            view.check(&mut logs)
        })
    }
}

impl raft_rules::Node for Node {
    fn id(&self) -> u64 {
        self.id
    }

    fn numbers(&self) -> Numbers {
        let last = self.log.keys().next_back().copied().unwrap_or(0);
        let log = Numbers { first: self.log.keys().next().copied().unwrap_or(1), last, ..Numbers::default() };
        let Some(raft) = self.raw().map(|raw| &raw.raft) else { return log };
        Numbers { term: raft.term(), leads: raft.is_leader(), commit: raft.committed().min(last), ..log }
    }

    fn entry(&self, index: u64) -> Option<Entry> {
        let entry = self.log.get(&index)?;
        let changes_members = raft_core::is_conf_change(entry);
        Some(Entry { term: entry.term, digest: Some(digest_of(entry)), changes_members })
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.log.get(&index).map(|entry| entry.term)
    }
}

/// Presents a node as if it had never been checked before.
struct View<'a> {
    node: &'a Node,
    nodes: &'a BTreeMap<u64, Node>,
}

impl View<'_> {
    fn check<R: Rule>(&self, rule: &mut R) -> Result<(), String> {
        rule.look(self).map_err(|details| format!("{} is violated: {details}", R::ID))
    }
}

impl Look for View<'_> {
    type Node = Node;

    fn node(&self) -> &Node {
        self.node
    }

    fn before(&self) -> Numbers {
        Numbers::default()
    }

    fn changed_from(&self) -> Option<u64> {
        Some(1)
    }

    fn voters(&self) -> Voters {
        let state = self.node.raw().map(|raw| raw.raft.tracker().conf_state()).unwrap_or_default();
        [state.voters, state.voters_outgoing]
    }

    fn ticks(&self) -> u64 {
        0
    }

    fn is_durable(&self, voter: u64, index: u64, term: u64) -> bool {
        let raw = self.nodes.get(&voter).and_then(Node::raw);
        raw.is_some_and(|raw| index <= raw.raft.persisted() && raw.raft.log_term(index) == Some(term))
    }

    fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| node.raw().is_some())
    }
}
