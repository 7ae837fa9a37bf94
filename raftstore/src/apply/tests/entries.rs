//! Applying writes and log compactions, and starting a snapshot.

use proto::{
    eraftpb::Entry,
    metapb::Region,
    raft_cmdpb::{AdminCmdType, AdminRequest, CompactLogRequest},
    raft_serverpb::{PeerState, RaftApplyState, RaftTruncatedState},
};
use storage::{Cf, CompareAndSwap, Reader, engine::mem::MemFault};

use super::{Applier, TERM, task};
use crate::{
    Error, Refusal, Result, Write,
    apply::{Outcome, execute::check_command},
    batch::Mail,
    entry,
    event::EventKind,
    fixture::{REGION, epoch, keys_in, no_op, outcome, put, raw_put, region, split},
    keys,
    message::{ApplyWork, PeerMessage, Proposal, SnapshotRequest, Task, Waiting},
    records::{applied_index, put_region, read},
    snapshot::Ticket,
};

fn put_if_absent(key: &'static str) -> Write {
    Write::CompareAndSwap(CompareAndSwap { cf: Cf::Raw, key: key.into(), value: "new".into(), previous: None, now: 0 })
}

#[test]
fn a_committed_command_is_checked_against_the_applied_region_2b() {
    let current = region(&[11, 12, 13]);
    let mut applier = Applier::of(&current);
    let mut loaded = applier.worker.take_region(REGION).unwrap().unwrap();
    let sibling = Region { id: 20, ..current.clone() };
    loaded.split_off = vec![sibling.clone().into()];
    let at = |conf_ver, version| Region { region_epoch: epoch(conf_ver, version), ..current.clone() };
    let write = |region, key| applier.write(6, &region, raw_put(key)).0;
    let admin = |region| applier.admin(6, &region, split(&[("g", 30)])).0;
    for (case, entry, expected) in [
        ("a valid write", write(at(5, 5), "d"), "Ok"),
        ("a write from before a conf change", write(at(4, 5), "d"), "Ok"),
        ("a write from before a split", write(at(5, 4), "d"), "EpochNotMatch"),
        ("a write outside the region", write(at(5, 5), "z"), "KeyNotInRegion"),
        ("a write from before a split, which is now outside the region", write(at(5, 4), "z"), "EpochNotMatch"),
        ("a valid admin command", admin(at(5, 5)), "Ok"),
        ("an admin command from before a conf change", admin(at(4, 5)), "EpochNotMatch"),
    ] {
        let result = check_command(&loaded, &entry::decode(&entry).unwrap());
        assert_eq!(outcome(&result), expected, "wrong result for {case}");
        if let Err(Refusal::EpochNotMatch { current: told }) = result {
            assert_eq!(told, [current.clone(), sibling.clone()], "wrong regions in the error for {case}");
        }
    }
}

#[test]
fn a_write_goes_to_the_batch_and_not_to_the_engine_2b() {
    let mut applier = Applier::of(&region(&[11, 12, 13]));
    let mut loaded = applier.worker.take_region(REGION).unwrap().unwrap();
    // Returns whether the swap succeeded, if the outcome is that of a swap.
    let mut execute = |applier: &mut Applier, index, write| {
        let (entry, _) = applier.write(index, &loaded.region, write);
        match applier.worker.execute(&mut loaded, &entry).unwrap().unwrap() {
            Outcome::Written(swap) => swap.map(|swap| swap.succeeded),
            Outcome::Each(_) | Outcome::Changed(_) => unreachable!("entry {index} is a write"),
        }
    };
    let changes = ["f", "d", "g", "e"].map(|key| put(Cf::Raw, key));
    for (index, half) in (6..).zip(changes.chunks(2)) {
        assert_eq!(execute(&mut applier, index, Write::Changes(half.to_vec())), None, "plain changes have no outcome");
    }
    assert_eq!(keys_in(&applier.store.kv, Cf::Raw), "", "data reached the engine without its applied index");
    assert_eq!(applier.worker.batch.ops(), changes, "the batch must have the changes of both writes, in order");
    assert_eq!(execute(&mut applier, 8, put_if_absent("k")), Some(true), "the swap of an absent key must succeed");
    assert_eq!(keys_in(&applier.store.kv, Cf::Raw), "d e f g", "the swap's own change must stay in the batch");
}

#[test]
fn every_entry_advances_the_applied_index_with_its_data_2b() {
    let region = region(&[11, 12, 13]);
    let mut applier = Applier::of(&region);
    let kv = applier.store.kv.clone();
    applier.apply([(no_op(6, TERM), Waiting::Nobody)]);
    assert_eq!(applied_index(&kv, REGION).unwrap(), 6, "wrong applied index in the engine after a no-op");
    applier.apply([applier.write(7, &Region { region_epoch: epoch(5, 4), ..region.clone() }, raw_put("s"))]);
    assert_eq!(applied_index(&kv, REGION).unwrap(), 7, "wrong applied index in the engine after a rejected write");
    assert_eq!(applier.responses.take(), ["7: EpochNotMatch"]);

    let mut work = task([applier.write(9, &region, raw_put("d")), applier.write(10, &region, put_if_absent("k"))]);
    if let ApplyWork::Entries(task) = &mut work {
        // An entry without a proposal, whose key is outside the region.
        task.entries.insert(0, applier.write(8, &region, raw_put("z")).0);
    }
    applier.run([work]).unwrap();
    assert_eq!(applier.responses.take(), ["10: Ok", "9: Ok"], "S-CB-OWN: a proposal must get its own entry's outcome");
    for crashed in (0..=kv.unsynced()).map(|survivors| kv.crash_image(survivors)) {
        let applied = applied_index(&crashed, REGION).unwrap();
        let expected = match applied {
            ..=8 => "",
            9 => "d",
            _ => "d k",
        };
        assert_eq!(keys_in(&crashed, Cf::Raw), expected, "R-APPLY-SAME: wrong keys after a crash at index {applied}");
    }

    kv.faults().fail_next(MemFault::Io, 1);
    applier.run([task([applier.write(11, &region, raw_put("e"))])]).expect_err("the batch cannot be written");
    assert_ne!(applier.responses.take(), ["11: Ok"], "S-ANSWER: a write was acknowledged before it was written");
}

/// Runs a round with entries 6 to 9, of which 7 reads corrupted data.
fn apply_over_corrupted_data() -> (Applier, Result<()>) {
    let region = region(&[11, 12, 13]);
    let mut applier = Applier::of(&region);
    applier.store.put_keys(&["k"]);
    applier.store.kv.damage_pairs(Cf::Raw, b"k", b"l");
    let first = task([
        applier.write(6, &region, raw_put("d")),
        applier.write(7, &region, put_if_absent("k")),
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

    let mut applier = Applier::of(&region(&[11, 12, 13]));
    let entries = vec![Entry { data: vec![0xff].into(), ..no_op(6, TERM) }, no_op(7, TERM)];
    let mut proposals = [6, 7].map(|index| Proposal { index, term: TERM, waiting: Waiting::Nobody }).into();
    let mut loaded = applier.worker.take_region(REGION).unwrap().unwrap();
    applier.worker.apply_entries(&mut loaded, entries, &mut proposals).expect_err("entry 6 does not decode");
    assert_eq!(proposals.len(), 2, "after an error, the proposals of all unapplied entries must stay in `proposals`");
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
    let term_of = |index: u64| 2 * index;
    applier.apply((6..=9).map(|index| (no_op(index, term_of(index)), Waiting::Nobody)));
    let mut truncated = 5;
    for (index, compact_index, takes_effect) in
        [(10, 7, true), (11, 7, false), (12, 6, false), (13, 13, false), (14, 20, false), (15, 14, true)]
    {
        let case = format!("entry {index} compacts up to {compact_index} while the truncated index is {truncated}");
        let compact_log =
            Some(CompactLogRequest { compact_index, compact_term: term_of(compact_index), ..Default::default() });
        let request = AdminRequest { cmd_type: AdminCmdType::CompactLog as i32, compact_log, ..Default::default() };
        let (mut entry, waiting) = applier.admin(index, &region, request);
        entry.term = term_of(index);
        applier.apply([(entry, waiting)]);
        if takes_effect {
            truncated = compact_index;
        }
        let expected = RaftTruncatedState { index: truncated, term: term_of(truncated) };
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
    let applied = applied_index(&generate.snapshot, REGION).unwrap();
    assert_eq!(applied, 6, "the batch was flushed without its apply state, while the region was not in self.regions");
    assert_eq!(generate.region, region, "wrong region in the GenerateTask");
    assert_eq!(ticket.index(), Some(6), "the ticket must record the snapshot's index");
    let is_reported = applier.store.mail().iter().any(|it| matches!(it, Mail::Applied(it) if it.index == 6));
    assert!(is_reported, "the peer never learns that entry 6 is applied; the region must return to self.regions");
}

#[test]
fn a_snapshot_after_a_new_leaders_no_op_has_its_term() {
    let region = region(&[11, 12, 13]);
    let mut applier = Applier::of(&region);
    applier.apply([applier.write(6, &region, raw_put("d")), (no_op(7, TERM + 1), Waiting::Nobody)]);
    applier.run([snapshot_request(&Ticket::default(), 5, 5)]).unwrap();

    let Ok(Task::Generate(generate)) = applier.background.try_recv() else { panic!("no GenerateTask was sent") };
    assert_eq!((generate.index, generate.term), (7, TERM + 1));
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

#[test]
fn a_snapshot_request_is_harmless_after_removal_or_shutdown_2c() {
    let (region, ticket) = (region(&[11, 12, 13]), Ticket::default());
    let mut applier = Applier::new();
    applier.store.write_kv(|batch| put_region(batch, &region, PeerState::Tombstone));
    applier.run([snapshot_request(&ticket, 5, 5)]).expect("a request for a removed peer must be ignored");
    assert_eq!(applier.background.len(), 0, "a removed peer needs no GenerateTask");

    let mut applier = Applier::of(&region);
    applier.background = crossbeam_channel::never();
    applier.run([snapshot_request(&ticket, 5, 5)]).expect("a failed send to the background worker must be ignored");
}
