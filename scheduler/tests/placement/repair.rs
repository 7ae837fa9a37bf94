//! Replicas that are missing, too many, or on stores that are gone or to leave.

use proto::metapb::{NodeState, Store};
use proto::pdpb::{OperatorStatus, StoreStats};
use scheduler::state::{Error, OperatorKind};

use crate::obedient::{Park, store};

const DOWN: u64 = 30 * 60;

/// Four stores; nine regions on three of them each.
fn park() -> Park {
    let spread: Vec<Vec<u64>> = (0..9).map(|at| (0..3).map(|other| (at + other) % 4 + 1).collect()).collect();
    Park::new(3, 4, &spread).on()
}

fn operators(park: &Park) -> usize {
    park.cluster.operators().filter(|(_, operator)| operator.status == OperatorStatus::Running).count()
}

#[test]
fn a_dead_store_is_replaced_after_its_time_and_not_before() {
    let mut park = park();
    park.settle();
    park.decisions.clear();
    park.alive.remove(&3);
    park.wait(DOWN - 10);
    let repairs =
        |park: &Park| park.decisions.iter().filter(|decision| decision.kind.to_string().contains("move")).count();
    assert_eq!(repairs(&park), 0, "{:?}", park.decisions);
    park.wait(20);
    assert!(repairs(&park) > 0 && park.decisions.iter().any(|decision| decision.why == "store 3 is down"));
    park.settle();
    park.check_complete();
    assert_eq!(park.cluster.regions().load_of(3).region_count, 0);

    // It comes back, empty as its peers were removed, and is used again.
    park.alive.insert(3);
    park.settle();
    park.check_complete();
    assert!(park.cluster.regions().load_of(3).region_count >= 6, "{:?}", park.loads());
}

#[test]
fn the_next_scheduler_goes_on_counting_a_silence() {
    let mut park = park();
    park.settle();
    let state = |park: &Park| park.cluster.store_states()[&3];
    park.alive.remove(&3);
    park.wait(DOWN / 2);
    park.succeed();
    assert_eq!(state(&park), "Disconnected", "from the first moment");
    park.wait(DOWN / 2 - 60);
    assert_eq!(state(&park), "Disconnected");
    park.wait(120);
    assert_eq!(state(&park), "Down");
    park.succeed();
    assert_eq!(state(&park), "Down");

    // Who has come back was never away.
    park.alive.insert(3);
    park.round();
    park.alive.remove(&3);
    park.succeed();
    assert_eq!(state(&park), "Up");
}

#[test]
fn without_another_store_the_replicas_wait_for_one() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3], vec![1, 2, 3]]).on();
    park.alive.remove(&3);
    park.wait(DOWN + 60);
    assert_eq!(park.stores_of(1), [1, 2, 3], "its vote counts if it comes back");
    park.join(4);
    park.settle();
    park.check_complete();
}

#[test]
fn a_store_that_is_to_leave_is_emptied_and_then_removed() {
    let mut park = park();
    park.settle();
    let regions = park.cluster.regions().load_of(2).region_count;
    assert_eq!(park.cluster.remove_store(2, false, park.now_ms).unwrap(), regions);
    assert_eq!(park.cluster.stores().get(2).unwrap().meta.node_state(), NodeState::Removing);
    park.settle();
    assert!(park.cluster.stores().get(2).unwrap().is_tombstone() && !park.alive.contains(&2));
    park.check_complete();

    // Three stores are needed for three replicas.
    let refused = park.cluster.remove_store(1, false, park.now_ms).unwrap_err();
    assert!(matches!(refused, Error::StoreInUse { store_id: 1, others: 2, replicas: 3, .. }), "{refused}");
    // Its address is free.
    park.cluster.put_store(&Store { address: store(2).address, ..store(9) }).unwrap();
}

#[test]
fn a_store_may_stay_after_all() {
    let mut park = park().with(|schedule| schedule.replicas_at_a_time = 1);
    park.settle();
    park.cluster.remove_store(2, false, park.now_ms).unwrap();
    park.wait(2);
    park.cluster.cancel_store_removal(2).unwrap();
    assert!(park.cluster.cancel_store_removal(2).is_err(), "it was not to leave");
    park.settle();
    park.check_complete();
    assert!(park.cluster.regions().load_of(2).region_count >= 6, "{:?}", park.loads());
}

#[test]
fn a_store_is_removed_only_if_it_says_itself_that_it_is_empty() {
    let mut park = park();
    park.settle();
    park.cluster.remove_store(2, false, park.now_ms).unwrap();
    park.alive.remove(&2);
    for _ in 0..30 {
        let stats = StoreStats { store_id: 2, region_count: 1, ..Default::default() };
        park.cluster.store_heartbeat(stats, park.now_ms).unwrap();
        park.round();
    }
    assert_eq!(park.cluster.regions().load_of(2).region_count, 0);
    assert!(!park.cluster.stores().get(2).unwrap().is_tombstone());
}

#[test]
fn the_removal_of_a_dead_store_ends_with_its_last_replica() {
    let mut park = Park::new(3, 4, &[vec![1, 2, 3]]).on();
    park.alive.remove(&2);
    park.cluster.remove_store(2, false, park.now_ms).unwrap();
    while park.cluster.regions().load_of(2).region_count > 0 {
        assert!(!park.cluster.stores().get(2).unwrap().is_tombstone() && park.now_ms < 1_100_000);
        park.round();
    }
    park.succeed();
    park.look();
    assert!(!park.cluster.stores().get(2).unwrap().is_tombstone(), "no region leader has confirmed the map");
    park.wait(20);
    assert!(park.cluster.stores().get(2).unwrap().is_tombstone());
}

#[test]
fn a_dead_store_whose_replicas_were_moved_is_removed_without_force() {
    let mut park = Park::new(3, 4, &[vec![1, 2, 3]]);
    park.alive.remove(&2);
    park.cluster.add_operator(1, OperatorKind::MovePeer { from: 2, to: 4 }, park.now_ms).unwrap();
    park.settle();
    assert_eq!(park.cluster.remove_store(2, false, park.now_ms).unwrap(), 0);
    assert!(park.cluster.stores().get(2).unwrap().is_tombstone());
}

#[test]
fn replicas_that_lack_or_are_too_many_are_put_right() {
    let mut park = Park::new(3, 5, &[vec![1, 2], vec![1, 2, 3, 4], vec![5], vec![1, 2, 3, 4, 5]]).on();
    park.settle();
    park.check_complete();
    park.cluster.put_config(proto::metapb::Cluster { id: 0, max_peer_count: 5 }).unwrap();
    park.settle();
    park.check_complete();
    park.cluster.put_config(proto::metapb::Cluster { id: 0, max_peer_count: 1 }).unwrap();
    park.settle();
    park.check_complete();
}

#[test]
fn the_store_of_a_new_replica_dies_and_another_one_takes_it() {
    let mut park = Park::new(3, 5, &[vec![1, 2, 3]]).on();
    park.alive.remove(&3);
    park.wait(DOWN);
    let to = park.decisions.iter().find_map(|decision| match decision.kind {
        OperatorKind::MovePeer { to, .. } => Some(to),
        _ => None,
    });
    let to = to.expect("a replica in place of that on store 3");
    park.alive.remove(&to);
    park.wait(2 * DOWN);
    park.settle();
    park.check_complete();
}

#[test]
fn nobody_waits_for_long_for_a_dead_store_to_lead() {
    // Store 1 leads everything; the store that is to have its share dies at that moment.
    let mut park = Park::new(2, 2, &vec![vec![1, 2]; 4]).with(|schedule| schedule.balance_leaders = true);
    let decided = park.cluster.schedule_round(park.now_ms).unwrap();
    assert!(decided.iter().all(|decision| decision.kind == OperatorKind::TransferLeader { store_id: 2 }));
    let region = decided[0].region_id;
    let orders = |park: &mut Park, after: u64| {
        park.cluster.dispatch_now(region, park.now_ms + after).and_then(|(_, order)| order.transfer_leader)
    };
    assert!(orders(&mut park, 0).is_some() && orders(&mut park, 1_900).is_some());
    assert!(orders(&mut park, 2_000).is_none() && orders(&mut park, 2_100).is_none());
    assert_eq!(park.cluster.schedule_round(park.now_ms + 2_200).unwrap(), [], "it is doubted until it reports");
    park.settle();
    assert_eq!(park.cluster.regions().load_of(2).leader_count, 2);
}

#[test]
fn a_store_that_leads_another_region_is_doubted_no_longer() {
    let mut park = Park::new(2, 2, &[vec![1, 2], vec![2, 1]]);
    let demote = OperatorKind::AddPeer { store_id: 1, learner: true };
    park.cluster.add_operator(1, demote, park.now_ms).unwrap();
    let is_to_hand_over = |park: &mut Park, after: u64| {
        park.cluster.dispatch_now(1, park.now_ms + after).is_some_and(|(_, order)| order.transfer_leader.is_some())
    };
    assert!(is_to_hand_over(&mut park, 0));
    assert!(!is_to_hand_over(&mut park, 2_000), "it was to lead for too long");
    park.cluster.region_heartbeat(park.regions[&2].clone()).unwrap();
    assert!(is_to_hand_over(&mut park, 2_100));
}

#[test]
fn a_store_that_has_missed_a_transfer_still_gets_voters() {
    let mut park = Park::new(2, 2, &[vec![1, 2], vec![1]]);
    park.cluster.add_operator(1, OperatorKind::TransferLeader { store_id: 2 }, park.now_ms).unwrap();
    for after in [0, 2_000] {
        park.cluster.dispatch_now(1, park.now_ms + after);
    }
    park.cluster.add_operator(2, OperatorKind::AddPeer { store_id: 2, learner: false }, park.now_ms).unwrap();
    (0..4).for_each(|_| park.region_reports(2));
    let peers = &park.cluster.regions().get(2).unwrap().meta.peers;
    assert_eq!(Vec::from_iter(peers.iter().map(|peer| peer.role())), [proto::metapb::PeerRole::Voter; 2]);
}

#[test]
fn a_removed_store_is_replaced_at_once() {
    let mut park = park();
    park.settle();
    park.alive.remove(&4);
    park.wait(40);
    park.cluster.remove_store(4, true, park.now_ms).unwrap();
    park.settle();
    park.check_complete();
}

#[test]
fn what_is_left_of_a_region_goes_on_when_most_of_it_was_given_up() {
    let mut park = Park::new(3, 5, &vec![vec![1, 2, 3]; 4]);
    [2, 3].iter().for_each(|store| _ = park.alive.remove(store));
    park.wait(40);
    let problems = park.cluster.problems();
    assert!(problems[0].remedy.contains("--accept-loss"), "{problems:?}");
    let refused = park.cluster.remove_store(2, true, park.now_ms).unwrap_err().to_string();
    assert!(refused.contains("--accept-loss"), "{refused}");
    assert!(park.cluster.declare_store_lost(1, park.now_ms).is_err(), "it runs");
    for lost in [2, 3] {
        assert_eq!(park.cluster.declare_store_lost(lost, park.now_ms).unwrap(), 4);
    }
    let mut park = park.on();
    park.settle();
    park.check_complete();
    assert_eq!(park.cluster.problems(), []);
}

#[test]
fn the_learner_that_is_left_becomes_a_voter_before_the_last_one_is_removed() {
    let mut park = Park::new(3, 6, &[vec![1, 2, 3]]);
    park.cluster.add_operator(1, OperatorKind::AddPeer { store_id: 4, learner: true }, park.now_ms).unwrap();
    park.settle();
    assert_eq!(park.stores_of(1), [1, 2, 3, 4]);
    park.alive.retain(|store| *store > 3);
    park.wait(40);
    (1..=3).for_each(|lost| _ = park.cluster.declare_store_lost(lost, park.now_ms).unwrap());
    let mut park = park.on();
    park.settle();
    park.check_complete();
    assert_eq!(park.stores_of(1), [4, 5, 6]);
    let first = &park.decisions[0].kind;
    assert_eq!(*first, OperatorKind::AddPeer { store_id: 4, learner: false });
}

#[test]
fn regions_with_too_few_good_replicas_are_a_problem_for_people() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]).on();
    let report = |store_id, damaged: &[u64]| StoreStats {
        store_id,
        region_count: 1,
        damaged_regions_id: damaged.to_vec(),
        ..Default::default()
    };
    park.cluster.store_heartbeat(report(1, &[1]), park.now_ms).unwrap();
    let problems = park.cluster.problems();
    assert!(problems.iter().all(|problem| problem.heals()), "{problems:?}");
    park.cluster.store_heartbeat(report(2, &[1]), park.now_ms).unwrap();
    let problems = park.cluster.problems();
    assert!(
        problems[0].cause.contains("1 region (1) with most replicas corrupted") && !problems[0].heals(),
        "{problems:?}"
    );
}

#[test]
fn stores_that_all_report_together_were_not_silent() {
    let mut park = park().with(|schedule| schedule.max_store_down_seconds = 15);
    park.settle();
    park.decisions.clear();
    for round in 0..10 {
        park.now_ms += 10_000;
        // Whoever comes first now comes last the next time.
        for store in 1..=4 {
            let store = if round % 2 == 0 { store } else { 5 - store };
            park.store_reports(store);
            assert_eq!(park.cluster.stores().get(store).unwrap().silent_ms(), 0);
            park.look();
        }
    }
    assert_eq!(park.decisions, []);
}

#[test]
fn a_clock_that_jumps_makes_no_store_a_dead_one() {
    let mut park = park();
    park.settle();
    park.decisions.clear();
    for jump in [24 * 3600 * 1000, 7 * 24 * 3600 * 1000] {
        park.now_ms += jump;
        park.wait(100);
    }
    park.now_ms -= 3600 * 1000;
    park.wait(100);
    assert_eq!(park.decisions, []);
}

#[test]
fn few_replicas_are_on_their_way_at_a_time() {
    let everywhere = vec![vec![1, 2, 3]; 40];
    let mut park = Park::new(3, 4, &everywhere).on().with(|schedule| schedule.replicas_at_a_time = 2);
    park.alive.remove(&3);
    park.cluster.remove_store(3, true, park.now_ms + 60_000).unwrap();
    for _ in 0..200 {
        park.round();
        assert!(operators(&park) <= 2 + 8, "two replicas, eight leaderships");
    }
    park.settle();
    park.check_complete();
}

#[test]
fn what_is_off_does_not_happen_and_people_come_first() {
    let mut park = Park::new(3, 4, &[vec![1, 2], vec![1, 2], vec![1, 2], vec![1, 2]]);
    park.wait(10);
    assert_eq!(park.decisions, [], "everything is off");
    park.cluster.add_operator(1, OperatorKind::AddPeer { store_id: 4, learner: false }, park.now_ms).unwrap();
    let mut park = park.with(|schedule| schedule.repair = true);
    park.settle();
    assert!(park.stores_of(1) == [1, 2, 4] && park.decisions.iter().all(|decision| decision.region_id != 1));
    assert!(park.decisions.iter().all(|decision| decision.author.name() == "repair"), "{:?}", park.decisions);
}

/// Five stores of which 4 and 5 die. Regions 1 to 3 lose their quorum with them, and regions 4 and 5 keep it.
fn park_with_two_doomed_stores() -> Park {
    let regions = [vec![1, 4, 5], vec![2, 4, 5], vec![3, 4, 5], vec![1, 2, 4], vec![2, 3, 5]];
    Park::new(3, 5, &regions).with(|schedule| schedule.repair = true)
}

fn is_repaired(park: &Park, region: u64) -> bool {
    park.healthy(&park.regions[&region]) == 3
}

#[test]
fn regions_without_a_quorum_get_no_repair_slot() {
    let mut park = park_with_two_doomed_stores();
    park.alive.retain(|store| *store < 4);
    park.wait(DOWN + 120);
    assert!(is_repaired(&park, 4) && is_repaired(&park, 5), "{:?}", park.decisions);
    assert!(park.decisions.iter().all(|decision| decision.region_id > 3), "{:?}", park.decisions);
    let why = park.cluster.explain_region(1, park.now_ms).unwrap();
    assert!(why.contains("no quorum, so it cannot be repaired: store "), "{why}");
}

#[test]
fn an_operator_whose_region_loses_its_quorum_frees_its_slot() {
    let mut park = park_with_two_doomed_stores();
    for (region, to) in [(1, 3), (2, 1)] {
        park.cluster.add_operator(region, OperatorKind::MovePeer { from: 4, to }, park.now_ms).unwrap();
    }
    park.alive.retain(|store| *store < 4);
    park.wait(DOWN + 120);
    assert!(is_repaired(&park, 4) && is_repaired(&park, 5), "{:?}", park.decisions);
}
