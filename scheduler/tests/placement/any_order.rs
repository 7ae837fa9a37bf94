//! Stores come, leave and die in any order: whatever happens, every region has its replicas in the end, and nothing runs in circles.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use scheduler::state::OperatorKind;

use crate::obedient::Park;

#[derive(Clone, Copy, Debug)]
enum Event {
    Join,
    Die(usize),
    Return(usize),
    Leave(usize),
    Wait(u64),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        2 => Just(Event::Join),
        2 => (0usize..8).prop_map(Event::Die),
        2 => (0usize..8).prop_map(Event::Return),
        1 => (0usize..8).prop_map(Event::Leave),
        4 => (1u64..2500).prop_map(Event::Wait),
    ]
}

/// Applies an event, unless it would take a region the majority of its data for good.
fn happen(park: &mut Park, event: Event, next: &mut u64) {
    let running: Vec<u64> = park.alive.iter().copied().collect();
    let stores = || park.cluster.stores().iter().filter(|store| !store.is_tombstone()).map(|store| store.meta.id);
    let away: Vec<u64> = stores().filter(|id| !park.alive.contains(id)).collect();
    match event {
        Event::Join => {
            park.join(*next);
            *next += 1;
        }
        Event::Die(which) if running.len() > 3 && away.is_empty() => {
            // One at a time; the next one when everything is whole again.
            park.alive.remove(&running[which % running.len()]);
        }
        Event::Return(which) if !away.is_empty() => _ = park.alive.insert(away[which % away.len()]),
        Event::Leave(which) => _ = park.cluster.remove_store(running[which % running.len()], false, park.now_ms),
        Event::Wait(seconds) => park.wait(seconds),
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, rng_seed: RngSeed::Fixed(3), ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow: make test-all PARTS=placement"]
    fn every_region_is_whole_in_the_end(events in prop::collection::vec(event(), 1..12)) {
        let mut park = Park::new(3, 4, &vec![vec![1, 2, 3]; 12]).on();
        park.is_strict = false;
        let mut next = 5;
        for event in events {
            happen(&mut park, event, &mut next);
        }
        // Two more stores, so that there is a place for everything; then the dead have time to be given up.
        park.join(next);
        park.join(next + 1);
        park.wait(2000);
        park.settle();
        park.check_complete();
        let loads = park.loads();
        let of = |load: fn(&(usize, usize)) -> usize| {
            let (min, max) = (loads.values().map(load).min().unwrap(), loads.values().map(load).max().unwrap());
            max - min
        };
        // Two stores that have no region in common cannot hand each other anything.
        prop_assert!(of(|load| load.0) <= 2 && of(|load| load.1) <= 2, "{loads:?}");
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=placement"]
fn nothing_is_moved_back() {
    let mut park = Park::new(3, 3, &vec![vec![1, 2, 3]; 60]).on();
    (4..=9).for_each(|id| park.join(id));
    park.settle();
    park.check_complete();
    let mut moved: BTreeMap<(u64, u64), u32> = BTreeMap::new();
    for decision in &park.decisions {
        if let OperatorKind::MovePeer { to, .. } = decision.kind {
            *moved.entry((decision.region_id, to)).or_default() += 1;
        }
    }
    let loads = park.loads();
    assert!(
        loads.values().all(|(regions, leaders)| (19..=21).contains(regions) && (5..=8).contains(leaders)),
        "{loads:?}"
    );
    assert!(moved.len() <= 125 && moved.values().all(|times| *times == 1), "{} moves: {moved:?}", moved.len());
}
