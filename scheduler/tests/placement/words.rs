//! `tinykv-ctl scheduler why`: what it says fits what is done.

use crate::obedient::Park;

#[test]
fn a_region_says_what_it_has_and_what_it_waits_for() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3], vec![1, 2, 3]]).on();
    park.settle();
    let why = |park: &Park| park.cluster.explain_region(1, park.now_ms).unwrap();
    assert!(why(&park).contains("has its 3 replicas") && why(&park).contains("no other store"), "{}", why(&park));

    park.alive.remove(&3);
    park.wait(1900);
    let text = why(&park);
    assert!(
        text.contains("no store can take it") && text.contains("store 3 is down") && text.contains("Add a store"),
        "{text}"
    );
    let text = park.cluster.explain_store(3).unwrap();
    assert!(text.contains("store 3 is down (no heartbeat for") && text.contains("Region 1 is blocked"), "{text}");

    let mut park = park.with(|schedule| schedule.repair = false);
    park.join(4);
    park.wait(5);
    let text = why(&park);
    assert!(text.contains("move the peer on store 3 to store 4") && text.contains("scheduler set repair on"), "{text}");
    let mut park = park.with(|schedule| schedule.repair = true);
    park.cluster.schedule_round(park.now_ms).unwrap();
    let text = why(&park);
    assert!(text.contains("because store 3 is down; started by repair 0 s ago"), "{text}");
    park.settle();
    assert!(park.cluster.explain_region(99, 0).is_err() && park.cluster.explain_store(99).is_err());
}

#[test]
fn a_store_says_how_it_is() {
    let mut park = Park::new(1, 3, &[vec![1], vec![1], vec![2], vec![3]]).on();
    park.settle();
    assert!(park.cluster.explain_store(1).unwrap().contains("store 1 is up; "));
    park.alive.remove(&2);
    park.wait(60);
    let text = park.cluster.explain_store(2).unwrap();
    assert!(text.contains("is disconnected (no heartbeat for") && text.contains("after 1800 s"), "{text}");
    let text = park.cluster.explain_region(3, park.now_ms).unwrap();
    assert!(text.contains("has its 1 replica, but store") && text.contains("is disconnected"), "{text}");
}
