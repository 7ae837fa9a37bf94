//! A peer's pending requests: queued writes, proposals with an unknown result, and pending epoch changes.
//!
//! Owner: the peer. Invariants: every callback is called exactly once (S-CB-ONCE), and only with the result of its own
//! entry (S-CB-OWN).

use std::collections::VecDeque;

use proto::eraftpb::Entry;

use crate::{
    epoch::ChangesInFlight,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    message::{Proposal, QueuedWrite},
    metrics::Metrics,
    peer::admin::quorum_probe::QuorumProbe,
    refusal::Refusal,
};

/// The requests that wait for a peer.
#[derive(Default)]
pub(crate) struct Proposals {
    /// Validated writes that wait to be batched into an entry.
    pub(crate) writes: Vec<QueuedWrite>,
    /// The size of `writes` in bytes.
    pub(crate) write_bytes: usize,
    /// Proposals that are neither committed nor known to be lost, oldest first.
    pub(crate) proposed: VecDeque<Proposal>,
    /// The proposals that will change the region's epoch.
    pub(crate) changes: ChangesInFlight,
    /// A conf change that is not yet proposed.
    pub(crate) probe: Option<Box<QuorumProbe>>,
    // lab:begin FIELDS Proposals  hint="your own fields; they start as Default::default()"
    // lab:end
}

impl Proposals {
    /// How many clients wait for an outcome.
    pub(crate) fn waiting_clients(&self) -> usize {
        let queued = self.writes.len() + usize::from(self.probe.is_some());
        queued + self.proposed.iter().map(|proposal| proposal.waiting.count()).sum::<usize>()
    }

    /// Handles an event; see [`Peer::on_event`](super::Peer::on_event). A deposed leader's queued writes fail with
    /// `not_leader`.
    pub(crate) fn on_event(&mut self, event: &RegionEvent, not_leader: &Refusal, metrics: &Metrics) {
        match &event.kind {
            EventKind::SteppedDown => {
                self.changes.clear();
                self.refuse_writes(not_leader, metrics);
            }
            EventKind::Changed(RegionChange { cause: ChangeCause::Snapshot(id), .. }) => self.fail_covered(*id),
            _ => {}
        }
    }

    /// Fails the requests that are not yet proposed. They had no effect, so their clients may retry elsewhere.
    fn refuse_writes(&mut self, refusal: &Refusal, metrics: &Metrics) {
        if let Some(probe) = self.probe.take() {
            (probe.command.callback)(Err(refusal.clone()));
        }
        self.write_bytes = 0;
        for QueuedWrite { command, .. } in std::mem::take(&mut self.writes) {
            metrics.commands_refused.inc();
            (command.callback)(Err(refusal.clone()));
        }
    }

    /// Fails all requests, because the peer is being destroyed.
    pub(crate) fn fail_all(&mut self, region_id: u64, metrics: &Metrics) {
        for proposal in std::mem::take(&mut self.proposed) {
            // Other peers may have the entry and still commit it.
            proposal.waiting.refuse(Refusal::OutcomeUnknown { region_id });
        }
        self.refuse_writes(&Refusal::RegionNotFound { region_id }, metrics);
        self.changes.clear();
    }

    /// Returns the proposals that these committed entries confirm, and fails those that can no longer be committed.
    pub(crate) fn take_decided(&mut self, entries: &[Entry]) -> Vec<Proposal> {
        // lab:begin 2B proposals::take_decided  hint="returns the proposals whose index and term are both committed; those that can never be committed fail with StaleCommand; all others stay queued"
        // Terms never decrease along a log, so a committed entry of a later term rules out every remaining proposal of
        // an earlier term. Its client need not wait until the log reaches its index again, which may never happen.
        let mut won = Vec::new();
        for entry in entries {
            while self.proposed.front().is_some_and(|p| (p.term, p.index) <= (entry.term, entry.index)) {
                let proposal = self.proposed.pop_front().expect("invariant: the front was just seen");
                if (proposal.index, proposal.term) == (entry.index, entry.term) {
                    won.push(proposal);
                } else {
                    proposal.waiting.refuse(Refusal::StaleCommand);
                }
            }
        }
        won
        // lab:end
    }
}
