//! Optional fields of transactional requests: each means what it means in TiKV, or the request is rejected by name.

use proto::kvrpcpb::{prewrite_request::PessimisticAction, write_conflict::Reason, *};
use storage::mvcc::{Lock, LockKind, WriteKind};
use storage::txn::TxnResponse;

use crate::txn_fixture::{Fixture, keys, locked, long, mutation};

fn rc_check_ts() -> Option<Context> {
    Some(Context { isolation_level: IsolationLevel::RcCheckTs as i32, ..Default::default() })
}

fn prewrite() -> PrewriteRequest {
    let mutations = vec![mutation(Op::Put, "a", "1"), mutation(Op::Put, "b", "1")];
    PrewriteRequest { mutations, primary_lock: "a".into(), start_version: 10, ..Default::default() }
}

fn forced_lock(key: &'static str) -> PessimisticLockRequest {
    PessimisticLockRequest {
        mutations: vec![mutation(Op::PessimisticLock, key, "")],
        primary_lock: key.into(),
        start_version: 10,
        for_update_ts: 10,
        wait_timeout: -1,
        return_values: true,
        wake_up_mode: PessimisticLockWakeUpMode::WakeUpModeForceLock as i32,
        ..Default::default()
    }
}

#[test]
fn rc_check_ts_fails_every_read_that_would_miss_a_newer_write() {
    let fixture = Fixture::new();
    for key in ["current", "deleted", "locked", "newer"] {
        fixture.committed(key, "old", 1, 2);
    }
    fixture.record("current", WriteKind::Rollback, 11, 11);
    fixture.locked("current", &Lock { kind: LockKind::Pessimistic as i32, start_ts: 12, ..Default::default() });
    fixture.record("deleted", WriteKind::Delete, 11, 12);
    fixture.prewritten("locked", "new", 11, 1000);
    fixture.committed("newer", "new", 11, 12);
    fixture.committed("unseen", "new", 11, 12);
    for name in ["current", "deleted", "locked", "newer", "unseen"] {
        let (key, end, version) = (keys(&[name]).remove(0), keys(&[&format!("{name}~")]).remove(0), 10);
        let scan = |start_key, end_key, reverse| {
            let context = rc_check_ts();
            fixture.run(ScanRequest { context, start_key, end_key, reverse, version, limit: 9, ..Default::default() })
        };
        let get = GetRequest { context: rc_check_ts(), key: key.clone(), version, ..Default::default() };
        let batch = BatchGetRequest { context: rc_check_ts(), keys: keys(&[name]), version, ..Default::default() };
        let errors = [
            fixture.run(get).error,
            fixture.run(batch).pairs.pop().and_then(|pair| pair.error).map(|error| *error),
            scan(key.clone(), end.clone(), false).error,
            scan(end, key.clone(), true).error,
        ];
        for error in errors {
            let conflict = error.map(|error| error.conflict.map(|found| (found.reason(), found.key)));
            assert_eq!(conflict, (name != "current").then(|| Some((Reason::RcCheckTs, key.clone()))), "{name}");
        }
    }
}

#[test]
fn a_query_reports_a_write_conflict_in_the_words_that_tidb_matches() {
    let error = KeyError { conflict: Some(WriteConflict::default()), ..Default::default() };
    assert!(proto::coprocessor::Response::refused(error).other_error.contains("write conflict"));
}

#[test]
fn sample_step_returns_every_nth_pair_and_every_lock() {
    let fixture = Fixture::new();
    (0..10).for_each(|key| fixture.committed(&key.to_string(), "v", 1, 2));
    let sampled = |sample_step, limit, reverse| {
        let request = ScanRequest { version: 9, limit, sample_step, reverse, ..Default::default() };
        fixture.run(request).pairs.into_iter().map(|pair| pair.key).collect::<Vec<_>>()
    };
    assert_eq!(sampled(5, 100, false), keys(&["0", "5"]));
    assert_eq!(sampled(3, 3, true), keys(&["9", "6", "3"]));
    assert_eq!(sampled(1, 2, false), keys(&["0", "1"]));
    fixture.prewritten("2", "v", 3, 1000);
    assert_eq!(sampled(5, 100, false), keys(&["0", "2", "6"]));
}

#[test]
fn a_reader_that_needs_the_commit_ts_does_not_read_through_a_lock() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "new", 3, 1000);
    let context = Some(Context { committed_locks: vec![3], ..Default::default() });
    let get = GetRequest { context: context.clone(), key: "a".into(), version: 9, need_commit_ts: false };
    assert_eq!(fixture.run(get.clone()).value, long("new"));
    assert_eq!(locked(fixture.run(GetRequest { need_commit_ts: true, ..get }).error).lock_version, 3);
    let batch = fixture.run(BatchGetRequest { context, keys: keys(&["a"]), version: 9, need_commit_ts: true });
    assert!(batch.pairs[0].error.as_ref().is_some_and(|error| error.locked.is_some()));
}

#[test]
fn a_forced_lock_that_is_not_taken_is_a_write_conflict() {
    let fixture = Fixture::new();
    fixture.committed("deleted", "v", 1, 2);
    fixture.record("deleted", WriteKind::Delete, 11, 12);
    fixture.committed("inserted", "v", 11, 12);
    let mut insert = forced_lock("inserted");
    insert.mutations[0].set_assertion(Assertion::NotExist);
    for request in [PessimisticLockRequest { lock_only_if_exists: true, ..forced_lock("deleted") }, insert] {
        let conflict = fixture.run(request).errors.pop().and_then(|error| error.conflict).expect("a conflict");
        assert_eq!((conflict.reason(), conflict.conflict_commit_ts), (Reason::PessimisticRetry, 12));
    }
    assert_eq!(fixture.records().1, 0);
}

#[test]
fn a_forced_lock_that_fails_has_a_result_and_a_normal_one_has_none() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", 3, 1000);
    let mut forced = fixture.run(forced_lock("a"));
    assert_eq!(locked(forced.errors.pop()).lock_version, 3);
    let results: Vec<_> = forced.results.iter().map(PessimisticLockKeyResult::r#type).collect();
    assert_eq!(results, [PessimisticLockKeyResultType::LockResultFailed]);
    assert_eq!(fixture.run(PessimisticLockRequest { wake_up_mode: 0, ..forced_lock("a") }).results, []);
}

#[test]
fn a_deferred_constraint_check_names_itself_in_a_conflict() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 11, 12);
    let pessimistic_actions = vec![PessimisticAction::DoConstraintCheck as i32; 2];
    let mut response = fixture.run(PrewriteRequest { pessimistic_actions, for_update_ts: 13, ..prewrite() });
    assert_eq!(response.errors.remove(0).conflict.unwrap().reason(), Reason::LazyUniquenessCheck);
}

#[test]
fn what_stores_do_not_implement_is_rejected_by_name() {
    let fixture = Fixture::new();
    let only = |op, assertion| vec![Mutation { op, assertion, key: "a".into(), ..Default::default() }];
    let context = Some(Context { txn_source: 1, ..Default::default() });
    let prewrites = [
        (PrewriteRequest { context, ..prewrite() }, "txn_source"),
        (PrewriteRequest { txn_file_chunks: vec![1], ..prewrite() }, "txn_file_chunks"),
        (PrewriteRequest { assertion_level: 9, ..prewrite() }, "assertion_level 9"),
        (PrewriteRequest { pessimistic_actions: vec![9, 9], ..prewrite() }, "pessimistic_actions 9"),
        (PrewriteRequest { pessimistic_actions: vec![1], ..prewrite() }, "pessimistic_actions has length 1 for 2"),
        (PrewriteRequest { mutations: only(99, 0), ..prewrite() }, "op 99"),
        (PrewriteRequest { mutations: only(0, 9), ..prewrite() }, "assertion 9"),
        (PrewriteRequest { mutations: only(Op::SharedLock as i32, 0), ..prewrite() }, "SharedLock on the primary"),
    ];
    let shared = only(Op::SharedPessimisticLock as i32, 0);
    let mixed = vec![mutation(Op::SharedPessimisticLock, "b", ""), mutation(Op::PessimisticLock, "b", "")];
    let locks = [
        (PessimisticLockRequest { mutations: mixed, wake_up_mode: 0, ..forced_lock("a") }, "shared and exclusive"),
        (PessimisticLockRequest { mutations: shared, ..forced_lock("a") }, "SharedPessimisticLock on the primary"),
        (PessimisticLockRequest { wake_up_mode: 9, ..forced_lock("a") }, "wake_up_mode 9"),
        (PessimisticLockRequest { mutations: prewrite().mutations, ..forced_lock("a") }, "several keys"),
    ];
    let commit = CommitRequest { start_version: 10, commit_version: 11, is_txn_file: true, ..Default::default() };
    let errors = (prewrites.into_iter().map(|(request, name)| (fixture.run(request).errors.pop(), name)))
        .chain(locks.into_iter().map(|(request, name)| (fixture.run(request).errors.pop(), name)))
        .chain([(fixture.run(commit).error, "is_txn_file")]);
    for (error, name) in errors {
        assert!(error.as_ref().is_some_and(|error| error.abort.contains(name)), "{name}: {error:?}");
    }
    assert_eq!(fixture.records(), (0, 0, 0));
}

#[test]
fn a_failed_assertion_is_reported_only_if_no_key_has_another_error() {
    let fixture = Fixture::new();
    let mut request = PrewriteRequest { assertion_level: AssertionLevel::Strict as i32, ..prewrite() };
    request.mutations[0].set_assertion(Assertion::Exist);
    assert!(fixture.run(request.clone()).errors[0].assertion_failed.is_some());
    fixture.committed("b", "newer", 11, 12);
    assert!(fixture.run(request.clone()).errors[0].conflict.is_some());
    fixture.prewritten("b", "locked", 13, 100);
    assert_eq!(locked(fixture.run(request).errors.pop()).lock_version, 13);
}
