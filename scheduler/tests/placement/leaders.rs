//! Who leads what: as people want it, and as the traffic wants it.

use proto::healthpb::{DiskCondition, StoreHealth};
use proto::metapb::{Leadership, Store};
use proto::pdpb::TimeInterval;
use scheduler::ext::health::{Kind, Subject};
use scheduler::state::{Decision, OperatorKind};

use crate::obedient::{Park, store};

fn led(park: &Park) -> Vec<usize> {
    park.loads().values().map(|load| load.1).collect()
}

#[test]
fn a_store_leads_nothing_or_everything_if_people_want_that() {
    let mut park = Park::new(3, 4, &vec![vec![1, 2, 3]; 12]).on();
    park.settle();
    assert!(led(&park).iter().all(|leaders| *leaders == 3), "{:?}", led(&park));
    park.cluster.change_store(2, &[], Some(Leadership::Evicted)).unwrap();
    park.settle();
    assert_eq!(led(&park)[1], 0);
    assert!(park.cluster.explain_store(2).unwrap().contains("is set to lead no regions"));
    // Nothing comes back to it, whatever balance thinks.
    park.wait(300);
    assert_eq!(led(&park)[1], 0);

    park.cluster.change_store(2, &[], Some(Leadership::Granted)).unwrap();
    park.settle();
    assert_eq!(led(&park)[1], park.loads()[&2].0, "all of which it has a replica");
    park.cluster.change_store(2, &[], Some(Leadership::Balanced)).unwrap();
    park.settle();
    assert!(led(&park).iter().all(|leaders| (2..=4).contains(leaders)), "{:?}", led(&park));
    park.check_complete();
}

#[test]
fn a_store_whose_disk_is_full_leads_nothing_while_others_have_room() {
    let mut park = Park::new(3, 3, &vec![vec![1, 2, 3]; 12]).on();
    park.settle();
    park.full.insert(2);
    park.settle();
    assert_eq!(led(&park)[1], 0);
    assert!(park.cluster.explain_store(2).unwrap().contains("has a full disk"));
    park.full.extend([1, 3]);
    // They report one after the other.
    park.wait(60);
    let before = led(&park);
    park.wait(300);
    assert_eq!(led(&park), before, "nobody is better");
    park.full.clear();
    park.settle();
    assert!(led(&park).iter().all(|leaders| (3..=5).contains(leaders)), "{:?}", led(&park));
}

#[test]
fn a_full_leader_does_not_wait_for_a_move_that_needs_its_snapshot() {
    let mut park = Park::new(3, 4, &[vec![1, 2, 3]]).on();
    park.cluster.add_operator(1, OperatorKind::MovePeer { from: 3, to: 4 }, park.now_ms).unwrap();
    park.region_reports(1);
    assert_eq!((led(&park)[0], park.stores_of(1)), (1, vec![1, 2, 3, 4]));
    park.cluster.region_heartbeat(park.regions[&1].clone()).unwrap();
    park.full.insert(1);
    park.store_reports(1);
    park.look();
    assert!(matches!(park.cluster.operator(1).unwrap().kind, OperatorKind::TransferLeader { .. }));
    park.settle();
    assert_eq!(led(&park)[0], 0);
    park.check_complete();
}

#[test]
fn a_store_with_a_slow_or_hung_disk_is_named_and_gets_no_leaders() {
    let report = |park: &mut Park, disk: DiskCondition| {
        park.cluster.report_health(StoreHealth { store_id: 4, disk: disk as i32, ..Default::default() }).unwrap();
        park.settle();
        Vec::from_iter(park.cluster.problems().into_iter().map(|problem| (problem.kind, problem.subject)))
    };
    let mut park = Park::new(3, 4, &vec![vec![1, 2, 3]; 12]).on();
    assert_eq!(report(&mut park, DiskCondition::Hung), [(Kind::HungDisk, Subject::Store(4))]);
    assert_eq!(park.loads()[&4].0, 0, "a hung disk gets no replicas either");
    assert_eq!(report(&mut park, DiskCondition::Slow), [(Kind::SlowDisk, Subject::Store(4))]);
    assert_eq!(park.loads()[&4], (0, 0), "balancing avoids a slow disk");
    assert_eq!(report(&mut park, DiskCondition::Healthy), []);
    assert!(led(&park)[3] > 0);
}

#[test]
fn a_very_slow_disk_among_others_like_it_is_named_and_still_gets_leaders() {
    let mut park = Park::new(3, 4, &vec![vec![1, 2, 3]; 12]).on();
    let disk = proto::extpb::DiskConditionExt::VerySlow as i32;
    park.cluster.report_health(StoreHealth { store_id: 4, disk, ..Default::default() }).unwrap();
    park.settle();
    let problems = Vec::from_iter(park.cluster.problems().into_iter().map(|problem| (problem.kind, problem.subject)));
    assert_eq!(problems, [(Kind::SlowDisk, Subject::Store(4))]);
    assert!(led(&park)[3] > 0);
}

#[test]
fn a_store_gets_no_leaders_from_its_restart_until_it_has_caught_up() {
    let mut park = Park::new(3, 3, &vec![vec![1, 2, 3]; 12]).on();
    park.cluster.start_store(&Store { start_timestamp: 7, ..store(3) }, park.now_ms).unwrap();
    park.look();
    park.catching_up.insert(3);
    park.settle();
    assert_eq!(led(&park), [6, 6, 0]);
    assert!(park.cluster.explain_store(3).unwrap().contains("is catching up"));
    park.catching_up.clear();
    park.settle();
    assert_eq!(led(&park), [4, 4, 4]);
}

#[test]
fn a_store_that_is_catching_up_leads_on_request_or_as_a_last_resort() {
    let mut park = Park::new(3, 3, &vec![vec![1, 2]; 12]).on();
    park.catching_up.insert(3);
    park.settle();
    park.check_complete();
    park.cluster.add_operator(1, OperatorKind::TransferLeader { store_id: 3 }, park.now_ms).unwrap();
    for (evicted, expected) in [(1, [0, 11, 1]), (2, [0, 0, 12])] {
        park.cluster.change_store(evicted, &[], Some(Leadership::Evicted)).unwrap();
        park.settle();
        assert_eq!(led(&park), expected);
    }
}

#[test]
fn a_store_that_is_catching_up_gives_up_leaders_and_takes_replicas() {
    let mut park = Park::new(3, 3, &vec![vec![1, 2, 3]; 12]).on();
    park.catching_up.insert(1);
    park.settle();
    assert_eq!(led(&park), [4, 4, 4]);

    let mut park = Park::new(3, 4, &[vec![1, 2, 3]]);
    park.catching_up.extend([2, 4]);
    park.settle();
    park.cluster.add_operator(1, OperatorKind::MovePeer { from: 1, to: 4 }, park.now_ms).unwrap();
    park.settle();
    assert!(park.regions[&1].region.as_ref().unwrap().peers.iter().all(|peer| peer.store_id != 1));
    assert_eq!(park.regions[&1].leader.unwrap().store_id, 3);
}

/// Keys written a second, in each region; they are reported with the next round.
fn traffic(park: &mut Park, keys: &[u64]) {
    for (region, keys) in park.regions.values_mut().zip(keys) {
        region.keys_written = 60 * keys;
        region.approximate_keys = 1_000_000;
        region.interval = Some(TimeInterval { start_timestamp: 100, end_timestamp: 160 });
    }
}

#[test]
fn hot_regions_are_led_from_different_stores() {
    let mut park = Park::new(3, 3, &vec![vec![1, 2, 3]; 12]).on().with(|schedule| schedule.split_hot_regions = false);
    park.settle();
    // Everything that store 1 leads is hot, and nothing else.
    let mut keys: Vec<u64> = Vec::new();
    for region in park.regions.values() {
        keys.push(if region.leader.unwrap().store_id == 1 { 5_000 } else { 10 });
    }
    traffic(&mut park, &keys);
    park.settle();
    let load = |store| park.cluster.regions().load_of(store).traffic;
    assert!((1..=3).all(|store| load(store) >= 5_000), "{:?}", [load(1), load(2), load(3)]);
    assert!(led(&park).iter().all(|leaders| (3..=5).contains(leaders)), "the others make up for it: {:?}", led(&park));
    let decisions = park.decisions.len();
    park.wait(500);
    assert_eq!(park.decisions.len(), decisions, "nothing goes back and forth");
    let hot = park.regions.keys().zip(&keys).find(|(_, keys)| **keys == 5_000).unwrap().0;
    let why = park.cluster.explain_region(*hot, park.now_ms).unwrap();
    assert!(why.contains("hot (5000 keys/s)"), "{why}");
}

#[test]
fn a_region_that_is_too_much_for_one_store_is_split() {
    // One of three regions has all the traffic.
    let busy = |keys_there: u64, hot_region_keys: u32| {
        let mut park =
            Park::new(3, 3, &vec![vec![1, 2, 3]; 3]).on().with(|schedule| schedule.hot_region_keys = hot_region_keys);
        park.settle();
        traffic(&mut park, &[50_000, 10, 10]);
        park.regions.get_mut(&1).unwrap().approximate_keys = keys_there;
        (1..=3).for_each(|id| drop(park.cluster.region_heartbeat(park.regions[&id].clone())));
        let decisions = park.cluster.schedule_round(park.now_ms).unwrap();
        (park, decisions)
    };
    let (mut park, decisions) = busy(1_000_000, 2_000);
    let [Decision { region_id: 1, kind: OperatorKind::Split, why, .. }] = &decisions[..] else {
        panic!("{decisions:?}");
    };
    assert!(why.contains("50000 keys/s"), "{why}");
    let (_, order) = park.cluster.dispatch_now(1, park.now_ms).unwrap();
    assert!(order.split_region.unwrap().keys.is_empty(), "in the middle");
    // It cannot be split; then it does not keep others waiting for long.
    assert!(park.cluster.dispatch_now(1, park.now_ms + 30_000).unwrap().1.split_region.is_none());

    assert_eq!(busy(3, 2_000).1, [], "it is those keys that are hot");
    assert_eq!(busy(1_000_000, 0).1, [], "nothing counts as hot");
}
