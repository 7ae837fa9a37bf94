use proptest::prelude::*;
use proto::pdpb::Timestamp;

use super::*;

fn combined(timestamp: Timestamp) -> u64 {
    ((timestamp.physical as u64) << 18) | timestamp.logical as u64
}

fn oracle(engine: &MemEngine) -> TimestampOracle<MemEngine> {
    TimestampOracle::load(engine.clone()).unwrap()
}

#[test]
fn the_answer_is_the_largest_of_its_batch() {
    let mut oracle = oracle(&MemEngine::new());
    let first = oracle.generate(10, 5000).unwrap();
    assert_eq!((first.physical, first.logical, first.suffix_bits), (5000, 10, 0));
    let second = oracle.generate(5, 5000).unwrap();
    assert_eq!((second.physical, second.logical), (5000, 15));
    let later = oracle.generate(1, 5001).unwrap();
    assert_eq!((later.physical, later.logical), (5001, 1));
}

#[test]
fn a_full_millisecond_runs_ahead_of_the_clock() {
    let mut oracle = oracle(&MemEngine::new());
    let most = u32::try_from(MAX_LOGICAL).unwrap();
    assert_eq!(oracle.generate(most, 5000).unwrap().logical, i64::from(most));
    let next = oracle.generate(1, 5000).unwrap();
    assert_eq!((next.physical, next.logical), (5001, 1));
}

#[test]
fn counts_that_no_millisecond_holds_are_refused() {
    let mut oracle = oracle(&MemEngine::new());
    for count in [0, 1 << 18, u32::MAX] {
        assert!(matches!(oracle.generate(count, 5000), Err(Error::InvalidRequest { .. })));
    }
    assert!(matches!(oracle.generate(1, u64::MAX / 2), Err(Error::ClockOutOfRange { .. })));
    // A clock that was wrong for a moment has done no harm.
    assert_eq!(oracle.generate(1, 5000).unwrap().physical, 5000);
}

#[test]
fn there_is_one_write_for_each_window() {
    let engine = MemEngine::new();
    let mut oracle = oracle(&engine);
    oracle.generate(1, 10_000).unwrap();
    engine.faults().set_free_bytes(Some(0));
    for now_ms in 10_000..10_000 + WINDOW_MS {
        oracle.generate(1, now_ms).unwrap();
    }
    assert!(matches!(oracle.generate(1, 10_000 + WINDOW_MS), Err(Error::Storage(_))));
    engine.faults().clear();
    oracle.generate(1, 10_000 + WINDOW_MS).unwrap();
}

#[test]
fn time_goes_on_after_a_clock_that_was_far_ahead() {
    let engine = MemEngine::new();
    oracle(&engine).generate(1, 900_000_000).unwrap();
    let mut oracle = oracle(&engine);
    let first = oracle.generate(1, 10_000).unwrap().physical;
    assert!(first >= 900_000_000);
    assert_eq!(oracle.generate(1, 10_400).unwrap().physical, first + 400);
    assert_eq!(oracle.generate(1, 5_000).unwrap().physical, first + 400, "it was set back once more");
    assert_eq!(oracle.generate(1, 5_010).unwrap().physical, first + 410);
    // A little ahead, as after every restart, it waits for the clock.
    let near = first as u64 + 410 - WINDOW_MS;
    let last = oracle.generate(1, near).unwrap().physical;
    assert_eq!(oracle.generate(1, near + WINDOW_MS).unwrap().physical, last);
}

#[test]
fn timestamps_advance_while_the_clock_catches_up() {
    for step_ms in [1, 7, 1_000] {
        let mut oracle = oracle(&MemEngine::new());
        let first = oracle.generate(1, 150_000).unwrap().physical as u64;
        let mut run = |from_ms: u64, to_ms: u64| {
            (from_ms..to_ms).step_by(step_ms).for_each(|now_ms| _ = oracle.generate(1, now_ms).unwrap());
            oracle.generate(1, to_ms).unwrap().physical as u64
        };
        // The clock was 50 s ahead and is corrected.
        assert_eq!(run(100_000, 120_000) - first, 18_000, "a request every {step_ms} ms");
        assert_eq!(run(120_000, 600_000), 600_000, "the clock has caught up");
    }
}

#[test]
fn an_old_copy_goes_on_behind_what_stores_have_taken() {
    let engine = MemEngine::new();
    oracle(&engine).generate(1, 10_000).unwrap();
    let backup = engine.crash_image(0);
    // Right after a start, or with a clock that was ahead.
    for then_ms in [10_001, 500_000] {
        let given = combined(oracle(&engine).generate(1, then_ms).unwrap());
        let backup = backup.crash_image(0);
        let mut restored = oracle(&backup);
        restored.note(given, 10_002).unwrap();
        assert!(combined(restored.generate(1, 10_002).unwrap()) > given);
        drop(restored);
        assert!(combined(oracle(&backup).generate(1, 10_003).unwrap()) > given, "it is on disk");
    }
    // What can have been given out moves nothing, and nonsense neither.
    let mut oracle = oracle(&engine);
    let first = oracle.generate(1, 600_000).unwrap();
    oracle.note(combined(first), 600_000).unwrap();
    assert!(matches!(oracle.note(u64::MAX, 600_000), Err(Error::InvalidRequest { .. })));
    assert_eq!(oracle.generate(1, 600_001).unwrap().physical, first.physical + 1);
}

#[cfg(not(core_only))]
#[test]
fn a_renewal_counts_once_it_is_committed_unless_a_later_write_replaces_it() {
    for is_replaced in [false, true] {
        let engine = MemEngine::new();
        let mut oracle = oracle(&engine);
        assert!(oracle.due_renewal(0).is_none(), "an unused oracle writes nothing");
        oracle.generate(1, 10_000).unwrap();
        assert_eq!([11_000, 12_000, 50_000].map(|now_ms| oracle.due_renewal(now_ms).is_some()), [false, true, false]);
        oracle.set_sync_time(2_000);
        let renewal = oracle.due_renewal(12_000).unwrap();
        if is_replaced {
            oracle.set_sync_time(0);
            oracle.generate(1, 13_000).unwrap();
        }
        engine.faults().set_free_bytes(Some(0));
        assert!(oracle.generate(1, 20_000).is_err());
        oracle.finish_renewal(renewal);
        assert_eq!(oracle.generate(1, 20_000).is_err(), is_replaced);
    }
}

#[derive(Debug, Clone)]
enum Step {
    Generate { count: u32, now_ms: u64 },
    Crash,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    // The clock jumps anywhere in twenty seconds, now and then far away.
    let now_ms = prop_oneof![9 => 100_000..120_000u64, 1 => 0..10_000_000u64];
    let count = prop_oneof![9 => 1..64u32, 1 => 1..(1u32 << 18)];
    let generate = (count, now_ms).prop_map(|(count, now_ms)| Step::Generate { count, now_ms });
    proptest::collection::vec(prop_oneof![8 => generate, 1 => Just(Step::Crash)], 1..200)
}

proptest! {
    #[test]
    fn timestamps_grow_over_restarts_and_clocks_that_jump(steps in steps()) {
        let mut engine = MemEngine::new();
        let mut oracle = oracle(&engine);
        let mut last = 0;
        for step in steps {
            match step {
                Step::Generate { count, now_ms } => {
                    let timestamp = oracle.generate(count, now_ms).unwrap();
                    prop_assert!(timestamp.logical as u64 <= MAX_LOGICAL);
                    prop_assert!(timestamp.logical >= i64::from(count));
                    let smallest_of_batch = combined(timestamp) - u64::from(count) + 1;
                    prop_assert!(smallest_of_batch > last, "{smallest_of_batch} after {last}");
                    last = combined(timestamp);
                }
                Step::Crash => {
                    engine = engine.crash(0);
                    oracle = TimestampOracle::load(engine.clone()).unwrap();
                }
            }
        }
    }
}
