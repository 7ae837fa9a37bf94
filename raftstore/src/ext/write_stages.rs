//! Measures how long a write waits to be proposed, synced, replicated and applied, for [`storage::ext::stages`].
//!
//! Owner: the leader records when each of its entries reaches a milestone. The callback of a write reads the record on
//! the apply worker's thread. A callback has no argument for it, so it is passed in a thread-local variable.
//!
//! Invariant: the times affect no decision.

use std::{
    cell::Cell,
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use storage::{
    Engine,
    ext::stages::{Stage, StageTimes},
};

use crate::{command::WriteCallback, message::Waiting, peer::Peer};

/// A milestone that is not reached yet.
const NOT_YET: u64 = u64::MAX;

/// When an entry was proposed, synced and committed, in nanoseconds of the store's clock.
pub(crate) type Milestones = [u64; 3];

/// The [`Milestones`] of an entry, as the leader and its callbacks share them.
struct Record {
    proposed: u64,
    synced: AtomicU64,
    committed: AtomicU64,
}

/// The records of a leader's entries that are not both synced and committed, by ascending index.
#[derive(Default)]
pub(super) struct Records(VecDeque<(u64, Arc<Record>)>);

thread_local! {
    /// The milestones of the entry whose callback is running.
    static RESPONDING: Cell<Option<Milestones>> = const { Cell::new(None) };
}

impl<E: Engine> Peer<E> {
    /// Records the milestones that entries have reached in this round, before the apply worker gets them.
    pub(super) fn record_milestones(&mut self) {
        let (raft, records) = (&self.node.raft, &mut self.ext.write_stages.0);
        if !raft.is_leader() {
            *records = VecDeque::new();
        }
        let (persisted, committed) = (raft.persisted(), raft.committed());
        let mut now = None;
        for (index, record) in records.iter().take_while(|(index, _)| *index <= persisted.max(committed)) {
            for (reached, milestone) in [(persisted, &record.synced), (committed, &record.committed)] {
                if *index <= reached && milestone.load(Relaxed) == NOT_YET {
                    milestone.store(*now.get_or_insert_with(|| self.context.leases.clock_time()), Relaxed);
                }
            }
        }
        records.drain(..records.partition_point(|(index, _)| *index <= persisted.min(committed)));
    }
}

fn with_record(callback: WriteCallback, record: &Arc<Record>) -> WriteCallback {
    let record = record.clone();
    Box::new(move |result| {
        RESPONDING.set(Some([record.proposed, record.synced.load(Relaxed), record.committed.load(Relaxed)]));
        callback(result);
        RESPONDING.set(None);
    })
}

/// The milestones of the write whose callback is running on this thread.
pub(crate) fn milestones() -> Milestones {
    RESPONDING.take().unwrap_or([NOT_YET; 3])
}

/// The stages of a write that was `sent` to its region, and whose result has arrived `now`. One that failed has spent
/// the rest of its time in the first stage that it did not finish.
pub(crate) fn divide(sent: u64, [proposed, synced, committed]: Milestones, now: u64) -> StageTimes {
    let (mut times, mut began) = (StageTimes::default(), sent);
    let ends =
        [(Stage::Proposal, proposed), (Stage::Sync, synced), (Stage::Replication, committed), (Stage::Apply, now)];
    for (stage, end) in ends {
        let end = end.min(now).max(began);
        (times[stage], began) = (Duration::from_nanos(end - began), end);
    }
    times
}

/// Starts the records of the entries after index `last`, which were just proposed.
pub(crate) fn record_proposed<E: Engine>(peer: &mut Peer<E>, last: u64) {
    let (term, proposed) = (peer.node.raft.term(), peer.context.leases.clock_time());
    let proposals = &mut peer.proposals.proposed;
    let first = proposals.partition_point(|proposal| (proposal.term, proposal.index) <= (term, last));
    for proposal in proposals.range_mut(first..) {
        let Waiting::Writes(callbacks) = &mut proposal.waiting else { continue };
        let record = Arc::new(Record { proposed, synced: NOT_YET.into(), committed: NOT_YET.into() });
        *callbacks = std::mem::take(callbacks).into_iter().map(|inner| with_record(inner, &record)).collect();
        peer.ext.write_stages.0.push_back((proposal.index, record));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nanos(milestones: Milestones) -> [u128; 4] {
        let times = divide(100, milestones, 200);
        [Stage::Proposal, Stage::Sync, Stage::Replication, Stage::Apply].map(|stage| times[stage].as_nanos())
    }

    #[test]
    fn the_stages_of_a_write_add_up_to_its_time() {
        assert_eq!(nanos([110, 130, 160]), [10, 20, 30, 40]);
        assert_eq!(nanos([110, 160, 130]), [10, 50, 0, 40], "the followers were faster than the leader's disk");
        assert_eq!(nanos([110, 130, NOT_YET]), [10, 20, 70, 0], "no quorum responded");
        assert_eq!(nanos([NOT_YET; 3]), [100, 0, 0, 0], "it was never proposed");
    }
}
