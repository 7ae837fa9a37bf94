//! What a peer recovers from the records that a crash has left in the two engines.

use prost::Message;
use proto::{
    eraftpb::HardState,
    raft_serverpb::{RaftApplyState, RaftLocalState},
};
use raft_core::Storage;
use storage::{Cf, MemEngine};

use crate::{
    Error, Result,
    fixture::{Fixture, REGION, no_op, region, write},
    keys,
    peer_storage::PeerStorage,
    records::{applied_to, put_apply_state},
};

/// The indexes on a store's disk.
#[derive(Clone, Copy, Debug)]
struct Disk {
    truncated: u64,
    applied: u64,
    commit: u64,
    last: u64,
}

/// No two entries have the same term, and none has the current one.
fn term_of(index: u64) -> u64 {
    index + 10
}

const HARD_STATE: HardState = HardState { term: 40, vote: 12, commit: 0 };

fn store_with(Disk { truncated, applied, commit, last }: Disk) -> Fixture {
    let store = Fixture::new();
    let apply_state = RaftApplyState { applied_index: applied, ..applied_to(truncated, term_of(truncated)) };
    store.write_kv(|batch| put_apply_state(batch, REGION, &apply_state));
    write(&store.raft, |batch| {
        let raft_state = RaftLocalState { hard_state: Some(HardState { commit, ..HARD_STATE }), last_index: last };
        batch.put(Cf::Default, keys::raft_state(REGION), raft_state.encode_to_vec());
        for index in truncated + 1..=last {
            batch.put(Cf::Default, keys::raft_log(REGION, index), no_op(index, term_of(index)).encode_to_vec());
        }
    });
    store
}

fn load(store: &Fixture) -> Result<(PeerStorage<MemEngine>, u64)> {
    PeerStorage::load(&store.context.engines, &store.context.config, &region(&[11, 12, 13]))
}

#[test]
fn a_restart_recovers_the_log_and_the_hard_state_2b() {
    for (case, disk, commit) in [
        ("the KV engine has lost applied entries", Disk { truncated: 5, applied: 6, commit: 8, last: 9 }, 8),
        ("the commit index on disk lags", Disk { truncated: 5, applied: 8, commit: 6, last: 9 }, 8),
        ("the whole log is applied", Disk { truncated: 6, applied: 9, commit: 8, last: 9 }, 9),
        ("the log has no entry", Disk { truncated: 7, applied: 7, commit: 7, last: 7 }, 7),
    ] {
        let case = format!("{case} ({disk:?})");
        let (storage, applied) = load(&store_with(disk)).unwrap_or_else(|error| panic!("{case}: {error}"));
        assert_eq!(applied, disk.applied, "{case}: wrong applied index");
        let hard_state = storage.initial_state().unwrap().hard_state;
        assert_eq!(hard_state, HardState { commit, ..HARD_STATE }, "{case}: wrong hard state");
        let truncated = (storage.truncated().index, storage.truncated().term);
        assert_eq!(truncated, (disk.truncated, term_of(disk.truncated)), "{case}: wrong truncated state");
        assert_eq!(storage.last_index().unwrap(), disk.last, "{case}: wrong last index");
        assert_eq!(storage.term(disk.last).unwrap(), term_of(disk.last), "{case}: wrong last term");
    }

    let store = Fixture::new();
    store.write_kv(|batch| put_apply_state(batch, REGION, &applied_to(5, 5)));
    let (storage, applied) = load(&store).expect("a new peer has no record in the Raft engine");
    let expected = RaftLocalState { hard_state: Some(HardState { term: 5, vote: 0, commit: 5 }), last_index: 5 };
    assert_eq!((storage.raft_state(), applied), (&expected, 5), "a new peer: wrong Raft state or applied index");
}

#[test]
fn a_restart_rejects_records_that_no_crash_can_leave_2b() {
    let intact = Disk { truncated: 6, applied: 7, commit: 7, last: 9 };
    let no_entry = store_with(intact);
    write(&no_entry.raft, |batch| batch.delete(Cf::Default, keys::raft_log(REGION, 9)));
    let unreadable = store_with(intact);
    write(&unreadable.raft, |batch| batch.put(Cf::Default, keys::raft_state(REGION), vec![0xff]));
    for (case, store, expected) in [
        ("the apply state is missing", Fixture::new(), "Corrupted"),
        ("the Raft state does not decode", unreadable, "Corrupted"),
        ("truncated index 6, applied index 5", store_with(Disk { applied: 5, ..intact }), "Corrupted"),
        ("applied index 10, last index 9", store_with(Disk { applied: 10, ..intact }), "LogLost"),
        ("the last entry is missing", no_entry, "LogLost"),
    ] {
        let actual = match load(&store) {
            Ok(_) => "Ok",
            Err(Error::Corrupted(_)) => "Corrupted",
            Err(Error::LogLost(_)) => "LogLost",
            Err(_) => "another error",
        };
        assert_eq!(actual, expected, "{case}: wrong result");
    }
}
