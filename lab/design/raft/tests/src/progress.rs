//! Waits for the progress that a group must make, and reports who waits for whom if it makes none.

use design_harness::{Broken, Checked, MILLISECOND, SECOND};
use raft_interface::eraftpb::ConfChangeType::{self, AddNode, RemoveNode};
use raft_interface::{Bytes, ELECTION_TICKS};

use crate::basic::uses;
use crate::cluster::{Cluster, TICK};

/// The time that connected nodes get for each step of progress.
pub const PATIENCE: u64 = 10 * SECOND;

/// Longer than any election timeout.
pub const LONGEST_TIMEOUT: u64 = (2 * ELECTION_TICKS + 2) * TICK;

impl Cluster<'_> {
    /// The report that `what` did not happen.
    pub fn stuck(&self, rule: &'static str, what: impl AsRef<str>) -> Broken {
        // Roles are derived from messages, which such an observer ignores.
        if self.observer.only_outcomes {
            return Broken::stuck(rule, what.as_ref());
        }
        let broken = Broken::stuck(rule, format!("{}\n{}", what.as_ref(), self.describe()));
        broken.at_node(self.world.leader.or(self.running().first().copied()).unwrap_or(0))
    }

    /// Runs until `is_done`, and fails if that takes longer than `limit`.
    pub fn wait(&mut self, rule: &'static str, what: &str, limit: u64, is_done: impl Fn(&Self) -> bool) -> Checked {
        if self.run_until(limit, is_done)? {
            return Ok(());
        }
        Err(self.stuck(rule, format!("the test waited {} ms for {what}", limit / MILLISECOND)))
    }

    /// The one of `nodes` that all others follow in its term, and that term.
    pub fn leader_of(&self, nodes: &[u64]) -> Option<(u64, u64)> {
        let belief = |&id: &u64| (self.node(id).view.leader, self.node(id).view.term);
        let first = belief(nodes.first()?);
        (nodes.contains(&first.0) && nodes.iter().all(|id| belief(id) == first)).then_some(first)
    }

    /// Waits until one of `nodes` leads the others.
    pub fn await_leader(&mut self, nodes: &[u64]) -> Checked<u64> {
        let what = format!("one of the nodes {nodes:?} to lead, and the others to respond to it");
        self.wait("L-LEADER", &what, PATIENCE, |cluster| cluster.leader_of(nodes).is_some())?;
        Ok(self.node(nodes[0]).view.leader)
    }

    /// Waits until a leader has led all voters for longer than an election timeout. Shuts down removed nodes, as an
    /// administrator would.
    pub fn await_stable_leader(&mut self) -> Checked<u64> {
        let deadline = self.world.now() + PATIENCE;
        while self.world.now() < deadline {
            self.shut_down_removed()?;
            let voters = self.voters();
            let before = self.leader_of(&voters);
            self.run_for(if before.is_some() { LONGEST_TIMEOUT } else { TICK })?;
            if let Some((leader, _)) = before.filter(|_| self.leader_of(&self.voters()) == before) {
                return Ok(leader);
            }
        }
        Err(self.stuck("L-LEADER", "in 10 s without faults, no leader kept all voters for an election timeout"))
    }

    /// Waits until `nodes` have applied `index`.
    pub fn await_applied(&mut self, nodes: &[u64], index: u64) -> Checked {
        let what = format!("the nodes {nodes:?} to apply index {index}, without further proposals");
        let waited = self.wait("L-APPLY", &what, PATIENCE, |cluster| cluster.have_applied(nodes, index));
        waited.or_else(|stall| self.announce_commit(nodes, index, stall))
    }

    /// Excuses a stall if followers lack only the commit index, and the next proposal brings it. No client waits then.
    fn announce_commit(&mut self, nodes: &[u64], index: u64, stall: Broken) -> Checked {
        let leader = self.world.leader.filter(|&id| self.world.is_up(id) && self.have_applied(&[id], index));
        let has_entry = |&id: &u64| self.node(id).disk.written.holds(index, self.observer.ledger.entry(index).term);
        let is_stall = matches!(stall.id, "L-APPLY" | "L-COMMIT");
        let Some(leader) = leader.filter(|_| is_stall && nodes.iter().all(has_entry)) else { return Err(stall) };
        self.propose(leader)?;
        if !self.run_until(SECOND, |cluster| cluster.have_applied(nodes, index))? {
            return Err(stall);
        }
        self.record(stall.rule("raft-130"));
        Ok(())
    }

    /// Whether `nodes` have applied `index`.
    pub fn have_applied(&self, nodes: &[u64], index: u64) -> bool {
        nodes.iter().all(|&id| self.node(id).machine.index >= index)
    }

    /// Proposes a command at a leader that has no reason to reject it.
    pub fn must_propose(&mut self, leader: u64) -> Checked<u64> {
        self.propose(leader)?.ok_or_else(|| {
            self.stuck("L-COMMIT", format!("the leader, node {leader}, rejected a proposal")).rule("raft-51")
        })
    }

    /// Proposes a conf change at a leader that has no reason to reject it.
    pub(crate) fn must_change(&mut self, leader: u64, kind: ConfChangeType, node: u64) -> Checked<u64> {
        self.propose_conf_change(leader, kind, node)?.ok_or_else(|| {
            // A leader that has applied its log has nothing left to wait for. Its successor can remove it.
            let is_final = self.have_applied(&[leader], self.node(leader).view.last) && node != leader;
            let what = format!("the leader, node {leader}, has no pending conf change, but rejected {kind:?} {node}");
            self.stuck("L-CONF", what).rule(if is_final { "raft-122" } else { "raft-101" })
        })
    }

    /// Transfers the leadership in a group without faults.
    pub(crate) fn must_transfer(&mut self, leader: u64, target: u64) -> Checked {
        let (voters, term) = (self.voters(), self.node(leader).view.term + 1);
        self.transfer_leader(leader, target)?;
        let what = format!("node {target} to take over from node {leader} and lead term {term}");
        if self.run_until(LONGEST_TIMEOUT, |cluster| cluster.leader_of(&voters) == Some((target, term)))? {
            return Ok(());
        }
        let late = self.stuck("L-CONF", format!("the test waited {} ms for {what}", LONGEST_TIMEOUT / MILLISECOND));
        for retries_left in (0..=3).rev() {
            let leader = self.await_stable_leader()?;
            if leader == target {
                self.record(late.rule("raft-97"));
                return Ok(());
            }
            if retries_left > 0 {
                self.transfer_leader(leader, target)?;
            }
        }
        Err(late.rule("raft-131"))
    }

    /// Has `nodes` apply `count` new commands, and returns their leader. It proposes again only after a rejection or
    /// an election, so a leader must resend lost entries by itself.
    pub fn replicate(&mut self, nodes: &[u64], count: u64) -> Checked<u64> {
        let deadline = self.world.now() + PATIENCE;
        while self.world.now() < deadline {
            let leader = self.await_leader(nodes)?;
            let term = self.node(leader).view.term;
            let Some(index) = (0..count).try_fold(None, |_, _| self.propose(leader))? else {
                self.run_for(TICK)?;
                continue;
            };
            let is_deposed = |cluster: &Self| cluster.leader_of(nodes) != Some((leader, term));
            let what = format!("the nodes {nodes:?} to apply the proposal at index {index}");
            self.wait("L-COMMIT", &what, PATIENCE, |cluster| cluster.have_applied(nodes, index) || is_deposed(cluster))
                .or_else(|stall| self.announce_commit(nodes, index, stall))?;
            if !is_deposed(self) {
                return Ok(leader);
            }
        }
        Err(self.stuck("L-COMMIT", format!("for 10 s, every leader of {nodes:?} rejected the proposal or was deposed")))
    }

    /// Waits until a read has its index.
    pub fn await_read(&mut self, id: u64, context: &Bytes) -> Checked {
        let what = format!("node {id} to call `read_ready` for {}", context.escape_ascii());
        self.wait("L-READ", &what, SECOND, |cluster| cluster.read_indexes.contains_key(context))
    }

    /// Ends all faults. The voters must elect a leader, apply its whole log, and then apply a new command.
    pub fn recover(&mut self) -> Checked<u64> {
        (self.sync_crash_permille, self.prefix_permille) = (0, 0);
        self.world.heal();
        let leader = self.await_stable_leader()?;
        self.await_applied(&self.voters(), self.node(leader).view.last)?;
        self.replicate(&self.voters(), 1)
    }

    /// Ends all faults. Every kind of request up to `milestone` must then succeed. From milestone 5 each voter leads
    /// in turn, because an interrupted request may have left state on any of them.
    pub(crate) fn recover_and_serve(&mut self, milestone: u64) -> Checked {
        let mut leader = self.recover()?;
        let mut successors = if uses(milestone, 5) { self.voters_except(leader) } else { Vec::new() };
        loop {
            if milestone >= 7 {
                self.read_everywhere()?;
            }
            if uses(milestone, 4) {
                self.voters().into_iter().try_for_each(|id| self.compact(id))?;
            }
            if uses(milestone, 6) {
                self.add_and_remove(leader)?;
            }
            leader = self.replicate(&self.voters(), 1)?;
            successors.retain(|id| self.voters_except(leader).contains(id));
            let Some(successor) = successors.pop() else { return Ok(()) };
            self.must_transfer(leader, successor)?;
            leader = self.replicate(&self.voters(), 1)?;
        }
    }

    /// Adds a voter and removes it again. A full group first loses a follower.
    fn add_and_remove(&mut self, leader: u64) -> Checked {
        let mut ids = (leader..=u64::MAX).chain((1..leader).rev());
        let new = ids.find(|id| !self.observer.nodes.contains_key(id)).expect("an id is unused");
        let room = self.voters_except(leader).get(5).map(|&follower| (RemoveNode, follower));
        self.add_node(new)?;
        for (kind, id) in room.into_iter().chain([(AddNode, new), (RemoveNode, new)]) {
            let index = self.must_change(leader, kind, id)?;
            self.await_applied(&[leader], index)?;
            self.shut_down_removed()?;
            self.await_applied(&self.voters(), index)?;
        }
        Ok(())
    }

    /// The voters after the last committed conf change.
    pub fn voters(&self) -> Vec<u64> {
        self.observer.ledger.voters().to_vec()
    }

    /// The voters except one.
    pub fn voters_except(&self, id: u64) -> Vec<u64> {
        self.voters().into_iter().filter(|&voter| voter != id).collect()
    }

    /// One of `nodes`, as the seed decides.
    pub fn pick(&mut self, nodes: &[u64]) -> u64 {
        *self.rng.pick(nodes).expect("there is a node to pick")
    }

    /// Shuts down the nodes whose removal is committed.
    pub fn shut_down_removed(&mut self) -> Checked {
        self.observer.ledger.removed.clone().into_iter().try_for_each(|id| self.shut_down(id))
    }
}
