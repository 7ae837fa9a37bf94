//! Project 4C: scans.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use pollster::block_on;
use proto::kvrpcpb::{Context, KeyError, KvPair, ScanRequest};
use storage::mvcc::{LockKind, Scanner, View, WriteKind};
use storage::raw::{MemoryQuota, Unlimited};
use storage::{Cf, Error};

use super::txn_fixture::{Fixture, locked, long};
use super::{LOCK_KINDS, START, TTL, lock};

fn scan(fixture: &Fixture, start: &str, limit: u32, version: u64) -> Vec<KvPair> {
    let request = ScanRequest { start_key: start.to_owned().into(), limit, version, ..Default::default() };
    let answer = fixture.run(request);
    assert_eq!(answer.error, None);
    answer.pairs
}

fn names(pairs: &[KvPair]) -> String {
    pairs.iter().map(|pair| String::from_utf8_lossy(&pair.key).into_owned()).collect::<Vec<_>>().join(" ")
}

/// Eleven keys, `a` to `k`, committed at 50 and later.
fn eleven_keys() -> Fixture {
    let fixture = Fixture::new();
    for (index, name) in ('a'..='k').enumerate() {
        fixture.committed(&name.to_string(), &format!("value {name}"), 40, 50 + index as u64);
    }
    fixture
}

#[test]
fn scan_empty_4c() {
    assert_eq!(scan(&Fixture::new(), "", 100, START), []);
    assert_eq!(scan(&eleven_keys(), "l", 100, START), []);
}

/// Not graded: the given code applies the limit.
#[test]
fn a_scan_with_a_limit_of_zero_returns_nothing() {
    assert_eq!(scan(&eleven_keys(), "a", 0, START), []);
}

#[test]
fn scan_all_4c() {
    let fixture = eleven_keys();
    let pairs = scan(&fixture, "", 100, START);
    assert_eq!(names(&pairs), "a b c d e f g h i j k");
    assert_eq!((&pairs[0].value, &pairs[10].value), (&long("value a"), &long("value k")));
    assert_eq!(names(&scan(&fixture, "", 100, 52)), "a b c", "the others come later");
    // From the other end: the upper bound does not belong to it.
    let backward = |start: &'static str, end: &'static str, limit| {
        let (start_key, end_key) = (Bytes::from_static(start.as_bytes()), Bytes::from_static(end.as_bytes()));
        let request = ScanRequest { start_key, end_key, limit, version: START, reverse: true, ..Default::default() };
        names(&fixture.run(request).pairs)
    };
    assert_eq!((backward("", "h", 100), backward("d", "", 2)), ("k j i h".to_owned(), "c b".to_owned()));
}

#[test]
fn scan_limit_4c() {
    let pairs = scan(&eleven_keys(), "b", 6, START);
    assert_eq!(names(&pairs), "b c d e f g");
}

#[test]
fn scan_deleted_4c() {
    let fixture = eleven_keys();
    fixture.record("c", WriteKind::Delete, 101, 105);
    fixture.committed("c", "again", 110, 120);
    let names_at = |version| names(&scan(&fixture, "b", 3, version));
    assert_eq!((names_at(100), names_at(105)), ("b c d".to_owned(), "b d e".to_owned()));
    assert_eq!(scan(&fixture, "c", 1, 120)[0].value, long("again"));
    // A locked key does not end the scan.
    fixture.prewritten("d", "open", 130, 1000);
    let pairs = scan(&fixture, "c", 3, 140);
    assert_eq!(names(&pairs), "c d e");
    let lock = locked(pairs[1].error.as_deref().cloned());
    assert_eq!((lock.key, lock.lock_version), ("d".into(), 130), "a lock is reported with its user key");
}

/// Keys `a` to `d` have the value `old` and one lock of each kind. `e` has only a lock, and `f` only a value.
fn keys_with_locks() -> Fixture {
    let fixture = Fixture::new();
    for (key, kind) in ["a", "b", "c", "d"].into_iter().zip(LOCK_KINDS) {
        fixture.committed(key, "old", 50, 54);
        fixture.locked(key, &lock(kind, START));
    }
    fixture.prewritten("e", "new", START, TTL);
    fixture.committed("f", "old", 50, 54);
    fixture
}

fn scan_at(version: u64) -> ScanRequest {
    ScanRequest { version, limit: 100, ..Default::default() }
}

#[track_caller]
fn scan_returns(request: ScanRequest, expected: &str, rule: &str) {
    let row = |pair: &KvPair| {
        let value = String::from_utf8_lossy(&pair.value);
        let value = if pair.error.is_some() { "locked" } else { value.trim_end_matches('.') };
        format!("{}={value}", pair.key.escape_ascii())
    };
    let found = keys_with_locks().run(request).pairs.iter().map(row).collect::<Vec<_>>().join(" ");
    assert!(found == expected, "{rule}: the scan returned [{found}] instead of [{expected}]");
}

#[test]
fn scan_locks_4c() {
    let rule = "the lock of a put or delete blocks a scan, also on a key without a version";
    scan_returns(scan_at(START), "a=locked b=locked c=old d=old e=locked f=old", rule);
    scan_returns(scan_at(START - 1), "a=old b=old c=old d=old f=old", "a lock with a later start_ts is ignored");
    scan_returns(ScanRequest { limit: 3, ..scan_at(START) }, "a=locked b=locked c=old", "locked keys count as pairs");
    scan_returns(ScanRequest { key_only: true, limit: 2, ..scan_at(60) }, "a= b=", "key_only leaves the values out");
    scan_returns(ScanRequest { limit: 2, ..scan_at(u64::MAX) }, "a=old b=locked", "u64::MAX passes only a primary");
}

#[test]
fn scan_order_4c() {
    let fixture = Fixture::new();
    for key in ["", "b", "d", "dd", "g"] {
        fixture.prewritten(key, "new", START, TTL);
    }
    for key in ["a", "bb", "d", "f"] {
        (1..20).for_each(|round| fixture.committed(key, "old", 2 * round, 2 * round + 1));
    }
    fixture.record("c", WriteKind::Rollback, 60, 60);
    fixture.locked("e", &lock(LockKind::Lock, START));
    let shown = |request: ScanRequest| {
        let key = |pair: &KvPair| match pair.error {
            Some(_) => format!("[{}]", pair.key.escape_ascii()),
            None => pair.key.escape_ascii().to_string(),
        };
        Vec::from_iter(fixture.run(request).pairs.iter().map(key)).join(" ")
    };
    let all = "[] a [b] bb [d] [dd] f [g]";
    for (lower, upper, expected) in [("", "", all), ("b", "dd", "[b] bb [d]"), ("c", "g", "[d] [dd] f")] {
        let case = format!("scan of {lower:?}..{upper:?}, with locked keys in brackets");
        let (start_key, end_key) = (Bytes::from(lower), Bytes::from(upper));
        let request = ScanRequest { start_key: start_key.clone(), end_key: end_key.clone(), ..scan_at(START) };
        assert_eq!(shown(request), expected, "the keys of a {case}");
        let request = ScanRequest { start_key: end_key, end_key: start_key, reverse: true, ..scan_at(START) };
        assert_eq!(shown(request), Vec::from_iter(expected.rsplit(' ')).join(" "), "the keys of a reverse {case}");
    }
}

#[test]
fn scan_known_outcome_4c() {
    let with = |context| ScanRequest { context: Some(context), ..scan_at(200) };
    let resolved = with(Context { resolved_locks: vec![START], ..Default::default() });
    scan_returns(resolved, "a=old b=old c=old d=old f=old", "the locks of a transaction in `resolved` are ignored");
    let committed = with(Context { committed_locks: vec![START], ..Default::default() });
    let rule = "the puts and deletes of a transaction in `committed` are read from its locks";
    scan_returns(committed, "a=new c=old d=old e=new f=old", rule);
}

#[test]
fn scan_commit_ts_4c() {
    let fixture = keys_with_locks();
    let view = View::of(&Context { committed_locks: vec![START], ..Default::default() }, 200);
    let mut scanner = Scanner::new(&fixture.engine, &view, (&[], &[]), false, false).unwrap();
    for (expected, source) in [(0, "a committed transaction's lock"), (54, "a version that was committed at 54")] {
        let found = scanner.next_row().unwrap().and_then(|row| row.found.ok()).map(|(commit_ts, _)| commit_ts);
        assert_eq!(found, Some(expected), "a row that is read from {source} must have the commit_ts {expected}");
    }
}

/// A memory quota with this many bytes left.
struct Quota(AtomicUsize);

impl MemoryQuota for Quota {
    fn take(&self, bytes: usize) -> storage::Result<()> {
        let left = self.0.load(Ordering::Relaxed).checked_sub(bytes);
        self.0.store(left.ok_or_else(|| Error::server_is_busy("the quota is exhausted"))?, Ordering::Relaxed);
        Ok(())
    }
}

/// Not graded: the given code charges the quota.
#[test]
fn a_scan_charges_the_memory_quota() {
    let fixture = keys_with_locks();
    let fits = |request: &ScanRequest, bytes: usize| {
        block_on(fixture.store.try_run(&Context::default(), request.clone(), &Quota(bytes.into()))).is_ok()
    };
    let (values, size) = (ScanRequest { limit: u32::MAX, ..scan_at(60) }, 5 * (1 + long("old").len()));
    assert!(fits(&values, 2 * size), "a scan of {size} bytes must fit into twice that quota, however high its limit");
    assert!(!fits(&values, size - 1), "a scan must charge input.quota for keys and values, and fail if that fails");
    let one_lock = ScanRequest { limit: 1, ..scan_at(START) };
    assert!(!fits(&one_lock, size_of::<KeyError>()), "a scan must charge input.quota with size_of_error for a lock");
}

#[test]
fn scan_corrupted_4c() {
    for cf in [Cf::Default, Cf::Write] {
        let fixture = eleven_keys();
        assert_eq!(fixture.engine.damage_pairs(cf, b"c", b"d"), 1);
        let result = block_on(fixture.store.try_run(&Context::default(), scan_at(START), &Unlimited));
        let found = result.map(|response| names(&response.pairs));
        assert!(found.is_err(), "key c is corrupted in {cf:?}, but the scan gave {found:?}");
    }
}

/// The unreadable record decides the first row, so the limit must not hide the error.
#[test]
fn scan_cursor_error_4c() {
    let key = storage::mvcc::Key::new(b"a");
    let (lock, newest) = (key.encoded().clone(), key.at(60));
    for (cf, damaged, reverse) in [(Cf::Lock, &lock, false), (Cf::Write, &newest, false), (Cf::Write, &newest, true)] {
        let fixture = Fixture::new();
        fixture.committed("a", "old", 40, 50);
        fixture.committed("a", "new", 55, 60);
        if !reverse {
            fixture.prewritten(if cf == Cf::Lock { "a" } else { "b" }, "locked", 70, TTL);
        }
        assert_eq!(fixture.engine.damage_pairs(cf, damaged, &[damaged, &b"\0"[..]].concat()), 1);
        let start_key = if reverse { "z" } else { "" }.into();
        let request = ScanRequest { limit: 1, reverse, start_key, ..scan_at(START) };
        let result = block_on(fixture.store.try_run(&Context::default(), request, &Unlimited));
        let found = result.map(|response| names(&response.pairs));
        assert!(
            matches!(found, Err(Error::Corrupted { .. })),
            "key a is corrupted in {cf:?}, but a scan (reverse: {reverse}) gave {found:?}; check each cursor's status"
        );
    }
}
