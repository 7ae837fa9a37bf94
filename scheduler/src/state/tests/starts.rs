//! Which process is the store, and stores that are taken out.

use proto::pdpb::StoreStats;

use super::*;

const SECOND: u64 = 1000;

fn start(id: u64, incarnation: u64, address: &str) -> Store {
    Store { incarnation, address: address.into(), ..store(id) }
}

fn alive(store_id: u64, incarnation: u64) -> StoreStats {
    StoreStats { store_id, incarnation, ..Default::default() }
}

#[test]
fn a_store_has_the_version_of_its_latest_start() {
    let engine = MemEngine::new();
    let mut cluster = bootstrapped(&engine);
    // An upgrade, another one, and a rollback to a release that reports no version.
    for (incarnation, version) in (1..).zip(["0.1.2 (2ce9afa)", "0.1.3", ""]) {
        cluster.start_store(&Store { git_hash: version.into(), ..start(1, incarnation, "a:1") }, 0).unwrap();
        cluster.change_store(1, &[], None).unwrap();
        for cluster in [&cluster, &open(&engine.crash_image(0))] {
            assert_eq!(cluster.stores().get(1).unwrap().to_wire().git_hash, version);
        }
    }
}

#[test]
fn a_copy_of_a_store_is_refused_as_long_as_the_store_is_heard() {
    let engine = MemEngine::new();
    let mut cluster = bootstrapped(&engine);
    let (first, copy) = (start(1, 11, "a:1"), start(1, 12, "b:1"));
    cluster.start_store(&first, 0).unwrap();
    let refused = |result: Result<()>| match result {
        Err(Error::StoreRunsElsewhere { store_id: 1, address }) => address,
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(cluster.start_store(&copy, SECOND)), "a:1");
    cluster.store_heartbeat(alive(1, 11), 20 * SECOND).unwrap();
    assert_eq!(refused(cluster.start_store(&copy, 49 * SECOND)), "a:1");
    assert!(matches!(cluster.store_heartbeat(alive(1, 12), 49 * SECOND), Err(Error::StoreRunsElsewhere { .. })));

    // The first one crashes and starts again: at once.
    let again = start(1, 13, "a:1");
    cluster.start_store(&again, 49 * SECOND).unwrap();
    assert!(matches!(cluster.store_heartbeat(alive(1, 11), 50 * SECOND), Err(Error::StoreRunsElsewhere { .. })));
    cluster.store_heartbeat(alive(1, 13), 50 * SECOND).unwrap();

    // Disconnected for long enough, the store may be elsewhere; then the first place is the wrong one.
    cluster.start_store(&copy, 81 * SECOND).unwrap();
    assert_eq!(refused(cluster.start_store(&again, 82 * SECOND)), "b:1");

    // Who says that it stops need not be waited for.
    cluster.store_heartbeat(StoreStats { is_stopping: true, ..alive(1, 12) }, 83 * SECOND).unwrap();
    cluster.start_store(&again, 83 * SECOND).unwrap();

    // The scheduler remembers over its own restart which start it was.
    let mut cluster = open(&engine.crash(0));
    assert!(matches!(cluster.store_heartbeat(alive(1, 12), 84 * SECOND), Err(Error::StoreRunsElsewhere { .. })));
    cluster.store_heartbeat(alive(1, 13), 84 * SECOND).unwrap();
    // A copy that is faster than the store has to wait for it.
    let mut restarted = open(&engine.crash(0));
    assert_eq!(refused(restarted.start_store(&start(1, 14, "c:1"), 90 * SECOND)), "a:1");
    restarted.start_store(&start(1, 14, "c:1"), 121 * SECOND).unwrap();
    // Stores of another make tell no number.
    cluster.store_heartbeat(alive(1, 0), 84 * SECOND).unwrap();
}

#[test]
fn stores_may_exchange_their_places() {
    let mut cluster = bootstrapped(&MemEngine::new());
    for id in 1..=3 {
        cluster.start_store(&start(id, id, &format!("{id}:1")), 0).unwrap();
    }
    cluster.store_heartbeat(StoreStats { is_stopping: true, ..alive(1, 1) }, 1).unwrap();
    // One has stopped in order, the other one has crashed.
    assert!(matches!(cluster.start_store(&start(1, 11, "2:1"), 2), Err(Error::DuplicateAddress { holder: 2, .. })));
    cluster.start_store(&start(1, 11, "2:1"), 31 * SECOND).unwrap();
    cluster.start_store(&start(2, 12, "1:1"), 31 * SECOND).unwrap();
    // A new store gets nobody's place, as regions may wait for whoever had it.
    assert!(matches!(cluster.start_store(&start(9, 19, "3:1"), 62 * SECOND), Err(Error::DuplicateAddress { .. })));
}

#[test]
fn the_majority_of_a_region_is_not_taken_out() {
    let mut cluster = bootstrapped(&MemEngine::new());
    let refused = cluster.remove_store(1, true, 0).unwrap_err().to_string();
    assert!(refused.contains("the scheduler has just started"), "{refused}");
    assert_eq!(cluster.remove_store(1, true, 30 * SECOND).unwrap(), 2);
    let refused = cluster.remove_store(2, true, 30 * SECOND).unwrap_err().to_string();
    assert!(refused.contains("no quorum without store 2") && refused.contains("move-peer"), "{refused}");
    assert!(cluster.stores().get_live(2).is_ok());
}

#[test]
fn a_store_that_reports_rarely_is_not_given_up_between_two_reports() {
    let engine = MemEngine::new();
    let mut cluster = bootstrapped(&engine);
    let rare = Store { report_every_ms: 60 * SECOND, ..start(1, 11, "a:1") };
    cluster.start_store(&rare, 0).unwrap();
    let refused = cluster.declare_store_lost(1, 179 * SECOND).unwrap_err().to_string();
    assert!(refused.contains("wait 180 s"), "{refused}");
    cluster.declare_store_lost(1, 180 * SECOND).unwrap();
}

#[test]
fn the_last_store_is_not_given_up() {
    let mut cluster = bootstrapped(&MemEngine::new());
    for store_id in [1, 2] {
        cluster.declare_store_lost(store_id, 31 * SECOND).unwrap_err();
        cluster.declare_store_lost(store_id, 62 * SECOND).unwrap();
    }
    let refused = cluster.declare_store_lost(3, 62 * SECOND).unwrap_err().to_string();
    assert!(refused.contains("store 3 is the last store"), "{refused}");
}

/// Of the members that the lost ones had added, the one that is left does not know.
#[test]
fn a_region_that_has_lost_its_majority_may_go_back() {
    let mut cluster = bootstrapped(&MemEngine::new());
    let report = |conf_ver, stores: &[u64], term| {
        heartbeat(&RegionInfo { term, ..led(region(1, ("", "m"), (conf_ver, 1), stores)) })
    };
    cluster.put_store(&store(4)).unwrap();
    cluster.region_heartbeat(report(2, &[2, 1, 3, 4], 6)).unwrap();
    cluster.region_heartbeat(report(1, &[1, 2, 3], 9)).unwrap_err();
    for lost in [2, 3, 4] {
        cluster.store_heartbeat(StoreStats { is_stopping: true, ..alive(lost, 0) }, 0).unwrap();
        cluster.declare_store_lost(lost, 0).unwrap();
    }
    cluster.region_heartbeat(report(1, &[1, 2, 3], 5)).unwrap_err();
    cluster.region_heartbeat(report(1, &[1, 2, 3], 9)).unwrap();
    assert_eq!(cluster.regions().find(b"a").unwrap().meta.peers.len(), 3);
}

#[test]
fn a_store_goes_when_no_region_needs_it_or_its_data_is_lost() {
    let engine = MemEngine::new();
    let mut cluster = bootstrapped(&engine);
    cluster.store_heartbeat(alive(3, 0), 0).unwrap();
    let error = cluster.remove_store(3, false, 0).unwrap_err();
    assert!(
        matches!(error, Error::StoreInUse { store_id: 3, regions: 2, others: 2, .. })
            && error.to_string().contains("--force")
    );
    assert!(matches!(cluster.remove_store(3, true, SECOND), Err(Error::InvalidRequest { .. })), "it runs");
    let successor = Store { address: store(3).address, ..store(4) };
    let error = cluster.put_store(&successor).unwrap_err();
    assert!(error.to_string().contains("tinykv-ctl store remove 3"), "{error}");

    assert_eq!(cluster.remove_store(3, true, 31 * SECOND).unwrap(), 2);
    cluster.put_store(&successor).unwrap();
    cluster.store_heartbeat(alive(4, 0), 31 * SECOND).unwrap();
    assert_eq!(cluster.remove_store(4, false, 31 * SECOND).unwrap(), 0);
    let mut cluster = open(&engine.crash(0));
    for id in [3, 4] {
        assert!(matches!(cluster.remove_store(id, true, 0), Err(Error::StoreTombstone { .. })));
    }
    assert!(matches!(cluster.remove_store(9, true, 0), Err(Error::UnknownStore { .. })));
}

#[test]
fn a_new_store_waits_for_the_address_of_a_store_that_is_moving() {
    let mut cluster = bootstrapped(&MemEngine::new());
    cluster.start_store(&start(1, 11, "a:1"), 0).unwrap();
    let (moved, new) = (start(1, 12, "b:1"), start(4, 41, "a:1"));
    cluster.start_store(&moved, SECOND).unwrap_err();
    assert!(matches!(cluster.start_store(&new, SECOND), Err(Error::StoreRunsElsewhere { .. })));
    // The original still runs, so that was a copy.
    cluster.store_heartbeat(alive(1, 11), 2 * SECOND).unwrap();
    assert!(matches!(cluster.start_store(&new, 3 * SECOND), Err(Error::DuplicateAddress { .. })));
    cluster.start_store(&moved, 32 * SECOND).unwrap();
    cluster.start_store(&new, 32 * SECOND).unwrap();
}
