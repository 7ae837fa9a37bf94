//! Replicas are kept apart as far as the stores' labels tell places apart.

use std::collections::BTreeSet;

use proto::metapb::{Store, StoreLabel};
use scheduler::ext::health::{Kind, Severity};
use scheduler::state::OperatorKind;

use crate::obedient::{Park, store};

fn labels(places: &[(&str, &str)]) -> Vec<StoreLabel> {
    places.iter().map(|(key, value)| StoreLabel { key: (*key).into(), value: (*value).into() }).collect()
}

/// Puts each store into a zone.
fn zones(park: &mut Park, zones: &[&str]) {
    for (id, zone) in (1..).zip(zones) {
        park.cluster.change_store(id, &labels(&[("zone", zone)]), None).unwrap();
    }
}

fn zones_of(park: &Park, region: u64, zones: &[&'static str]) -> BTreeSet<&'static str> {
    park.stores_of(region).iter().map(|store| zones[*store as usize - 1]).collect()
}

#[test]
fn every_region_gets_into_all_zones_and_stays_there() {
    const ZONES: [&str; 7] = ["a", "a", "a", "b", "b", "c", "c"];
    let mut park = Park::new(3, 7, &vec![vec![1, 2, 3]; 30]).on();
    zones(&mut park, &ZONES);
    park.settle();
    park.check_complete();
    assert!((1..=30).all(|region| zones_of(&park, region, &ZONES).len() == 3));
    let loads: Vec<usize> = park.loads().values().map(|load| load.0).collect();
    assert!(loads[..3].iter().all(|load| (9..=11).contains(load)), "a zone shares its replicas: {loads:?}");
    assert!(loads[3..].iter().all(|load| (14..=16).contains(load)), "{loads:?}");
    let why = park.cluster.explain_region(1, park.now_ms).unwrap();
    assert!(why.contains("has its 3 replicas"), "{why}");

    // A zone is gone for good: two replicas have to share one.
    park.alive.retain(|store| *store <= 5);
    park.wait(2_000);
    park.settle();
    park.check_complete();
    assert!((1..=30).all(|region| zones_of(&park, region, &ZONES).len() == 2));
    // It comes back.
    park.alive.extend([6, 7]);
    park.settle();
    assert!((1..=30).all(|region| zones_of(&park, region, &ZONES).len() == 3));
}

#[test]
fn balance_moves_nothing_to_where_another_replica_is_near() {
    // Store 2 has nothing, and is in the zone of store 1.
    let mut park = Park::new(2, 4, &vec![vec![1, 3]; 20]);
    zones(&mut park, &["a", "a", "b", "a"]);
    let mut park = park.on();
    park.settle();
    assert_eq!(park.loads()[&3].0, 20, "it is the only one in its zone");
    assert!(park.decisions.iter().all(|decision| !matches!(decision.kind, OperatorKind::MovePeer { from: 3, .. })));
    let why = park.cluster.explain_region(1, park.now_ms).unwrap();
    assert!(why.contains("share zone a"), "{why}");
    let park = park.with(|schedule| schedule.spread_replicas = false);
    let mut park = park;
    park.settle();
    assert!(park.loads()[&3].0 < 12, "without places only numbers count: {:?}", park.loads());
}

/// Every region is to leave store 1 or 2, as soon as its replica on store 3 has caught up. That may have come for nothing otherwise.
#[test]
fn balance_leaves_regions_alone_that_are_to_be_spread() {
    let mut park = Park::new(3, 5, &vec![vec![1, 2, 3]; 7]);
    zones(&mut park, &["a", "a", "b", "b", "c"]);
    let mut park = park.on();
    for mut region in park.regions.clone().into_values() {
        region.pending_peers = region.region.as_ref().unwrap().peers[2..].to_vec();
        park.cluster.region_heartbeat(region).unwrap();
    }
    let decisions = park.cluster.schedule_round(park.now_ms).unwrap();
    assert!(decisions.iter().all(|decision| !matches!(decision.kind, OperatorKind::MovePeer { .. })), "{decisions:?}");
}

#[test]
fn racks_and_hosts_count_where_zones_do_not_help() {
    let mut park = Park::new(2, 4, &vec![vec![1, 2]; 6]).on();
    for (id, rack, host) in [(1, "1", "x"), (2, "1", "y"), (3, "2", "x"), (4, "2", "y")] {
        park.cluster.change_store(id, &labels(&[("zone", "a"), ("rack", rack), ("host", host)]), None).unwrap();
    }
    park.settle();
    for region in 1..=6 {
        let stores = park.stores_of(region);
        assert!(stores.len() == 2 && stores[0] <= 2 && stores[1] >= 3, "one in each rack: {stores:?}");
    }
}

#[test]
fn configured_location_labels_replace_the_default_ones() {
    let mut park = Park::new(2, 3, &[vec![1, 2]]).on();
    for (id, dc, zone) in [(1, "east", "a"), (2, "east", "b"), (3, "west", "a")] {
        park.cluster.change_store(id, &labels(&[("dc", dc), ("zone", zone)]), None).unwrap();
    }
    park.settle();
    assert_eq!(park.stores_of(1), [1, 2]);
    park.cluster.set_location_labels("dc,zone".parse().unwrap());
    park.settle();
    assert!(park.stores_of(1).contains(&3));
    assert!(park.decisions.iter().any(|decision| decision.why.contains("dc east")), "{:?}", park.decisions);
}

#[test]
fn a_label_without_effect_is_reported() {
    for (levels, keys, expected) in [
        ("zone,host", &["zone", "host"][..], None),
        ("zone,host", &["dc"], Some(Severity::Warning)),
        ("zone,host", &["Zone", "host"], Some(Severity::Warning)),
        ("zone,host", &["disk", "host"], Some(Severity::Notice)),
        ("dc", &["dc"], None),
        ("dc", &["zone"], Some(Severity::Warning)),
        ("", &["disk"], None),
    ] {
        let mut park = Park::new(3, 3, &[vec![1, 2, 3]]);
        park.cluster.set_location_labels(levels.parse().unwrap());
        for (id, key) in keys.iter().flat_map(|key| [(1, *key), (3, *key)]) {
            park.cluster.change_store(id, &labels(&[(key, "a")]), None).unwrap();
        }
        let mut problems = park.cluster.problems();
        problems.retain(|problem| problem.kind == Kind::UnusedLabel);
        assert!(problems.iter().map(|problem| problem.severity).eq(expected), "{keys:?} in {levels}: {problems:?}");
        assert!(problems.iter().all(|problem| problem.cause.contains(&format!("{:?} of stores 1, 3", keys[0]))));
    }
}

#[test]
fn the_remedy_for_an_unused_label_is_a_complete_command() {
    for (key, argument) in [("dc", "dc="), ("zone ", "'zone '="), ("a'b", r"'a'\''b'=")] {
        let mut park = Park::new(3, 3, &[vec![1, 2, 3]]);
        park.cluster.change_store(2, &labels(&[(key, "a")]), None).unwrap();
        let problem = park.cluster.problems().into_iter().find(|problem| problem.kind == Kind::UnusedLabel).unwrap();
        assert!(problem.remedy.ends_with(&format!("tinykv-ctl store label 2 {argument}")), "{problem:?}");
    }
}

#[test]
fn labels_that_people_set_outlive_a_restart_of_the_store() {
    let mut park = Park::new(3, 3, &[vec![1, 2, 3]]);
    park.cluster.change_store(1, &labels(&[("zone", "a"), ("disk", "ssd")]), None).unwrap();
    let starts = Store { labels: labels(&[("zone", "b"), ("host", "x")]), ..store(1) };
    park.cluster.put_store(&starts).unwrap();
    let known = |park: &Park| park.cluster.stores().get(1).unwrap().meta.labels.clone();
    assert_eq!(
        known(&park),
        labels(&[("zone", "b"), ("host", "x"), ("disk", "ssd")]),
        "the store knows better where it is"
    );
    park.cluster.change_store(1, &labels(&[("disk", "")]), None).unwrap();
    assert_eq!(known(&park), labels(&[("zone", "b"), ("host", "x")]));
    assert!(park.cluster.change_store(1, &labels(&[("zone", &"a".repeat(300))]), None).is_err());
    assert!(park.cluster.change_store(9, &[], None).is_err());
    assert_eq!(known(&park).len(), 2, "what is refused changes nothing");
}
