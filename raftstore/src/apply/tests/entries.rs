//! Applying writes and log compactions, and starting a snapshot.

use proto::{
    raft_cmdpb::{AdminCmdType, AdminRequest, CompactLogRequest},
    raft_serverpb::{RaftApplyState, RaftTruncatedState},
};
use storage::{Cf, CompareAndSwap, Reader};

use super::{Applier, TERM, task};
use crate::{
    Error, Result, Write,
    batch::Mail,
    event::EventKind,
    fixture::{REGION, keys_in, no_op, raw_put, region},
    keys,
    message::{ApplyWork, PeerMessage, SnapshotRequest, Task, Waiting},
    records::{applied_index, read},
    snapshot::Ticket,
};

/// Runs a round with entries 6 to 9, of which 7 reads corrupted data.
fn apply_over_corrupted_data() -> (Applier, Result<()>) {
    let region = region(&[11, 12, 13]);
    let mut applier = Applier::of(&region);
    applier.store.put_keys(&["k"]);
    applier.store.kv.damage_pairs(Cf::Raw, b"k", b"l");
    let swap = CompareAndSwap { cf: Cf::Raw, key: "k".into(), value: "new".into(), previous: None, now: 0 };
    let first = task([
        applier.write(6, &region, raw_put("d")),
        applier.write(7, &region, Write::CompareAndSwap(swap)),
        applier.write(8, &region, raw_put("e")),
    ]);
    let second = task([applier.write(9, &region, raw_put("f"))]);
    let result = applier.run([first, second]);
    (applier, result)
}

#[test]
fn nothing_is_applied_after_an_entry_that_reads_corrupted_data_2b() {
    let (applier, result) = apply_over_corrupted_data();
    let kv = &applier.store.kv;
    assert_eq!(applied_index(kv, REGION).unwrap(), 6, "the applied index must stay before entry 7, which failed");
    for key in ["e", "f"] {
        assert!(kv.get(Cf::Raw, key.as_bytes()).unwrap().is_none(), "the put of {key} follows the failed entry");
    }
    if let Err(error) = result {
        assert!(matches!(error, Error::Damaged { .. }), "the error must be returned unchanged: {error}");
    }
    let responses = applier.responses.take();
    for index in 7..=9 {
        assert!(!responses.contains(&format!("{index}: Ok")), "entry {index} was acknowledged, but not applied");
    }
}

#[test]
fn corrupted_data_halts_only_its_replica_and_fails_the_remaining_proposals() {
    let (applier, result) = apply_over_corrupted_data();
    result.expect("the error must be returned unchanged, so that only this region stops");
    let expected = ["6: Ok", "7: OutcomeUnknown", "8: OutcomeUnknown", "9: OutcomeUnknown"];
    assert_eq!(applier.responses.take(), expected, "after an error, the proposals of entries 7 and 8 must stay queued");
    let is_notified = applier.store.delivered().iter().any(|it| matches!(it, PeerMessage::Damaged { .. }));
    assert!(is_notified, "the worker stopped applying the region, but did not notify the peer");
}

#[test]
fn compact_log_takes_effect_only_between_the_truncated_index_and_its_own_2c() {
    let region = region(&[11, 12, 13]);
    let mut applier = Applier::of(&region);
    applier.apply((6..=9).map(|index| (no_op(index, TERM), Waiting::Nobody)));
    let mut truncated = 5;
    for (index, compact_index, takes_effect) in
        [(10, 7, true), (11, 7, false), (12, 6, false), (13, 13, false), (14, 20, false), (15, 14, true)]
    {
        let case = format!("entry {index} compacts up to {compact_index} while the truncated index is {truncated}");
        let compact_log = Some(CompactLogRequest { compact_index, compact_term: TERM, ..Default::default() });
        let request = AdminRequest { cmd_type: AdminCmdType::CompactLog as i32, compact_log, ..Default::default() };
        applier.apply([applier.admin(index, &region, request)]);
        if takes_effect {
            truncated = compact_index;
        }
        let expected = RaftTruncatedState { index: truncated, term: TERM };
        let state: RaftApplyState = read(&applier.store.kv, Cf::Raft, &keys::apply_state(REGION)).unwrap().unwrap();
        assert_eq!(state.truncated_state, Some(expected), "{case}: wrong truncated state");
        let events: Vec<EventKind> = applier.events().into_iter().map(|event| event.kind).collect();
        assert_eq!(
            events,
            Vec::from_iter(takes_effect.then_some(EventKind::LogCompacted(expected))),
            "{case}: wrong events"
        );
    }
}

fn snapshot_request(ticket: &Ticket, applied: u64, term: u64) -> ApplyWork {
    ApplyWork::Snapshot(SnapshotRequest { region_id: REGION, ticket: ticket.clone(), applied, term })
}

#[test]
fn a_snapshot_includes_the_entries_that_are_still_in_the_batch_2c() {
    let region = region(&[11, 12, 13]);
    let mut applier = Applier::of(&region);
    let ticket = Ticket::default();
    applier.run([task([applier.write(6, &region, raw_put("d"))]), snapshot_request(&ticket, 5, 5)]).unwrap();

    let Ok(Task::Generate(generate)) = applier.background.try_recv() else { panic!("no GenerateTask was sent") };
    assert_eq!(
        (generate.index, generate.term),
        (6, TERM),
        "the index and term must be those of the last applied entry"
    );
    assert_eq!(keys_in(&generate.snapshot, Cf::Raw), "d", "the engine snapshot must have the put of entry 6");
    assert_eq!(ticket.index(), Some(6), "the ticket must record the snapshot's index");
    let is_reported = applier.store.mail().iter().any(|it| matches!(it, Mail::Applied(it) if it.index == 6));
    assert!(is_reported, "the peer never learns that entry 6 is applied; the region must return to self.regions");
}

#[test]
fn a_snapshot_is_generated_only_if_the_term_of_its_index_is_known_2c() {
    for (applied, term, is_known) in [(8, TERM, true), (8, 0, false), (7, TERM, false)] {
        let case = format!("the worker has just loaded applied index 8; the request has index {applied}, term {term}");
        let mut applier = Applier::of(&region(&[11, 12, 13]));
        applier.apply((6..=8).map(|index| (no_op(index, TERM), Waiting::Nobody)));
        applier.run([ApplyWork::Reload(REGION), snapshot_request(&Ticket::default(), applied, term)]).unwrap();

        let generated = match applier.background.try_recv() {
            Ok(Task::Generate(generate)) => Some((generate.index, generate.term)),
            _ => None,
        };
        assert_eq!(generated, is_known.then_some((8, TERM)), "{case}: wrong index and term of the GenerateTask");
        let delivered = applier.store.delivered();
        let has_failed = delivered.iter().any(|it| matches!(it, PeerMessage::SnapshotGenerated { snapshot: None, .. }));
        assert_eq!(has_failed, !is_known, "{case}: the peer must be notified if and only if no task is sent");
    }
}
