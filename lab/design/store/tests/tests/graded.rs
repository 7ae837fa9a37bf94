//! The graded tests. Each runs the function of the same name in `src/scenarios/` on the solution.

use std::process::ExitCode;

use design_harness::{Checked, Graded, Test};
use test_design_store::scenarios::{Setup, basic, efficiency, limits, membership, replication, snapshots, splits};
use test_design_store::{INVARIANTS, SPECIFICATION, Solution, at_each_size};

const SOLUTION: Solution = Solution { bootstrap: my_store::bootstrap, open: my_store::open };

fn test(name: &'static str) -> Graded<'static> {
    let milestone = name[1..2].parse().expect("a test's name starts with its milestone");
    Test { name, invariants: INVARIANTS }
        .graded(&SPECIFICATION, move |world| basic::run(Setup { world, solution: SOLUTION }, milestone))
}

fn each_seed(name: &'static str, scenario: fn(Setup) -> Checked) -> ExitCode {
    test(name).each_seed(|world| scenario(Setup { world, solution: SOLUTION }))
}

fn each_case(name: &'static str, scenario: impl Fn(Setup, u64) -> Checked<bool>) -> ExitCode {
    test(name).each_case(|world, case| scenario(Setup { world, solution: SOLUTION }, case))
}

fn each_crash(name: &'static str, scenario: fn(Setup, u64) -> Checked<bool>) -> ExitCode {
    test(name).each_case(at_each_size(|world, case| scenario(Setup { world, solution: SOLUTION }, case)))
}

/// Runs a large scenario with the first seed only.
fn one_seed(name: &'static str, scenario: fn(Setup) -> Checked) -> ExitCode {
    each_case(name, |setup, case| if case == 0 { scenario(setup).map(|()| false) } else { Ok(false) })
}

#[test]
fn m1_serves_requests_store() -> ExitCode {
    each_seed("m1_serves_requests_store", replication::serves_requests)
}

#[test]
fn m1_routes_requests_store() -> ExitCode {
    each_seed("m1_routes_requests_store", replication::routes_requests)
}

#[test]
fn m1_overwritten_proposals_store() -> ExitCode {
    each_seed("m1_overwritten_proposals_store", replication::overwritten_proposals)
}

#[test]
fn m1_undecided_proposals_store() -> ExitCode {
    each_seed("m1_undecided_proposals_store", replication::undecided_proposals)
}

#[test]
fn m1_deposed_leader_reads_store() -> ExitCode {
    each_seed("m1_deposed_leader_reads_store", replication::deposed_leader_reads)
}

#[test]
fn m1_votes_survive_store() -> ExitCode {
    each_seed("m1_votes_survive_store", replication::votes_survive)
}

#[test]
fn m1_writes_survive_store() -> ExitCode {
    each_seed("m1_writes_survive_store", replication::writes_survive)
}

#[test]
fn m1_keeps_time_store() -> ExitCode {
    each_seed("m1_keeps_time_store", replication::keeps_time)
}

#[test]
fn m1_replaced_proposals_commit_store() -> ExitCode {
    each_seed("m1_replaced_proposals_commit_store", replication::replaced_proposals_commit)
}

#[test]
fn m1_new_leader_reads_store() -> ExitCode {
    each_seed("m1_new_leader_reads_store", replication::new_leader_reads)
}

#[test]
fn m1_recovers_alone_store() -> ExitCode {
    each_seed("m1_recovers_alone_store", replication::recovers_alone)
}

#[test]
fn m1_any_arguments_store() -> ExitCode {
    each_seed("m1_any_arguments_store", limits::any_arguments)
}

#[test]
fn m1_any_bytes_store() -> ExitCode {
    each_seed("m1_any_bytes_store", |setup| limits::any_bytes(setup, 1))
}

#[test]
fn m1_many_keys_store() -> ExitCode {
    one_seed("m1_many_keys_store", |setup| limits::many_keys(setup, 1))
}

#[test]
fn m1_many_regions_store() -> ExitCode {
    one_seed("m1_many_regions_store", |setup| limits::many_regions(setup, 1))
}

#[test]
fn m1_crash_at_every_write_store() -> ExitCode {
    each_crash("m1_crash_at_every_write_store", replication::crash_at_every_write)
}

#[test]
fn m1_random_faults_store() -> ExitCode {
    each_seed("m1_random_faults_store", replication::random_faults)
}

#[test]
fn m2_bounds_the_log_store() -> ExitCode {
    each_seed("m2_bounds_the_log_store", snapshots::bounds_the_log)
}

#[test]
fn m2_catches_up_store() -> ExitCode {
    each_seed("m2_catches_up_store", snapshots::catches_up)
}

#[test]
fn m2_lost_and_late_snapshots_store() -> ExitCode {
    each_seed("m2_lost_and_late_snapshots_store", snapshots::lost_and_late_snapshots)
}

#[test]
fn m2_snapshot_covers_proposals_store() -> ExitCode {
    each_seed("m2_snapshot_covers_proposals_store", snapshots::snapshot_covers_proposals)
}

#[test]
fn m2_snapshot_replaces_a_longer_log_store() -> ExitCode {
    each_crash("m2_snapshot_replaces_a_longer_log_store", snapshots::snapshot_replaces_a_longer_log)
}

#[test]
fn m2_bounds_any_log_store() -> ExitCode {
    each_case("m2_bounds_any_log_store", snapshots::bounds_any_log)
}

#[test]
fn m2_snapshot_amid_commands_store() -> ExitCode {
    each_seed("m2_snapshot_amid_commands_store", snapshots::snapshot_amid_commands)
}

#[test]
fn m2_crash_during_log_gc_store() -> ExitCode {
    each_crash("m2_crash_during_log_gc_store", snapshots::crash_during_log_gc)
}

#[test]
fn m2_any_bytes_store() -> ExitCode {
    each_seed("m2_any_bytes_store", |setup| limits::any_bytes(setup, 2))
}

#[test]
fn m2_many_keys_store() -> ExitCode {
    one_seed("m2_many_keys_store", |setup| limits::many_keys(setup, 2))
}

#[test]
fn m2_crash_at_every_write_store() -> ExitCode {
    each_crash("m2_crash_at_every_write_store", snapshots::crash_at_every_write)
}

#[test]
fn m2_random_faults_store() -> ExitCode {
    each_seed("m2_random_faults_store", snapshots::random_faults)
}

#[test]
fn m3_transfers_leadership_store() -> ExitCode {
    each_seed("m3_transfers_leadership_store", membership::transfers_leadership)
}

#[test]
fn m3_adds_and_removes_store() -> ExitCode {
    each_seed("m3_adds_and_removes_store", membership::adds_and_removes)
}

#[test]
fn m3_grows_from_one_peer_store() -> ExitCode {
    each_seed("m3_grows_from_one_peer_store", membership::grows_from_one_peer)
}

#[test]
fn m3_repeated_conf_changes_store() -> ExitCode {
    each_seed("m3_repeated_conf_changes_store", membership::repeated_conf_changes)
}

#[test]
fn m3_removes_the_leader_of_two_store() -> ExitCode {
    each_seed("m3_removes_the_leader_of_two_store", membership::removes_the_leader_of_two)
}

#[test]
fn m3_leader_inherits_its_removal_store() -> ExitCode {
    each_seed("m3_leader_inherits_its_removal_store", membership::leader_inherits_its_removal)
}

#[test]
fn m3_removed_while_away_store() -> ExitCode {
    each_seed("m3_removed_while_away_store", membership::removed_while_away)
}

#[test]
fn m3_removed_and_added_again_store() -> ExitCode {
    each_seed("m3_removed_and_added_again_store", membership::removed_and_added_again)
}

#[test]
fn m3_removed_peer_stays_removed_store() -> ExitCode {
    each_seed("m3_removed_peer_stays_removed_store", membership::removed_peer_stays_removed)
}

#[test]
fn m3_crash_during_destruction_store() -> ExitCode {
    each_crash("m3_crash_during_destruction_store", membership::crash_during_destruction)
}

#[test]
fn m3_new_peer_keeps_its_vote_store() -> ExitCode {
    each_seed("m3_new_peer_keeps_its_vote_store", membership::new_peer_keeps_its_vote)
}

#[test]
fn m3_uninitialised_peer_is_harmless_store() -> ExitCode {
    each_seed("m3_uninitialised_peer_is_harmless_store", membership::uninitialised_peer_is_harmless)
}

#[test]
fn m3_added_peer_leads_store() -> ExitCode {
    each_seed("m3_added_peer_leads_store", membership::added_peer_leads)
}

#[test]
fn m3_quorums_follow_conf_changes_store() -> ExitCode {
    each_seed("m3_quorums_follow_conf_changes_store", membership::quorums_follow_conf_changes)
}

#[test]
fn m3_interrupted_changes_store() -> ExitCode {
    each_seed("m3_interrupted_changes_store", membership::interrupted_changes)
}

#[test]
fn m3_commands_race_a_removal_store() -> ExitCode {
    each_seed("m3_commands_race_a_removal_store", membership::commands_race_a_removal)
}

#[test]
fn m3_misses_changes_store() -> ExitCode {
    each_seed("m3_misses_changes_store", membership::misses_changes)
}

#[test]
fn m3_any_bytes_store() -> ExitCode {
    each_seed("m3_any_bytes_store", |setup| limits::any_bytes(setup, 3))
}

#[test]
fn m3_many_keys_store() -> ExitCode {
    one_seed("m3_many_keys_store", |setup| limits::many_keys(setup, 3))
}

#[test]
fn m3_crash_at_every_write_store() -> ExitCode {
    each_crash("m3_crash_at_every_write_store", membership::crash_at_every_write)
}

#[test]
fn m3_random_faults_store() -> ExitCode {
    each_seed("m3_random_faults_store", membership::random_faults)
}

#[test]
fn m4_splits_regions_store() -> ExitCode {
    each_seed("m4_splits_regions_store", splits::splits_regions)
}

#[test]
fn m4_write_follows_a_split_store() -> ExitCode {
    each_seed("m4_write_follows_a_split_store", splits::write_follows_a_split)
}

#[test]
fn m4_read_spans_a_split_store() -> ExitCode {
    each_seed("m4_read_spans_a_split_store", splits::read_spans_a_split)
}

#[test]
fn m4_split_races_conf_change_store() -> ExitCode {
    each_seed("m4_split_races_conf_change_store", splits::split_races_conf_change)
}

#[test]
fn m4_vote_before_the_split_store() -> ExitCode {
    each_seed("m4_vote_before_the_split_store", splits::vote_before_the_split)
}

#[test]
fn m4_snapshot_overlaps_the_parent_store() -> ExitCode {
    each_seed("m4_snapshot_overlaps_the_parent_store", splits::snapshot_overlaps_the_parent)
}

#[test]
fn m4_snapshots_overlap_each_other_store() -> ExitCode {
    each_seed("m4_snapshots_overlap_each_other_store", splits::snapshots_overlap_each_other)
}

#[test]
fn m4_snapshot_skips_the_split_store() -> ExitCode {
    each_seed("m4_snapshot_skips_the_split_store", splits::snapshot_skips_the_split)
}

#[test]
fn m4_replaced_before_the_split_store() -> ExitCode {
    each_seed("m4_replaced_before_the_split_store", splits::replaced_before_the_split)
}

#[test]
fn m4_removed_before_the_split_store() -> ExitCode {
    each_crash("m4_removed_before_the_split_store", splits::removed_before_the_split)
}

#[test]
fn m4_right_half_is_a_region_store() -> ExitCode {
    each_seed("m4_right_half_is_a_region_store", splits::right_half_is_a_region)
}

#[test]
fn m4_interrupted_split_store() -> ExitCode {
    each_seed("m4_interrupted_split_store", splits::interrupted_split)
}

#[test]
fn m4_misses_changes_store() -> ExitCode {
    each_seed("m4_misses_changes_store", splits::misses_changes)
}

#[test]
fn m4_member_without_the_split_store() -> ExitCode {
    each_seed("m4_member_without_the_split_store", splits::member_without_the_split)
}

#[test]
fn m4_any_bytes_store() -> ExitCode {
    each_seed("m4_any_bytes_store", |setup| limits::any_bytes(setup, 4))
}

#[test]
fn m4_many_keys_store() -> ExitCode {
    one_seed("m4_many_keys_store", |setup| limits::many_keys(setup, 4))
}

#[test]
fn m4_many_regions_store() -> ExitCode {
    each_case("m4_many_regions_store", |setup, case| limits::many_regions_in_case(setup, 4, case))
}

#[test]
fn m4_crash_at_every_write_store() -> ExitCode {
    each_crash("m4_crash_at_every_write_store", splits::crash_at_every_write)
}

#[test]
fn m4_random_faults_store() -> ExitCode {
    each_seed("m4_random_faults_store", splits::random_faults)
}

#[test]
fn m4_efficiency_store() -> ExitCode {
    test("m4_efficiency_store").efficiency(|world| efficiency::efficiency(Setup { world, solution: SOLUTION }))
}
