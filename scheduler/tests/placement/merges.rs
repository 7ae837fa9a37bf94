//! Merges: which neighbours the scheduler joins, which it keeps apart, and how it follows the stores.

use bytes::Bytes;
use proto::Extended;
use proto::featurepb::{SplitLimits, StoreReport};
use proto::healthpb::{DiskCondition, StoreHealth};
use proto::metapb::{Region, RegionEpoch, StoreLabel};
use proto::operatorpb::MergeSettings;
use proto::pdpb::{KeyRange, OperatorStatus, StoreStats, TimeInterval};
use proto::recoverypb::RestoreRequest;
use proto::{format, merge};
use scheduler::ext::keyspaces::NewKeyspace;
use scheduler::ext::label_rules::LabelRule;
use scheduler::ext::merge::DEFAULT_MERGE_SETTINGS;
use scheduler::ext::recovery::recover_from;
use scheduler::state::{Error, OperatorKind};
use storage::MemEngine;
use storage::codec::encode_bytes;

use crate::obedient::{Park, region, report};

const LIMITS: SplitLimits = SplitLimits { max_bytes: 144 << 20, max_keys: 1_440_000 };
const INTERVAL: u64 = 600;
const SETTINGS: MergeSettings = MergeSettings { split_merge_interval_seconds: INTERVAL, ..DEFAULT_MERGE_SETTINGS };

/// An upgraded cluster with automatic merges, whose regions have 100 bytes each.
fn small(stores: u64, regions: &[Vec<u64>]) -> Park {
    let mut park = Park::new(3, stores, regions);
    park.regions.values_mut().for_each(|region| region.approximate_size = 100);
    park.cluster.put_merge_settings(SETTINGS).unwrap();
    for store_id in 1..=stores {
        park.cluster.report_store(StoreReport { store_id, format: format::CURRENT, ..Default::default() }).unwrap();
    }
    set_limits(&mut park, LIMITS);
    park.round();
    park
}

fn aligned(count: usize) -> Park {
    small(3, &vec![vec![1, 2, 3]; count])
}

fn set_limits(park: &mut Park, limits: SplitLimits) {
    for store_id in park.alive.clone() {
        park.cluster.report_split_limits(store_id, limits).unwrap();
    }
}

fn meta(park: &mut Park, id: u64) -> &mut Region {
    park.regions.get_mut(&id).unwrap().region.as_mut().unwrap()
}

fn order(park: &mut Park, source_id: u64) -> Option<Region> {
    park.cluster.dispatch_now(source_id, park.now_ms)?.1.merge?.target
}

/// One look, whose merge orders the stores carry out. As after a real merge, the target does not know its size at first.
fn look(park: &mut Park) {
    for source_id in park.cluster.schedule_merges(park.now_ms).unwrap() {
        let Some(target) = order(park, source_id) else { continue };
        let source = park.regions.remove(&source_id).unwrap();
        assert_eq!(*meta(park, target.id), target);
        assert_eq!(merge::obstacle(source.region.as_ref().unwrap(), &target), None);
        *meta(park, target.id) = merge::joined(source.region.as_ref().unwrap(), &target);
        let size = std::mem::take(&mut park.regions.get_mut(&target.id).unwrap().approximate_size);
        park.region_reports(target.id);
        park.regions.get_mut(&target.id).unwrap().approximate_size = size + source.approximate_size;
    }
}

/// Returns the number of regions afterwards.
fn run(park: &mut Park, seconds: u64) -> usize {
    for _ in 0..seconds / 10 {
        park.round();
        look(park);
    }
    park.cluster.regions().len()
}

fn refusal(park: &mut Park, source_id: u64, target_id: u64) -> String {
    park.cluster.request_merge(source_id, target_id, park.now_ms).unwrap_err().to_string()
}

fn newest(park: &Park) -> (OperatorStatus, &str) {
    park.cluster.merges().next().map(|merge| (merge.status, merge.detail.as_str())).unwrap()
}

#[test]
fn hundreds_of_empty_regions_collapse_without_waiting_for_heartbeats() {
    let mut park = aligned(300);
    assert_eq!(run(&mut park, INTERVAL - 20), 300, "they may have been split just before the start");
    park.wait(20);
    (0..20).for_each(|_| look(&mut park));
    assert_eq!(park.cluster.regions().len(), 1);
    assert!(park.cluster.merges().all(|merge| merge.status == OperatorStatus::Success));
    assert!(park.cluster.merges().all(|merge| merge.reason() == "the region is small"));
}

#[test]
fn replicas_are_aligned_within_the_limit_on_moves_while_balancing_runs() {
    let placements: Vec<Vec<u64>> = (0..24).map(|at| (0..3).map(|peer| 1 + (at * 2 + peer) % 6).collect()).collect();
    let mut park = small(6, &placements).on();
    for _ in 0..400 {
        run(&mut park, 10);
        let running = park.cluster.operators().filter(|(_, operator)| operator.status == OperatorStatus::Running);
        let mut arrivals = [0; 7];
        for (_, operator) in running {
            if let OperatorKind::MovePeer { to, .. } = operator.kind {
                arrivals[to as usize] += 1;
            }
        }
        assert!(arrivals.iter().all(|count| *count <= 1), "{arrivals:?}");
    }
    assert_eq!(park.cluster.regions().len(), 1);
    park.check_complete();
}

#[test]
fn a_merged_region_stays_well_below_the_smallest_split_limit() {
    let mut park = aligned(16);
    park.cluster.report_split_limits(2, SplitLimits { max_bytes: 600, ..LIMITS }).unwrap();
    assert!(run(&mut park, 2 * INTERVAL) < 8);
    assert_eq!(park.regions.values().map(|region| region.approximate_size).max(), Some(400));
}

#[test]
fn each_reason_keeps_two_neighbours_apart() {
    type Change = fn(&mut Park);
    let cases: [(&str, Change); 9] = [
        ("", |_| {}),
        ("off", |park| park.cluster.put_merge_settings(MergeSettings { enabled: false, ..SETTINGS }).unwrap()),
        ("max-merge-region-size", |park| {
            park.regions.values_mut().for_each(|region| region.approximate_size = 21 << 20)
        }),
        ("max-merge-region-keys", |park| {
            park.regions.values_mut().for_each(|region| region.approximate_keys = 200_001)
        }),
        ("paused", |park| park.cluster.pause_merges(10 * INTERVAL, park.now_ms).unwrap()),
        ("unhealthy replica", |park| assert!(park.alive.remove(&3))),
        ("not known yet", |park| {
            park.regions.get_mut(&1).unwrap().approximate_size = 0;
            park.succeed();
            set_limits(park, LIMITS);
        }),
        ("two thirds", Park::succeed),
        ("hot", |park| {
            let schedule = proto::operatorpb::Schedule { hot_region_keys: 2_000, ..*park.cluster.schedule() };
            park.cluster.put_schedule(schedule).unwrap();
            for region in park.regions.values_mut() {
                (region.keys_read, region.interval) =
                    (1_000, Some(TimeInterval { start_timestamp: 1, end_timestamp: 2 }));
            }
        }),
    ];
    for (reason, apply) in cases {
        let mut park = aligned(2);
        apply(&mut park);
        assert_eq!(run(&mut park, 2 * INTERVAL), if reason.is_empty() { 1 } else { 2 }, "{reason}");
        if !["", "off"].contains(&reason) {
            let why = park.cluster.explain_region(1, park.now_ms).unwrap();
            assert!(why.contains(reason), "{reason}: {why}");
        }
    }
}

#[test]
fn a_split_and_a_failover_each_start_the_interval_again() {
    let mut park = aligned(1);
    run(&mut park, 2 * INTERVAL);
    let mut left = region(2, ("", "m"), &[1, 2, 3]);
    left.region_epoch.as_mut().unwrap().version = 3;
    (meta(&mut park, 1).start_key, meta(&mut park, 1).region_epoch) = ("m".into(), left.region_epoch);
    park.regions.insert(2, report(&left, 1));
    assert_eq!(run(&mut park, INTERVAL - 20), 2);
    park.succeed();
    set_limits(&mut park, LIMITS);
    assert_eq!(park.cluster.merge_settings(), SETTINGS);
    assert_eq!(run(&mut park, INTERVAL - 20), 2);
    assert_eq!(run(&mut park, 50), 1);
}

#[test]
fn the_bounds_of_label_rules_and_of_new_keyspaces_stay() {
    let mut park = aligned(4);
    let bounds: [Bytes; 3] = [encode_bytes(b"a").into(), encode_bytes(b"b").into(), encode_bytes(b"c").into()];
    for (id, bound) in (1..).zip(&bounds) {
        (meta(&mut park, id).end_key, meta(&mut park, id + 1).start_key) = (bound.clone(), bound.clone());
    }
    // Rising versions let each heartbeat displace the old ranges.
    (1..=4).for_each(|id| meta(&mut park, id).region_epoch.as_mut().unwrap().version = 10 + id);
    park.round();
    let mut rule = LabelRule::default();
    rule.id = "meta".into();
    rule.labels = vec![StoreLabel { key: "kind".into(), value: "meta".into() }];
    rule.ranges = vec![KeyRange { start_key: Bytes::new(), end_key: bounds[0].clone() }];
    park.cluster.change_label_rules(&[], vec![rule]).unwrap();
    park.cluster.create_keyspace(NewKeyspace::named("app"), park.now_ms).unwrap();
    assert!(refusal(&mut park, 1, 2).contains("label rule"));
    assert!(refusal(&mut park, 3, 4).contains("keyspace"));
    park.cluster.request_merge(2, 3, park.now_ms).unwrap();
}

#[test]
fn the_reserved_last_region_never_merges() {
    let mut park = aligned(2);
    let boundary = Bytes::from(merge::reserved_boundary());
    (meta(&mut park, 1).end_key, meta(&mut park, 2).start_key) = (boundary.clone(), boundary);
    (1..=2).for_each(|id| meta(&mut park, id).region_epoch.as_mut().unwrap().version = 10 + id);
    assert_eq!(run(&mut park, 2 * INTERVAL), 2);
    assert!(refusal(&mut park, 1, 2).contains("reserved"));
    assert!(refusal(&mut park, 2, 1).contains("reserved"));
}

#[test]
fn a_merge_never_costs_zone_spread() {
    let mut park = small(4, &[vec![1, 2, 3], vec![1, 2, 4]]);
    for (id, zone) in (1..).zip(["a", "b", "c", "a"]) {
        park.cluster.change_store(id, &[StoreLabel { key: "zone".into(), value: zone.into() }], None).unwrap();
    }
    assert!(refusal(&mut park, 1, 2).contains("fewer zones"));
    assert_eq!(run(&mut park, 2 * INTERVAL), 1);
    assert_eq!(park.stores_of(1), [1, 2, 3]);
}

#[test]
fn a_request_is_checked_and_needs_only_heartbeats() {
    let mut old = Park::new(3, 3, &vec![vec![1, 2, 3]; 2]);
    assert!(!old.cluster.merge_settings().enabled, "a manual scheduler does not merge");
    assert!(refusal(&mut old, 1, 2).contains("need data format 3"));

    let mut park = small(4, &[vec![1, 2, 3], vec![2, 3, 4], vec![2, 3, 4]]);
    for (source_id, target_id, reason) in [(1, 3, "not adjacent"), (1, 1, "different"), (1, 9, "region 9 not found")] {
        assert!(refusal(&mut park, source_id, target_id).contains(reason), "{reason}");
    }
    (0..2).for_each(|_| park.cluster.request_merge(1, 2, park.now_ms).unwrap());
    assert!(refusal(&mut park, 3, 2).contains("region 1 is merging into region 2"));
    assert_eq!(order(&mut park, 1), None);
    park.wait(80);
    assert_eq!(park.stores_of(1), [2, 3, 4]);
    assert_eq!(order(&mut park, 1), park.regions[&2].region);
    assert_eq!(order(&mut park, 2), None);
}

#[test]
fn a_rollback_a_timeout_and_an_operator_each_end_a_merge() {
    let mut park = aligned(2);
    park.cluster.request_merge(1, 2, park.now_ms).unwrap();
    park.round();
    for expected in [OperatorStatus::Running, OperatorStatus::Cancel] {
        meta(&mut park, 1).region_epoch.as_mut().unwrap().version += 1;
        park.round();
        assert_eq!(newest(&park).0, expected);
    }
    assert!(newest(&park).1.contains("rolled"));
    let why = park.cluster.explain_region(1, park.now_ms).unwrap();
    assert!(why.contains("Its last merge into region 2 failed: the stores rolled"), "{why}");

    park.cluster.request_merge(1, 2, park.now_ms).unwrap();
    park.wait(80);
    assert_eq!(newest(&park).0, OperatorStatus::Timeout);

    park.cluster.request_merge(1, 2, park.now_ms).unwrap();
    park.cluster.add_operator(2, OperatorKind::TransferLeader { store_id: 2 }, park.now_ms).unwrap();
    assert_eq!((newest(&park).0, order(&mut park, 1)), (OperatorStatus::Replace, None));
}

#[test]
fn a_merge_is_the_latest_operator_until_another_one_starts() {
    let mut park = aligned(2);
    let latest = |park: &Park| park.cluster.latest_merge(1).map(|merge| merge.status);
    park.cluster.request_merge(1, 2, park.now_ms).unwrap();
    assert!(order(&mut park, 1).is_some());
    assert_eq!(latest(&park), Some(OperatorStatus::Running));
    park.wait(80);
    assert_eq!(latest(&park), Some(OperatorStatus::Timeout));

    park.cluster.add_operator(1, OperatorKind::TransferLeader { store_id: 2 }, park.now_ms).unwrap();
    assert_eq!(latest(&park), None);
    park.wait(30);
    assert_eq!((park.cluster.operator(1).unwrap().status, latest(&park)), (OperatorStatus::Success, None));
}

#[test]
fn why_region_says_that_merges_are_off() {
    let mut park = aligned(2);
    park.cluster.put_merge_settings(MergeSettings { enabled: false, ..SETTINGS }).unwrap();
    let text = park.cluster.explain_region(1, park.now_ms).unwrap();
    assert!(text.contains("scheduler set merge on"), "{text}");
}

#[test]
fn a_region_may_have_lost_all_its_keys_to_a_missed_merge_and_split() {
    let mut park = aligned(2);
    let mut moved = region(1, ("x", ""), &[1, 2, 3]);
    moved.region_epoch.as_mut().unwrap().version = 6;
    let mut namesake = moved.clone();
    namesake.peers.iter_mut().for_each(|peer| peer.id += 50);
    assert!(matches!(park.cluster.region_heartbeat(report(&namesake, 1)), Err(Error::Moved { .. })));
    park.cluster.region_heartbeat(report(&moved, 1)).unwrap();
    park.succeed();
    assert_eq!(park.cluster.regions().iter().map(|region| &region.meta).collect::<Vec<_>>(), [&moved]);
}

#[test]
fn recovery_prefers_the_merged_region_to_a_lagging_stores_source() {
    let (mut source, target) = (region(1, ("", "m"), &[1, 2, 3]), region(2, ("m", ""), &[1, 2, 3]));
    source.region_epoch.as_mut().unwrap().version += 1;
    let joined = merge::joined(&source, &target);
    let found = RestoreRequest { cluster_id: 7, regions: vec![source, target, joined.clone()], ..Default::default() };
    assert_eq!(recover_from(MemEngine::new(), Extended { base: found, extra: Default::default() }).unwrap(), [joined]);
}

#[test]
fn no_merge_starts_with_a_full_or_corrupted_replica() {
    let healthy = StoreStats { store_id: 3, ..Default::default() };
    for (stats, reason) in [
        (StoreStats { is_busy: true, ..healthy.clone() }, "store 3 has a full disk"),
        (StoreStats { damaged_regions_id: vec![2], ..healthy }, "store 3 has a corrupted replica"),
    ] {
        let mut park = aligned(2);
        park.wait(2 * INTERVAL);
        park.cluster.store_heartbeat(stats, park.now_ms).unwrap();
        look(&mut park);
        assert_eq!(park.cluster.merges().count(), 0, "{reason}");
        assert!(refusal(&mut park, 1, 2).contains(reason));
        assert_eq!(run(&mut park, 10), 1, "the store has recovered");
    }
}

#[test]
fn only_an_empty_source_moves_to_an_almost_full_store() {
    for (bytes, regions) in [(100, 1), (1 << 20, 2)] {
        let mut park = small(4, &[vec![1, 2, 3], vec![1, 2, 4]]);
        park.regions.values_mut().for_each(|region| region.approximate_size = bytes);
        park.full.extend(1..=4);
        assert_eq!(run(&mut park, 2 * INTERVAL), regions, "regions of {bytes} bytes");
    }
}

/// `PrepareMerge` raises `conf_ver`, which the survivor does not make up for.
#[test]
fn a_survivor_that_missed_a_rollback_is_accepted_with_a_higher_version() {
    let mut park = aligned(2);
    let before = park.regions[&1].clone();
    let at = |conf_ver, version, term| {
        let mut heartbeat = before.clone();
        heartbeat.region.as_mut().unwrap().region_epoch = Some(RegionEpoch { conf_ver, version });
        heartbeat.term = term;
        heartbeat
    };
    park.cluster.region_heartbeat(at(3, 4, 6)).unwrap();
    park.cluster.region_heartbeat(at(2, 5, 7)).unwrap_err();
    for store_id in [2, 3] {
        let stats = StoreStats { store_id, is_stopping: true, ..Default::default() };
        park.cluster.store_heartbeat(stats, park.now_ms).unwrap();
        park.cluster.declare_store_lost(store_id, park.now_ms).unwrap();
    }
    park.cluster.region_heartbeat(at(2, 2, 7)).unwrap_err();
    park.cluster.region_heartbeat(at(2, 5, 7)).unwrap();
}

#[test]
fn no_merge_starts_with_a_replica_on_a_slow_disk() {
    let mut park = aligned(2);
    let report = StoreHealth { store_id: 3, disk: DiskCondition::Slow as i32, ..Default::default() };
    park.cluster.report_health(report).unwrap();
    assert!(refusal(&mut park, 1, 2).contains("store 3 has a slow disk"));
}

#[test]
fn a_merge_that_keeps_rolling_back_is_tried_ever_less_often() {
    let (mut park, mut attempts) = (aligned(2), 0);
    park.wait(2 * INTERVAL);
    for _ in 0..70 {
        park.round();
        for source_id in park.cluster.schedule_merges(park.now_ms).unwrap() {
            assert!(order(&mut park, source_id).is_some());
            meta(&mut park, source_id).region_epoch.as_mut().unwrap().version += 2;
            attempts += 1;
        }
    }
    assert_eq!(attempts, 5, "700 s have room for pauses of 30, 60, 120 and 240 s");
}
