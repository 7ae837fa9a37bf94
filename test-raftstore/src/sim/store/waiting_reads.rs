//! The reads that wait at each peer of a store, and what they wait for, for the report of a stuck run.
//!
//! Owner: the running store. A peer can be inspected only while a poller holds it, so the store records its reads after
//! each poll. Nothing here affects the run.

use std::cell::RefCell;
use std::collections::BTreeMap;

use raftstore::peer::Peer;

use crate::show::counted;
use crate::sim::disk::SimDisk;

/// The reads of a store's peers, by region.
#[derive(Default)]
pub(crate) struct WaitingReads(RefCell<BTreeMap<u64, Reads>>);

/// The reads of one peer.
#[derive(Clone, Copy, Default)]
struct Reads {
    is_leader: bool,
    /// Reads that wait although no round is in progress, and a leader could start one.
    stalled: usize,
    /// Reads that are in no ReadIndex round yet.
    queued: usize,
    /// Reads whose round has no read index yet.
    unconfirmed: usize,
    /// Rounds without a read index, including those that only renew the lease.
    open_rounds: usize,
    /// ReadIndex requests that raft-core has not answered.
    pending_in_raft: usize,
    /// Reads whose read index is not applied yet.
    unapplied: usize,
    /// The highest read index.
    index: u64,
}

impl WaitingReads {
    pub(crate) fn record(&self, peer: &Peer<SimDisk>) {
        let raft = &peer.node().raft;
        let (is_leader, pending_in_raft) = (raft.is_leader(), raft.pending_reads());
        let mut reads = Reads { is_leader, pending_in_raft, queued: peer.queued_reads(), ..Reads::default() };

        if is_leader && raft.committed_in_term() && peer.read_rounds().next().is_none() {
            reads.stalled = peer.waiting_reads();
        }
        // A round can outlast its reads.
        for (count, index) in peer.read_rounds().filter(|_| peer.waiting_reads() > 0) {
            if let Some(index) = index {
                reads.unapplied += count;
                reads.index = reads.index.max(index);
            } else {
                reads.unconfirmed += count;
                reads.open_rounds += 1;
            }
        }
        self.0.borrow_mut().insert(peer.region_id(), reads);
    }

    /// One line for each thing that reads of the region wait for.
    pub(crate) fn describe(&self, region: u64) -> Vec<String> {
        self.0.borrow().get(&region).map(Reads::describe).unwrap_or_default()
    }
}

impl Reads {
    fn describe(&self) -> Vec<String> {
        let wait = |count: usize| counted(count, "read waits", "reads wait");
        let rounds = counted(self.open_rounds, "ReadIndex round", "ReadIndex rounds");
        let mut lines = Vec::new();
        if self.stalled > 0 {
            lines.push(format!("{} for read::release, which has no request in progress", wait(self.stalled)));
        } else if self.unconfirmed > 0 || (self.open_rounds > 0 && self.queued > 0) {
            let reason = match (self.is_leader, self.pending_in_raft) {
                (false, _) => "the leader has not responded",
                (true, 0) => "Raft has nothing left to confirm, so the peer has not been given Ready::read_states",
                (true, _) => "Raft waits for a quorum's heartbeat responses, which must echo the context",
            };
            lines.push(format!("{} for the result of {rounds}: {reason}", wait(self.unconfirmed + self.queued)));
        } else if self.queued > 0 {
            let reason = "that needs a leader that has committed an entry in its term";
            lines.push(format!("{} for a ReadIndex round to start: {reason}", wait(self.queued)));
        }
        if self.unapplied > 0 {
            lines.push(format!("{} for index {} to be applied", wait(self.unapplied), self.index));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Environment, Setup, run_seed};

    #[test]
    fn a_stuck_report_shows_the_read_of_an_isolated_leader() {
        let outcome = run_seed("waiting_reads", &Setup::new(3), &Environment::simulator(0..1), 0, |cluster| {
            cluster.put("k", "v");
            let (leader, region) = (cluster.leader("k"), cluster.region("k"));
            cluster.partition(&[leader]);
            cluster.read_at(leader, &region, "k", 1);
            cluster.wait("L-READ", "the read has no response", 0, |_| false);
        });
        let details = outcome.expect_err("the test gives up").details;
        assert_eq!(
            details.matches("has unanswered reads\n    1 read waits for the result of ").count(),
            1,
            "{details}"
        );
        assert!(details.contains("Raft waits for a quorum"), "{details}");
    }

    #[test]
    fn a_lost_read_state_is_distinguished_from_a_missing_quorum() {
        let lost = Reads { is_leader: true, unconfirmed: 4, open_rounds: 4, queued: 1, ..Reads::default() };
        let line = lost.describe().concat();
        assert!(line.starts_with("5 reads wait for the result of 4 ReadIndex rounds: "), "{line}");
        assert!(line.ends_with("Ready::read_states"), "{line}");
        assert!(Reads { pending_in_raft: 4, ..lost }.describe().concat().contains("quorum"));
        assert!(Reads { is_leader: false, ..lost }.describe().concat().ends_with("the leader has not responded"));
    }

    #[test]
    fn reads_are_listed_by_what_they_wait_for() {
        let lines = Reads { queued: 1, unapplied: 2, index: 9, ..Reads::default() }.describe();
        assert!(lines[0].starts_with("1 read waits for a ReadIndex round to start"), "{lines:?}");
        assert_eq!(lines[1..], ["2 reads wait for index 9 to be applied"]);
    }

    #[test]
    fn a_stalled_barrier_is_named_instead_of_the_leader() {
        let lines = Reads { is_leader: true, stalled: 2, queued: 1, ..Reads::default() }.describe();
        assert_eq!(lines, ["2 reads wait for read::release, which has no request in progress"]);
    }

    #[test]
    fn a_round_that_only_renews_the_lease_is_not_listed() {
        assert!(Reads { is_leader: true, open_rounds: 1, ..Reads::default() }.describe().is_empty());
    }
}
