//! What people are told to look at fits what has happened, and goes when it is over.

use proto::metapb::Store;
use scheduler::state::{Cluster, Condition, DEFAULT_SCHEDULE, Options, Problem, RegionInfo};
use storage::MemEngine;

use crate::obedient::{Park, store};

/// As many as there are.
const ALL: usize = usize::MAX;

fn only(condition: &Condition) -> &Problem {
    let [problem] = &condition.problems[..] else { panic!("one problem was expected: {condition:?}") };
    problem
}

#[test]
fn a_store_that_dies_is_a_problem_until_its_replicas_are_elsewhere() {
    let mut park = Park::new(3, 5, &vec![vec![1, 2, 3]; 20]).on();
    park.settle();
    assert_eq!(park.cluster.condition(ALL).problems, []);

    park.alive.remove(&2);
    park.wait(60);
    let condition = park.cluster.condition(ALL);
    let problem = only(&condition);
    assert!(problem.what.contains("Store 2 at 127.0.0.1:20002 is disconnected") && !problem.heals, "{problem:?}");
    assert!(problem.remedy.contains("Restart it") && problem.remedy.contains("1800 s"), "{problem:?}");
    assert_eq!((condition.stores[&2], condition.stores[&1]), ("Disconnected", "Up"));

    while park.cluster.condition(ALL).stores[&2] != "Down" {
        park.round();
    }
    let condition = park.cluster.condition(ALL);
    assert!(condition.problems.iter().all(|problem| problem.heals), "{condition:?}");
    let told: Vec<&str> = condition.problems.iter().map(|problem| &*problem.what).collect();
    assert!(told.iter().any(|told| told.contains("awaiting repair, with a target of 3 healthy replicas")), "{told:?}");
    assert!(told.iter().any(|told| told.contains("Replicas still to be rebuilt elsewhere")), "{told:?}");

    park.settle();
    let condition = park.cluster.condition(ALL);
    assert!(only(&condition).remedy.contains("tinykv-ctl store remove 2"), "{condition:?}");
    park.cluster.remove_store(2, false, park.now_ms).unwrap();
    assert_eq!(park.cluster.condition(ALL).problems, []);
}

#[test]
fn regions_that_cannot_be_served_come_first_with_the_stores_to_start() {
    let mut park = Park::new(3, 4, &[vec![1, 2, 3], vec![1, 2, 3], vec![1, 2, 4]]);
    park.alive.retain(|id| [1, 4].contains(id));
    park.wait(60);
    let condition = park.cluster.condition(ALL);
    let first = &condition.problems[0];
    assert!(first.what.starts_with("2 regions (1, 2) without a quorum"), "{condition:?}");
    assert!(first.remedy.contains("stores 2, 3"), "{condition:?}");
    assert_eq!(condition.problems.len(), 3, "and two stores: {condition:?}");
}

#[test]
fn what_was_given_up_is_said_as_it_is() {
    let after_a_loss = |alive: &[u64]| {
        let mut park = Park::new(3, 5, &[vec![2, 1, 3], vec![2, 3, 4], vec![1, 2, 3]]);
        park.alive.retain(|id| alive.contains(id));
        park.wait(60);
        for id in 2..=4 {
            park.cluster.give_up_store(id, park.now_ms).unwrap();
        }
        park
    };
    let park = after_a_loss(&[1, 5]);
    let has_leader = |region: &RegionInfo| region.leader.is_some_and(|leader| leader.store_id != 1);
    assert!(!park.cluster.regions().iter().any(has_leader));
    let condition = park.cluster.condition(ALL);
    let [gone, led, left] = &condition.problems[..] else { panic!("{condition:?}") };
    assert!(gone.what.starts_with("1 region (2) without any replica") && !gone.heals, "{condition:?}");
    assert!(
        led.what.starts_with("1 region (3) awaiting repair") && led.remedy.contains("set repair on"),
        "{condition:?}"
    );
    assert!(left.what.starts_with("1 region (1) with most replicas lost") && left.heals, "{condition:?}");

    // It may have what was committed last.
    let park = after_a_loss(&[1]);
    let condition = park.cluster.condition(ALL);
    let waits = condition.problems.iter().find(|problem| problem.what.starts_with("1 region (1)"));
    let waits = waits.unwrap_or_else(|| panic!("{condition:?}"));
    assert!(waits.remedy.contains("Restart store 5."), "{condition:?}");
    assert_eq!(park.cluster.silence(0, park.now_ms), None);
    let later = park.now_ms + 100_000;
    assert_eq!(park.cluster.silence(later - 1, later), None, "it has just started");
    let silence = park.cluster.silence(0, later).unwrap();
    assert!(silence.what.starts_with("No store has sent a heartbeat"), "{silence:?}");
}

#[test]
fn what_the_scheduler_cannot_do_alone_is_asked_of_people() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]).on();
    park.alive.remove(&3);
    park.wait(2000);
    let condition = park.cluster.condition(ALL);
    assert!(condition.problems[0].what.contains("no store can take another one"), "{condition:?}");
    assert!(condition.problems[0].remedy.contains("Add a store"), "{condition:?}");

    let mut park = park.with(|schedule| schedule.repair = false);
    park.join(4);
    park.wait(20);
    let condition = park.cluster.condition(ALL);
    assert!(condition.problems[0].remedy.contains("scheduler set repair on"), "{condition:?}");
}

#[test]
fn a_new_cluster_says_how_many_stores_it_needs() {
    let options = Options { new_cluster_id: Some(7), max_peer_count: 3, schedule: DEFAULT_SCHEDULE };
    let mut cluster = Cluster::open(MemEngine::new(), options).unwrap();
    cluster.put_store(&Store { version: "7.5.0".into(), ..store(1) }).unwrap();
    let condition = cluster.condition(ALL);
    assert!(only(&condition).what.contains("needs 3 stores and has 1."), "{condition:?}");
}
