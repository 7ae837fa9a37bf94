//! Project 3C, second part: replicas move from full stores to emptier ones, one region at a time.
//!
//! Every region has ten mebibytes. Regions that only make a store full have one replica more or less than is wanted, so they stay.

use proto::metapb::{StoreLabel, StoreState};
use scheduler::state::{Decision, OperatorKind};

use crate::obedient::Park;

/// What is decided for the sake of balance now.
fn decide(park: &mut Park) -> Option<OperatorKind> {
    let decisions = park.cluster.schedule_round(park.now_ms).unwrap();
    assert!(decisions.len() <= 1, "one replica at a time: {decisions:?}");
    decisions.first().map(|Decision { kind, .. }| *kind)
}

/// Stores with so many regions each, besides the regions given, which come first. Only balance-regions is on.
fn park(replicas: u32, regions: &[&[u64]], fill: &[(u64, usize)]) -> Park {
    let stores = fill.iter().map(|(store, _)| *store).max().unwrap_or(0);
    // One replica where three or five are wanted; two copies of nothing where one is: those are never moved.
    let filler = fill.iter().flat_map(|(store, count)| vec![vec![*store]; *count]);
    let regions: Vec<Vec<u64>> = regions.iter().map(|stores| stores.to_vec()).chain(filler).collect();
    Park::new(replicas, stores, &regions).with(|schedule| {
        schedule.balance_regions = true;
        schedule.replicas_at_a_time = 1;
    })
}

fn moved(from: u64, to: u64) -> Option<OperatorKind> {
    Some(OperatorKind::MovePeer { from, to })
}

#[test]
fn replicas1_3c() {
    // Stores with 6, 8, 8 and 16 regions.
    let counts = [(1, 6), (2, 8), (3, 8), (4, 16)];
    let mut park = park(1, &[], &counts);
    assert_eq!(decide(&mut park), moved(4, 1), "from the fullest to the emptiest");
    assert_eq!(decide(&mut park), None, "one replica is on its way from the store already");
    park.settle();
    let loads: Vec<usize> = park.loads().values().map(|(regions, _)| *regions).collect();
    assert!(loads.iter().all(|regions| (9..=11).contains(regions)), "{loads:?}");
    let moves = park.decisions.len();
    park.wait(50);
    assert_eq!(park.decisions.len(), moves, "nothing moves for ever");

    // The emptiest is to leave.
    let mut park = self::park(1, &[], &counts);
    park.cluster.set_store_state(1, StoreState::Offline).unwrap();
    assert_eq!(decide(&mut park), moved(4, 2));

    // Regions that lack a replica, or have too many, have other worries.
    let mut park = self::park(2, &[], &counts);
    assert_eq!(decide(&mut park), None);

    // Store 2 is below the mean, so it must not become a second source while store 1 is at its limit.
    let mut park = self::park(1, &[], &[(1, 40), (2, 8), (4, 0)]);
    assert_eq!(decide(&mut park), moved(1, 3));
}

#[test]
fn replicas3_3c() {
    // One region on the three fullest stores: there is no better place among them.
    let three: &[&[u64]] = &[&[1, 2, 3]];
    let mut park = self::park(3, three, &[(1, 15), (2, 14), (3, 13)]);
    assert_eq!(decide(&mut park), None);
    // Better stores appear one after the other; the best one gets it, from the fullest.
    for (count, best) in [(14, None), (13, moved(1, 4)), (2, moved(1, 4))] {
        let mut park = self::park(3, three, &[(1, 15), (2, 14), (3, 13), (4, count)]);
        assert_eq!(decide(&mut park), best, "store 4 has {count}");
    }
    let mut park = self::park(3, three, &[(1, 15), (2, 14), (3, 13), (4, 2), (5, 1), (6, 0)]);
    assert_eq!(decide(&mut park), moved(1, 6));
    // Whoever is silent gets nothing.
    let stores = [(1, 15), (2, 14), (3, 13), (4, 2), (5, 1), (6, 0)];
    let mut park = self::park(3, three, &stores).with(|schedule| schedule.balance_regions = false);
    park.alive.remove(&6);
    park.wait(60);
    let mut park = park.with(|schedule| schedule.balance_regions = true);
    assert_eq!(decide(&mut park), moved(1, 5));
    // A fuller store neither.
    let mut park = self::park(3, three, &[(1, 15), (2, 14), (3, 13), (4, 30)]);
    assert_eq!(decide(&mut park), None);
}

#[test]
fn replicas5_3c() {
    let five: &[&[u64]] = &[&[1, 2, 3, 4, 5]];
    let full = [(1, 3), (2, 4), (3, 5), (4, 6), (5, 27)];
    let mut park = self::park(5, five, &[&full[..], &[(6, 8)]].concat());
    assert_eq!(decide(&mut park), moved(5, 6), "the fullest store that has the region gives it away");
    let mut park = self::park(5, five, &[&full[..], &[(6, 8), (7, 7)]].concat());
    assert_eq!(decide(&mut park), moved(5, 7));
    // The fullest store of all has nothing that can be moved.
    let mut park = self::park(5, five, &[&full[..], &[(6, 8), (7, 40)]].concat());
    assert_eq!(decide(&mut park), moved(5, 6));
}

#[test]
fn replace_pending_region_3c() {
    // All three are on the fullest store; the third has no data there yet, so it is the cheapest.
    let regions: &[&[u64]] = &[&[1, 2, 3], &[2, 1, 3], &[2, 1, 3]];
    let mut park = self::park(3, regions, &[(1, 20), (2, 7), (3, 7), (4, 0)]);
    let mut third = park.regions[&3].clone();
    third.pending_peers = third.region.as_ref().unwrap().peers[1..2].to_vec();
    park.cluster.region_heartbeat(third).unwrap();
    let decisions = park.cluster.schedule_round(park.now_ms).unwrap();
    assert_eq!((decisions[0].region_id, decisions[0].kind), (3, OperatorKind::MovePeer { from: 1, to: 4 }));

    let mut park = self::park(3, &regions[..2], &[(1, 20), (2, 7), (3, 7), (4, 0)]);
    let first = park.cluster.schedule_round(park.now_ms).unwrap().first().map(|decision| decision.region_id);
    assert_eq!(first, Some(2), "store 1 leads region 1 and follows in region 2: the follower must move first");
}

#[test]
fn balance_tolerance_3c() {
    let decision = |regions| decide(&mut park(1, &[], &[(1, 100), (2, regions)]));
    assert_eq!(decision(95), None, "a difference of exactly 5% is not worth a move");
    assert_eq!(decision(94), moved(1, 2), "a difference of 6% is worth a move");
}

#[test]
fn balance_keeps_replicas_apart_3c() {
    // The only movable region is on stores 3 and 1. Store 3 is the fullest, and stores 2 and 4 are empty.
    let decision = |zones: &[&str]| {
        let mut park =
            park(2, &[&[3, 1]], &[(3, 20), (zones.len() as u64, 0)]).with(|schedule| schedule.spread_replicas = true);
        for (id, &zone) in (1..).zip(zones) {
            park.cluster.change_store(id, &[StoreLabel { key: "zone".into(), value: zone.into() }], None).unwrap();
        }
        decide(&mut park)
    };
    assert_eq!(decision(&["a", "a", "b"]), None, "a replica must not move into the zone of the region's other replica");
    assert_eq!(decision(&["a", "c", "b"]), moved(3, 2), "a replica may move to a zone without another replica");
    assert_eq!(decision(&["a", "a", "b", "b"]), moved(3, 4), "a replica may move within its own zone");
}

#[test]
fn balance_beside_repair_3c() {
    let mut park = park(1, &[], &[(1, 16), (2, 6)]).with(|schedule| schedule.repair = true);
    assert_eq!(decide(&mut park), moved(1, 2), "with repair on, a region that needs no repair must still be moved");

    // Repair will move a replica out of zone a once the replica on store 3 has caught up.
    let mut park = Park::new(3, 5, &vec![vec![1, 2, 3]; 7]);
    for (id, zone) in (1..).zip(["a", "a", "b", "b", "c"]) {
        park.cluster.change_store(id, &[StoreLabel { key: "zone".into(), value: zone.into() }], None).unwrap();
    }
    let mut park = park.on();
    for mut heartbeat in park.regions.clone().into_values() {
        heartbeat.pending_peers = heartbeat.region.as_ref().unwrap().peers[2..].to_vec();
        park.cluster.region_heartbeat(heartbeat).unwrap();
    }
    let decisions = park.cluster.schedule_round(park.now_ms).unwrap();
    let moves: Vec<_> = decisions.iter().filter(|it| matches!(it.kind, OperatorKind::MovePeer { .. })).collect();
    assert!(moves.is_empty(), "balancing must skip a region that repair is about to spread, but decided {moves:?}");
    let mut park = park.with(|schedule| schedule.repair = false);
    let first = park.cluster.schedule_round(park.now_ms).unwrap().first().map(|decision| decision.kind);
    assert_eq!(first, moved(3, 4), "with repair off, balancing must not wait for it");
}
