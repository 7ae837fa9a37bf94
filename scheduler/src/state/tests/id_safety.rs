//! A state that is older than the cluster, and what reports make of it.

use proto::pdpb::StoreStats;

use super::*;

fn report(store_id: u64, largest_id: u64) -> StoreStats {
    StoreStats { store_id, largest_id, ..Default::default() }
}

#[test]
fn ids_that_somebody_has_are_not_given_out_again() {
    let engine = MemEngine::new();
    let mut cluster = bootstrapped(&engine);
    let grown = led(region(900, ("", "g"), (1, 2), &[1, 2, 3]));
    cluster.region_heartbeat(heartbeat(&grown)).unwrap();
    assert_eq!(cluster.alloc_ids(1).unwrap(), 109_004, "behind the largest peer's, and more that nobody has told");
    cluster.report_split(vec![region(30_000, ("g", "h"), (1, 3), &[1, 2, 3])]).unwrap();
    assert_eq!(cluster.alloc_ids(1).unwrap(), 400_004);
    // Also if the report itself is refused, because it is old.
    let old = led(region(50_000, ("", "g"), (1, 1), &[1, 2, 3]));
    assert!(matches!(cluster.region_heartbeat(heartbeat(&old)), Err(Error::StaleRegion { .. })));
    assert_eq!(cluster.alloc_ids(1).unwrap(), 600_004);
    cluster.store_heartbeat(report(1, 600_500), 1).unwrap();
    assert_eq!(cluster.alloc_ids(1).unwrap(), 600_501, "the disk knows that such an id may be in use");
    cluster.put_store(&Store { address: "127.0.0.1:9".into(), ..store(700_000) }).unwrap();

    let mut cluster = open(&engine.crash(0));
    for id in 1..=3 {
        cluster.store_heartbeat(report(id, 0), 1).unwrap();
    }
    assert!(cluster.alloc_ids(1).unwrap() > 700_000);
    // Nonsense does not use them up.
    assert!(matches!(cluster.store_heartbeat(report(1, u64::MAX), 1), Err(Error::InvalidRequest { .. })));
    assert!(cluster.alloc_ids(1).unwrap() < 1_000_000);
}

#[test]
fn after_a_start_the_stores_speak_first() {
    let engine = MemEngine::new();
    let mut cluster = bootstrapped(&engine);
    let backup = engine.crash_image(0);
    let given = cluster.ask_split(&first_regions()[0], 900).unwrap().pop().unwrap().new_peer_ids[2];

    let mut restored = open(&backup);
    let ask = |cluster: &mut Cluster<MemEngine>| cluster.ask_split(&first_regions()[0], 1);
    match ask(&mut restored) {
        Err(Error::StoresNotHeard { stores }) => assert_eq!(stores, [1, 2, 3]),
        other => panic!("{other:?}"),
    }
    restored.store_heartbeat(report(1, 5), 1).unwrap();
    assert!(matches!(restored.alloc_ids(1), Err(Error::StoresNotHeard { .. })), "one of three is not enough");
    restored.store_heartbeat(report(3, given), 1).unwrap();
    assert!(ask(&mut restored).unwrap()[0].new_region_id > given);

    // A store that is lost for good does not hold the others up.
    let mut restored = open(&backup);
    assert!(matches!(restored.remove_store(2, true, 1), Err(Error::InvalidRequest { .. })), "it may report yet");
    restored.remove_store(2, true, 30_001).unwrap();
    restored.store_heartbeat(report(1, 5), 30_001).unwrap();
    restored.alloc_ids(1).unwrap();
}

#[test]
fn a_store_says_itself_that_it_is_empty() {
    let engine = MemEngine::new();
    bootstrapped(&engine).put_store(&store(4)).unwrap();
    // What has moved to it since is not known here.
    let mut restored = open(&engine.crash_image(0));
    let refusal = |cluster: &mut Cluster<MemEngine>| cluster.remove_store(4, false, 1).unwrap_err().to_string();
    assert!(refusal(&mut restored).contains("no heartbeat since the scheduler started"));
    restored.store_heartbeat(StoreStats { region_count: 7, ..report(4, 1) }, 1).unwrap();
    assert!(refusal(&mut restored).contains("reports 7 replicas"));
    restored.store_heartbeat(StoreStats { damaged_regions_id: vec![8, 9], ..report(4, 1) }, 1).unwrap();
    assert!(refusal(&mut restored).contains("reports 2 replicas"));
    restored.store_heartbeat(report(4, 1), 1).unwrap();
    assert_eq!(restored.remove_store(4, false, 1).unwrap(), 0);
}

/// A scheduler from a backup that predates the replicas of store 4, which has just reported them.
fn restored_before_store_4_was_filled() -> Cluster<MemEngine> {
    let engine = MemEngine::new();
    bootstrapped(&engine).put_store(&store(4)).unwrap();
    let mut restored = open(&engine.crash_image(0));
    restored.store_heartbeat(StoreStats { region_count: 7, ..report(4, 1) }, 1).unwrap();
    restored
}

fn assert_removal_waits_for_every_region(mut cluster: Cluster<MemEngine>, now_ms: u64) {
    for region in first_regions() {
        let refusal = cluster.remove_store(4, false, now_ms).unwrap_err().to_string();
        assert!(refusal.contains("a region that has not reported"), "{refusal}");
        cluster.region_heartbeat(heartbeat(&led(region))).unwrap();
    }
    assert_eq!(cluster.remove_store(4, false, now_ms).unwrap(), 0);
}

#[test]
fn a_graceful_shutdown_does_not_prove_a_store_empty() {
    let mut cluster = restored_before_store_4_was_filled();
    cluster.store_heartbeat(StoreStats { is_stopping: true, ..report(4, 1) }, 2).unwrap();
    assert_removal_waits_for_every_region(cluster, 2);
}

#[test]
fn a_restored_map_does_not_prove_a_down_store_empty() {
    let mut cluster = restored_before_store_4_was_filled();
    let (max_down_ms, mut now_ms) = (cluster.max_down_ms(), 1);
    while !cluster.stores().get(4).unwrap().is_down(max_down_ms) {
        now_ms += max_down_ms / 4;
        cluster.store_heartbeat(report(1, 1), now_ms).unwrap();
    }
    assert_removal_waits_for_every_region(cluster, now_ms);
}

#[test]
fn a_region_needs_most_of_its_members_on_stores_that_are_here() {
    let mut cluster = bootstrapped(&MemEngine::new());
    let with = |stores: &[u64]| heartbeat(&led(region(1, ("", "m"), (2, 1), stores)));
    assert!(matches!(cluster.region_heartbeat(with(&[1, 8, 9])), Err(Error::UnknownStore { store_id: 8 })));
    assert!(matches!(cluster.region_heartbeat(with(&[1, 9])), Err(Error::UnknownStore { store_id: 9 })));
    assert!(matches!(
        cluster.report_split(vec![region(7, ("", "m"), (2, 2), &[1, 8, 9])]),
        Err(Error::UnknownStore { store_id: 8 })
    ));
    cluster.region_heartbeat(with(&[1, 2, 9])).unwrap();
}

#[test]
fn two_regions_under_one_id_are_noticed() {
    let mut cluster = bootstrapped(&MemEngine::new());
    let second = led(region(1, ("p", "r"), (1, 5), &[1, 2, 3]));
    let error = cluster.region_heartbeat(heartbeat(&second)).unwrap_err();
    assert!(matches!(error, Error::Moved { region_id: 1, .. }) && error.is_alarming(), "{error}");
    assert_eq!(cluster.regions().find(b"a").unwrap().id(), 1, "the first one keeps its keys");
    assert_eq!(cluster.regions().find(b"q").unwrap().id(), 2);
}

#[test]
fn bounds_and_peers_have_limits_and_non_members_are_not_listed() {
    let mut cluster = bootstrapped(&MemEngine::new());
    let long = "a".repeat(100_000);
    let long = led(region(1, (&long, "m"), (1, 2), &[1, 2, 3]));
    assert!(matches!(cluster.region_heartbeat(heartbeat(&long)), Err(Error::InvalidRequest { .. })));
    let many = led(region(1, ("", "m"), (1, 2), &(1..=100).collect::<Vec<_>>()));
    assert!(matches!(cluster.region_heartbeat(heartbeat(&many)), Err(Error::InvalidRequest { .. })));
    let mut odd = led(first_regions().remove(0));
    odd.pending_peers =
        vec![peer(1, 2), Peer { id: 4711, ..Default::default() }, peer(1, 2), peer(1, 2), peer(1, 2)].into();
    cluster.region_heartbeat(heartbeat(&odd)).unwrap();
    assert_eq!(cluster.regions().get(1).unwrap().pending_peers[..], [peer(1, 2); 3]);
}

#[test]
fn a_successor_with_a_current_state_waits_for_no_store() {
    let engine = MemEngine::new();
    let given = bootstrapped(&engine).alloc_ids(1).unwrap();
    let mut successor = open(&engine);
    assert!(matches!(successor.alloc_ids(1), Err(Error::StoresNotHeard { .. })));
    successor.mark_state_current();
    assert!(successor.alloc_ids(1).unwrap() > given);
}
