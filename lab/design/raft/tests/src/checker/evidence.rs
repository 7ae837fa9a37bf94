//! Judges safety by what nodes write, apply and read. An entry counts as committed when a node first applies it.
//!
//! Invariant: no correct Raft fails a check. Where designs differ, as in when a conf change takes effect, a check fails
//! only if it fails for each of them.

use std::collections::{BTreeMap, BTreeSet};

use design_harness::{Broken, Checked};
use raft_interface::Bytes;
use raft_interface::eraftpb::{ConfChangeType, Entry, Snapshot};

use crate::disk::{Image, position};
use crate::machine::{Machine, conf_change};
use crate::observer::Observer;
use crate::words;

#[derive(Default)]
struct Command {
    /// How many commands were proposed before it.
    number: usize,
    /// Whether the node that got it appended it at once. Otherwise it may be forwarded, and so duplicated.
    is_appended: bool,
    applied_at: Option<u64>,
}

#[derive(Default)]
pub struct Evidence {
    /// The conf changes that were proposed.
    pub changes: BTreeSet<(ConfChangeType, u64)>,
    /// The node and index of each response to a read. The read is served once that node has applied that index.
    pub read_indexes: Vec<(u64, u64)>,
    can_crash: bool,
    commands: BTreeMap<Bytes, Command>,
    /// The index of the last committed command.
    last_command: u64,
    /// That index when each read began, by node and context.
    reads: BTreeMap<(u64, Bytes), u64>,
    /// The proven leader of each term.
    pub leaders: BTreeMap<u64, u64>,
    /// The voter, term and candidate of each vote that was ever written.
    votes: BTreeSet<(u64, u64, u64)>,
    /// The configurations that may have committed the last committed entry.
    committers: BTreeSet<Vec<u64>>,
}

pub fn violation(invariant: &'static str, node: u64, details: String) -> Checked {
    Err(Broken::safety(invariant, details).at_node(node))
}

impl Evidence {
    pub fn new(can_crash: bool) -> Self {
        Self { can_crash, ..Self::default() }
    }

    pub fn proposals(&self) -> usize {
        self.commands.len()
    }

    /// The lowest index of a committed command that is not among the first `proposals`.
    pub fn first_commit_after(&self, proposals: usize) -> Option<u64> {
        self.commands.values().filter(|it| it.number >= proposals).filter_map(|it| it.applied_at).min()
    }

    pub fn proposed(&mut self, data: Bytes) {
        self.commands.insert(data, Command { number: self.proposals(), ..Command::default() });
    }

    /// The node has appended a command that no other node knows, which proves that it acts as the leader.
    pub fn appended(&mut self, observer: &Observer, id: u64, entry: &Entry) -> Checked {
        self.commands.entry(entry.data.clone()).or_default().is_appended = true;
        let term = entry.term;
        match self.leaders.insert(term, id) {
            Some(other) if other == id => Ok(()),
            Some(other) => violation(
                "C-ELECT",
                id,
                format!("nodes {other} and {id} have both appended a proposal as the leader of term {term}"),
            ),
            None => self.check_votes(observer, id, term),
        }
    }

    fn check_votes(&self, observer: &Observer, id: u64, term: u64) -> Checked {
        // A node that has moved on may have replaced its vote before it wrote it.
        let may_have_voted = |voter: u64| {
            self.votes.contains(&(voter, term, id)) || observer.nodes.get(&voter).is_some_and(|it| it.view.term > term)
        };
        let writes_votes = self.can_crash && self.votes.contains(&(id, term, id));
        if !writes_votes || configurations(observer, 0).iter().any(|voters| is_majority(voters, may_have_voted)) {
            return Ok(());
        }
        let voters = &observer.nodes[&id].machine.voters;
        let votes = Vec::from_iter(voters.iter().filter(|&&voter| self.votes.contains(&(voter, term, id))));
        let details = format!(
            "node {id} has appended a proposal as the leader of term {term}\n\
             but of the voters {voters:?}, only {votes:?} have written a vote for it in that term"
        );
        violation("C-ELECT", id, details)
    }

    pub fn wrote(&mut self, observer: &Observer, id: u64, entries: &[Entry]) -> Checked {
        let log = &observer.nodes[&id].disk.written;
        self.votes.insert((id, log.term(), log.0.hard_state.vote));
        for (other, node) in &observer.nodes {
            for entry in entries {
                let Some(twin) = node.disk.written.entry(entry.index).filter(|it| it.term == entry.term) else {
                    continue;
                };
                let [own, theirs] = [log, &node.disk.written].map(|it| it.term_at(entry.index - 1).unwrap_or(0));
                if twin.data != entry.data || own != theirs {
                    let details = format!(
                        "node {id} wrote {} after an entry of term {own}\n\
                         but node {other} has {} after one of term {theirs}",
                        words::entry(entry),
                        words::entry(twin)
                    );
                    return violation("C-LOG", id, details);
                }
            }
        }
        Ok(())
    }

    /// The node is the first to apply this entry.
    pub fn committed(&mut self, observer: &Observer, id: u64, entry: &Entry) -> Checked {
        let fail = |invariant, reason: &str| {
            violation(invariant, id, format!("node {id} applied {}\nbut {reason}", words::entry(entry)))
        };
        let changes_voters =
            |index: u64| observer.ledger.state(index - 1).voters != observer.ledger.state(index).voters;
        let is_invented = match (conf_change(entry), self.commands.get_mut(&entry.data)) {
            // Some libraries begin their log with conf changes that add the initial voters.
            (Some(it), _) => changes_voters(entry.index) && !self.changes.contains(&(it.change_type(), it.node_id)),
            (None, None) => !entry.data.is_empty(),
            (None, Some(Command { is_appended: true, applied_at: Some(first), .. })) => {
                return fail(
                    "C-APPLY",
                    &format!("that command was proposed once, and applied at index {first} already"),
                );
            }
            (None, Some(command)) => {
                command.applied_at.get_or_insert(entry.index);
                self.last_command = entry.index;
                false
            }
        };
        if is_invented {
            return fail("C-APPLY", "no client has proposed that");
        }
        // The leader may not have applied the last conf change when it committed.
        let last_change = (1..entry.index).rfind(|&index| changes_voters(index));
        self.committers = configurations(observer, last_change.unwrap_or(entry.index) - 1);
        let Some(mut reason) = self.danger(observer, entry) else { return Ok(()) };
        if let Some(index) = last_change {
            reason +=
                &format!("\nit is not safe with the voters before the last conf change, at index {index}, either");
        }
        fail("C-COMMIT", &reason)
    }

    /// The node's disk has changed, and the last committed entry must still be safe.
    pub fn check_retained(&self, observer: &Observer, id: u64) -> Checked {
        let last = observer.ledger.last_index();
        let Some(entry) = (last > 0).then(|| observer.ledger.entry(last)) else { return Ok(()) };
        let Some(reason) = self.danger(observer, entry) else { return Ok(()) };
        violation(
            "C-LOST",
            id,
            format!("{} has been applied\nbut after a write of node {id}, {reason}", words::entry(entry)),
        )
    }

    /// How the last committed entry could be lost.
    fn danger(&self, observer: &Observer, entry: &Entry) -> Option<String> {
        let disk =
            |id| observer.nodes.get(&id).map(|it| if self.can_crash { &it.disk.durable } else { &it.disk.written });
        let holds = |id| disk(id).is_some_and(|it| it.holds(entry.index, entry.term));
        let end = |id| disk(id).map_or((0, 0), |it: &Image| (it.last_term(), it.last_index()));
        let danger = |voters: &[u64]| {
            if !is_majority(voters, holds) {
                let holders = Vec::from_iter(voters.iter().filter(|&&id| holds(id)));
                return Some(format!("of the voters {voters:?}, only {holders:?} have it in a durable write"));
            }
            let &rival = voters.iter().find(|&&id| !holds(id) && is_majority(voters, |it| end(it) <= end(id)))?;
            let ((term, index), votes) =
                (end(rival), Vec::from_iter(voters.iter().filter(|&&it| end(it) <= end(rival))));
            Some(format!(
                "node {rival} lacks it, and can still overwrite it (the Raft paper's figure 8):\n\
                 its log ends with entry {index} of term {term}, so the nodes {votes:?} would vote for it"
            ))
        };
        let is_certain = self.committers.iter().all(|voters| danger(voters).is_some());
        is_certain.then(|| danger(&observer.ledger.state(entry.index - 1).voters))?
    }

    pub fn read_requested(&mut self, id: u64, context: Bytes) {
        self.reads.insert((id, context), self.last_command);
    }

    pub fn read_ready(&mut self, observer: &Observer, id: u64, context: Bytes, index: u64) -> Checked {
        // No client waits for a second response.
        let Some(needed) = self.reads.remove(&(id, context.clone())) else { return Ok(()) };
        self.read_indexes.push((id, index));
        let applied = observer.nodes[&id].machine.index;
        if index.max(applied) >= needed {
            return Ok(());
        }
        let details = format!(
            "node {id}, which has applied index {applied}, returned read index {index} for {}\n\
             but a node had applied the command at index {needed} before that read began",
            context.escape_ascii()
        );
        violation("C-READ", id, details)
    }
}

pub fn check_snapshot(observer: &Observer, id: u64, snapshot: &Snapshot) -> Checked {
    let (index, term) = position(snapshot);
    if index <= observer.ledger.last_index() && *observer.ledger.state(index) == Machine::from_snapshot(snapshot) {
        return Ok(());
    }
    violation(
        "C-SNAPSHOT",
        id,
        format!("node {id} wrote a snapshot at index {index} of term {term} that no state machine produced"),
    )
}

fn is_majority(voters: &[u64], counts: impl Fn(u64) -> bool) -> bool {
    voters.iter().filter(|&&voter| counts(voter)).count() > voters.len() / 2
}

/// The voters at each index from `first` on, in the committed log and in every other.
fn configurations(observer: &Observer, first: u64) -> BTreeSet<Vec<u64>> {
    let ledger = &observer.ledger;
    let mut all = BTreeSet::from_iter((first..=ledger.last_index()).map(|index| ledger.state(index).voters.clone()));
    for Image(stored) in observer.nodes.values().map(|node| &node.disk.written) {
        let mut machine = Machine::from_snapshot(&stored.snapshot);
        for entry in stored.entries.iter().filter(|entry| conf_change(entry).is_some()) {
            machine.apply(entry);
            all.extend((entry.index >= first).then(|| machine.voters.clone()));
        }
    }
    all
}
