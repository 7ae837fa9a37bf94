//! Five detectors that exchange their reports at every tick.

use super::{DiskCondition::*, *};

/// Runs five stores for 100 s, with the waits that `wait(store, tick)` gives. Returns the conditions that store 0
/// passes through, and whether it ever has a successor.
fn run(wait: impl Fn(u32, u32) -> u32) -> (Vec<DiskCondition>, bool) {
    let (mut stores, mut conditions, mut has_successor) = (<[Detector; 5]>::default(), Vec::new(), false);
    for tick in 0..2_000 {
        let reports = stores.each_ref().map(|store| store.own);
        for (id, store) in (0..).zip(&mut stores) {
            store.others = (0..).zip(reports).filter(|(other, _)| *other != u64::from(id)).collect();
            store.tick(wait(id, tick), 0);
        }
        conditions.push(stores[0].own.condition);
        has_successor |= !stores[0].successors.is_empty();
    }
    conditions.dedup();
    (conditions, has_successor)
}

fn hang(ticks: std::ops::Range<u32>, now: u32) -> u32 {
    if ticks.contains(&now) { now - ticks.start + 1 } else { 0 }
}

#[test]
fn a_disk_that_is_slow_on_and_off_stays_slow_until_it_has_recovered() {
    let wait = |store, tick| if store == 0 && tick < 1_400 && tick % 400 < 200 { tick % 5 + 1 } else { 0 };
    assert_eq!(run(wait), (vec![Healthy, Slow, Healthy], true));
}

#[test]
fn a_hung_disk_recovers_through_probation() {
    let wait = |store, tick| if store == 0 { hang(10..500, tick) } else { 0 };
    assert_eq!(run(wait), (vec![Healthy, Hung, Slow, Healthy], true));
}

#[test]
fn a_slow_disk_stands_out_from_noisy_ones() {
    assert_eq!(run(|store, tick| tick % if store == 0 { 5 } else { 2 } + 1), (vec![Healthy, Slow], true));
}

#[test]
fn a_disk_whose_writes_all_take_seconds_stays_hung() {
    assert_eq!(run(|store, tick| if store == 0 { tick % 120 + 1 } else { 0 }), (vec![Healthy, Hung], true));
}

#[test]
fn a_relapse_lengthens_the_probation() {
    let wait = |store, tick| if store == 0 && tick % 560 < 200 { tick % 5 + 1 } else { 0 };
    assert_eq!(run(wait), (vec![Healthy, Slow, Healthy, Slow], true));
}

#[test]
fn a_write_stall_on_the_replicas_of_a_busy_region_is_ignored() {
    assert_eq!(run(|store, tick| if store < 3 { hang(0..160, tick % 200) } else { 0 }), (vec![Healthy], false));
}

#[test]
fn a_store_of_an_earlier_release_succeeds_a_hung_one_in_the_end() {
    let mut detector = Detector { others: [(2, LatencyReport::default())].into(), ..Default::default() };
    (1..HUNG_TICKS).for_each(|wait| detector.tick(wait, 0));
    assert!(detector.successors.is_empty());
    (HUNG_TICKS..HUNG_TICKS + CONFIRM_TICKS).for_each(|wait| detector.tick(wait, 0));
    assert_eq!(detector.successors, [2]);
}

#[test]
fn single_stalls_and_small_differences_are_ignored() {
    assert_eq!(run(|store, tick| if store == 0 { hang(0..70, tick % 1_000) } else { 0 }), (vec![Healthy], false));
    assert_eq!(run(|store, tick| tick % if store == 0 { 12 } else { 5 } + 1), (vec![Healthy], false));
}

#[test]
fn a_stall_of_all_disks_evicts_no_store() {
    for end in (50..400).step_by(7) {
        // Store 0 is the first to notice the stall, and the last to recover.
        let (conditions, has_successor) = run(|store, tick| hang(4 * store..end - 4 * store, tick));
        let expected = if end < HUNG_TICKS { vec![Healthy] } else { vec![Healthy, Hung, Healthy] };
        assert_eq!((conditions, has_successor), (expected, false), "a stall of {end} ticks");
    }
}

/// Lengths and periods of stalls, from 0.2 s in every 0.25 s to 3.9 s in every 39 s.
fn stall_patterns() -> impl Iterator<Item = (u32, u32)> {
    [4, 10, 25, 78].into_iter().flat_map(|ticks| [ticks + 1, ticks * 7 / 4, ticks * 10].map(|period| (ticks, period)))
}

#[test]
fn stalls_of_any_period_and_duty_cycle_evict_a_disk_for_good() {
    for (ticks, period) in stall_patterns() {
        // The other disks are always busy.
        let wait = |store, tick| if store == 0 { hang(0..ticks, tick % period) } else { 1 };
        assert_eq!(run(wait), (vec![Healthy, Slow], true), "{ticks} ticks in {period}");
    }
}

#[test]
fn stalls_stand_out_from_slow_disks_until_they_end() {
    let wait = |store, tick| if store == 0 && tick < 1_400 { hang(0..70, tick % 140) } else { tick % 4 + 1 };
    assert_eq!(run(wait), (vec![Healthy, Slow, Healthy], true));
}

#[test]
fn disks_that_stall_alike_at_different_times_evict_no_store() {
    for (ticks, period) in stall_patterns().skip(2) {
        let wait = |store, tick: u32| hang(0..ticks, (tick + period - store * (period - ticks) / 5) % period);
        assert_eq!(run(wait), (vec![Healthy], false), "{ticks} ticks in {period}");
    }
}

#[test]
fn very_slow_syncs_are_reported_without_a_comparison_until_they_end() {
    let verdicts = |waits: fn(u32) -> (u32, u32)| {
        let mut detector = Detector::default();
        (0..600).map(waits).for_each(|(sync, other)| detector.tick(sync, other));
        let during = detector.is_very_slow();
        (0..200).for_each(|_| detector.tick(0, 0));
        (during, detector.is_very_slow())
    };
    assert_eq!(verdicts(|tick| (tick % 10 + 1, 0)), (true, false));
    assert_eq!(verdicts(|tick| (hang(0..80, tick % 140), 0)), (true, false));
    assert_eq!(verdicts(|tick| (tick % 6 + 1, 0)), (false, false), "moderately slow syncs");
    assert_eq!(verdicts(|tick| (hang(300..590, tick), 0)), (false, false), "a single hang");
    assert_eq!(verdicts(|tick| (1, hang(0..80, tick % 140))), (false, false), "write stalls under load");
}

#[test]
fn disks_that_are_merely_slow_after_a_hang_are_no_longer_hung() {
    let wait = |_, tick| if tick < 260 { tick + 1 } else { tick % 26 + 1 };
    assert_eq!(run(wait), (vec![Healthy, Hung, Healthy], false));
}

#[test]
fn a_disk_that_has_just_recovered_is_not_blamed_for_common_stalls() {
    let wait = |store, tick| match tick {
        1_000..1_200 if store == 0 => tick % 8 + 1,
        1_560.. => hang(0..20, tick % 40),
        _ => 0,
    };
    assert_eq!(run(wait), (vec![Healthy, Slow, Healthy], true));
}

#[test]
fn a_series_of_slow_syncs_in_one_access_is_not_a_hang() {
    // Syncs take 22 ticks, and then an access never ends. Returns its wait at the verdict.
    let hung_after = |fast_ticks: u32, is_in_log: bool| {
        let fast = LatencyReport { ticks: 1, ..Default::default() };
        let mut detector = Detector { others: [(2, fast)].into(), ..Default::default() };
        (0..440).for_each(|tick| detector.tick(tick % 22 + 1, 0));
        (0..fast_ticks).for_each(|_| detector.tick(0, 0));
        assert_eq!(detector.own.condition, Slow);
        (1..1_000).find(|&wait| {
            detector.tick(if is_in_log { wait } else { (wait - 1) % 22 + 1 }, wait);
            detector.own.condition == Hung
        })
    };
    assert_eq!([hung_after(7, true), hung_after(7, false)], [Some(SYNCS_PER_ACCESS * 22); 2]);
    assert_eq!(hung_after(40, true), Some(STUCK_TICKS), "earlier slowness does not delay the verdict");
}
