//! The history's bounds. `tests/grpc/pages/load.rs` tests its contents.

use proto::extpb::KeySample;

use super::frame::{MAX_KEYS, MAX_SAMPLES};
use super::*;

fn report(samples: u64) -> LoadReport {
    let sample = |number: u64| {
        let mut sample = KeySample::default();
        (sample.key, sample.region_id) = (number.to_be_bytes().repeat(100).into(), number);
        sample
    };
    let mut report = LoadReport::default();
    (report.reads, report.samples) = (vec![u32::MAX; 1000], (0..samples).map(sample).collect());
    report
}

#[test]
fn oversized_reports_make_a_bounded_frame() {
    let mut history = LoadHistory::default();
    for now_ms in [0, 1, 2, FRAME_MS] {
        history.add_report(&report(2000), now_ms);
    }
    let json = serde_json::to_string(&*history.frames[0]).unwrap();
    assert!((MAX_KEYS * 2 * KEY_BYTES..MAX_KEYS * 300).contains(&json.len()), "{} bytes", json.len());
    assert_eq!(history.regions.len(), MAX_SAMPLES);
}

#[test]
fn the_history_is_bounded_and_follows_the_clock() {
    let mut history = LoadHistory::default();
    for second in 0..=2000 {
        history.add_report(&report(1), second * 1000);
        let parts = [second, 9999].map(|id| Region { id, ..Region::default() });
        assert_eq!(history.add_split(&parts, second * 1000), 1);
    }
    history.advance(1_999_999);
    assert_eq!((history.frames.len(), history.splits.len()), (180, MAX_SPLITS));
    history.advance(1_500_000);
    assert_eq!((history.frames.back().unwrap().until_ms, history.splits.len()), (1_500_000, 0));
    history.advance(9_000_000);
    assert!(history.frames.is_empty() && history.regions.is_empty());
}

#[test]
fn a_late_split_belongs_to_the_open_frame() {
    let mut history = LoadHistory::default();
    history.advance(2 * FRAME_MS);
    history.add_split(&[1, 2].map(|id| Region { id, ..Region::default() }), 2 * FRAME_MS - 1);
    assert_eq!(history.splits[0].at_ms, 2 * FRAME_MS);
}
