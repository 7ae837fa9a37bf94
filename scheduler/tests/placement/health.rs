//! What people are told to look at fits what has happened, and goes when it is over.

use proto::metapb::Store;
use scheduler::ext::health::HealthProblem;
use scheduler::state::{Cluster, DEFAULT_SCHEDULE, Options, RegionInfo};
use storage::MemEngine;

use crate::obedient::{Park, store};

fn only(problems: &[HealthProblem]) -> &HealthProblem {
    let [problem] = problems else { panic!("one problem was expected: {problems:?}") };
    problem
}

#[test]
fn a_store_that_dies_is_a_problem_until_its_replicas_are_elsewhere() {
    let mut park = Park::new(3, 5, &vec![vec![1, 2, 3]; 20]).on();
    park.settle();
    assert_eq!(park.cluster.problems(), []);

    park.alive.remove(&2);
    park.wait(60);
    let problems = park.cluster.problems();
    let problem = only(&problems);
    assert!(problem.cause.contains("Store 2 at 127.0.0.1:20002 is disconnected") && !problem.heals(), "{problem:?}");
    assert!(problem.remedy.contains("Restart it") && problem.remedy.contains("1800 s"), "{problem:?}");
    let states = park.cluster.store_states();
    assert_eq!((states[&2], states[&1]), ("Disconnected", "Up"));

    while park.cluster.store_states()[&2] != "Down" {
        park.round();
    }
    let problems = park.cluster.problems();
    assert!(problems.iter().all(|problem| problem.heals()), "{problems:?}");
    let told: Vec<&str> = problems.iter().map(|problem| &*problem.cause).collect();
    assert!(told.iter().any(|told| told.contains("awaiting repair, with a target of 3 healthy replicas")), "{told:?}");
    assert!(told.iter().any(|told| told.contains("Replicas still to be rebuilt elsewhere")), "{told:?}");

    park.settle();
    let problems = park.cluster.problems();
    assert!(only(&problems).remedy.contains("tinykv-ctl store remove 2"), "{problems:?}");
    park.cluster.remove_store(2, false, park.now_ms).unwrap();
    assert_eq!(park.cluster.problems(), []);
}

#[test]
fn regions_that_cannot_be_served_come_first_with_the_stores_to_start() {
    let mut park = Park::new(3, 4, &[vec![1, 2, 3], vec![1, 2, 3], vec![1, 2, 4]]);
    park.alive.retain(|id| [1, 4].contains(id));
    park.wait(60);
    let problems = park.cluster.problems();
    let first = &problems[0];
    assert!(first.cause.starts_with("2 regions (1, 2) without a quorum"), "{problems:?}");
    assert!(first.remedy.contains("stores 2, 3"), "{problems:?}");
    assert_eq!(problems.len(), 3, "and two stores: {problems:?}");
}

#[test]
fn what_was_given_up_is_said_as_it_is() {
    let after_a_loss = |alive: &[u64]| {
        let mut park = Park::new(3, 5, &[vec![2, 1, 3], vec![2, 3, 4], vec![1, 2, 3]]);
        park.alive.retain(|id| alive.contains(id));
        park.wait(60);
        for id in 2..=4 {
            park.cluster.declare_store_lost(id, park.now_ms).unwrap();
        }
        park
    };
    let park = after_a_loss(&[1, 5]);
    let has_leader = |region: &RegionInfo| region.leader.is_some_and(|leader| leader.store_id != 1);
    assert!(!park.cluster.regions().iter().any(has_leader));
    let problems = park.cluster.problems();
    let [gone, left, led] = &problems[..] else { panic!("{problems:?}") };
    assert!(gone.cause.starts_with("1 region (2) without any replica") && !gone.heals(), "{problems:?}");
    assert!(
        led.cause.starts_with("1 region (3) awaiting repair") && led.remedy.contains("set repair on"),
        "{problems:?}"
    );
    assert!(left.cause.starts_with("1 region (1) with most replicas lost") && left.heals(), "{problems:?}");

    // It may have what was committed last.
    let park = after_a_loss(&[1]);
    let problems = park.cluster.problems();
    let waits = problems.iter().find(|problem| problem.cause.starts_with("1 region (1)"));
    let waits = waits.unwrap_or_else(|| panic!("{problems:?}"));
    assert!(waits.remedy.contains("Restart store 5."), "{problems:?}");
}

#[test]
fn what_the_scheduler_cannot_do_alone_is_asked_of_people() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]).on();
    park.alive.remove(&3);
    park.wait(2000);
    let problems = park.cluster.problems();
    assert!(problems[0].cause.contains("no store can take another one"), "{problems:?}");
    assert!(problems[0].remedy.contains("Add a store"), "{problems:?}");

    let mut park = park.with(|schedule| schedule.repair = false);
    park.join(4);
    park.wait(20);
    let problems = park.cluster.problems();
    assert!(problems[0].remedy.contains("scheduler set repair on"), "{problems:?}");
}

#[test]
fn a_new_cluster_says_how_many_stores_it_needs() {
    let options = Options { new_cluster_id: Some(7), max_peer_count: 3, schedule: DEFAULT_SCHEDULE };
    let mut cluster = Cluster::open(MemEngine::new(), options).unwrap();
    cluster.put_store(&Store { version: "7.5.0".into(), ..store(1) }).unwrap();
    let problems = cluster.problems();
    assert!(only(&problems).cause.contains("needs 3 stores and has 1."), "{problems:?}");
}

#[cfg(not(without_compat))]
#[test]
#[allow(deprecated)]
fn the_released_condition_lists_healing_problems_last() {
    let mut park = Park::new(3, 5, &[vec![2, 1, 3], vec![2, 3, 4], vec![1, 2, 3]]);
    park.alive.retain(|id| [1, 5].contains(id));
    park.wait(60);
    for id in 2..=4 {
        park.cluster.declare_store_lost(id, park.now_ms).unwrap();
    }
    let condition = park.cluster.condition(usize::MAX);
    assert_eq!(Vec::from_iter(condition.problems.iter().map(|problem| problem.heals)), [false, false, true]);
    assert_eq!(condition.stores[&2], "Tombstone");
    assert_eq!(park.cluster.silence(0, park.now_ms), None);
    let later = park.now_ms + 100_000;
    assert_eq!(park.cluster.silence(later - 1, later), None, "it has just started");
    let silence = park.cluster.silence(0, later).unwrap();
    assert!(silence.what.starts_with("No store has sent a heartbeat"), "{silence:?}");
}
