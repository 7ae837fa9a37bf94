//! Project 4A: how transactions lie in the engine.

#[path = "support/histories.rs"]
mod histories;
#[path = "support/histories_4a.rs"]
mod histories_4a;
#[path = "support/txn_fixture.rs"]
mod txn_fixture;

use bytes::Bytes;
use prost::Message;
use storage::mvcc::{Key, Lock, LockKind, MvccTxn, Write, WriteKind};
use storage::{Cf, MemEngine, Modify};
use txn_fixture::{Fixture, long};

fn key(name: &str) -> Key {
    Key::new(name.as_bytes())
}

fn lock(start_ts: u64) -> Lock {
    Lock { kind: LockKind::Put as i32, primary: "p".into(), start_ts, ttl: 100, ..Default::default() }
}

/// Checks that `method` of transaction 42 appends the `expected` change for each of two keys.
#[track_caller]
fn appends(method: impl Fn(&mut MvccTxn<'_, MemEngine>, &Key), expected: impl Fn(Key) -> Modify) {
    let fixture = Fixture::new();
    let mut txn = fixture.txn(42);
    method(&mut txn, &key("a"));
    assert_eq!(txn.changes(), [expected(key("a"))]);
    method(&mut txn, &key("b"));
    assert_eq!(txn.changes(), [expected(key("a")), expected(key("b"))], "earlier changes must stay");
}

#[test]
fn put_lock_4a() {
    // A rollback can update the lock of another transaction.
    for lock in [lock(42), lock(7)] {
        appends(
            |txn, key| txn.put_lock(key, &lock),
            |key| Modify::Put { cf: Cf::Lock, key: key.encoded().clone(), value: lock.encode_to_vec().into() },
        );
    }
}

#[test]
fn put_write_4a() {
    let overlapped =
        Write { short_value: Some("v".into()), overlapped_rollback: true, ..Write::new(WriteKind::Put, 7) };
    for (ts, write) in [(50, Write::new(WriteKind::Put, 42)), (42, overlapped)] {
        appends(
            |txn, key| txn.put_write(key, ts, &write),
            |key| Modify::Put { cf: Cf::Write, key: key.at(ts), value: write.encode_to_vec().into() },
        );
    }
}

#[test]
fn put_value_4a() {
    appends(
        |txn, key| txn.put_value(key, "v".into()),
        |key| Modify::Put { cf: Cf::Default, key: key.at(42), value: "v".into() },
    );
}

#[test]
fn get_lock_4a() {
    let fixture = Fixture::new();
    fixture.locked("a", &lock(7));
    let txn = fixture.txn(42);
    assert_eq!(txn.lock(&key("a")), Ok(Some(lock(7))), "the lock of another transaction");
    for other in ["b", "", "aa"] {
        assert_eq!(txn.lock(&key(other)), Ok(None));
    }
}

#[test]
fn delete_lock_4a() {
    appends(|txn, key| txn.delete_lock(key), |key| Modify::Delete { cf: Cf::Lock, key: key.encoded().clone() });
}

#[test]
fn delete_value_4a() {
    appends(|txn, key| txn.delete_value(key), |key| Modify::Delete { cf: Cf::Default, key: key.at(42) });
}

/// Key `a` was written by the transactions 40, committed at 42, and 50, committed at 52.
fn two_versions() -> Fixture {
    let fixture = Fixture::new();
    fixture.committed("a", "old", 40, 42);
    fixture.committed("a", "new", 50, 52);
    fixture
}

#[track_caller]
fn sees(fixture: &Fixture, start_ts: u64, expected: Option<&str>) {
    assert_eq!(fixture.txn(start_ts).value(&key("a")), Ok(expected.map(long)), "as of {start_ts}");
}

#[test]
fn get_value_simple_4a() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 40, 42);
    sees(&fixture, 43, Some("v"));
    let short = Write { short_value: Some("short".into()), ..Write::new(WriteKind::Put, 60) };
    fixture.put(Cf::Write, key("a").at(61), short.encode_to_vec());
    assert_eq!(fixture.txn(61).value(&key("a")), Ok(Some(Bytes::from("short"))), "it stands in the record");
}

#[test]
fn get_value_missing_4a() {
    let fixture = two_versions();
    for other in ["b", "aa", ""] {
        assert_eq!(fixture.txn(100).value(&key(other)), Ok(None));
    }
}

#[test]
fn get_value_too_early_4a() {
    sees(&two_versions(), 41, None);
}

#[test]
fn get_value_overwritten_4a() {
    sees(&two_versions(), 52, Some("new"));
}

#[test]
fn get_value_not_overwritten_4a() {
    // The newer value exists since 50, and is visible since 52.
    sees(&two_versions(), 50, Some("old"));
    sees(&two_versions(), 51, Some("old"));
}

#[test]
fn get_value_deleted_4a() {
    let fixture = two_versions();
    fixture.record("a", WriteKind::Delete, 60, 62);
    sees(&fixture, 62, None);
    sees(&fixture, 100, None);
}

#[test]
fn get_value_not_deleted_4a() {
    let fixture = two_versions();
    fixture.record("a", WriteKind::Delete, 60, 62);
    sees(&fixture, 61, Some("new"));
    // Neither a rollback nor a lock that was committed is a version.
    let fixture = two_versions();
    fixture.record("a", WriteKind::Rollback, 60, 60);
    fixture.record("a", WriteKind::Lock, 61, 62);
    sees(&fixture, 70, Some("new"));
}

#[test]
fn current_write_4a() {
    let fixture = two_versions();
    let own = |start_ts| fixture.txn(start_ts).own_write(&key("a")).unwrap();
    assert_eq!(own(50), Some((52, Write::new(WriteKind::Put, 50))));
    assert_eq!(own(40), Some((42, Write::new(WriteKind::Put, 40))));
    assert_eq!((own(41), own(42), own(60)), (None, None, None));
    fixture.record("a", WriteKind::Rollback, 45, 45);
    assert_eq!(own(45), Some((45, Write::new(WriteKind::Rollback, 45))));
    // A rollback whose place was taken by a version.
    let write = Write { overlapped_rollback: true, ..Write::new(WriteKind::Put, 50) };
    fixture.put(Cf::Write, key("a").at(52), write.encode_to_vec());
    assert_eq!(own(52), Some((52, Write::new(WriteKind::Rollback, 52))));
}

#[test]
fn most_recent_write_4a() {
    let fixture = Fixture::new();
    let newest = |name| fixture.txn(1).newest_write(&key(name)).unwrap();
    assert_eq!(newest("a"), None);
    fixture.committed("a", "old", 40, 42);
    fixture.record("a", WriteKind::Delete, 50, 52);
    assert_eq!(newest("a"), Some((52, Write::new(WriteKind::Delete, 50))), "whatever the reader's time");
    fixture.committed("abcdefgh", "v", 60, 62);
    assert_eq!(newest("a"), Some((52, Write::new(WriteKind::Delete, 50))));
    assert_eq!((newest("abcdefg"), newest("")), (None, None), "the beginning of another key's name");
}

#[test]
fn read_errors_4a() {
    let fixture = Fixture::new();
    for name in ["corrupted", "malformed"] {
        fixture.put(Cf::Lock, key(name).encoded().clone(), vec![0xff]);
        fixture.put(Cf::Write, key(name).at(50), vec![0xff]);
        for cf in [Cf::Lock, Cf::Write] {
            fixture.engine.damage_pairs(cf, b"c", b"d");
        }
        let (txn, key) = (fixture.txn(42), key(name));
        let rule = |method| format!("{method} must fail on a {name} record");
        txn.lock(&key).expect_err(&rule("lock"));
        txn.newest_write(&key).expect_err(&rule("newest_write"));
        txn.version(&key, 60).expect_err(&rule("version"));
        txn.own_write(&key).expect_err(&rule("own_write"));
    }
}

#[test]
fn random_histories_4a() {
    histories::seeds().for_each(histories_4a::check);
}
