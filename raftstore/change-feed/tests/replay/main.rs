//! Transactions run on a store while a client follows its changes. What the client puts together from them has to be what a reader finds at each resolved timestamp.
//!
//! The commands are the real ones, the client's side as well. Which of them comes when, how late the events arrive, and when the store loses its leadership is
//! drawn by proptest.

mod world;

use std::sync::Arc;

use change_feed::{Address, News, Told, Wanted};
use proptest::prelude::*;
use proto::EpochVersion;
use proto::cdcpb::change_data_request::KvApi;
use proto::kvrpcpb::{BatchRollbackRequest, Op};
use proto::metapb::{Region, RegionEpoch};
use raftstore::event::{ChangeCause, DataChange, EventKind, RegionChange, RegionEvent};
use raftstore::ext::ExtensionCause;
use storage::{Cf, Modify, mvcc::Key};

use self::world::{Input, KEYS, REGION, World};

#[derive(Clone, Copy, Debug)]
pub enum Step {
    Prewrite { txn: usize, key: usize, op: Op },
    Flush { txn: usize, key: usize, op: Op, is_long: bool },
    AsyncCommit { txn: usize, key: usize },
    OnePhase { key: usize, is_long: bool },
    LockFirst { txn: usize, key: usize },
    HeartBeat { txn: usize },
    Commit { txn: usize },
    Rollback { txn: usize, key: usize },
    Deliver { count: usize },
    Scan { rows: usize },
    Confirm,
    Depose,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let (txn, key) = (0..3usize, 0..KEYS.len());
    let op = prop::sample::select(vec![Op::Put, Op::Put, Op::Del, Op::Lock]);
    let step = prop_oneof![
        6 => (txn.clone(), key.clone(), op.clone(), any::<bool>())
            .prop_map(|(txn, key, op, is_long)| Step::Flush { txn, key, op, is_long }),
        6 => (txn.clone(), key.clone(), op).prop_map(|(txn, key, op)| Step::Prewrite { txn, key, op }),
        2 => (txn.clone(), key.clone()).prop_map(|(txn, key)| Step::AsyncCommit { txn, key }),
        2 => (key.clone(), any::<bool>()).prop_map(|(key, is_long)| Step::OnePhase { key, is_long }),
        1 => (txn.clone(), key.clone()).prop_map(|(txn, key)| Step::LockFirst { txn, key }),
        1 => txn.clone().prop_map(|txn| Step::HeartBeat { txn }),
        4 => txn.clone().prop_map(|txn| Step::Commit { txn }),
        1 => (txn, key).prop_map(|(txn, key)| Step::Rollback { txn, key }),
        6 => (1..6usize).prop_map(|count| Step::Deliver { count }),
        4 => (1..4usize).prop_map(|rows| Step::Scan { rows }),
        4 => Just(Step::Confirm),
        1 => Just(Step::Depose),
    ];
    prop::collection::vec(step, 1..120)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow: make test-all PARTS=ci"]
    fn a_client_that_replays_all_changes_has_what_a_reader_finds(steps in steps()) {
        let mut world = World::new();
        for step in steps {
            world.step(step);
        }
        world.finish();
    }
}

#[test]
fn who_asks_for_a_part_of_the_keys_is_held_up_by_no_others() {
    let mut world = World::new();
    let address = Address { stream: 1, request_id: 1, region_id: REGION };
    let (start, end) = (Key::new(b"b").encoded().clone(), Key::new(b"c").encoded().clone());
    let ticket = world.feeds.subscribe(Wanted { address, start, end, old_values: false }, ()).unwrap();
    world.feeds.begin(ticket.number(), 0, Vec::new());
    world.feeds.initialized(ticket.number());
    world.step(Step::Prewrite { txn: 0, key: 0, op: Op::Put });
    world.confirm();
    for input in std::mem::take(&mut *world.storage.inputs.lock().unwrap()) {
        match input {
            Input::Event(event) => world.feeds.on_event(&event),
            Input::Confirm(ts) => world.feeds.confirm(REGION, ts),
        }
    }
    let told = world.feeds.take_told();
    assert!(
        matches!(told[..], [Told { news: News::Rows { .. }, .. }, Told { news: News::Resolved(_), .. }]),
        "{told:?}"
    );
    assert!(!ticket.is_over());
    world.feeds.close(1);
    assert!(ticket.is_over() && world.feeds.is_empty() && world.feeds.take_abandoned() == [REGION].into());
}

#[test]
fn deregistration_ends_each_region_with_region_not_found() {
    let mut world = World::new();
    let address = |request_id, region_id| Address { stream: 9, request_id, region_id };
    for address in [address(1, 5), address(1, 6), address(2, 5), address(2, 6)] {
        let wanted = Wanted { address, start: Default::default(), end: Default::default(), old_values: false };
        world.feeds.subscribe(wanted, ()).unwrap();
    }
    let mut ended_by = |deregistered| {
        world.feeds.unsubscribe(deregistered);
        let is_gone = |told: &Told| matches!(&told.news, News::Ended(error) if error.region_not_found.is_some());
        world.feeds.take_told().into_iter().filter(is_gone).map(|told| told.to).collect::<Vec<_>>()
    };
    assert_eq!(ended_by(address(1, 0)), [address(1, 5), address(1, 6)]);
    assert_eq!(ended_by(address(2, 6)), [address(2, 6)]);
    assert_eq!(ended_by(address(2, 6)), []);
}

fn everything(request_id: u64) -> Wanted {
    let address = Address { stream: 1, request_id, region_id: REGION };
    Wanted { address, start: Default::default(), end: Default::default(), old_values: false }
}

#[test]
fn only_a_txn_kv_feed_sees_the_data_of_a_keyspace_but_all_are_resolved() {
    let marked = EpochVersion::new(1).with_keyspace(7).get();
    for (kv_api, version, sees_data) in
        [(KvApi::TiDb, 1, true), (KvApi::TiDb, marked, false), (KvApi::TxnKv, marked, true)]
    {
        let mut world = World::new();
        let wanted = everything(1).visible_to(kv_api, RegionEpoch { conf_ver: 1, version });
        let ticket = world.feeds.subscribe(wanted, ()).unwrap();
        world.feeds.begin(ticket.number(), 0, Vec::new());
        world.feeds.initialized(ticket.number());
        world.feeds.take_told();
        world.step(Step::OnePhase { key: 0, is_long: false });
        world.confirm();
        for input in std::mem::take(&mut *world.storage.inputs.lock().unwrap()) {
            match input {
                Input::Event(event) => world.feeds.on_event(&event),
                Input::Confirm(ts) => world.feeds.confirm(REGION, ts),
            }
        }
        let told = world.feeds.take_told();
        assert_eq!(told.iter().any(|told| matches!(told.news, News::Rows { .. })), sees_data, "{kv_api:?} {told:?}");
        assert!(matches!(told.last(), Some(Told { news: News::Resolved(_), .. })), "{told:?}");
    }
}

#[test]
fn an_assignment_ends_subscriptions_and_shows_no_region_to_an_unverified_one() {
    let mut world = World::new();
    let verified = world.feeds.subscribe(everything(1), ()).unwrap();
    world.feeds.begin(verified.number(), 0, Vec::new());
    world.feeds.subscribe(everything(2), ()).unwrap();
    let region = |version| {
        Arc::new(Region { id: REGION, region_epoch: Some(RegionEpoch { conf_ver: 1, version }), ..Default::default() })
    };
    let mut regions_after = |version| {
        let kind = EventKind::Changed(RegionChange::new(
            ChangeCause::Extension(ExtensionCause::Flashback),
            region(1),
            region(version),
        ));
        world.feeds.on_event(&RegionEvent::new(REGION, 1, 1, kind));
        let regions = |told: Told| match told.news {
            News::Ended(error) => error.epoch_not_match.unwrap().current_regions.len(),
            news => panic!("{news:?}"),
        };
        world.feeds.take_told().into_iter().map(regions).collect::<Vec<_>>()
    };
    assert!(regions_after(2).is_empty());
    assert_eq!(regions_after(EpochVersion::new(2).with_keyspace(7).get()), [1, 0]);
}

fn start(world: &mut World, wanted: Wanted) {
    let ticket = world.feeds.subscribe(wanted, ()).unwrap();
    world.feeds.begin(ticket.number(), 0, Vec::new());
    world.feeds.initialized(ticket.number());
}

#[test]
fn a_rollback_at_the_timestamp_of_a_commit_does_not_repeat_the_commit() {
    let mut world = World::new();
    start(&mut world, everything(1));
    world.feeds.take_told();
    let rows_of_next_write = |world: &mut World| {
        let Some(Input::Event(event)) = world.storage.inputs.lock().unwrap().pop_front() else { panic!("no write") };
        world.feeds.on_event(&event);
        let rows = |told: Told| if let News::Rows { rows, .. } = told.news { rows } else { Vec::new() };
        world.feeds.take_told().into_iter().flat_map(rows).collect::<Vec<_>>()
    };
    world.step(Step::OnePhase { key: 0, is_long: false });
    let [commit] = &rows_of_next_write(&mut world)[..] else { panic!("expected one row") };
    let keys = vec![commit.key.clone()];
    world.run(BatchRollbackRequest { start_version: commit.commit_ts, keys, ..Default::default() });
    assert_eq!(rows_of_next_write(&mut world), []);
}

#[test]
fn only_a_subscription_without_keys_is_resolved_without_its_region() {
    let mut world = World::new();
    let hidden = everything(1)
        .visible_to(KvApi::TiDb, RegionEpoch { conf_ver: 1, version: EpochVersion::new(1).with_keyspace(7).get() });
    start(&mut world, hidden.clone());
    start(&mut world, everything(2));
    world.feeds.take_told();
    world.feeds.confirm_empty(50);
    assert_eq!(world.feeds.take_told(), [Told { to: hidden.address, news: News::Resolved(50) }]);
}

#[test]
fn only_the_error_follows_rows_that_were_dropped() {
    let (mut world, mut sent) = (World::new(), Vec::new());
    start(&mut world, everything(1));
    world.feeds.confirm(REGION, 50);
    world.feeds.deliver(|Told { news, .. }| {
        let fits = !matches!(news, News::Rows { .. });
        sent.extend(fits.then_some(news));
        fits
    });
    assert_eq!(sent, [News::Ended(change_feed::errors::congested(REGION))]);
}

#[test]
fn entries_that_wait_for_snapshots_are_bounded_in_bytes() {
    let mut feeds = World::new().feeds;
    let value = Modify::Put { cf: Cf::Default, key: "k".into(), value: vec![0; 8 << 20].into() };
    let changes = [value, Modify::Delete { cf: Cf::Lock, key: "k".into() }].map(|op| DataChange { op, replaced: None });
    let event = RegionEvent::new(REGION, 1, 1, EventKind::Written(changes.into()));
    // The second subscription gets the memory of the first.
    for request_id in [1, 2] {
        feeds.subscribe(everything(request_id), ()).unwrap();
        let held = (0..20).position(|_| {
            feeds.on_event(&event);
            feeds.is_empty()
        });
        assert_eq!(held, Some(8));
    }
}
