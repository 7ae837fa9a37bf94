//! Decides which entries are committed, and checks what nodes claim to be committed.
//!
//! An entry is committed at the first moment at which a leader is entitled to commit it, whether or not it does.

use std::collections::BTreeSet;

use design_harness::{Broken, Checked};
use raft_interface::Bytes;
use raft_interface::eraftpb::{Entry, Snapshot};

use super::{Observed, Observer};
use crate::disk::position;
use crate::machine::Machine;
use crate::words;

/// The committed entries, and the state that each leads to.
pub struct Ledger {
    entries: Vec<Entry>,
    /// By index, from 0.
    states: Vec<Machine>,
    /// The index and term of each accepted proposal.
    pub(crate) proposed: BTreeSet<(u64, u64)>,
    /// The nodes that committed conf changes have removed.
    pub(crate) removed: Vec<u64>,
}

impl Ledger {
    pub(super) fn new(voters: &[u64]) -> Self {
        Self { entries: Vec::new(), states: vec![Machine::new(voters)], proposed: BTreeSet::new(), removed: Vec::new() }
    }

    /// The highest committed index.
    pub fn last_index(&self) -> u64 {
        self.entries.len() as u64
    }

    /// The committed entry at `index`.
    pub fn entry(&self, index: u64) -> &Entry {
        &self.entries[index as usize - 1]
    }

    /// The voters after the last committed conf change.
    pub fn voters(&self) -> &[u64] {
        &self.state(self.last_index()).voters
    }

    pub(crate) fn state(&self, index: u64) -> &Machine {
        &self.states[index as usize]
    }

    pub(crate) fn push(&mut self, entry: &Entry) {
        let mut state = self.state(self.last_index()).clone();
        state.apply(entry);
        let removed = self.voters().iter().copied().find(|voter| !state.voters.contains(voter));
        self.removed.extend(removed);
        self.states.push(state);
        self.entries.push(entry.clone());
    }

    pub(super) fn check_snapshot(&self, id: u64, verb: &str, snapshot: &Snapshot) -> Checked {
        let index = position(snapshot).0;
        if index <= self.last_index() && self.state(index).snapshot() == *snapshot {
            return Ok(());
        }
        let details = format!("node {id} {verb} a snapshot that no state machine produced: {snapshot:?}");
        Err(Broken::safety("D-SNAPSHOT", details))
    }
}

impl Observed {
    /// The voters that this leader knows to have `index` on their disks.
    fn replicas(&self, index: u64) -> Vec<u64> {
        let own = self.disk.written.term_at(index).is_some_and(|term| self.disk.durable.holds(index, term));
        let holds =
            |voter: &u64| if *voter == self.view.peer { own } else { self.acknowledged.get(voter) >= Some(&index) };
        self.machine.voters.iter().copied().filter(holds).collect()
    }

    fn is_on_majority(&self, index: u64) -> bool {
        self.replicas(index).len() > self.machine.voters.len() / 2
    }

    /// Whether the leader could commit `index` if the voters that `also_holds` an index counted too.
    fn could_commit(&self, index: u64, also_holds: impl Fn(u64, u64) -> bool) -> bool {
        let own = (index..=self.view.last).find(|&at| self.disk.written.term_at(at) == Some(self.view.term));
        own.is_some_and(|own| {
            let (replicas, voters) = (self.replicas(own), &self.machine.voters);
            voters.iter().filter(|&&it| replicas.contains(&it) || also_holds(it, own)).count() > voters.len() / 2
        })
    }
}

impl Observer {
    /// Adds to the ledger what the node may commit now, if it leads.
    pub(super) fn count_replicas(&mut self, id: u64) -> Checked {
        let (node, committed) = (&self.nodes[&id], self.ledger.last_index());
        if !node.leads() || self.only_outcomes {
            return Ok(());
        }
        let (log, term) = (&node.disk.written, node.view.term);
        let replicated = (committed + 1..=log.last_index()).take_while(|&index| node.is_on_majority(index)).last();
        // No other leader can replace the only voter's entries of earlier terms.
        let is_alone = || node.machine.voters == [id] && node.pending_conf_changes().is_empty();
        let Some(last) = replicated.filter(|&index| log.term_at(index) == Some(term) || is_alone()) else {
            return Ok(());
        };
        if committed > 0 && !log.holds(committed, self.ledger.entry(committed).term) {
            let details = format!("node {id}, the leader of term {term}, lacks the committed entry {committed}");
            return Err(Broken::safety("R-COMPLETE", details));
        }
        for entry in (committed + 1..=last).filter_map(|index| log.entry(index)) {
            if !entry.data.is_empty() && !self.ledger.proposed.contains(&(entry.index, entry.term)) {
                let details = format!(
                    "no leader accepted this committed entry, or it is committed twice: {}",
                    words::entry(entry)
                );
                return Err(Broken::safety("D-PROPOSAL", details));
            }
            self.ledger.push(entry);
        }
        Ok(())
    }

    /// The node has shown, in the way that `verb` says, that it considers `index` committed.
    pub(super) fn claims_commit(&mut self, id: u64, index: u64, verb: &str) -> Checked {
        let (node, committed) = (&self.nodes[&id], self.ledger.last_index());
        if index <= node.view.commit {
            return Ok(());
        }
        if self.only_outcomes || index <= committed && node.disk.written.holds(index, self.ledger.entry(index).term) {
            self.node(id).view.commit = index;
            return Ok(());
        }
        let (claim, term) = (format!("node {id} {verb} index {index}"), node.view.term);
        let (rule, reason) = match node.disk.written.term_at(index) {
            None => ("D-COMMIT", format!("the log that it has written ends at index {}", node.view.last)),
            Some(own) if index <= committed => {
                let term = self.ledger.entry(index).term;
                ("D-COMMIT", format!("its entry there has term {own}, and the committed one has term {term}"))
            }
            Some(_) if !node.leads() => ("D-COMMIT", format!("no leader has committed more than index {committed}")),
            Some(_) if node.could_commit(index, |voter, at| node.late_acknowledged.get(&voter) >= Some(&at)) => {
                let details = format!("{claim}, which has a majority only with acknowledgements of earlier terms");
                return Err(Broken::safety("R-COMMIT-QUORUM", details).rule("raft-125"));
            }
            Some(_) if node.could_commit(index, |voter, _| voter == id) => {
                let details =
                    format!("{claim}, which has a majority only with its own entry, whose sync is incomplete");
                return Err(Broken::safety("R-COMMIT-QUORUM", details).rule("raft-22"));
            }
            Some(own) if node.is_on_majority(index) => (
                "R-COMMIT-TERM",
                format!("that entry has term {own}, and no entry of its term {term} is on a majority"),
            ),
            Some(_) => {
                let (replicas, voters) = (node.replicas(index), &node.machine.voters);
                let rule =
                    "a follower counts once it has acknowledged in this term, the leader once its sync completed";
                (
                    "R-COMMIT-QUORUM",
                    format!("of the voters {voters:?} only {replicas:?} count for that entry\n({rule})"),
                )
            }
        };
        Err(Broken::safety(rule, format!("{claim}, but {reason}")))
    }

    /// A client has asked the node for a read.
    pub(crate) fn read_requested(&mut self, id: u64, context: &Bytes) {
        self.reads.insert((id, context.clone()));
        self.rules.reads.asked(id, context.escape_ascii().to_string(), None);
    }

    pub(crate) fn read_ready(&mut self, id: u64, context: &Bytes, index: u64) -> Checked {
        let read = context.escape_ascii().to_string();
        if !self.reads.contains(&(id, context.clone())) {
            let details = format!("node {id} returned a read index for read {read}, which it was never asked for");
            return self.record(Broken::contract("R-READ", details).rule("raft-132"));
        }
        if index > self.ledger.last_index() && !self.only_outcomes {
            let details = format!("node {id} returned read index {index} for read {read}, which is not committed");
            // The read waits until that index is applied, so it is not stale.
            self.record(Broken::contract("D-COMMIT", details).rule("raft-132"))?;
        }
        self.rules.reads.answered(id, &read, index).map_err(|details| Broken::safety("R-READ", details))
    }
}
