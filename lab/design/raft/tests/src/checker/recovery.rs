//! Judges liveness. After the faults, a connected majority must commit, and then every voter must catch up.
//!
//! Clients keep retrying at every voter, so a design may drop any request, and may depend on the next one.

use std::collections::BTreeSet;

use design_harness::finder::MayEnd;
use design_harness::sim_kit::faults::Fault;
use design_harness::sim_kit::view::PeerRole;
use design_harness::{Broken, Checked};

use super::TIMEOUT;
use super::group::{Group, HEALTHY};
use super::tactics::Action;
use crate::cluster::Event;
use crate::machine::conf_change;

/// The election timeouts that a group gets for each goal. It gets two more for each entry that a log may lack, in
/// case a leader needs a heartbeat to step back over it, and another to send it.
const PATIENCE: u64 = 60;

/// After this many, a run ends if its stall would be a known bug.
const SHORT_PATIENCE: u64 = 6;

struct Recovery<'a, 'b> {
    group: &'a mut Group<'b>,
    may_end: MayEnd<'a, Event>,
    /// The voters that stay cut off.
    absent: Vec<u64>,
    is_abandoned: bool,
}

pub fn recover(group: &mut Group, may_end: MayEnd<Event>) -> Checked {
    group.cluster.world.heal();
    group.cluster.world.network.set_quality(HEALTHY);
    group.run_for(0)?;
    let mut rng = group.cluster.world.rng("recovery");
    let mut recovery = Recovery { group, may_end, absent: Vec::new(), is_abandoned: false };
    // After a conf change, nodes may disagree on what a majority is.
    let is_reconfigured = !recovery.group.evidence.changes.is_empty();
    if !is_reconfigured && rng.chance(500) && recovery.admits(Action::Isolate) {
        let mut voters = recovery.group.cluster.voters();
        rng.shuffle(&mut voters);
        recovery.absent = voters[..(voters.len() - 1) / 2].to_vec();
        recovery.commit()?;
        // A leader must give up a transfer whose target is silent.
        if voters.len() > 2
            && recovery.group.checker.has("transfer")
            && rng.chance(300)
            && recovery.admits(Action::Transfer)
        {
            voters[1..].iter().try_for_each(|&id| recovery.group.transfer(id, voters[0]))?;
            recovery.commit()?;
        }
        recovery.absent.clear();
    }
    recovery.commit()?;
    if recovery.group.checker.has("read") && recovery.admits(Action::Read) {
        recovery.group.evidence.read_indexes.clear();
        let read = |group: &mut Group, id| group.read(id).and_then(|()| group.propose(id));
        recovery.wait("C-SERVE", "no node returned a read index and applied it", read, |group, _| {
            group.evidence.read_indexes.iter().any(|&(id, index)| group.cluster.have_applied(&[id], index))
        })?;
    }
    if is_reconfigured && recovery.group.cluster.voters().len() < 7 && recovery.admits(Action::ChangeVoters) {
        let before = recovery.group.cluster.voters();
        let add = |group: &mut Group, id| {
            group.propose(id)?;
            if group.may_lead(id) { group.change_voters(id, None) } else { Ok(()) }
        };
        recovery.wait("C-SERVE", "no node added a voter", add, |group, _| group.cluster.voters() != before)?;
        recovery.commit()?;
    }
    Ok(())
}

impl Recovery<'_, '_> {
    fn admits(&mut self, action: Action) -> bool {
        self.group.cluster.world.admits(action.external(0, 0))
    }

    fn commit(&mut self) -> Checked {
        let (earlier, propose) = (self.group.evidence.proposals(), |group: &mut Group, id| group.propose(id));
        let index = |group: &Group| group.evidence.first_commit_after(earlier);
        self.wait("C-STALL", "no node applied a new command", propose, |group, _| index(group).is_some())?;
        let Some(index) = index(self.group) else { return Ok(()) };
        let what = format!("not every voter applied the committed index {index}");
        self.wait("C-LAG", &what, propose, |group, id| group.cluster.have_applied(&[id], index))
    }

    /// Repeats `request` at the connected voters, ever more rarely, until each `is_done`.
    fn wait(
        &mut self,
        invariant: &'static str,
        what: &str,
        request: impl Fn(&mut Group, u64) -> Checked,
        is_done: impl Fn(&Group, u64) -> bool,
    ) -> Checked {
        let (start, patience) = (self.group.now(), PATIENCE + 2 * self.backlog());
        let mut next_request = 0;
        while !self.is_abandoned {
            let (voters, waited) = (self.connect(), self.group.now().as_micros() - start.as_micros());
            let waiting = Vec::from_iter(voters.iter().copied().filter(|&id| !is_done(self.group, id)));
            if waiting.is_empty() {
                break;
            }
            if waited >= patience * TIMEOUT {
                let what = format!(
                    "for {patience} election timeouts, the voters {voters:?} were connected and got requests\n\
                     but {what}"
                );
                return Err(self.stall(invariant, what, &waiting));
            }
            if waited >= next_request {
                next_request = waited + (waited / 2).min(3 * TIMEOUT);
                voters.iter().try_for_each(|&id| request(self.group, id))?;
                self.is_abandoned = waited >= SHORT_PATIENCE * TIMEOUT
                    && (self.may_end)(self.group.cluster.world, Some(invariant))
                    || waited >= patience * TIMEOUT / 2 && self.is_race_of_terms(&voters);
            }
            self.group.run_for(TIMEOUT / 8)?;
        }
        Ok(())
    }

    /// Whether a candidate has a higher term than a new voter that it does not know of. Most designs ignore requests of
    /// lower terms, so that voter catches up only by chance, which takes an unbounded time.
    fn is_race_of_terms(&self, voters: &[u64]) -> bool {
        let node = |id| self.group.cluster.node(id);
        let knows = |id, other| node(id).machine.voters.contains(&other);
        let outruns = |id, other| !knows(id, other) && node(id).view.term > node(other).view.term;
        let candidates = || voters.iter().copied().filter(|&id| node(id).view.role == PeerRole::Candidate);
        candidates().any(|id| knows(id, id) && candidates().any(|other| outruns(id, other)))
    }

    /// How many entries a node may have to receive.
    fn backlog(&self) -> u64 {
        let nodes = || self.group.cluster.observer.nodes.values();
        let longest = nodes().map(|node| node.view.last).max().unwrap_or(0);
        longest.saturating_sub(nodes().map(|node| node.machine.index).min().unwrap_or(0))
    }

    /// Cuts off the nodes that are no members, because Raft lets those disturb a group. Returns the connected voters.
    fn connect(&mut self) -> Vec<u64> {
        let cluster = &mut self.group.cluster;
        let running = cluster.running();
        let voters =
            Vec::from_iter(cluster.voters().into_iter().filter(|id| running.contains(id) && !self.absent.contains(id)));
        let entries = voters.iter().flat_map(|&id| &cluster.node(id).disk.written.0.entries);
        let pending = entries.filter(|it| it.index > cluster.observer.ledger.last_index()).filter_map(conf_change);
        let newcomers = self.group.newcomers.iter().copied().filter(|id| !cluster.observer.ledger.removed.contains(id));
        let side = BTreeSet::from_iter(pending.map(|change| change.node_id).chain(newcomers).chain(voters.clone()));
        let is_wrong = |&one: &u64, other: &u64| cluster.world.network.is_cut(one, *other) == side.contains(other);
        if voters.iter().any(|voter| running.iter().any(|other| is_wrong(voter, other))) {
            cluster.world.inject(&if side.len() == running.len() {
                Fault::Reconnect
            } else {
                Fault::Partition { side }
            });
        }
        voters
    }

    fn stall(&self, invariant: &'static str, mut details: String, waiting: &[u64]) -> Broken {
        let cluster = &self.group.cluster;
        for (id, node) in &cluster.observer.nodes {
            let (view, last_term, voters) = (&node.view, node.disk.written.last_term(), &node.machine.voters);
            details += &format!(
                "\nnode {id}: term {}, vote {}, snapshot index {}, applied {}, last index {} of term {last_term}, \
                 voters {voters:?}",
                view.term, view.vote, view.truncated, node.machine.index, view.last
            );
        }
        if let Some(id) = self.group.unknown_receivers.first() {
            details += &format!("\na message went to node {id}, which does not exist: `to` takes an `id` of `start`");
        }
        let suspect = waiting.iter().find(|&&id| cluster.node(id).leads()).unwrap_or(&waiting[0]);
        Broken::stuck(invariant, details).at_node(*suspect)
    }
}
