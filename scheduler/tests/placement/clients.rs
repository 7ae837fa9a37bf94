//! What clients want of regions: spread over the stores, and split at certain keys.

use bytes::Bytes;
use proto::pdpb::OperatorStatus;
use scheduler::ext::split_at::SplitProgress;
use scheduler::state::{Author, OperatorKind};

use crate::obedient::{Park, store};

/// Thirty regions on three of six stores, which are as full as the others by regions of their own.
fn park() -> Park {
    let together = vec![vec![1, 2, 3]; 30];
    let others = vec![vec![4, 5, 6]; 30];
    let mut park = Park::new(3, 6, &[together, others].concat()).on();
    park.settle();
    assert!(park.stores_of(1) == [1, 2, 3] && park.stores_of(60) == [4, 5, 6], "everything is balanced");
    park
}

#[test]
fn regions_of_a_group_are_spread_one_after_the_other() {
    let mut park = park().with(|schedule| schedule.replicas_at_a_time = 4);
    for region in 1..=30 {
        assert!(park.cluster.scatter("table", &[region], park.now_ms).unwrap().is_empty());
        park.round();
    }
    assert!(park.cluster.is_scattering(30));
    park.settle();
    park.check_complete();
    assert!((1..=30).all(|region| !park.cluster.is_scattering(region)));
    let ended = (1..=30).filter_map(|region| park.cluster.operator(region)).map(|operator| operator.status);
    let ended: Vec<OperatorStatus> = ended.collect();
    assert!(!ended.is_empty() && ended.iter().all(|status| *status == OperatorStatus::Success), "{ended:?}");
    let (mut replicas, mut leaders) = ([0; 7], [0; 7]);
    for region in 1..=30 {
        park.stores_of(region).iter().for_each(|store| replicas[*store as usize] += 1);
        leaders[park.regions[&region].leader.unwrap().store_id as usize] += 1;
    }
    assert!(replicas[1..].iter().all(|count| (13..=17).contains(count)), "{replicas:?}");
    assert!(leaders[1..].iter().all(|count| (3..=7).contains(count)), "{leaders:?}");
    assert!(park.decisions.iter().any(|decision| decision.author == Author::Scatter));
}

#[test]
fn balancing_leaves_a_scatter_group_alone_until_it_expires() {
    let mut park = Park::new(3, 3, &vec![vec![1, 2, 3]; 30]).on();
    park.settle();
    park.cluster.scatter("table", &Vec::from_iter(1..=30), park.now_ms).unwrap();
    park.wait(60);
    assert!((1..=30).all(|region| !park.cluster.is_scattering(region)));

    park.cluster.put_store(&store(4)).unwrap();
    park.alive.insert(4);
    park.wait(200);
    assert_eq!(park.loads()[&4], (0, 0));
    park.wait(200);
    assert_ne!(park.loads()[&4], (0, 0));
}

#[test]
fn what_cannot_be_spread_is_told_or_given_up() {
    let mut park = park();
    assert_eq!(park.cluster.scatter("", &[1, 99], park.now_ms).unwrap(), [99]);
    assert!(park.cluster.scatter(&"a".repeat(300), &[1], park.now_ms).is_err());
    park.alive.retain(|store| *store <= 3);
    park.round();
    park.cluster.scatter("late", &[2], park.now_ms).unwrap();
    park.wait(400);
    assert!(!park.cluster.is_scattering(2), "after some minutes nobody waits any more");
}

#[test]
fn regions_are_split_where_clients_want_them_to_begin() {
    let mut park = park();
    let keys: Vec<Bytes> = ["000001", "0000015", "0000012", "0000025"].map(Bytes::from).to_vec();
    let progress = park.cluster.split_at(&keys, park.now_ms).unwrap();
    assert_eq!(progress, SplitProgress { done: vec![2], begun: vec![2, 3] });
    let operator = park.cluster.operator(2).unwrap();
    assert_eq!((operator.kind, operator.author), (OperatorKind::Split, Author::People));
    let (_, order) = park.cluster.dispatch_now(2, park.now_ms).unwrap();
    assert_eq!(order.split_region.unwrap().keys, ["0000012", "0000015"].map(Bytes::from));
    assert!(park.cluster.split_at(&keys, park.now_ms).unwrap().begun.is_empty(), "it is under way");

    let mut parts = park.regions[&2].clone();
    let region = parts.region.as_mut().unwrap();
    region.region_epoch.as_mut().unwrap().version += 2;
    region.start_key = keys[1].clone();
    let answer = park.cluster.region_heartbeat(parts).unwrap();
    assert!(park.cluster.dispatch(answer, park.now_ms).split_region.is_none());
    assert_eq!(park.cluster.operator(2).unwrap().status, OperatorStatus::Success);
    assert!(park.cluster.split_at(&vec![Bytes::new(); 7_000], 0).is_err());
}
