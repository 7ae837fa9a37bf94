//! Every call over many keys is exact, wherever the region boundaries are, with and without a keyspace.
//!
//! In each case API V1 and two keyspaces hold the same user keys. Boundaries are cut from the encodings of those keys
//! and continued at random, so many regions hold no key. Half of the splits happen during the call.

mod bulk;
mod model;

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client_core::feed::{Feed, Lost};
use client_core::{Maintenance, Pair, RawClient, Sender, TxnClient, Unreachable};
use futures_util::TryStreamExt;
use kv_types::codec::encode_bytes;
use pollster::block_on;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proto::cdcpb::change_data_request::KvApi;
use proto::cdcpb::event::{Entries, Event as Kind, LogType, Row};
use proto::cdcpb::{ChangeDataEvent, Event, ResolvedTs};
use proto::keyspace::{self, Mode};

use self::model::{KEYSPACES, Keys, Model, is_within, placed};

const OWNERS: [Option<u32>; 3] = [None, Some(KEYSPACES[0]), Some(KEYSPACES[1])];

#[derive(Clone, Debug)]
struct Case {
    keyspace: Option<u32>,
    keys: BTreeSet<Bytes>,
    range: (Bound<Bytes>, Bound<Bytes>),
    boundaries: Vec<Bytes>,
}

/// Strings of the bytes at which the encoding changes its behaviour, often after a whole group that others share.
fn key() -> impl Strategy<Value = Bytes> {
    let head = select(vec![&b""[..], b"", b"session:", b"session\0", b"\0\0\0\0\0\0\0\0", &[0xFF; 8], b"zzzz"]);
    let tail = prop::collection::vec(select(vec![0, 0, 1, b'a', 0xF7, 0xF8, 0xFE, 0xFF]), 0..4);
    (head, tail).prop_map(|(head, tail)| [head, &tail].concat().into())
}

fn case() -> impl Strategy<Value = Case> {
    let bound =
        || prop_oneof![Just(Bound::Unbounded), key().prop_map(Bound::Included), key().prop_map(Bound::Excluded)];
    let cut = (any::<Index>(), select(&OWNERS[..]), select(&Mode::ALL[..]), 1..24_usize, prop::option::of(key()));
    let parts = (prop::collection::btree_set(key(), 1..30), (bound(), bound()), prop::collection::vec(cut, 0..60));
    (select(&OWNERS[..]), parts).prop_map(|(keyspace, (keys, range, cuts))| {
        // A boundary at a bound of the range is as interesting as one at a key.
        let mut near = Vec::from_iter(keys.iter().cloned());
        for bound in [&range.0, &range.1] {
            if let Bound::Included(key) | Bound::Excluded(key) = bound {
                near.extend(vec![key.clone(); 3]);
            }
        }
        let boundaries =
            cuts.into_iter().map(|(index, owner, mode, kept, tail): (Index, _, _, usize, Option<Bytes>)| {
                let (place, _) = placed(mode, owner, index.get::<Bytes>(&near));
                [&place[..kept.min(place.len())], &tail.unwrap_or_default()].concat().into()
            });
        Case { keyspace, keys, range, boundaries: boundaries.collect() }
    })
}

impl Case {
    /// A sender whose cache has one region, from before the keyspaces were created.
    fn start(&self) -> Sender<Model> {
        let sender = Sender::new(Arc::new(Model::new()), Duration::from_secs(600));
        block_on(sender.regions_between(b"", b"")).unwrap();
        let mut state = sender.cluster().state();
        KEYSPACES.into_iter().for_each(|id| state.create_keyspace(id));
        let (first, later) = self.boundaries.split_at(self.boundaries.len() / 2);
        first.iter().for_each(|boundary| _ = state.split(boundary.clone()));
        (state.later_splits, state.limited_to) = (later.to_vec(), self.keyspace);
        (state.raw, state.versions, state.locks) = (self.all(Mode::Raw), self.all(Mode::Txn), self.all(Mode::Txn));
        drop(state);
        sender.in_keyspace(self.keyspace)
    }

    /// The keys of all owners.
    fn all(&self, mode: Mode) -> Keys {
        OWNERS.into_iter().flat_map(|owner| self.keys.iter().map(move |key| placed(mode, owner, key))).collect()
    }

    fn wanted(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter().filter(|key| self.range.contains(*key))
    }

    /// The client's own keys in the range.
    fn inside(&self, mode: Mode) -> Keys {
        self.wanted().map(|key| placed(mode, self.keyspace, key)).collect()
    }

    /// All other keys.
    fn outside(&self, mode: Mode) -> Keys {
        let inside = self.inside(mode);
        self.all(mode).into_iter().filter(|(place, _)| !inside.contains_key(place)).collect()
    }

    /// What a read of the range returns.
    fn pairs(&self, mode: Mode, reverse: bool) -> Vec<Pair> {
        let pairs = self.wanted().map(|key| (key.clone(), placed(mode, self.keyspace, key).1));
        if reverse { Vec::from_iter(pairs).into_iter().rev().collect() } else { pairs.collect() }
    }

    fn scan(&self, mode: Mode, reverse: bool) -> Vec<Pair> {
        let (sender, range) = (self.start(), self.range.clone());
        let (raw, snapshot) = (RawClient::new(sender.clone()), TxnClient::new(sender).snapshot_at(1));
        let scanned = match (mode, reverse) {
            (Mode::Raw, false) => block_on(raw.scan(range).try_collect()),
            (Mode::Raw, true) => block_on(raw.scan_backwards(range).try_collect()),
            (Mode::Txn, false) => block_on(snapshot.scan(range).try_collect()),
            (Mode::Txn, true) => block_on(snapshot.scan_backwards(range).try_collect()),
        };
        scanned.unwrap()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    #[ignore = "slow: make test-all PARTS=ci"]
    fn scans_return_their_range_in_both_directions(case in case()) {
        for (mode, reverse) in Mode::ALL.into_iter().flat_map(|mode| [(mode, false), (mode, true)]) {
            prop_assert_eq!(case.scan(mode, reverse), case.pairs(mode, reverse), "{:?}, reverse: {}", mode, reverse);
        }
    }

    #[test]
    fn batches_reach_every_key(case in case()) {
        let raw = block_on(RawClient::new(case.start()).batch_get(case.wanted().cloned())).unwrap();
        prop_assert_eq!(raw, case.pairs(Mode::Raw, false));
        let found = block_on(TxnClient::new(case.start()).snapshot_at(1).batch_get(case.wanted().cloned())).unwrap();
        prop_assert_eq!(Vec::from_iter(found), case.pairs(Mode::Txn, false));
    }

    #[test]
    fn range_deletions_remove_their_range_and_nothing_else(case in case()) {
        let sender = case.start();
        block_on(RawClient::new(sender.clone()).delete_range(case.range.clone())).unwrap();
        prop_assert_eq!(&sender.cluster().state().raw, &case.outside(Mode::Raw));
        let sender = case.start();
        block_on(Maintenance::new(sender.clone()).destroy_range(case.range.clone())).unwrap();
        prop_assert_eq!(&sender.cluster().state().versions, &case.outside(Mode::Txn));
    }

    #[test]
    fn the_locks_of_a_range_are_listed_and_resolved(case in case()) {
        let listed = block_on(Maintenance::new(case.start()).locks(case.range.clone(), usize::MAX)).unwrap();
        prop_assert!(listed.iter().all(|lock| lock.key == lock.primary_lock));
        prop_assert_eq!(Vec::from_iter(listed.iter().map(|lock| &lock.key)), Vec::from_iter(case.wanted()));
        let sender = case.start();
        let maintenance = Maintenance::new(sender.clone());
        let count = block_on(maintenance.resolve_locks(case.range.clone(), 50, Duration::ZERO)).unwrap();
        prop_assert_eq!((count, &sender.cluster().state().locks), (listed.len(), &case.outside(Mode::Txn)));
    }

    #[test]
    fn a_flashback_rewrites_its_range_and_leaves_no_region_closed(case in case(), kept in 0..30_usize) {
        let sender = case.start();
        let later = std::mem::take(&mut sender.cluster().state().later_splits);
        // The splits must last until regions are closed, so they wait for some requests. No region splits at "".
        let idle = vec![Bytes::new(); 3 * kept];
        sender.cluster().state().later_splits = [later, idle].concat();
        match block_on(Maintenance::new(sender.clone()).flashback(case.range.clone(), 1)) {
            Ok(_) => {}
            Err(error) => prop_assert!(error.to_string().contains("the range is empty"), "{}", error),
        }
        let state = sender.cluster().state();
        prop_assert_eq!((&state.rewritten, &state.closed), (&case.inside(Mode::Txn), &BTreeSet::new()));
    }

    #[test]
    fn a_feed_delivers_each_change_in_its_range_once(case in case()) {
        let (sender, mut delivered) = (case.start(), Vec::new());
        if let Some(mut feed) = Feed::in_keyspace(case.keyspace, 1, &case.range, 1, false) {
            let mut rows = 0;
            while let Some(start) = { feed.waiting().next().cloned() } {
                rows += serve_subscription(&sender, &mut feed, &start);
            }
            delivered = feed.next_changes().expect("every part is resolved").changes;
            prop_assert_eq!(rows, delivered.len());
        }
        prop_assert_eq!(Vec::from_iter(delivered.iter().map(|change| &change.key)), Vec::from_iter(case.wanted()));
    }
}

/// Subscribes to a part of a feed, and responds as a store would. Returns the number of rows.
fn serve_subscription(sender: &Sender<Model>, feed: &mut Feed, start: &Bytes) -> usize {
    let region = block_on(sender.region_of(start, &mut sender.budget())).unwrap();
    let Some((_, request)) = feed.subscribe(start, region.clone()) else {
        sender.regions().forget(&region);
        return 0;
    };
    let (state, request_id) = (sender.cluster().state(), request.request_id);
    let owner = keyspace::of_epoch(request.region_epoch);
    assert_eq!(request.kv_api() == KvApi::TxnKv, sender.keyspace().is_some());
    assert!(sender.keyspace().is_none() || owner == sender.keyspace());
    let is_visible = |key: &Bytes| keyspace::of_key(key).map(|(_, id)| id) == sender.keyspace();
    let is_wanted = |key: &&Bytes| is_within(&encode_bytes(key).into(), &request.start_key, &request.end_key);
    let row =
        |key: &Bytes| Row { key: key.clone(), commit_ts: 2, r#type: LogType::Committed as i32, ..Default::default() };
    let mut entries: Vec<Row> =
        state.versions.values().filter(is_wanted).filter(|key| is_visible(key)).map(row).collect();
    let rows = entries.len();
    entries.push(Row { r#type: LogType::Initialized as i32, ..Default::default() });
    let events = vec![Event { request_id, event: Some(Kind::Entries(Entries { entries })), ..Default::default() }];
    let resolved_ts = Some(ResolvedTs { regions: vec![], ts: 3, request_id });
    assert!(feed.take(ChangeDataEvent { events, resolved_ts }).is_empty());
    rows
}

#[test]
fn a_reverse_scan_finds_the_last_of_many_regions_with_high_keys() {
    let high = |last: u8| Bytes::from([&[0xFF; 70][..], &[last]].concat());
    let (keys, boundaries) = ((0..80).map(high).collect(), (0..80).map(high).collect());
    let case = Case { keyspace: None, keys, range: (Bound::Unbounded, Bound::Unbounded), boundaries };
    assert_eq!(case.scan(Mode::Raw, true), case.pairs(Mode::Raw, true));
}

#[test]
fn a_keyspace_that_does_not_exist_is_named_and_gets_no_request() {
    let sender = Sender::new(Arc::new(Model::new()), Duration::from_secs(10)).in_keyspace(Some(9));
    let error = block_on(RawClient::new(sender).get("key")).unwrap_err();
    assert!(error.to_string().contains("region 1 is not assigned to keyspace 9"), "{error}");
}

#[test]
fn only_a_final_error_ends_a_feed() {
    let (sender, start) = (Sender::new(Arc::new(Model::new()), Duration::from_secs(10)), Bytes::new());
    let feed = &mut Feed::of_range(1, &.., 1, false).unwrap();
    let subscribe = |feed: &mut Feed| {
        let region = block_on(sender.locate_part(&start)).unwrap().unwrap();
        sender.subscribe_part(feed, &start, region).unwrap().0
    };
    for is_final in [false, true] {
        let store = subscribe(feed);
        let lost = Lost { is_final, ..feed.store_lost(store).remove(0) };
        assert_eq!(sender.subscription_ended(lost).is_err(), is_final);
        let (store, cause) = (subscribe(feed), Unreachable { is_final, ..Unreachable::unsent("closed") });
        assert_eq!(sender.stream_failed(feed, store, &cause).is_err(), is_final);
    }
}
