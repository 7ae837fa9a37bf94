//! The record against a model that forgets nothing, with stores and readers of both protocols.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

const WINDOW: u64 = 400;

/// The scheduler's two values and its clock.
#[derive(Default)]
struct Scheduler {
    summary: Bytes,
    entries: Bytes,
    now: u64,
}

impl Scheduler {
    fn timestamp(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    fn record(&self) -> Record {
        Record::decode(&self.summary, self.entries.clone())
    }

    fn announce(&mut self, deletion: &Deletion, window: u64) {
        let (mut record, now) = (self.record(), self.timestamp());
        record.put(deletion.clone(), now, now + window);
        (self.summary, self.entries) = record.encode();
        assert!(record.entries.len() <= MAX_ENTRIES && self.entries.len() < 19 << 10);
    }

    fn delete(&mut self, range: &KeyRange, oldest_ts: u64) {
        let deletion = Deletion::new(self.timestamp(), range, oldest_ts);
        self.announce(&deletion, WINDOW);
        self.announce(&deletion, 0);
    }

    /// What a store of a00e504a does.
    fn raise(&mut self, until: u64) {
        self.summary = self.summary.clone().max(proto::range_deletion_value(until));
    }

    fn tears(&self, range: &KeyRange, ts: u64) -> bool {
        Verdict::new(range.clone(), ts).update(&self.record())
    }
}

fn under(prefix: &str) -> KeyRange {
    KeyRange { start: format!("{prefix}/").into(), end: format!("{prefix}0").into() }
}

#[test]
fn a_deletion_tears_only_snapshots_of_its_keys_and_timestamps() {
    let mut scheduler = Scheduler { now: 100, ..Default::default() };
    scheduler.delete(&under("b"), 50);
    let after = scheduler.timestamp();
    assert_eq!([49, 50, 100, after].map(|ts| scheduler.tears(&under("b"), ts)), [false, true, true, false]);
    for (start, end) in [("", "b/"), ("b0", "")] {
        let beside = KeyRange { start: start.into(), end: end.into() };
        assert!(!scheduler.tears(&beside, 100));
        assert_eq!(scheduler.record().quiet_from(&beside, 10), 0);
    }
    assert_eq!(scheduler.record().quiet_from(&under("b"), 10), after - 1 + 10);
}

#[test]
fn many_deletions_on_both_sides_leave_a_range_alone() {
    let mut scheduler = Scheduler::default();
    scheduler.delete(&KeyRange::default(), 0);
    let ts = scheduler.timestamp();
    // No prefix sets this range apart from the deleted ones, so it needs a reader that follows the record.
    let mut follower = Verdict::new(under("table/150"), ts);
    for number in (0..300).map(|step| step * 7 % 300).filter(|number| *number != 150) {
        scheduler.delete(&under(&format!("table/{number:03}")), 0);
        scheduler.delete(&under(&format!("visit/{number}")), 0);
        assert!(!follower.update(&scheduler.record()) && !scheduler.tears(&under("user"), ts), "{number}");
    }
    assert!(scheduler.tears(&under("table/150"), ts));
    assert!(scheduler.record().quiet_from(&under("table/150"), 0) < ts);
}

#[test]
fn a_later_window_does_not_hide_the_announcement_of_an_old_store() {
    let mut scheduler = Scheduler::default();
    let ts = scheduler.timestamp();
    scheduler.delete(&under("a"), 0);
    scheduler.raise(ts + WINDOW);
    assert!(scheduler.tears(&under("b"), ts));
    scheduler.delete(&under("a"), 0);
    assert!(scheduler.tears(&under("b"), ts) && !scheduler.tears(&under("b"), ts + WINDOW + 1));
}

#[test]
fn every_torn_snapshot_is_detected() {
    let mut checked = 0;
    for seed in 0..24 {
        let (mut rng, mut scheduler) = (StdRng::seed_from_u64(seed), Scheduler::default());
        let padding = vec![u8::MAX; [0, 0, MAX_KEY_LEN - 1, MAX_KEY_LEN][seed as usize % 4]];
        let key = |number: u16| Bytes::from([&padding[..], &number.to_be_bytes()].concat());
        // A running deletion has the end of its window, and a range with a key that it removes.
        let (mut running, mut torn) = (Vec::<(Deletion, u64, KeyRange)>::new(), Vec::new());
        for _ in 0..400 {
            let now = scheduler.timestamp();
            let first = rng.random_range(0..65_000);
            let last = first + rng.random_range(0..40);
            let end = if rng.random_ratio(1, 100) { Bytes::new() } else { key(last + 1) };
            let victim = if rng.random() { first } else { last };
            let victim = KeyRange { start: key(victim), end: key(victim + 1) };
            // A snapshot that is torn after this step, with a reader that has followed the record so far.
            let follower = |range: &KeyRange, ts, scheduler: &Scheduler| {
                let mut verdict = Verdict::new(range.clone(), ts);
                verdict.update(&scheduler.record());
                verdict
            };
            match rng.random_range(0..200) {
                0 if seed % 3 == 0 => {
                    torn.push(follower(&victim, now, &scheduler));
                    scheduler.raise(now + WINDOW);
                }
                // A scheduler recovery, whose timestamps start after a margin.
                1 if seed % 5 == 0 => {
                    let now = now + WINDOW;
                    scheduler = Scheduler { summary: proto::range_deletion_value(now), entries: Bytes::new(), now };
                }
                2..100 if !running.is_empty() => {
                    let (deletion, until, victim) = running.swap_remove(rng.random_range(0..running.len()));
                    torn.push(follower(&victim, now.min(until), &scheduler));
                    match rng.random_range(0..4) {
                        0 => {} // The store crashes.
                        1 => {
                            scheduler.announce(&deletion, WINDOW);
                            running.push((deletion, now + WINDOW, victim));
                        }
                        _ => scheduler.announce(&deletion, 0),
                    }
                }
                _ => {
                    let oldest_ts = rng.random_range(1..=now);
                    let deletion = Deletion::new(now, &KeyRange { start: key(first), end }, oldest_ts);
                    torn.push(follower(&victim, oldest_ts, &scheduler));
                    scheduler.announce(&deletion, WINDOW);
                    running.push((deletion, now + WINDOW, victim));
                }
            }
        }
        let (record, denied) = (scheduler.record(), Record::decode(&scheduler.summary, Bytes::new()));
        let for_old_reader: u64 = str::from_utf8(&scheduler.summary).unwrap().parse().unwrap();
        for mut follower in torn {
            let resumed = |record| Verdict::new(follower.range.clone(), follower.ts).update(record);
            assert!(resumed(&record) && resumed(&denied) && for_old_reader >= follower.ts, "seed {seed}");
            checked += usize::from(!follower.is_torn);
            assert!(follower.update(&record), "seed {seed}");
        }
    }
    assert!(checked > 500, "only {checked} snapshots were whole before their deletion");
}

#[test]
fn the_end_of_a_deletion_does_not_end_those_merged_with_it() {
    let mut scheduler = Scheduler::default();
    let [ended, running] = [(1000, "key/1"), (1001, "key/2")].map(|(id, key)| Deletion::new(id, &under(key), 0));
    scheduler.announce(&ended, WINDOW);
    scheduler.announce(&running, WINDOW);
    for _ in 0..MAX_ENTRIES {
        scheduler.delete(&under("z"), 0);
    }
    scheduler.announce(&ended, 0);
    assert!(scheduler.tears(&running.range, scheduler.now + 1));
}
