//! The invariants detect each bug that is injected into the disks, the clocks or the network.

use std::path::PathBuf;

use test_raftstore::sim::campaign;
use test_raftstore::sim::disk::DiskBug;
use test_raftstore::sim::{DiskBugs, InjectedBug, Settings};
use test_raftstore::trace::default_folder;

use crate::{contested_elections, leaders_cut_off};

#[test]
#[ignore = "slow: make test-all PARTS=simulation"]
fn clocks_that_are_off_by_more_than_is_allowed_are_noticed() {
    let settings = leaders_cut_off("clocks_that_are_off").with(|it| it.clock_drift = Some(900));
    let failure = (0..40).find_map(|seed| campaign::run_one(seed, &settings, &scratch()).err());
    let failure = failure.expect("clocks ten times too slow are noticed within 40 seeds");
    println!("noticed at seed {}", failure.seed);
    assert_eq!(failure.id, "S-LEASE");
}

fn scratch() -> PathBuf {
    default_folder().join("lies")
}

/// Runs seeds until the lie is noticed, and says by which rule.
fn noticed(name: &str, disk_bugs: DiskBugs, injected_bug: Option<InjectedBug>, within: u64) -> &'static str {
    noticed_in(
        Settings::three_stores(name).with(|it| {
            it.disk_bugs = disk_bugs;
            it.injected_bug = injected_bug;
        }),
        within,
    )
}

fn noticed_in(settings: Settings, within: u64) -> &'static str {
    let name = &settings.name;
    let failure = (0..within).find_map(|seed| campaign::run_one(seed, &settings, &scratch()).err());
    let failure = failure.unwrap_or_else(|| panic!("{name}: not noticed within {within} seeds"));
    println!("{name}: noticed at seed {} by {}", failure.seed, failure.id);
    failure.id
}

#[test]
fn a_disk_that_acknowledges_before_it_syncs_is_noticed() {
    let disk_bugs = DiskBugs { raft: Some(DiskBug::SyncWithoutSyncing), ..DiskBugs::default() };
    let id = noticed("sync-without-syncing", disk_bugs, None, 3);
    assert!(["R-PROMISE", "R-OWN-DISK", "R-COMMIT-QUORUM"].contains(&id), "{id}");
}

#[test]
#[ignore = "slow: make test-all PARTS=simulation"]
fn a_forgotten_vote_is_noticed() {
    let disk_bugs = DiskBugs { raft: Some(DiskBug::ForgetVote), ..DiskBugs::default() };
    assert_eq!(noticed_in(contested_elections("a_forgotten_vote").with(|it| it.disk_bugs = disk_bugs), 100), "R-VOTE");
}

#[test]
fn entries_that_are_applied_twice_are_noticed() {
    let disk_bugs = DiskBugs { kv: Some(DiskBug::ForgetApplyState), ..DiskBugs::default() };
    let id = noticed("forget-apply-state", disk_bugs, None, 3);
    assert!(["R-OWN-DISK", "R-APPLY-SAME"].contains(&id), "{id}");
}

#[test]
fn logs_deleted_before_the_apply_state_is_durable_are_noticed() {
    let disk_bugs = DiskBugs { kv: Some(DiskBug::BarrierWithoutSyncing), ..DiskBugs::default() };
    assert_eq!(noticed("barrier-without-syncing", disk_bugs, None, 3), "WRITE-ORDER");
}

#[test]
fn stale_reads_are_noticed() {
    assert_eq!(noticed("read-locally", DiskBugs::default(), Some(InjectedBug::ReadLocally), 5), "LINEARIZABLE");
}

#[test]
fn writes_acknowledged_too_early_are_noticed() {
    assert_eq!(
        noticed("acknowledge-early", DiskBugs::default(), Some(InjectedBug::AcknowledgeEarly), 5),
        "LINEARIZABLE"
    );
}

#[test]
fn votes_for_everyone_are_noticed() {
    let injected_bug = Some(InjectedBug::GrantEveryVote);
    let id = noticed_in(contested_elections("votes_for_everyone").with(|it| it.injected_bug = injected_bug), 20);
    assert!(["R-VOTE", "R-ELECT", "R-COMPLETE"].contains(&id), "{id}");
}

#[test]
fn refused_appends_reported_as_taken_are_noticed() {
    let injected_bug = Some(InjectedBug::AcceptEveryAppend);
    let settings = Settings::three_stores("accept-every-append").with(|it| it.injected_bug = injected_bug);
    // In some seeds, the lie only stalls a replica, to which its leader never sends the missing entries.
    let mut failures = (0..50).filter_map(|seed| campaign::run_one(seed, &settings, &scratch()).err());
    assert!(failures.any(|failure| ["R-COMMIT-QUORUM", "PANIC", "R-COMPLETE"].contains(&failure.id)));
}

#[test]
fn entries_that_change_on_the_way_are_noticed() {
    assert_eq!(noticed("corrupt-entries", DiskBugs::default(), Some(InjectedBug::CorruptEntries), 10), "R-LOG-MATCH");
}
