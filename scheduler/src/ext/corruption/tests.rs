//! Damaged replicas are replaced, if the others can do without them.

use proto::featurepb::StoreReport;
use proto::healthpb::ReplicaReport;
use proto::pdpb::StoreStats;
use storage::MemEngine;

use crate::state::tests::operators::{run, voters};
use crate::state::tests::{bootstrapped, first_regions, heartbeat, led, store};
use crate::state::{Cluster, OperatorKind, RegionInfo};

const NOW: u64 = 1_000_000;

/// A report of a store with so much room, whose replicas of these regions are damaged.
fn report(cluster: &mut Cluster<MemEngine>, store_id: u64, gibibytes: u64, damaged: &[u64]) {
    let (available, damaged_regions_id) = (gibibytes << 30, damaged.to_vec());
    cluster.store_heartbeat(StoreStats { store_id, available, damaged_regions_id, ..Default::default() }, NOW).unwrap();
}

/// Three stores that run, and region 1, led from store 1.
fn cluster() -> (Cluster<MemEngine>, RegionInfo) {
    let mut cluster = bootstrapped(&MemEngine::new());
    let info = RegionInfo { term: 6, ..led(first_regions().remove(0)) };
    cluster.region_heartbeat(heartbeat(&info)).unwrap();
    (1..=3).for_each(|store| report(&mut cluster, store, 100, &[]));
    (cluster, info)
}

fn ordered(cluster: &mut Cluster<MemEngine>, store_id: u64) -> Vec<Option<OperatorKind>> {
    let replacements = cluster.replace_corrupted(store_id, NOW).unwrap();
    replacements.into_iter().map(|replacement| replacement.ordered).collect()
}

#[test]
fn with_three_stores_the_replica_makes_room_on_its_own() {
    for store_id in [1, 3] {
        let (mut cluster, mut info) = cluster();
        assert!(ordered(&mut cluster, store_id).is_empty());
        // A region that is not there any more needs nothing.
        report(&mut cluster, store_id, 100, &[1, 99]);
        assert_eq!(ordered(&mut cluster, store_id), [Some(OperatorKind::ReplacePeer { store_id })]);
        assert!(ordered(&mut cluster, store_id).is_empty(), "one operator at a time");
        let old = info.meta.peers.iter().find(|peer| peer.store_id == store_id).unwrap().id;
        let mut orders = run(&mut cluster, &mut info).concat();
        if store_id == 1 {
            assert_eq!(orders.remove(0), "lead 2");
        }
        let expected = ["RemoveNode", "AddLearnerNode", "AddNode"].map(|what| format!("{what} {store_id}"));
        assert_eq!(orders, expected);
        assert_eq!(voters(&info).len(), 3);
        assert!(info.meta.peers.iter().all(|peer| peer.id != old));
    }
}

#[test]
fn a_replacement_starts_over_if_its_new_learner_stays_corrupted() {
    let (mut cluster, mut info) = cluster();
    let mut replacements_at = |info: &RegionInfo, now_ms| {
        cluster.region_heartbeat(heartbeat(info)).unwrap();
        for (store_id, damaged_regions_id) in [(1, vec![]), (2, vec![]), (3, vec![1])] {
            cluster.store_heartbeat(StoreStats { store_id, damaged_regions_id, ..Default::default() }, now_ms).unwrap();
        }
        cluster.replace_corrupted(3, now_ms).unwrap().iter().filter(|it| it.ordered.is_some()).count()
    };
    assert_eq!(replacements_at(&info, NOW), 1);
    info.meta.peers[2].id = 900;
    info.meta.peers[2].set_role(proto::metapb::PeerRole::Learner);
    info.meta.region_epoch.as_mut().unwrap().conf_ver += 2;
    info.pending_peers = [info.meta.peers[2]].into();
    assert_eq!(replacements_at(&info, NOW + 1_000), 0, "the report may refer to the old peer");
    assert_eq!(replacements_at(&info, NOW + 30_000), 1);
    assert_eq!(replacements_at(&info, NOW + 90_000), 0, "this learner is being removed already");
}

#[test]
fn another_store_with_room_is_better() {
    let (mut cluster, _) = cluster();
    for id in [4, 5] {
        cluster.put_store(&store(id)).unwrap();
    }
    report(&mut cluster, 4, 1, &[]);
    report(&mut cluster, 3, 100, &[1]);
    assert_eq!(ordered(&mut cluster, 3), [Some(OperatorKind::ReplacePeer { store_id: 3 })], "4 is full, 5 is silent");
    let (mut cluster, _) = self::cluster();
    cluster.put_store(&store(4)).unwrap();
    report(&mut cluster, 4, 100, &[]);
    report(&mut cluster, 3, 100, &[1]);
    assert_eq!(ordered(&mut cluster, 3), [Some(OperatorKind::MovePeer { from: 3, to: 4 })]);
}

#[test]
fn a_replica_stays_while_too_few_of_the_others_are_healthy() {
    // Two damaged ones; one that lags; one whose store is silent.
    let (mut cluster, _) = cluster();
    report(&mut cluster, 2, 100, &[1]);
    report(&mut cluster, 3, 100, &[1]);
    assert_eq!(ordered(&mut cluster, 3), [None]);
    report(&mut cluster, 2, 100, &[]);
    assert_eq!(ordered(&mut cluster, 3), [Some(OperatorKind::ReplacePeer { store_id: 3 })]);

    let (mut cluster, mut info) = self::cluster();
    report(&mut cluster, 3, 100, &[1]);
    info.pending_peers = [info.meta.peers[1]].into();
    cluster.region_heartbeat(heartbeat(&info)).unwrap();
    assert_eq!(ordered(&mut cluster, 3), [None]);

    let (mut cluster, _) = self::cluster();
    report(&mut cluster, 3, 100, &[1]);
    assert_eq!(cluster.replace_corrupted(3, NOW + 40_000).unwrap()[0].ordered, None);
}

#[test]
fn what_people_have_ordered_comes_first() {
    let (mut cluster, _) = cluster();
    let wish = OperatorKind::TransferLeader { store_id: 2 };
    cluster.add_operator(1, wish, NOW).unwrap();
    report(&mut cluster, 3, 100, &[1]);
    assert!(ordered(&mut cluster, 3).is_empty());
    assert_eq!(cluster.operator(1).unwrap().kind, wish);
}

#[test]
fn no_operator_makes_a_region_depend_on_a_corrupted_replica() {
    let harmful = [
        OperatorKind::RemovePeer { store_id: 2 },
        OperatorKind::AddPeer { store_id: 2, learner: true },
        OperatorKind::TransferLeader { store_id: 3 },
    ];
    for kind in harmful {
        let (mut cluster, _) = cluster();
        cluster.add_operator(1, kind, NOW).unwrap();
        report(&mut cluster, 3, 100, &[1]);
        let (_, order) = cluster.dispatch_now(1, NOW).unwrap();
        assert_eq!((order.change_peer, order.transfer_leader), (None, None), "{kind}");
        let error = cluster.add_operator(1, kind, NOW).unwrap_err().to_string();
        assert!(error.contains("corrupted"), "{kind}: {error}");
        assert_eq!(ordered(&mut cluster, 3), [Some(OperatorKind::ReplacePeer { store_id: 3 })], "{kind}");
    }
}

#[test]
fn a_region_that_waits_for_its_corrupted_replica_delays_no_other() {
    let (mut cluster, _) = cluster();
    let other = RegionInfo { term: 6, ..led(first_regions().remove(1)) };
    cluster.region_heartbeat(heartbeat(&other)).unwrap();
    cluster.put_schedule(crate::state::DEFAULT_SCHEDULE).unwrap();
    // Both regions now have a surplus follower, without which region 1 would need its corrupted leader.
    let mut config = cluster.config();
    config.max_peer_count = 2;
    cluster.put_config(config).unwrap();
    report(&mut cluster, 1, 100, &[1]);
    let started = Vec::from_iter(cluster.schedule_round(NOW).unwrap().iter().map(|decision| decision.region_id));
    assert_eq!(started, [other.id()]);
}

#[test]
fn a_store_that_has_not_registered_yet_is_not_taken_for_lost() {
    let (mut cluster, mut info) = cluster();
    info.meta.peers[1].store_id = 9;
    info.meta.region_epoch.as_mut().unwrap().conf_ver += 2;
    cluster.region_heartbeat(heartbeat(&info)).unwrap();
    report(&mut cluster, 3, 100, &[1]);
    let error = cluster.add_operator(1, OperatorKind::RemovePeer { store_id: 9 }, NOW).unwrap_err().to_string();
    assert!(error.contains("corrupted"), "{error}");
}

/// The leader would reject the removal, and the operator would delay the replacement of the removed store's replica.
#[test]
fn no_removal_makes_the_quorum_depend_on_a_removed_store() {
    let (mut cluster, _) = cluster();
    cluster.tombstone_store(store(3)).unwrap();
    let error = cluster.add_operator(1, OperatorKind::RemovePeer { store_id: 2 }, NOW).unwrap_err().to_string();
    assert!(error.contains("would need a removed store"), "{error}");
}

#[test]
fn only_a_replica_with_all_its_entries_permits_a_forced_removal() {
    let (mut cluster, _) = cluster();
    let later = NOW + 60_000;
    for (store_id, damaged_regions_id) in [(2, vec![1]), (3, Vec::new())] {
        cluster.report_store(StoreReport { store_id, format: proto::format::CURRENT, ..Default::default() }).unwrap();
        cluster.store_heartbeat(StoreStats { store_id, damaged_regions_id, ..Default::default() }, later).unwrap();
    }
    let mut remove_after = |store_id, outdated: &[u64]| {
        let mut report = ReplicaReport::default();
        (report.store_id, report.outdated) = (store_id, outdated.to_vec());
        cluster.report_replicas(report).unwrap();
        cluster.remove_store(1, true, later).map_err(|error| error.to_string())
    };
    assert!(remove_after(3, &[]).is_err(), "store 2 has not said why it is corrupted");
    let error = remove_after(2, &[1]).unwrap_err();
    assert!(error.contains("region 1 would have no quorum") && error.contains("--accept-loss"), "{error}");
    assert!(remove_after(2, &[]).is_err(), "one report may fall between two ticks");
    assert!(remove_after(2, &[]).is_err());
    assert_eq!(remove_after(2, &[]), Ok(2), "a corrupted SST file leaves the log intact");
}

#[test]
fn a_replacement_ends_when_the_other_voters_can_no_longer_form_a_quorum() {
    let (mut cluster, _) = cluster();
    report(&mut cluster, 3, 100, &[1]);
    assert_eq!(ordered(&mut cluster, 3), [Some(OperatorKind::ReplacePeer { store_id: 3 })]);
    cluster.cancel_obsolete_operators(NOW);
    assert!(cluster.operators.is_running(1));
    cluster.tombstone_store(store(2)).unwrap();
    cluster.cancel_obsolete_operators(NOW);
    assert!(!cluster.operators.is_running(1));
}

/// The heartbeat of a store that stays stopped until region 1 has removed its replica.
fn await_repair(cluster: &mut Cluster<MemEngine>, store_id: u64) {
    let stats = StoreStats { store_id, is_stopping: true, damaged_regions_id: vec![1], ..Default::default() };
    cluster.store_heartbeat(stats, NOW).unwrap();
}

#[test]
fn a_replacement_does_not_wait_for_a_store_that_awaits_its_own_repair() {
    let (mut cluster, _) = cluster();
    cluster.put_store(&store(4)).unwrap();
    report(&mut cluster, 4, 100, &[]);
    await_repair(&mut cluster, 3);
    assert_eq!(ordered(&mut cluster, 3), [Some(OperatorKind::MovePeer { from: 3, to: 4 })]);
    await_repair(&mut cluster, 4);
    assert_eq!(ordered(&mut cluster, 3), [Some(OperatorKind::ReplacePeer { store_id: 3 })]);
    assert!(ordered(&mut cluster, 3).is_empty());
}

#[test]
fn a_sole_replica_with_a_new_log_may_report_a_lower_term() {
    use proto::eraftpb::term::TERMS_AHEAD;
    let (mut cluster, mut info) = cluster();
    info.term = 3 * TERMS_AHEAD;
    cluster.region_heartbeat(heartbeat(&info)).unwrap();
    info.term = TERMS_AHEAD + 1;
    info.meta.region_epoch.as_mut().unwrap().conf_ver += 1024;
    cluster.region_heartbeat(heartbeat(&info)).unwrap_err();
    info.meta.peers.truncate(1);
    cluster.region_heartbeat(heartbeat(&info)).unwrap();
}

#[test]
fn stores_that_await_their_repair_are_not_reported_as_silent() {
    let (mut cluster, _) = cluster();
    for store_id in 1..=3 {
        cluster.report_health(proto::healthpb::StoreHealth { store_id, ..Default::default() }).unwrap();
    }
    for second in 1..60 {
        for store_id in 1..=3 {
            let stats = StoreStats { store_id, is_stopping: true, damaged_regions_id: vec![1], ..Default::default() };
            cluster.store_heartbeat(stats, NOW + 1_000 * second).unwrap();
        }
        cluster.tick_health();
    }
    let kinds = Vec::from_iter(cluster.problems().iter().map(|problem| problem.kind.name()));
    assert!(kinds.contains(&"region-corrupted") && !kinds.iter().any(|kind| kind.starts_with("store")), "{kinds:?}");
}

#[test]
fn a_region_that_an_intact_leader_serves_needs_a_store_and_no_consent_to_a_loss() {
    let (mut cluster, _) = cluster();
    report(&mut cluster, 2, 100, &[1]);
    cluster.tombstone_store(store(3)).unwrap();
    let mut remedies_if_served_by = |store_id| {
        for id in [1, 2] {
            let serving_regions = if id == store_id { vec![1] } else { Vec::new() };
            let report = proto::healthpb::StoreHealth { store_id: id, serving_regions, ..Default::default() };
            cluster.report_health(report).unwrap();
        }
        String::from_iter(cluster.problems().into_iter().map(|problem| problem.remedy))
    };
    assert!(remedies_if_served_by(2).contains("ACCEPT_LOSS"));
    let remedies = remedies_if_served_by(1);
    assert!(remedies.contains("add a store") && !remedies.contains("ACCEPT_LOSS"), "{remedies}");
}
