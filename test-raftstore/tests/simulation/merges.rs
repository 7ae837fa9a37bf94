//! Regions merge under faults.

use std::ops::Range;

use test_raftstore::sim::campaign;
use test_raftstore::sim::{Settings, Simulation};
use test_raftstore::trace::default_folder;

/// Returns how many merges were committed, and how many were not.
fn run_merges(seeds: Range<u64>, settings: Settings) -> (u64, u64) {
    let (mut committed, mut failed) = (0, 0);
    let count = |_: &_, simulation: &Simulation| {
        let merges = simulation.merge_counters();
        committed += merges.committed;
        failed += merges.prepared - merges.committed;
    };
    campaign::run(seeds, 1, &settings.with_merges(), &default_folder(), count).unwrap_or_else(|it| panic!("{it}"));
    (committed, failed)
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn a_slice_of_the_merge_campaigns_is_clean() {
    for settings in [Settings::campaign(), Settings::transactions()] {
        assert!(run_merges(4..8, settings).0 > 0, "some merges must be committed");
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=simulation"]
fn regions_merge_and_roll_back_under_faults() {
    for settings in [Settings::campaign(), Settings::transactions()] {
        let (committed, failed) = run_merges(0..300, settings);
        assert!(committed > 100 && failed > 20, "{committed} merges were committed, and {failed} rolled back");
    }
}
