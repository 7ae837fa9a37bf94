//! What one `Ready` leaves in the storage and in its task.

use super::*;
use crate::fixture::{Fixture, REGION, message, no_op, region};

#[test]
fn a_persist_task_has_all_writes_of_its_ready_2b() {
    let mut peer = Fixture::new().load(&region(&[11, 12, 13]));
    // Each case is an AppendEntries with the entries from index 6 to `last`. No write completes.
    for (case, term, entry_term, last, commit, stale) in [
        ("a new term and entries", 6, 6, 7, 5, vec![]),
        ("only entries", 6, 6, 8, 5, vec![]),
        ("a shorter log", 7, 7, 6, 5, vec![7, 8]),
        ("only a new term", 8, 7, 6, 5, vec![]),
        ("only a response", 8, 7, 6, 5, vec![]),
        ("only a new commit index", 8, 7, 6, 6, vec![]),
    ] {
        let entries = (6..=last).map(|index| no_op(index, entry_term)).collect();
        let append = message(MessageType::MsgAppend, 12, 11, term);
        peer.step(eraftpb::Message { index: 5, log_term: 5, commit, entries, ..append });
        peer.leadership.term = term;
        let (ready, mut effects) = (peer.node.ready(), Effects::default());
        peer.persist(ready.clone(), &mut effects);

        let case = format!("a Ready with {case}");
        let state = *peer.node.store().raft_state();
        let stored = state.hard_state.map(|hard| (hard.term, hard.commit, state.last_index));
        assert_eq!(stored, Some((term, commit, last)), "{case}: wrong (term, commit, last index) in the storage");
        assert_eq!(peer.readies.last, ready.number, "{case}: wrong readies.last");
        assert_eq!(peer.readies.persisted, 0, "{case} counts as durable before it is written");
        let [task] = &effects.persist[..] else { panic!("{case} needs one task, not {:?}", effects.persist) };
        assert_eq!((task.region_id, task.ready, task.clear), (REGION, ready.number, false), "{case}: wrong task");
        assert_eq!(task.entries, ready.entries, "{case}: wrong entries");
        assert_eq!(Vec::from_iter(task.stale.clone()), stale, "{case}: wrong indexes to delete");
        // A new commit index alone may be written or not.
        if commit == 5 {
            assert_eq!(task.raft_state, ready.must_sync.then_some(state), "{case}: wrong Raft state");
        }
        let responses = (task.messages.len(), effects.messages.len());
        assert_eq!(responses, (1, 0), "R-PROMISE: {case}: wrong number of responses (in the task, sent at once)");
    }
}
