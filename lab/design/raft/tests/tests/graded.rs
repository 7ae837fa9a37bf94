//! The graded tests. Each runs the scenario of its name, from `src/scenarios/`, on your crate.

use std::process::ExitCode;

macro_rules! graded {
    ($($name:ident,)*) => {$(
        #[test]
        fn $name() -> ExitCode {
            test_design_raft::run(stringify!($name), my_raft::start)
        }
    )*};
}

graded! {
    m1_times_out_at_random_raft, m1_votes_once_per_term_raft, m1_a_vote_restarts_the_timer_raft,
    m1_counts_each_vote_once_raft, m1_follows_the_highest_term_raft, m1_elects_a_leader_raft,
    m1_replaces_an_isolated_leader_raft, m1_rules_hold_in_every_phase_raft, m1_elects_under_faults_raft,
    m2_follower_matches_the_leader_raft, m2_votes_for_up_to_date_logs_raft, m2_leader_commits_safely_raft,
    m2_leader_follows_hints_raft, m2_replicates_commands_raft, m2_repairs_divergent_logs_raft,
    m2_rules_hold_in_every_phase_raft, m2_handles_the_limits_raft, m2_replicates_under_faults_raft,
    m3_remembers_its_promises_raft, m3_survives_power_failures_raft, m3_rules_hold_in_every_phase_raft,
    m3_survives_the_search_raft, m3_recovers_under_faults_raft,
    m4_follower_installs_snapshots_raft, m4_catches_up_by_snapshot_raft, m4_rules_hold_in_every_phase_raft,
    m4_compacts_under_faults_raft,
    m5_target_campaigns_at_once_raft, m5_leader_prepares_and_aborts_raft, m5_transfers_the_leadership_raft,
    m5_rules_hold_in_every_phase_raft, m5_transfers_under_faults_raft,
    m6_leader_changes_its_majority_raft, m6_joins_a_group_raft, m6_restarts_with_the_right_voters_raft,
    m6_grows_and_shrinks_raft, m6_rules_hold_in_every_phase_raft, m6_changes_voters_under_faults_raft,
    m7_leader_confirms_reads_raft, m7_forwards_reads_raft, m7_reads_are_fresh_raft, m7_rules_hold_in_every_phase_raft,
    m7_reads_under_faults_raft,
    m8_handles_the_limits_raft, m8_survives_the_search_raft, m8_everything_under_faults_raft, m8_efficiency_raft,
}
