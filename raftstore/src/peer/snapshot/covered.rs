//! The proposals of a peer that restores a snapshot, and so never sees the entries at their indexes.

use crate::{peer::write::proposals::Proposals, refusal::Refusal, snapshot::SnapshotId};

impl Proposals {
    /// Fails the proposals that a snapshot makes obsolete. The result of one that the snapshot covers is unknown. One
    /// that can no longer be committed is stale.
    pub(crate) fn fail_covered(&mut self, id: SnapshotId) {
        for proposal in std::mem::take(&mut self.proposed) {
            match proposal.index > id.index {
                true if proposal.term >= id.term => self.proposed.push_back(proposal),
                true => proposal.waiting.refuse(Refusal::StaleCommand),
                false => proposal.waiting.refuse(Refusal::OutcomeUnknown { region_id: id.region_id }),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::message::{Proposal, Waiting};

    #[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
    #[test]
    fn whoever_waits_for_what_a_snapshot_covers_is_not_told_that_it_is_lost() {
        let (sender, results) = mpsc::channel();
        let proposal = |index: u64, term: u64| {
            let sender = sender.clone();
            let callback = move |result: Result<_, Refusal>| {
                sender.send((index, result.err().map(|refusal| refusal.is_retryable()))).unwrap();
            };
            Proposal { index, term, waiting: Waiting::Writes(vec![Box::new(callback)]) }
        };
        let proposed = [(4, 2), (5, 2), (6, 2), (7, 3)].map(|(index, term)| proposal(index, term));
        let mut proposals = Proposals::default();
        proposals.proposed.extend(proposed);
        proposals.fail_covered(SnapshotId { region_id: 1, term: 3, index: 5 });
        assert_eq!(results.try_iter().collect::<Vec<_>>(), [(4, Some(false)), (5, Some(false)), (6, Some(true))]);
        assert_eq!(proposals.proposed.iter().map(|proposal| proposal.index).collect::<Vec<_>>(), [7]);
    }
}
