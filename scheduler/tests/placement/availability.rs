//! The health model names the regions that do not serve, and only those.

use proto::featurepb::StoreReport;
use proto::healthpb::{DiskCondition, ReplicaReport, StoreHealth};
use proto::pdpb::Member;
use scheduler::ext::health::{Kind, Observations, Severity, Subject};

use crate::obedient::Park;

/// Three regions on three current stores. Store 1 leads them.
fn cluster() -> Park {
    let mut park = Park::new(3, 3, &vec![vec![1, 2, 3]; 3]).on();
    for store_id in 1..=3 {
        let report = StoreReport { store_id, format: proto::format::CURRENT, ..Default::default() };
        park.cluster.report_store(report).unwrap();
    }
    run(&mut park, 20, &serving(&[3, 1, 2]));
    assert_eq!(park.cluster.problems(), []);
    park
}

fn serving(regions: &[u64]) -> StoreHealth {
    StoreHealth { store_id: 1, serving_regions: regions.to_vec(), ..Default::default() }
}

/// Every second, store 1 sends `report` and the others an empty one, if they run.
fn run(park: &mut Park, seconds: u64, report: &StoreHealth) {
    for _ in 0..seconds {
        for &store_id in &park.alive {
            let empty = StoreHealth { store_id, ..Default::default() };
            park.cluster.report_health(if store_id == 1 { report.clone() } else { empty }).unwrap();
        }
        park.cluster.tick_health();
    }
}

fn named_regions(park: &Park) -> Vec<(Kind, Vec<u64>)> {
    let problems = park.cluster.problems().into_iter().filter(|problem| !problem.regions().is_empty());
    problems.map(|problem| (problem.kind, problem.regions().to_vec())).collect()
}

#[test]
fn a_region_that_no_store_confirms_is_named_despite_its_heartbeats() {
    let mut park = cluster();
    run(&mut park, 8, &serving(&[1, 3]));
    assert_eq!(park.cluster.problems(), [], "an election is no problem");
    park.region_reports(2);
    run(&mut park, 3, &serving(&[1, 3]));
    assert_eq!(named_regions(&park), [(Kind::RegionNoLeader, vec![2])]);
    assert_eq!(park.cluster.problems_within(1).len(), 1, "also beyond the inspected regions");
    park.cluster.report_health(serving(&[1, 2, 3])).unwrap();
    assert_eq!(park.cluster.problems(), []);
}

#[test]
fn a_region_without_a_leader_needs_its_stopped_stores_if_a_replica_has_lost_entries() {
    let mut park = cluster();
    run(&mut park, 11, &serving(&[1, 3]));
    let remedy = |park: &Park| park.cluster.problems().remove(0).remedy;
    assert!(remedy(&park).starts_with("Check the logs"), "{}", remedy(&park));
    let mut report = ReplicaReport::default();
    (report.store_id, report.outdated) = (2, vec![2]);
    park.cluster.report_replicas(report).unwrap();
    assert!(remedy(&park).starts_with("Start every store that is down"), "{}", remedy(&park));
}

#[test]
fn the_loss_of_most_or_all_stores_is_critical() {
    for survivors in [1, 0] {
        let mut park = cluster();
        park.alive.retain(|id| *id <= survivors);
        run(&mut park, 10, &serving(&[]));
        assert_eq!(named_regions(&park), [(Kind::RegionNoQuorum, vec![1, 2, 3])]);
        let problems = park.cluster.problems();
        assert_eq!((problems[0].severity, park.cluster.store_states()[&3]), (Severity::Critical, "Disconnected"));
        assert_eq!(problems.iter().any(|problem| problem.kind == Kind::StoresSilent), survivors == 0);
    }
}

#[test]
fn a_lost_quorum_stays_critical_until_the_region_serves() {
    let mut park = cluster();
    let all = park.alive.clone();
    park.alive.retain(|id| *id == 1);
    // With slow disks, the leader takes this long to step down.
    run(&mut park, 20, &serving(&[1, 2, 3]));
    run(&mut park, 2, &serving(&[]));
    assert_eq!(named_regions(&park), [(Kind::RegionNoQuorum, vec![1, 2, 3])]);
    park.alive = all;
    run(&mut park, 1, &serving(&[1]));
    assert_eq!(named_regions(&park), [(Kind::RegionNoLeader, vec![2, 3])]);
}

#[test]
fn followers_that_only_miss_the_scheduler_cost_no_quorum() {
    let mut park = cluster();
    park.alive.retain(|id| *id == 1);
    run(&mut park, 30, &serving(&[1, 2, 3]));
    assert_eq!(Vec::from_iter(park.cluster.problems().iter().map(|it| it.kind)), [Kind::StoreDisconnected; 2]);
}

#[test]
fn a_rebuild_is_promised_only_if_a_store_can_take_the_replicas() {
    let mut park = cluster();
    park.alive.remove(&3);
    run(&mut park, 10, &serving(&[1, 2, 3]));
    let remedy =
        |park: &Park| park.cluster.problems().into_iter().find(|it| it.subject == Subject::Store(3)).unwrap().remedy;
    assert!(remedy(&park).contains("add a store"), "{}", remedy(&park));
    let report = StoreReport { store_id: 4, format: proto::format::CURRENT, ..Default::default() };
    park.cluster.report_store(report).unwrap();
    park.join(4);
    park.store_reports(4);
    assert!(remedy(&park).contains("rebuilt on other stores"), "{}", remedy(&park));
}

#[test]
fn closed_and_read_only_regions_and_gaps_are_named() {
    let mut park = cluster();
    for id in [1, 3] {
        let region = park.regions.get_mut(&id).unwrap().region.as_mut().unwrap();
        region.region_epoch.as_mut().unwrap().version += 1;
        match id {
            1 => region.is_in_flashback = true,
            _ => region.end_key = "z".into(),
        }
        park.region_reports(id);
    }
    run(&mut park, 11, &StoreHealth { read_only_regions: vec![2], ..serving(&[1, 2, 3]) });
    let expected = [(Kind::RegionClosed, vec![1]), (Kind::RegionReadOnly, vec![2]), (Kind::RegionGap, vec![3])];
    assert_eq!(named_regions(&park), expected);
}

#[test]
fn a_store_with_a_hung_disk_confirms_nothing() {
    let mut park = cluster();
    run(&mut park, 11, &StoreHealth { disk: DiskCondition::Hung.into(), ..serving(&[1, 2, 3]) });
    assert_eq!(named_regions(&park), [(Kind::RegionNoLeader, vec![1, 2, 3])]);
}

#[test]
fn a_new_scheduler_leader_does_not_assume_that_regions_serve() {
    let mut park = cluster();
    park.succeed();
    park.region_reports(3);
    assert_eq!(named_regions(&park), [(Kind::RegionUnconfirmed, vec![1, 2, 3])]);
    run(&mut park, 10, &serving(&[1, 2]));
    assert_eq!(named_regions(&park), [(Kind::RegionNoLeader, vec![3])]);
}

#[test]
fn stores_of_an_earlier_release_are_judged_by_their_heartbeats() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]);
    // Store 1 was upgraded for a moment.
    park.cluster.report_health(serving(&[1])).unwrap();
    for _ in 0..6 {
        park.round();
        (0..10).for_each(|_| park.cluster.tick_health());
        assert_eq!(park.cluster.problems(), []);
    }
    (0..30).for_each(|_| park.cluster.tick_health());
    assert_eq!(named_regions(&park), [(Kind::RegionNoQuorum, vec![1])]);
}

#[test]
fn sick_schedulers_are_named() {
    let (mut park, mut observations) = (cluster(), Observations::default());
    observations.unreachable_schedulers.push(Member { name: "a".to_owned(), member_id: 7, ..Default::default() });
    observations.corrupted_schedulers.push(Member { name: "b".to_owned(), member_id: 8, ..Default::default() });
    park.cluster.observe(observations);
    let found = Vec::from_iter(park.cluster.problems().into_iter().map(|problem| (problem.kind, problem.subject)));
    let named = |name: &str| Subject::Scheduler(name.to_owned());
    assert_eq!(found, [(Kind::SchedulerUnreachable, named("a")), (Kind::SchedulerCorrupted, named("b"))]);
    assert_eq!(Vec::from_iter(park.cluster.problems().iter().map(|problem| problem.to_wire().scheduler_id)), [7, 8]);
}
