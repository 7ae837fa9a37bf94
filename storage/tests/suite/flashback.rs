//! Flashback: all keys are again what they were at an earlier timestamp, and nobody who reads as of one sees that.

use bytes::Bytes;
use proptest::prelude::*;
use proto::kvrpcpb::{
    BatchRollbackRequest, CommitRequest, FlashbackToVersionRequest, Mutation, Op, PrepareFlashbackToVersionRequest,
    PrewriteRequest,
};
use storage::mvcc::{Key, WriteKind};

use crate::txn_fixture::{Fixture, keys, long, mutation};

const KEYS: [&str; 3] = ["a", "b", "c"];

impl Fixture {
    /// Returns why it is refused, or nothing.
    fn flash_back(&self, version: u64, start_ts: u64, commit_ts: u64) -> String {
        let prepare = PrepareFlashbackToVersionRequest { start_ts, version, ..Default::default() };
        let refused = self.run_on_region(prepare).error;
        if !refused.is_empty() {
            return refused;
        }
        self.run_on_region(FlashbackToVersionRequest { version, start_ts, commit_ts, ..Default::default() }).error
    }

    /// What a reader at `ts` sees who passes all locks.
    fn seen(&self, key: &str, ts: u64) -> Option<Bytes> {
        self.txn(ts).value(&Key::new(key.as_bytes())).unwrap()
    }

    fn prewrite(&self, mutation: Mutation, start_version: u64) -> bool {
        let (primary_lock, mutations) = (mutation.key.clone(), vec![mutation]);
        let request = PrewriteRequest { mutations, primary_lock, start_version, lock_ttl: 1, ..Default::default() };
        self.run(request).errors.is_empty()
    }

    fn commit(&self, key: &str, start_version: u64, commit_version: u64) -> bool {
        let request = CommitRequest { start_version, keys: keys(&[key]), commit_version, ..Default::default() };
        self.run(request).error.is_none()
    }
}

/// What a transaction does with its key.
#[derive(Clone, Copy, Debug)]
enum Deed {
    Put {
        is_long: bool,
    },
    Delete,
    OnlyLock,
    RollBack,
    /// It goes on.
    Open,
}

fn deed() -> impl Strategy<Value = Deed> {
    prop_oneof![
        3 => any::<bool>().prop_map(|is_long| Deed::Put { is_long }),
        2 => Just(Deed::Delete),
        1 => Just(Deed::OnlyLock),
        1 => Just(Deed::RollBack),
        1 => Just(Deed::Open),
    ]
}

impl Deed {
    fn run(self, fixture: &Fixture, key: &str, start_ts: u64) {
        let op = match self {
            Deed::Put { .. } | Deed::RollBack | Deed::Open => Op::Put,
            Deed::Delete => Op::Del,
            Deed::OnlyLock => Op::Lock,
        };
        let mut mutation = mutation(op, key, &start_ts.to_string());
        if let Deed::Put { is_long: false } = self {
            mutation.value = start_ts.to_string().into();
        }
        assert!(fixture.prewrite(mutation, start_ts));
        match self {
            Deed::Put { .. } | Deed::Delete | Deed::OnlyLock => assert!(fixture.commit(key, start_ts, start_ts + 1)),
            Deed::RollBack => {
                let request =
                    BatchRollbackRequest { start_version: start_ts, keys: keys(&[key]), ..Default::default() };
                assert_eq!(fixture.run(request).error, None);
            }
            Deed::Open => {}
        }
    }
}

proptest! {
    #[test]
    fn everything_is_as_it_was_and_the_past_stays(
        deeds in prop::collection::vec((0..KEYS.len(), deed()), 1..30),
        version in 1..60u64,
    ) {
        let (fixture, mut now, mut open) = (Fixture::new(), 1, Vec::new());
        for (key, deed) in deeds {
            let key = KEYS[key];
            if fixture.lock_on(key).is_none() {
                deed.run(&fixture, key, now);
                open.extend(matches!(deed, Deed::Open).then_some((key, now)));
                now += 2;
            }
        }
        let version = version.min(now);
        let history = || -> Vec<_> {
            KEYS.iter().flat_map(|key| (1..=now).map(|ts| fixture.seen(key, ts)).collect::<Vec<_>>()).collect()
        };
        let (before, commit_ts) = (history(), now + 3);
        prop_assert_eq!(fixture.flash_back(version, now + 1, commit_ts), "");
        prop_assert_eq!(history(), before, "who reads at an earlier timestamp sees what he has seen");
        for key in KEYS {
            prop_assert_eq!(fixture.seen(key, commit_ts), fixture.seen(key, version));
            prop_assert!(fixture.lock_on(key).is_none());
        }
        for (key, start_ts) in open {
            prop_assert!(!fixture.commit(key, start_ts, commit_ts + 1), "it was rolled back");
            prop_assert!(!fixture.prewrite(mutation(Op::Put, key, "late"), start_ts), "and cannot begin again");
        }
        let records = fixture.records();
        prop_assert_eq!(fixture.flash_back(version, now + 1, commit_ts + 5), "");
        prop_assert_eq!(fixture.records(), records, "the same request does nothing when it comes again");
        // Another one takes it back.
        prop_assert_eq!(fixture.flash_back(now, commit_ts + 6, commit_ts + 7), "");
        for key in KEYS {
            prop_assert_eq!(fixture.seen(key, u64::MAX - 1), fixture.seen(key, now));
        }
    }
}

#[test]
fn much_data_is_taken_back_in_portions() {
    let fixture = Fixture::new();
    let names: Vec<String> = (0..1500).map(|number| format!("key{number:04}")).collect();
    for name in &names {
        fixture.committed(name, "first", 1, 2);
        fixture.committed(name, "second", 3, 4);
    }
    fixture.record("key0007", WriteKind::Delete, 5, 6);
    let request = FlashbackToVersionRequest {
        version: 2,
        start_ts: 8,
        commit_ts: 9,
        start_key: "key0001".into(),
        end_key: "key1499".into(),
        ..Default::default()
    };
    assert_eq!(fixture.run_on_region(request).error, "");
    for (name, expected) in names.iter().zip(["second"].into_iter().chain(["first"; 1498]).chain(["second"])) {
        assert_eq!(fixture.seen(name, 9), Some(long(expected)), "{name}");
    }
}

#[test]
fn what_cannot_be_taken_back_stays_as_it_is() {
    let fixture = Fixture::new();
    fixture.committed("a", "first", 1, 2);
    fixture.committed("a", "second", 3, 9);
    for (version, start_ts, commit_ts) in [(0, 10, 11), (10, 10, 11), (2, 10, 10)] {
        let refused = fixture.flash_back(version, start_ts, commit_ts);
        assert!(refused.contains("must satisfy 0 < version < start_ts"), "{refused}");
    }
    assert!(fixture.flash_back(2, 7, 8).contains("use a newer commit_ts"));
    fixture.store.safe_point().advance(5);
    assert!(fixture.flash_back(4, 10, 11).contains("GC life time"));
    assert_eq!(fixture.records(), (2, 0, 2));
}

#[test]
fn a_rollback_record_does_not_stop_a_flashback_and_is_kept() {
    for rolled_back in [8, 9] {
        let fixture = Fixture::new();
        fixture.committed("a", "first", 1, 2);
        fixture.committed("a", "second", 3, 4);
        fixture.record("a", WriteKind::Rollback, rolled_back, rolled_back);
        assert_eq!(fixture.flash_back(2, 7, 8), "");
        assert_eq!(fixture.seen("a", 8), Some(long("first")));
        assert!(fixture.txn(rolled_back).own_write(&Key::new(b"a")).unwrap().is_some());
    }
}
