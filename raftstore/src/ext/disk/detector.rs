//! Decides whether this store's disk is slow or hung, by comparing its latency with that of the other stores.
//!
//! An idle disk has no latency. So a store that sees a slow write becomes *suspect*, and while any store is, all write
//! small probes and publish their latency.
//!
//! Owner: the [`DiskMonitor`](super::DiskMonitor). Invariant: a store compares its good seconds with the bad seconds of
//! the others, so disks that are all slow, or all hang together, yield no successor and move no leadership.

use std::collections::BTreeMap;

/// The latency of a window is the longest wait in it. All times are ticks; by default, a window is one second.
const WINDOW_TICKS: u32 = 20;
const WINDOWS: usize = 8;
/// A slow disk takes more than this many times as long as others, which count as at least one tick.
const SLOW_FACTOR: u32 = 3;
/// It begins to recover when it takes at most this many times as long.
const RECOVERY_FACTOR: u32 = 2;
/// A wait of this length is compared at once, without the windows.
const STUCK_TICKS: u32 = 80;
/// A wait of this length means a hung disk even if no other store is faster.
const HUNG_TICKS: u32 = 200;
/// How long a store probes before it publishes its latency.
const WARM_UP_TICKS: u32 = 4 * WINDOW_TICKS;
/// How long a comparison must hold. Stores notice a common stall, and its end, at slightly different times.
const CONFIRM_TICKS: u32 = 20;
/// How long a disk must keep up with the others before it is healthy again.
const PROBATION_TICKS: u32 = 200;
/// A relapse within this time doubles the probation, up to this length.
const MAX_PROBATION_TICKS: u32 = 12_000;

/// How well a store's disk responds, from best to worst. The numbers are sent to other stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum DiskCondition {
    /// It is about as fast as the disks of the other stores.
    #[default]
    Healthy = 0,
    /// It is much slower than those, or was a moment ago.
    Slow = 1,
    /// A read or write has been waiting for seconds.
    Hung = 2,
}

impl DiskCondition {
    pub(crate) fn from_wire(number: u32) -> Self {
        [Self::Slow, Self::Hung].into_iter().find(|condition| *condition as u32 == number).unwrap_or_default()
    }
}

/// What a store tells the others about its disk. The default describes a store of an earlier release.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LatencyReport {
    pub(crate) condition: DiskCondition,
    /// It asks the others to measure their latency.
    pub(crate) is_suspect: bool,
    /// The latency of its bad windows; 0 if it is not measured.
    pub(crate) ticks: u32,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Detector {
    pub(super) own: LatencyReport,
    /// The reports of the stores that are heard.
    pub(super) others: BTreeMap<u64, LatencyReport>,
    /// While this disk is not healthy: the stores with a much faster one.
    pub(super) successors: Vec<u64>,
    /// The completed windows, newest first.
    windows: [u32; WINDOWS],
    open_window: u32,
    open_ticks: u32,
    probing_ticks: u32,
    outpaced_ticks: u32,
    probation_left: u32,
    /// The length of the current or last probation, and the time since its end.
    probation_ticks: u32,
    healthy_ticks: u32,
}

impl Detector {
    /// Whether idle stages have to write probes.
    pub(super) fn is_probing(&self) -> bool {
        self.probing_ticks > 0
    }

    /// Advances by one tick, at which the slowest stage has been waiting for `wait` ticks.
    pub(super) fn tick(&mut self, wait: u32) {
        let [_, good, .., bad, _, worst] = self.record(wait);
        let is_stuck = wait >= STUCK_TICKS;
        let own = if is_stuck { wait } else { good };
        // A sample may exceed the real wait by one tick.
        let mut faster = self.stores_with(|ticks| (ticks - 1).max(1).saturating_mul(SLOW_FACTOR) < own);
        if wait >= HUNG_TICKS {
            // By now, a disk of unknown speed is the better choice.
            let is_unknown = |other: &LatencyReport| other.ticks == 0 && other.condition != DiskCondition::Hung;
            faster.extend(self.others.iter().filter(|(_, other)| is_unknown(other)).map(|(id, _)| *id));
        }
        let still_lags = self.are_most(&self.stores_with(|ticks| ticks.saturating_mul(RECOVERY_FACTOR) < bad));
        let is_evicted = self.update_probation(self.are_most(&faster), still_lags);
        self.successors = if is_evicted { faster } else { Vec::new() };

        // One completed write does not end a hang if the next takes as long.
        let recent = self.open_window.max(self.windows[0]).max(self.windows[1]);
        let stays_hung = self.own.condition == DiskCondition::Hung && recent >= WINDOW_TICKS;
        let condition = match is_evicted {
            _ if wait >= HUNG_TICKS || stays_hung => DiskCondition::Hung,
            true if is_stuck => DiskCondition::Hung,
            true => DiskCondition::Slow,
            false => DiskCondition::Healthy,
        };
        let is_suspect = is_evicted || worst.max(self.open_window) > SLOW_FACTOR;
        let probes = is_suspect || self.others.values().any(|other| other.is_suspect);
        self.probing_ticks = if probes { self.probing_ticks.saturating_add(1) } else { 0 };
        let latency = bad.max(if wait >= WINDOW_TICKS { wait } else { 1 });
        let ticks = if self.probing_ticks >= WARM_UP_TICKS { latency } else { 0 };
        self.own = LatencyReport { condition, is_suspect, ticks };
    }

    /// Returns whether the store has to avoid leadership.
    fn update_probation(&mut self, is_outpaced: bool, still_lags: bool) -> bool {
        self.outpaced_ticks = if is_outpaced { self.outpaced_ticks.saturating_add(1) } else { 0 };
        let is_confirmed = self.outpaced_ticks >= CONFIRM_TICKS;
        if is_confirmed && self.probation_left == 0 {
            // A disk that is slow only under a leader's load passes every probation.
            let doubled = if self.healthy_ticks < MAX_PROBATION_TICKS { 2 * self.probation_ticks } else { 0 };
            self.probation_ticks = doubled.clamp(PROBATION_TICKS, MAX_PROBATION_TICKS);
        }
        self.probation_left = match is_confirmed || (self.probation_left > 0 && still_lags) {
            true => self.probation_ticks,
            false => self.probation_left.saturating_sub(1),
        };
        self.healthy_ticks = if self.probation_left == 0 { self.healthy_ticks.saturating_add(1) } else { 0 };
        self.probation_left > 0
    }

    /// Adds a sample, and returns the completed windows from best to worst.
    fn record(&mut self, wait: u32) -> [u32; WINDOWS] {
        self.open_window = self.open_window.max(wait);
        self.open_ticks = (self.open_ticks + 1) % WINDOW_TICKS;
        if self.open_ticks == 0 {
            self.windows.rotate_right(1);
            self.windows[0] = std::mem::take(&mut self.open_window);
        }
        let mut sorted = self.windows;
        sorted.sort_unstable();
        sorted
    }

    /// The stores to compare with.
    fn measured(&self) -> impl Iterator<Item = (&u64, &LatencyReport)> {
        self.others.iter().filter(|(_, other)| other.ticks > 0 && other.condition != DiskCondition::Hung)
    }

    fn stores_with(&self, is_wanted_latency: impl Fn(u32) -> bool) -> Vec<u64> {
        self.measured().filter(|(_, other)| is_wanted_latency(other.ticks)).map(|(id, _)| *id).collect()
    }

    fn are_most(&self, stores: &[u64]) -> bool {
        2 * stores.len() > self.measured().count()
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskCondition::*, *};

    /// Runs five stores for 100 s, with the waits that `wait(store, tick)` gives. Returns the conditions that store 0
    /// passes through, and whether it ever has a successor.
    fn run(wait: impl Fn(u32, u32) -> u32) -> (Vec<DiskCondition>, bool) {
        let (mut stores, mut conditions, mut has_successor) = (<[Detector; 5]>::default(), Vec::new(), false);
        for tick in 0..2_000 {
            let reports = stores.each_ref().map(|store| store.own);
            for (id, store) in (0..).zip(&mut stores) {
                store.others = (0..).zip(reports).filter(|(other, _)| *other != u64::from(id)).collect();
                store.tick(wait(id, tick));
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
        (1..HUNG_TICKS).for_each(|wait| detector.tick(wait));
        assert!(detector.successors.is_empty());
        (HUNG_TICKS..HUNG_TICKS + CONFIRM_TICKS).for_each(|wait| detector.tick(wait));
        assert_eq!(detector.successors, [2]);
    }

    #[test]
    fn short_stalls_and_small_differences_are_ignored() {
        assert_eq!(run(|store, tick| if store == 0 { hang(0..60, tick % 200) } else { 0 }), (vec![Healthy], false));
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
}
