//! PD's GC state calls, and GC in keyspaces. The released calls are tested in `services.rs`.

mod services;

use proptest::prelude::*;
use proto::EpochVersion;
use proto::featurepb::StoreReport;
use proto::keyspace::Mode;
use proto::metapb::Region;
use proto::pdpb::{GcBarrierInfo, GlobalGcBarrierInfo};
use storage::MemEngine;
use storage::mvcc::timestamp;

use super::GcCaller::{Application, Maintenance};
use super::*;
use crate::ext::keyspaces::NewKeyspace;
use crate::state::Cluster;
use crate::state::tests::{bootstrapped, heartbeat, led, open, region};

const NOW_MS: u64 = 1_000_000_000;
const V1: Option<u32> = None;
const UNIFIED: Option<u32> = Some(1);
const OTHER_UNIFIED: Option<u32> = Some(2);
const OWN: Option<u32> = Some(3);
const SCOPES: [Option<u32>; 4] = [V1, UNIFIED, OTHER_UNIFIED, OWN];

type State = Cluster<MemEngine>;

fn create_keyspace(cluster: &mut State, id: u32, gc_type: &str, now_ms: u64) {
    let config = [("gc_management_type".to_owned(), gc_type.to_owned())].into();
    let new = NewKeyspace::named(format!("k{id}")).with_id(Some(id)).with_config(config);
    cluster.create_keyspace(new, now_ms).unwrap();
    for version in [2, EpochVersion::new(3).with_keyspace(id).get()] {
        for (region_id, mode) in (u64::from(id) * 10..).zip(Mode::ALL) {
            let (start_key, end_key) = mode.bounds(id);
            let meta = Region { start_key, end_key, ..region(region_id, ("", ""), (1, version), &[1, 2, 3]) };
            cluster.region_heartbeat(heartbeat(&led(meta))).unwrap();
        }
    }
    assert!(cluster.keyspace_by_id(id).is_some(), "keyspace {id} was not created");
}

fn with_keyspaces(engine: &MemEngine) -> State {
    let mut cluster = bootstrapped(engine);
    for store_id in 1..=3 {
        cluster.report_store(StoreReport { store_id, format: 2, ..Default::default() }).unwrap();
    }
    for (id, gc_type) in [(1, "unified"), (2, "unified"), (3, "keyspace_level")] {
        create_keyspace(&mut cluster, id, gc_type, 0);
    }
    cluster
}

/// The resolved, GC and txn safe points.
fn points(cluster: &State, keyspace: Option<u32>) -> [u64; 3] {
    let [own, seen] = [Maintenance, Application].map(|caller| cluster.gc_state_in(keyspace, caller, NOW_MS).unwrap());
    assert_eq!(own.txn_safe_point, seen.gc_safe_point, "the collector's target");
    [own.gc_safe_point, seen.gc_safe_point, seen.txn_safe_point]
}

/// What the stores' collector sends after it has resolved the scope's locks.
fn collect(cluster: &mut State, keyspace: Option<u32>, ts: u64) -> u64 {
    cluster.update_gc_safe_point_in(keyspace, Maintenance, ts, NOW_MS).unwrap()
}

fn barrier(name: &str, barrier_ts: u64) -> GcBarrierInfo {
    GcBarrierInfo { barrier_id: name.to_owned(), barrier_ts, ttl_seconds: 60 }
}

fn global(name: &str, barrier_ts: u64) -> GlobalGcBarrierInfo {
    GlobalGcBarrierInfo { barrier_id: name.to_owned(), barrier_ts, ttl_seconds: 60 }
}

#[track_caller]
fn assert_rejected<T: std::fmt::Debug>(result: Result<T>, reason: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(reason), "{message}");
}

#[test]
fn the_gc_safe_point_follows_the_txn_safe_point_and_neither_goes_back() {
    let engine = MemEngine::new();
    let mut cluster = open(&engine);
    assert_rejected(cluster.advance_gc_safe_point_in(V1, 1, NOW_MS), "ErrGCSafePointExceedsTxnSafePoint");
    let advance = cluster.advance_txn_safe_point(V1, 100, NOW_MS).unwrap();
    assert_eq!(advance, TxnSafePointAdvance { old: 0, new: 100, blocker: None });
    let mut cluster = open(&engine.crash(0));
    assert_eq!(points(&cluster, V1), [0, 0, 100]);
    assert_eq!(cluster.advance_gc_safe_point_in(V1, 80, NOW_MS).unwrap(), (0, 80));
    assert_rejected(cluster.advance_gc_safe_point_in(V1, 79, NOW_MS), "ErrDecreasingGCSafePoint");
    assert_rejected(cluster.advance_txn_safe_point(V1, 99, NOW_MS), "ErrDecreasingTxnSafePoint");
    assert_eq!(points(&cluster, V1), [80, 80, 100]);
    assert_eq!(collect(&mut cluster, V1, 500), 100, "the stores do not pass the application");
}

#[test]
fn an_application_that_comes_too_late_is_rejected_but_stops_the_stores() {
    let mut cluster = open(&MemEngine::new());
    collect(&mut cluster, V1, 1000);
    assert_rejected(cluster.advance_txn_safe_point(V1, 10, NOW_MS), "ErrDecreasingTxnSafePoint");
    assert_eq!(collect(&mut cluster, V1, 2000), 1000);
}

#[test]
fn barriers_and_service_safe_points_are_the_same() {
    let mut cluster = open(&MemEngine::new());
    cluster.set_gc_barrier(V1, Application, barrier("backup", 50), NOW_MS).unwrap();
    cluster.update_service_safe_point(&Bytes::from("cdc"), 70, 60, NOW_MS).unwrap();
    let advance = cluster.advance_txn_safe_point(V1, 100, NOW_MS).unwrap();
    assert_eq!((advance.new, advance.blocker), (50, Some(barrier("backup", 50))));
    assert_rejected(cluster.set_gc_barrier(V1, Application, barrier("late", 49), NOW_MS), "BehindTxnSafePoint");
    assert_eq!(cluster.update_service_safe_point(&Bytes::from("late"), 49, 60, NOW_MS).unwrap().safe_point, 50);

    cluster.update_service_safe_point(&Bytes::from("backup"), 0, 0, NOW_MS).unwrap();
    assert_eq!(points(&cluster, V1), [0, 0, 50], "only a call advances it");
    assert_eq!(cluster.advance_txn_safe_point(V1, 100, NOW_MS).unwrap().new, 70);
    assert_eq!(cluster.delete_gc_barrier(V1, Application, "cdc", NOW_MS).unwrap(), Some(barrier("cdc", 70)));
    assert_eq!(cluster.delete_gc_barrier(V1, Application, "cdc", NOW_MS).unwrap(), None);
    assert_eq!(cluster.advance_txn_safe_point(V1, 100, NOW_MS).unwrap().new, 100);
}

#[test]
fn a_barrier_lasts_for_its_whole_ttl() {
    let mut cluster = open(&MemEngine::new());
    cluster.set_gc_barrier(V1, Application, barrier("backup", 50), NOW_MS + 900).unwrap();
    assert_eq!(cluster.advance_txn_safe_point(V1, 100, NOW_MS + 60_899).unwrap().new, 50);
    assert_eq!(cluster.advance_txn_safe_point(V1, 100, NOW_MS + 61_000).unwrap().new, 100);
}

#[test]
fn a_barrier_reports_no_more_than_its_ttl() {
    let (mut cluster, now_ms) = (with_keyspaces(&MemEngine::new()), NOW_MS + 100);
    cluster.set_gc_barrier(V1, Application, barrier("backup", 50), now_ms).unwrap();
    let global = GlobalGcBarrierInfo { barrier_id: "all".to_owned(), barrier_ts: 50, ttl_seconds: 60 };
    cluster.set_global_gc_barrier(global.clone(), now_ms).unwrap();
    assert!(cluster.gc_state_in(V1, Application, now_ms).unwrap().gc_barriers.contains(&barrier("backup", 50)));
    assert_eq!(cluster.global_gc_barriers(now_ms), [global]);
}

#[test]
fn invalid_barriers_are_rejected() {
    let mut cluster = bootstrapped(&MemEngine::new());
    let mut set = |keyspace, barrier| cluster.set_gc_barrier(keyspace, Application, barrier, NOW_MS);
    assert_rejected(set(V1, barrier("gc_worker", 1)), "ErrReservedGCBarrierID");
    assert_rejected(set(V1, barrier("tinykv_gc", 1)), "ErrReservedGCBarrierID");
    assert_rejected(set(V1, barrier("", 1)), "barrier id");
    assert_rejected(set(V1, GcBarrierInfo { ttl_seconds: 0, ..barrier("a", 1) }), "must be positive");
    assert_rejected(set(Some(9), barrier("a", 1)), "keyspace 9 does not exist");
    assert_rejected(cluster.delete_gc_barrier(V1, Application, "gc_worker", NOW_MS), "ErrReservedGCBarrierID");
    assert_rejected(cluster.set_global_gc_barrier(global("a", 1), NOW_MS), "need data format 2");
}

/// client-rust's `gc` in a keyspace resolves that keyspace's locks, and then sends `UpdateGCSafePoint`.
#[test]
fn with_keyspaces_only_the_collector_lets_stores_delete_versions() {
    let engine = MemEngine::new();
    let mut cluster = with_keyspaces(&engine);
    assert_eq!(cluster.advance_gc_safe_point_for_application(100, NOW_MS).unwrap(), 100);
    let mut cluster = open(&engine.crash(0));
    assert_eq!(SCOPES.map(|scope| points(&cluster, scope)), [[0, 100, 100], [0, 100, 100], [0, 100, 100], [0; 3]]);
    assert_eq!((cluster.gc_safe_point(), collect(&mut cluster, UNIFIED, 500)), (0, 100));
    assert_eq!(SCOPES.map(|scope| points(&cluster, scope)[0]), [0, 100, 0, 0]);

    cluster.advance_txn_safe_point(V1, 200, NOW_MS).unwrap();
    assert_eq!(cluster.advance_gc_safe_point_in(V1, 200, NOW_MS).unwrap(), (100, 200));
    assert_eq!(points(&cluster, V1), [0, 200, 200]);
    assert_eq!(collect(&mut cluster, V1, 200), 200);
}

#[test]
fn a_keyspace_with_its_own_gc_is_independent() {
    let engine = MemEngine::new();
    let mut cluster = with_keyspaces(&engine);
    cluster.set_gc_barrier(V1, Application, barrier("backup", 10), NOW_MS).unwrap();
    cluster.set_gc_barrier(OWN, Application, barrier("backup", 300), NOW_MS).unwrap();
    assert_eq!(collect(&mut cluster, OWN, 100), 100);
    assert_eq!(cluster.update_gc_safe_point_in(OWN, Application, 200, NOW_MS).unwrap(), 200);
    let mut cluster = open(&engine.crash(0));
    assert_eq!((points(&cluster, OWN), points(&cluster, V1)), ([100, 200, 200], [0; 3]));
    assert_eq!(collect(&mut cluster, OWN, 500), 200, "the stores do not pass the application");
    assert_eq!(cluster.advance_txn_safe_point(OWN, 500, NOW_MS).unwrap().new, 300);
    assert_eq!(collect(&mut cluster, V1, 500), 10);
}

#[test]
fn applications_reach_the_cluster_through_a_unified_keyspace() {
    let mut cluster = with_keyspaces(&MemEngine::new());
    assert_rejected(cluster.advance_txn_safe_point(UNIFIED, 1, NOW_MS), "ErrGCOnInvalidKeyspace");
    assert_rejected(cluster.advance_gc_safe_point_in(UNIFIED, 0, NOW_MS), "ErrGCOnInvalidKeyspace");
    assert_rejected(cluster.update_gc_safe_point_in(UNIFIED, Application, 1, NOW_MS), "ErrGCOnInvalidKeyspace");
    cluster.set_gc_barrier(UNIFIED, Application, barrier("backup", 50), NOW_MS).unwrap();
    let state = |keyspace| cluster.gc_state_in(keyspace, Application, NOW_MS).unwrap();
    assert_eq!((state(UNIFIED), state(V1).gc_barriers), (state(V1), vec![barrier("backup", 50)]));
    assert_eq!(SCOPES.map(|scope| collect(&mut cluster, scope, 100)), [50, 50, 50, 100]);
}

#[test]
fn a_feed_in_a_unified_keyspace_holds_back_only_that_keyspace() {
    let mut cluster = with_keyspaces(&MemEngine::new());
    let hold = |cluster: &mut State, keyspace, ts| {
        let feed = Bytes::from("tinykv_feed_mirror");
        cluster.update_service_safe_point_in(keyspace, Maintenance, &feed, ts, 60, NOW_MS).unwrap().safe_point <= ts
    };
    assert!(hold(&mut cluster, UNIFIED, 50) && hold(&mut cluster, OTHER_UNIFIED, 70));
    assert_eq!(SCOPES.map(|scope| collect(&mut cluster, scope, 100)), [100, 50, 70, 100]);
    assert_eq!(points(&cluster, UNIFIED), [50; 3], "official clients can read there too");
    assert!(hold(&mut cluster, UNIFIED, 90));
    assert!(!hold(&mut cluster, UNIFIED, 60), "the txn safe point would go back");
}

#[test]
fn a_global_barrier_holds_back_every_scope() {
    let engine = MemEngine::new();
    let mut cluster = with_keyspaces(&engine);
    collect(&mut cluster, OWN, 40);
    assert_rejected(cluster.set_global_gc_barrier(global("backup", 39), NOW_MS), "40 of keyspace 3");
    cluster.set_global_gc_barrier(global("backup", 50), NOW_MS).unwrap();
    let engine = engine.crash(0);
    let mut cluster = open(&engine);
    assert_eq!(cluster.global_gc_barriers(NOW_MS), [global("backup", 50)]);
    assert_eq!(SCOPES.map(|scope| collect(&mut cluster, scope, 100)), [50; 4]);
    assert_eq!(cluster.advance_txn_safe_point(OWN, 100, NOW_MS).unwrap().blocker, Some(barrier("backup (global)", 50)));
    assert_eq!(cluster.delete_global_gc_barrier("backup", NOW_MS).unwrap(), Some(global("backup", 50)));
    assert_eq!(collect(&mut open(&engine.crash(0)), V1, 100), 100);
}

#[test]
fn stores_learn_the_safe_point_of_a_disabled_keyspace() {
    let mut cluster = with_keyspaces(&MemEngine::new());
    collect(&mut cluster, OWN, 40);
    cluster.set_keyspace_state(3, proto::keyspacepb::KeyspaceState::Disabled, NOW_MS).unwrap();
    let listed = |caller| {
        Vec::from_iter(cluster.all_gc_states(caller, false, NOW_MS).unwrap().iter().map(|it| it.gc_safe_point))
    };
    assert_eq!((listed(Maintenance), listed(Application)), (vec![0, 0, 0, 40], vec![0, 0, 0]));
}

/// client-go's test sets the txn safe point of a new keyspace to a very small timestamp.
#[test]
fn the_collector_gets_no_target_from_before_the_creation_of_a_keyspace() {
    let mut cluster = with_keyspaces(&MemEngine::new());
    create_keyspace(&mut cluster, 4, "keyspace_level", NOW_MS);
    let collector = Bytes::from_static(COLLECTOR);
    let mut target = |ms| {
        let wanted = timestamp(ms, 0);
        cluster.update_service_safe_point_in(Some(4), Maintenance, &collector, wanted, 60, NOW_MS).unwrap().safe_point
    };
    assert_eq!((target(NOW_MS - 1), target(NOW_MS)), (0, timestamp(NOW_MS, 0)));
}

proptest! {
    #[test]
    fn any_order_of_calls_keeps_the_invariants(calls in prop::collection::vec((0..9u8, 0..4usize, 0..40u64), 0..60)) {
        let engine = MemEngine::new();
        let mut cluster = with_keyspaces(&engine);
        // The accepted barriers by name, with the scopes that they protect.
        let mut held: BTreeMap<String, (Vec<Option<u32>>, u64)> = BTreeMap::new();
        for (step, (call, scope, offset)) in (0u64..).zip(calls) {
            let (keyspace, ts) = (SCOPES[scope], 2 * step + offset);
            let before = SCOPES.map(|scope| points(&cluster, scope));
            let caller = if call % 2 == 0 { Maintenance } else { Application };
            let name = format!("{scope} {caller:?}");
            let mut hold = |name: &str, scopes: &[Option<u32>], is_accepted: bool| {
                held.extend(is_accepted.then(|| (name.to_owned(), (scopes.to_vec(), ts))));
            };
            // Any call may be rejected.
            match call {
                0 | 1 => drop(cluster.update_gc_safe_point_in(keyspace, caller, ts, NOW_MS)),
                2 | 3 => {
                    let set = cluster.set_gc_barrier(keyspace, caller, barrier(&name, ts), NOW_MS);
                    hold(&name, &[keyspace], set.is_ok());
                }
                4 | 5 if offset < 10 => {
                    cluster.delete_gc_barrier(keyspace, caller, &name, NOW_MS).unwrap();
                    held.remove(&name);
                }
                4 | 5 => {
                    let service = Bytes::from(name.clone());
                    let minimum = cluster.update_service_safe_point_in(keyspace, caller, &service, ts, 60, NOW_MS);
                    hold(&name, &[keyspace], minimum.unwrap().safe_point <= ts);
                }
                6 => drop(cluster.advance_txn_safe_point(keyspace, ts, NOW_MS)),
                7 => drop(cluster.advance_gc_safe_point_in(keyspace, ts, NOW_MS)),
                _ => hold("all", &SCOPES, cluster.set_global_gc_barrier(global("all", ts), NOW_MS).is_ok()),
            }
            for (scope, before) in SCOPES.into_iter().zip(before) {
                let now = points(&cluster, scope);
                let has_not_gone_back = now.iter().zip(before).all(|(now, before)| *now >= before);
                prop_assert!(now.is_sorted() && has_not_gone_back, "{scope:?}: from {before:?} to {now:?}");
                prop_assert!(now[0] == before[0] || (call == 0 && scope == keyspace), "locks of {scope:?} may be left");
                prop_assert!(held.values().all(|(scopes, ts)| !scopes.contains(&scope) || now[2] <= *ts));
            }
        }
        let reopened = open(&engine.crash(0));
        prop_assert_eq!(SCOPES.map(|scope| points(&reopened, scope)), SCOPES.map(|scope| points(&cluster, scope)));
    }
}
