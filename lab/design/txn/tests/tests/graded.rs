//! The graded tests, and the only code that names the solution. The scenarios are in `src/scenarios/`.

use std::process::ExitCode;

use test_design_txn::scenarios::{m1, m2, m3, m4, m5};
use test_design_txn::{Graded, Solution};

/// Defines a test for each name, which runs its scenario on the solution.
macro_rules! graded {
    ($($name:ident => $scenario:path,)*) => {$(
        #[test]
        fn $name() -> ExitCode {
            $scenario(&Graded::new(stringify!($name), Solution::of::<my_txn::MyTransaction>()))
        }
    )*};
}

graded! {
    m1_reads_committed_writes_txn => m1::reads_committed_writes,
    m1_keeps_old_snapshots_txn => m1::keeps_old_snapshots,
    m1_scans_across_shards_txn => m1::scans_across_shards,
    m1_keeps_similar_keys_apart_txn => m1::keeps_similar_keys_apart,
    m1_handles_any_inputs_txn => m1::handles_any_inputs,
    m1_handles_large_transactions_and_scans_txn => m1::handles_large_transactions_and_scans,
    m1_reads_its_own_writes_txn => m1::reads_its_own_writes,
    m1_survives_a_restart_txn => m1::survives_a_restart,
    m1_long_histories_stay_cheap_txn => m1::long_histories_stay_cheap,
    m2_first_committer_wins_txn => m2::first_committer_wins,
    m2_disjoint_writers_commit_txn => m2::disjoint_writers_commit,
    m2_simultaneous_commits_lose_no_update_txn => m2::simultaneous_commits_lose_no_update,
    m2_readers_see_a_commit_whole_txn => m2::readers_see_a_commit_whole,
    m2_every_write_conflicts_txn => m2::every_write_conflicts,
    m2_writers_race_with_a_slow_commit_txn => m2::writers_race_with_a_slow_commit,
    m2_contending_writers_all_finish_txn => m2::contending_writers_all_finish,
    m2_random_transactions_txn => m2::random_transactions,
    m3_readers_outlive_a_dead_writer_txn => m3::readers_outlive_a_dead_writer,
    m3_writers_outlive_a_dead_writer_txn => m3::writers_outlive_a_dead_writer,
    m3_a_stalled_writer_stays_atomic_txn => m3::a_stalled_writer_stays_atomic,
    m3_readers_spare_a_live_writer_txn => m3::readers_spare_a_live_writer,
    m3_a_dead_writer_delays_no_bystander_txn => m3::a_dead_writer_delays_no_bystander,
    m3_commit_races_with_rollback_txn => m3::commit_races_with_rollback,
    m3_two_writers_and_a_reader_txn => m3::two_writers_and_a_reader,
    m3_a_resolver_dies_or_stalls_txn => m3::a_resolver_dies_or_stalls,
    m3_resolves_many_locks_txn => m3::resolves_many_locks,
    m3_resolves_an_old_lock_txn => m3::resolves_an_old_lock,
    m3_random_deaths_and_stalls_txn => m3::random_deaths_and_stalls,
    m4_one_bad_message_aborts_nothing_txn => m4::one_bad_message_aborts_nothing,
    m4_late_requests_revive_nothing_txn => m4::late_requests_revive_nothing,
    m4_late_requests_spare_other_transactions_txn => m4::late_requests_spare_other_transactions,
    m4_a_cut_off_client_is_honest_txn => m4::a_cut_off_client_is_honest,
    m4_survives_a_crash_at_every_write_txn => m4::survives_a_crash_at_every_write,
    m4_needs_only_the_shards_of_its_keys_txn => m4::needs_only_the_shards_of_its_keys,
    m4_a_rollback_is_final_txn => m4::a_rollback_is_final,
    m4_a_resolver_survives_any_one_fault_txn => m4::a_resolver_survives_any_one_fault,
    m4_a_hindered_commit_is_honest_txn => m4::a_hindered_commit_is_honest,
    m4_locks_and_outcomes_survive_restarts_txn => m4::locks_and_outcomes_survive_restarts,
    m4_a_large_commit_is_atomic_txn => m4::a_large_commit_is_atomic,
    m4_outlasts_a_long_outage_txn => m4::outlasts_a_long_outage,
    m4_random_faults_txn => m4::random_faults,
    m4_efficiency_txn => m4::efficiency,
    m5_frees_the_space_of_old_versions_txn => m5::frees_the_space_of_old_versions,
    m5_keeps_what_later_snapshots_need_txn => m5::keeps_what_later_snapshots_need,
    m5_keeps_a_deleted_key_deleted_txn => m5::keeps_a_deleted_key_deleted,
    m5_keeps_the_outcome_of_a_dead_writer_txn => m5::keeps_the_outcome_of_a_dead_writer,
    m5_finishes_despite_a_fault_txn => m5::finishes_despite_a_fault,
    m5_races_with_every_command_txn => m5::races_with_every_command,
    m5_spares_a_commit_in_progress_txn => m5::spares_a_commit_in_progress,
    m5_collects_many_locks_txn => m5::collects_many_locks,
    m5_collects_during_random_faults_txn => m5::collects_during_random_faults,
}
