//! How far a leader compacts its log.

use super::*;

fn bounds(first: u64, replicated: u64, applied: u64, last: u64) -> LogBounds {
    LogBounds { first, last, applied, replicated, needed_after: u64::MAX, bytes: 0 }
}

fn config(log_gc_threshold: u64) -> Config {
    Config { log_gc_threshold, ..Config::default() }
}

#[test]
fn nothing_goes_that_a_member_or_the_state_machine_still_needs_2c() {
    let config = config(1);
    let mut gc = LogGc::default();
    for (replicated, applied) in [(40, 60), (60, 40)] {
        let to = gc.compact_to(bounds(6, replicated, applied, 70), &config).expect("much may go");
        assert!((30..=40).contains(&to), "the result is {to} for replicated {replicated}, applied {applied}");
    }
    assert_eq!(gc.compact_to(bounds(6, 0, 60, 70), &config), None, "a new leader knows nobody's log yet");
    assert_eq!(gc.compact_to(bounds(41, 40, 60, 70), &config), None);
}

#[test]
fn a_log_that_is_too_long_is_cut_even_if_a_member_needs_it_2c() {
    let config = Config { log_gc_count_limit: 100, log_gc_size_limit: 1000, ..config(50) };
    let mut gc = LogGc::default();
    let mut cut = |bounds| gc.compact_to(bounds, &config).expect("it is too long");
    let to = cut(bounds(6, 10, 106, 206));
    assert!((11..=106).contains(&to), "past what the slowest member has, and applied: the result is {to}");
    let to = cut(bounds(6, 150, 206, 206));
    assert!((149..=206).contains(&to), "what all have goes in any case: the result is {to}");
    let heavy = LogBounds { bytes: 1000, ..bounds(6, 6, 26, 26) };
    let to = cut(heavy);
    assert!((7..=26).contains(&to), "few entries, and many bytes: the result is {to}");
    let sending = LogBounds { needed_after: 12, ..heavy };
    let to = cut(sending);
    assert!((7..=12).contains(&to), "what comes after a snapshot on its way stays: the result is {to}");
    assert_eq!(gc.compact_to(bounds(6, 5, 90, 400), &config), None, "it is not applied");
}

/// Calls `compact_to` until it has a result, as often as a compaction may be postponed.
fn eventually(gc: &mut LogGc, bounds: LogBounds, config: &Config) -> Option<u64> {
    (0..=TICKS_HELD_BACK).find_map(|_| gc.compact_to(bounds, config))
}

#[test]
fn compaction_discards_what_the_rules_allow_and_spares_a_short_log_2c() {
    let config = Config { log_gc_count_limit: 100, log_gc_size_limit: 1000, ..config(50) };
    let with_bytes = |bytes, bounds| LogBounds { bytes, ..bounds };
    let sending = |needed_after, bounds| LogBounds { needed_after, ..bounds };
    // The bounds as (first, replicated, applied, last), the correct results, and whether one is due at once.
    for (case, bounds, correct, is_urgent) in [
        ("an empty log", bounds(101, 100, 100, 100), None, false),
        ("a log of ENTRIES_KEPT entries", bounds(101, 103, 103, 103), None, false),
        ("a log of one entry more", bounds(101, 104, 104, 104), Some(103..=104), false),
        ("two replicated entries", bounds(101, 102, 110, 110), Some(101..=102), false),
        ("no applied entry", bounds(101, 110, 100, 110), None, false),
        ("more replicated entries than the threshold", bounds(101, 151, 160, 160), Some(150..=151), true),
        ("a log just below the count limit", bounds(101, 0, 200, 200), None, false),
        ("a log at the count limit", bounds(101, 0, 201, 202), Some(150..=201), true),
        ("a log just below the size limit", with_bytes(999, bounds(101, 0, 120, 120)), None, false),
        ("a log at the size limit", with_bytes(1000, bounds(101, 0, 120, 120)), Some(109..=120), true),
        ("ENTRIES_KEPT large entries", with_bytes(1000, bounds(101, 103, 103, 103)), None, false),
        ("a long, mostly unapplied log", with_bytes(1000, bounds(101, 0, 104, 120)), Some(103..=104), true),
        ("a snapshot in flight", sending(105, bounds(101, 110, 110, 110)), Some(104..=105), false),
    ] {
        let mut gc = LogGc::default();
        let result = if is_urgent { gc.compact_to(bounds, &config) } else { eventually(&mut gc, bounds, &config) };
        let is_correct =
            correct.as_ref().map_or(result.is_none(), |range| result.is_some_and(|to| range.contains(&to)));
        let when = if is_urgent { "at the first call" } else { "within TICKS_HELD_BACK + 1 calls" };
        assert!(is_correct, "{case} gives {result:?}; expected {correct:?} {when}, for {bounds:?}");
    }
}

#[test]
fn a_log_that_is_too_long_is_cut_in_half() {
    let config = Config { log_gc_count_limit: 100, log_gc_size_limit: 1000, ..config(50) };
    let mut gc = LogGc::default();
    assert_eq!(gc.compact_to(bounds(6, 10, 106, 206), &config), Some(105));
    assert_eq!(gc.compact_to(bounds(6, 150, 206, 206), &config), Some(149), "what all have goes in any case");
    assert_eq!(gc.compact_to(bounds(6, 6, 90, 400), &config), None, "it is not applied");
    let heavy = LogBounds { bytes: 1000, ..bounds(6, 6, 26, 26) };
    assert_eq!(gc.compact_to(heavy, &config), Some(15));
    let sending = LogBounds { needed_after: 12, ..heavy };
    assert_eq!(gc.compact_to(sending, &config), Some(11), "what comes after a snapshot on its way stays");
}

#[test]
fn few_entries_are_held_back_for_a_while() {
    let config = config(50);
    let mut gc = LogGc::default();
    let small = bounds(6, 20, 20, 20);
    for _ in 0..TICKS_HELD_BACK {
        assert_eq!(gc.compact_to(small, &config), None);
    }
    assert_eq!(gc.compact_to(small, &config), Some(19));
    assert_eq!(gc.compact_to(small, &config), None, "the waiting starts anew");
    assert_eq!(gc.compact_to(bounds(6, 56, 56, 56), &config), Some(55));
}

#[test]
fn an_idle_log_comes_to_rest_2c() {
    let config = config(1);
    let mut gc = LogGc::default();
    let (mut first, mut last, mut proposals) = (6, 100, 0);
    while let Some(to) = gc.compact_to(bounds(first, last, last, last), &config) {
        first = to + 1;
        last += 1; // the entry that compacts
        proposals += 1;
        assert!(proposals < 5, "compaction feeds itself");
    }
    assert!(proposals > 0);
}

#[test]
fn one_deletion_at_a_time_and_each_entry_once() {
    let mut gc = LogGc::default();
    let next = |gc: &mut LogGc, truncated| match gc.next_deletion::<()>(1, truncated) {
        Some(Task::LogGc(LogGcTask { region_id: 1, entries })) => Some(entries),
        _ => None,
    };
    assert_eq!(next(&mut gc, 10), Some(0..11));
    assert_eq!(next(&mut gc, 20), None, "one is under way");
    (gc.deleting, gc.deleted_to) = (false, 11);
    assert_eq!(next(&mut gc, 20), Some(11..21));
    (gc.deleting, gc.deleted_to) = (false, 21);
    assert_eq!(next(&mut gc, 20), None);
    gc.restored(50);
    assert_eq!(next(&mut gc, 60), Some(51..61));
}
