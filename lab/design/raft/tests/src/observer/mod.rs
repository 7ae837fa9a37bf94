//! Derives each node's state from its inputs and outputs, and checks the invariants on it.
//!
//! The observer never sees a node's fields. A node's term, vote and log are what it has written. It leads once it
//! creates an entry or sends a message that only a leader sends. Its commit index is the highest that it has applied,
//! written or sent. `docs/lab/design/raft-tests.md` lists the invariants.
//!
//! A check returns an error only if the observer cannot follow the run any further. It records every other breach.

mod commit;
mod messages;
mod rules;
mod votes;

use std::collections::{BTreeMap, BTreeSet};

use design_harness::sim_kit::view::{PeerKey, PeerRole, PeerView};
use design_harness::{Broken, Checked};
use raft_interface::eraftpb::{Entry, MessageType, Snapshot};
use raft_interface::{Bytes, Stored, Write};

use crate::disk::{Disk, position};
use crate::machine::{Machine, conf_change};
use crate::words;
pub use commit::Ledger;

/// What is known of one node.
pub struct Observed {
    /// Its disk.
    pub disk: Disk,
    /// Its state machine.
    pub machine: Machine,
    /// Its role, term, commit index and log, as the trace viewer and `raft-rules` read them.
    pub view: PeerView,
    /// The highest index that each node has acknowledged to it in its current term.
    pub acknowledged: BTreeMap<u64, u64>,
    /// The term and sender of each vote that it has received.
    votes: BTreeSet<(u64, u64)>,
    /// The acknowledgements and votes of earlier terms that have arrived in its current term.
    late_acknowledged: BTreeMap<u64, u64>,
    late_votes: BTreeSet<u64>,
    /// Its term after the last message from each node, which is the term of its response.
    response_terms: BTreeMap<u64, u64>,
    /// The term and sender of each request that it has received from a candidate with an up-to-date log.
    eligible: BTreeSet<(u64, u64)>,
    /// Its voters when it last started an election.
    electorate: Vec<u64>,
    /// Whether it has started an election since the last check.
    has_campaigned: bool,
    checked: raft_rules::Numbers,
}

impl Observed {
    fn new(id: u64, incarnation: u64, stored: Stored) -> Self {
        let machine = Machine::from_snapshot(&stored.snapshot);
        let key = PeerKey { store: id, region: crate::GROUP };
        let mut node = Self {
            view: PeerView { key, peer: id, incarnation, commit: machine.index, ..PeerView::default() },
            disk: Disk::new(stored),
            acknowledged: BTreeMap::new(),
            votes: BTreeSet::new(),
            late_acknowledged: BTreeMap::new(),
            late_votes: BTreeSet::new(),
            response_terms: BTreeMap::new(),
            eligible: BTreeSet::new(),
            electorate: machine.voters.clone(),
            has_campaigned: false,
            checked: raft_rules::Numbers::default(),
            machine,
        };
        node.mirror(Some(0));
        node
    }

    fn write(&mut self, write: Write) -> Checked {
        let (id, term) = (self.view.peer, self.view.term);
        let changed = write.snapshot.as_ref().map(|_| 0).or(write.entries.first().map(|entry| entry.index));
        let is_outdated = write.snapshot.as_ref().is_some_and(|snapshot| position(snapshot).0 < self.view.truncated);
        let rule = if is_outdated { "raft-75" } else { "raft-16" };
        self.disk
            .write(write)
            .map_err(|what| Broken::contract("D-DISK", format!("node {id} wrote {what}")).rule(rule))?;
        self.mirror(changed);
        if self.view.term != term {
            (self.view.role, self.view.leader) = (PeerRole::Follower, 0);
            (self.acknowledged, self.late_acknowledged, self.late_votes) = Default::default();
        }
        Ok(())
    }

    /// Whether the node has led its current term since it started. A leader that steps down shows no sign of it.
    pub fn leads(&self) -> bool {
        self.view.role == PeerRole::Leader
    }

    pub(crate) fn has_received_a_vote(&self) -> bool {
        !self.votes.is_empty() || !self.late_votes.is_empty()
    }

    /// The indexes of the conf changes in its log that it has not applied.
    pub(crate) fn pending_conf_changes(&self) -> Vec<u64> {
        let is_change = |&index: &u64| self.disk.written.entry(index).and_then(conf_change).is_some();
        (self.machine.index + 1..=self.view.last).filter(is_change).collect()
    }
}

/// The observer of one group.
pub struct Observer {
    /// The nodes under test, including those that are down.
    pub nodes: BTreeMap<u64, Observed>,
    /// The committed entries.
    pub ledger: Ledger,
    /// The leader of each term.
    pub leaders: BTreeMap<u64, u64>,
    /// Whether to judge only what nodes apply and read. An entry is then committed when a node first applies it.
    pub(crate) only_outcomes: bool,
    /// The breaches that the cluster has yet to pass to the world.
    pub(crate) recorded: Vec<Broken>,
    /// By voter and term.
    sent_votes: BTreeMap<(u64, u64), u64>,
    /// The node and context of each read.
    reads: BTreeSet<(u64, Bytes)>,
    /// The types of the messages that hold for one term only, and that a node has sent without a term.
    termless: BTreeSet<MessageType>,
    rules: rules::Rules,
}

impl Observer {
    pub(crate) fn new(voters: &[u64]) -> Self {
        Self {
            nodes: BTreeMap::new(),
            ledger: Ledger::new(voters),
            leaders: BTreeMap::new(),
            only_outcomes: false,
            recorded: Vec::new(),
            sent_votes: BTreeMap::new(),
            reads: BTreeSet::new(),
            termless: BTreeSet::new(),
            rules: rules::Rules::default(),
        }
    }

    /// Ends a check with a breach after which the run continues.
    fn record(&mut self, broken: Broken) -> Checked {
        self.recorded.push(broken);
        Ok(())
    }

    pub(crate) fn node(&mut self, id: u64) -> &mut Observed {
        self.nodes.get_mut(&id).expect("the node has been added")
    }

    pub(crate) fn add(&mut self, id: u64) {
        let stored = Stored { snapshot: self.ledger.state(0).snapshot(), ..Stored::default() };
        self.nodes.insert(id, Observed::new(id, 1, stored));
    }

    /// The node loses its memory, and all but the first `kept` of its unsynced writes.
    pub(crate) fn crashed(&mut self, id: u64, kept: usize) {
        let node = self.node(id);
        node.disk.crash(kept);
        *node = Observed::new(id, node.view.incarnation + 1, node.disk.durable.0.clone());
        // The only voter may lead before its term is durable. No peer has seen that term, so it can occur again.
        let term = node.view.term;
        let lost = Vec::from_iter(self.leaders.range(term + 1..).filter(|led| *led.1 == id).map(|led| *led.0));
        for term in lost {
            self.leaders.remove(&term);
            self.ledger.proposed.retain(|proposal| proposal.1 != term);
            self.rules.forget_terms();
        }
    }

    pub(crate) fn wrote(&mut self, id: u64, write: Write) -> Checked {
        if self.only_outcomes {
            return self.node(id).write(write);
        }
        if let Some(snapshot) = &write.snapshot {
            self.ledger.check_snapshot(id, "wrote", snapshot)?;
        }
        let node = self.node(id);
        let (before, last) = (node.disk.written.0.hard_state, node.disk.written.last_index());
        let is_rewrite = |entry: &&Entry| entry.index < last && node.disk.written.entry(entry.index) == Some(entry);
        if let Some(Entry { index, .. }) = write.entries.last().filter(is_rewrite) {
            let details = format!(
                "node {id} wrote entries up to index {index} that it already had, which deletes its entries up to \
                 index {last}; a delayed or duplicated MsgAppend is no conflict"
            );
            return Err(Broken::safety("R-TRUNCATE", details));
        }
        node.write(write)?;
        let now = node.disk.written.0.hard_state;
        if let Some((rule, what)) = node.disk.written.inconsistency() {
            self.record(Broken::contract("D-DISK", format!("node {id} wrote {what}")).rule(rule))?;
        }
        if now.term == before.term && before.vote != 0 && now.vote != before.vote {
            self.changed_vote(id, before.vote)?;
        }
        let node = self.node(id);
        if now.vote == id && (before.term, before.vote) != (now.term, id) {
            (node.view.role, node.has_campaigned) = (PeerRole::Candidate, true);
            node.electorate = node.machine.voters.clone();
        }
        // A leader writes an entry before any other node has it.
        let is_new = node.view.last > last || now.term != before.term;
        let has_new_entry = is_new && node.disk.written.last_term() == now.term;
        if has_new_entry && self.leaders.get(&now.term).is_none_or(|&leader| leader == id) {
            self.acts_as_leader(id)?;
        }
        Ok(())
    }

    /// Completes the node's oldest sync, and returns its token.
    pub(crate) fn synced(&mut self, id: u64) -> Checked<u64> {
        let token = self.node(id).disk.complete_sync();
        self.count_replicas(id)?;
        Ok(token)
    }

    pub(crate) fn applied(&mut self, id: u64, entry: &Entry) -> Checked {
        self.apply_skipped_empty_entries(id, entry.index)?;
        let (index, before) = (entry.index, self.nodes[&id].machine.index);
        if index != before + 1 {
            let details = format!("node {id} applied index {index}, but its state machine is at index {before}");
            return Err(Broken::safety("R-APPLY-SAME", details));
        }
        if self.only_outcomes && index > self.ledger.last_index() {
            self.ledger.push(entry);
        }
        self.claims_commit(id, index, "applied")?;
        let committed = self.ledger.entry(index);
        if entry != committed {
            let details = format!(
                "node {id} applied {}\nbut the committed one is {}",
                words::entry(entry),
                words::entry(committed)
            );
            return Err(Broken::safety("R-APPLY-SAME", details));
        }
        self.node(id).machine.apply(entry);
        // A conf change changes the majority.
        self.count_replicas(id)
    }

    /// Skipping an empty entry loses nothing, but a read may wait for its index.
    fn apply_skipped_empty_entries(&mut self, id: u64, end: u64) -> Checked {
        let node = &self.nodes[&id];
        let empty = |index| node.disk.written.entry(index).filter(|entry| entry.data.is_empty()).cloned();
        for entry in (node.machine.index + 1..end).map(empty).collect::<Option<Vec<_>>>().unwrap_or_default() {
            self.record(Broken::stuck("L-APPLY", format!("node {id} never applied the empty entry {}", entry.index)))?;
            self.applied(id, &entry)?;
        }
        Ok(())
    }

    pub(crate) fn restored(&mut self, id: u64, snapshot: &Snapshot) -> Checked {
        self.ledger.check_snapshot(id, "restored", snapshot)?;
        let must_be_written = !self.only_outcomes;
        let (node, index) = (self.node(id), position(snapshot).0);
        let applied = node.machine.index;
        if index < applied {
            let details = format!("node {id} restored a snapshot at index {index} after it applied index {applied}");
            return Err(Broken::safety("R-MONO", details));
        }
        if must_be_written && !node.disk.written.holds(index, position(snapshot).1) {
            let details = format!("node {id} restored a snapshot at index {index} that it has not written");
            return Err(Broken::contract("D-SNAPSHOT", details).rule("raft-86"));
        }
        node.machine = Machine::from_snapshot(snapshot);
        if node.disk.written.snapshot_index() < index {
            let details = format!("node {id} restored a snapshot of its log at index {index}, and did not write it");
            self.record(Broken::contract("D-SNAPSHOT", details).rule("raft-82"))?;
        }
        self.claims_commit(id, index, "restored a snapshot at")
    }

    /// Checks the node's state at the end of a call.
    pub(crate) fn returned(&mut self, id: u64) -> Checked {
        if !self.only_outcomes {
            self.claims_commit(id, self.nodes[&id].disk.written.0.hard_state.commit, "wrote the commit")?;
        }
        if std::mem::take(&mut self.node(id).has_campaigned) {
            self.check_campaign(id)?;
        }
        let node = self.node(id);
        node.view.applied = node.machine.index;
        self.rules.check(id, &self.nodes, self.only_outcomes)
    }
}

#[test]
fn the_only_voter_may_reuse_a_term_and_an_index_that_a_crash_lost() {
    let mut observer = Observer::new(&[1]);
    observer.add(1);
    for (data, kept) in [("lost", 0), ("kept", 1)] {
        let hard_state = Some(raft_interface::eraftpb::HardState { term: 1, vote: 1, commit: 0 });
        let entries = vec![Entry { index: 1, term: 1, data: data.into(), ..Entry::default() }];
        observer.wrote(1, Write { hard_state, snapshot: None, entries }).and_then(|()| observer.returned(1)).unwrap();
        observer.ledger.proposed.insert((1, 1));
        observer.crashed(1, kept);
        assert_eq!(observer.ledger.proposed.len(), kept);
    }
}
