//! The graded tests, and the only code that names the solution. The scenarios are in `src/scenarios/`.

use std::process::ExitCode;

use test_design_txn::scenarios::{m1, m2, m3, m4, m5};
use test_design_txn::{Graded, Solution};

fn graded(name: &'static str) -> Graded {
    Graded::new(name, Solution::of::<my_txn::MyTransaction>())
}

#[test]
fn m1_reads_committed_writes_txn() -> ExitCode {
    m1::reads_committed_writes(&graded("m1_reads_committed_writes_txn"))
}

#[test]
fn m1_keeps_old_snapshots_txn() -> ExitCode {
    m1::keeps_old_snapshots(&graded("m1_keeps_old_snapshots_txn"))
}

#[test]
fn m1_scans_across_shards_txn() -> ExitCode {
    m1::scans_across_shards(&graded("m1_scans_across_shards_txn"))
}

#[test]
fn m1_keeps_similar_keys_apart_txn() -> ExitCode {
    m1::keeps_similar_keys_apart(&graded("m1_keeps_similar_keys_apart_txn"))
}

#[test]
fn m1_handles_any_inputs_txn() -> ExitCode {
    m1::handles_any_inputs(&graded("m1_handles_any_inputs_txn"))
}

#[test]
fn m1_handles_large_transactions_and_scans_txn() -> ExitCode {
    m1::handles_large_transactions_and_scans(&graded("m1_handles_large_transactions_and_scans_txn"))
}

#[test]
fn m1_reads_its_own_writes_txn() -> ExitCode {
    m1::reads_its_own_writes(&graded("m1_reads_its_own_writes_txn"))
}

#[test]
fn m1_survives_a_restart_txn() -> ExitCode {
    m1::survives_a_restart(&graded("m1_survives_a_restart_txn"))
}

#[test]
fn m1_long_histories_stay_cheap_txn() -> ExitCode {
    m1::long_histories_stay_cheap(&graded("m1_long_histories_stay_cheap_txn"))
}

#[test]
fn m2_first_committer_wins_txn() -> ExitCode {
    m2::first_committer_wins(&graded("m2_first_committer_wins_txn"))
}

#[test]
fn m2_disjoint_writers_commit_txn() -> ExitCode {
    m2::disjoint_writers_commit(&graded("m2_disjoint_writers_commit_txn"))
}

#[test]
fn m2_simultaneous_commits_lose_no_update_txn() -> ExitCode {
    m2::simultaneous_commits_lose_no_update(&graded("m2_simultaneous_commits_lose_no_update_txn"))
}

#[test]
fn m2_readers_see_a_commit_whole_txn() -> ExitCode {
    m2::readers_see_a_commit_whole(&graded("m2_readers_see_a_commit_whole_txn"))
}

#[test]
fn m2_every_write_conflicts_txn() -> ExitCode {
    m2::every_write_conflicts(&graded("m2_every_write_conflicts_txn"))
}

#[test]
fn m2_writers_race_with_a_slow_commit_txn() -> ExitCode {
    m2::writers_race_with_a_slow_commit(&graded("m2_writers_race_with_a_slow_commit_txn"))
}

#[test]
fn m2_contending_writers_all_finish_txn() -> ExitCode {
    m2::contending_writers_all_finish(&graded("m2_contending_writers_all_finish_txn"))
}

#[test]
fn m2_random_transactions_txn() -> ExitCode {
    m2::random_transactions(&graded("m2_random_transactions_txn"))
}

#[test]
fn m3_readers_outlive_a_dead_writer_txn() -> ExitCode {
    m3::readers_outlive_a_dead_writer(&graded("m3_readers_outlive_a_dead_writer_txn"))
}

#[test]
fn m3_writers_outlive_a_dead_writer_txn() -> ExitCode {
    m3::writers_outlive_a_dead_writer(&graded("m3_writers_outlive_a_dead_writer_txn"))
}

#[test]
fn m3_a_stalled_writer_stays_atomic_txn() -> ExitCode {
    m3::a_stalled_writer_stays_atomic(&graded("m3_a_stalled_writer_stays_atomic_txn"))
}

#[test]
fn m3_readers_spare_a_live_writer_txn() -> ExitCode {
    m3::readers_spare_a_live_writer(&graded("m3_readers_spare_a_live_writer_txn"))
}

#[test]
fn m3_a_dead_writer_delays_no_bystander_txn() -> ExitCode {
    m3::a_dead_writer_delays_no_bystander(&graded("m3_a_dead_writer_delays_no_bystander_txn"))
}

#[test]
fn m3_commit_races_with_rollback_txn() -> ExitCode {
    m3::commit_races_with_rollback(&graded("m3_commit_races_with_rollback_txn"))
}

#[test]
fn m3_two_writers_and_a_reader_txn() -> ExitCode {
    m3::two_writers_and_a_reader(&graded("m3_two_writers_and_a_reader_txn"))
}

#[test]
fn m3_a_resolver_dies_or_stalls_txn() -> ExitCode {
    m3::a_resolver_dies_or_stalls(&graded("m3_a_resolver_dies_or_stalls_txn"))
}

#[test]
fn m3_resolves_many_locks_txn() -> ExitCode {
    m3::resolves_many_locks(&graded("m3_resolves_many_locks_txn"))
}

#[test]
fn m3_resolves_an_old_lock_txn() -> ExitCode {
    m3::resolves_an_old_lock(&graded("m3_resolves_an_old_lock_txn"))
}

#[test]
fn m3_random_deaths_and_stalls_txn() -> ExitCode {
    m3::random_deaths_and_stalls(&graded("m3_random_deaths_and_stalls_txn"))
}

#[test]
fn m4_one_bad_message_aborts_nothing_txn() -> ExitCode {
    m4::one_bad_message_aborts_nothing(&graded("m4_one_bad_message_aborts_nothing_txn"))
}

#[test]
fn m4_late_requests_revive_nothing_txn() -> ExitCode {
    m4::late_requests_revive_nothing(&graded("m4_late_requests_revive_nothing_txn"))
}

#[test]
fn m4_late_requests_spare_other_transactions_txn() -> ExitCode {
    m4::late_requests_spare_other_transactions(&graded("m4_late_requests_spare_other_transactions_txn"))
}

#[test]
fn m4_a_cut_off_client_is_honest_txn() -> ExitCode {
    m4::a_cut_off_client_is_honest(&graded("m4_a_cut_off_client_is_honest_txn"))
}

#[test]
fn m4_survives_a_crash_at_every_write_txn() -> ExitCode {
    m4::survives_a_crash_at_every_write(&graded("m4_survives_a_crash_at_every_write_txn"))
}

#[test]
fn m4_needs_only_the_shards_of_its_keys_txn() -> ExitCode {
    m4::needs_only_the_shards_of_its_keys(&graded("m4_needs_only_the_shards_of_its_keys_txn"))
}

#[test]
fn m4_a_rollback_is_final_txn() -> ExitCode {
    m4::a_rollback_is_final(&graded("m4_a_rollback_is_final_txn"))
}

#[test]
fn m4_a_resolver_survives_any_one_fault_txn() -> ExitCode {
    m4::a_resolver_survives_any_one_fault(&graded("m4_a_resolver_survives_any_one_fault_txn"))
}

#[test]
fn m4_a_hindered_commit_is_honest_txn() -> ExitCode {
    m4::a_hindered_commit_is_honest(&graded("m4_a_hindered_commit_is_honest_txn"))
}

#[test]
fn m4_locks_and_outcomes_survive_restarts_txn() -> ExitCode {
    m4::locks_and_outcomes_survive_restarts(&graded("m4_locks_and_outcomes_survive_restarts_txn"))
}

#[test]
fn m4_a_large_commit_is_atomic_txn() -> ExitCode {
    m4::a_large_commit_is_atomic(&graded("m4_a_large_commit_is_atomic_txn"))
}

#[test]
fn m4_outlasts_a_long_outage_txn() -> ExitCode {
    m4::outlasts_a_long_outage(&graded("m4_outlasts_a_long_outage_txn"))
}

#[test]
fn m4_random_faults_txn() -> ExitCode {
    m4::random_faults(&graded("m4_random_faults_txn"))
}

#[test]
fn m4_efficiency_txn() -> ExitCode {
    m4::efficiency(&graded("m4_efficiency_txn"))
}

#[test]
fn m5_frees_the_space_of_old_versions_txn() -> ExitCode {
    m5::frees_the_space_of_old_versions(&graded("m5_frees_the_space_of_old_versions_txn"))
}

#[test]
fn m5_keeps_what_later_snapshots_need_txn() -> ExitCode {
    m5::keeps_what_later_snapshots_need(&graded("m5_keeps_what_later_snapshots_need_txn"))
}

#[test]
fn m5_keeps_a_deleted_key_deleted_txn() -> ExitCode {
    m5::keeps_a_deleted_key_deleted(&graded("m5_keeps_a_deleted_key_deleted_txn"))
}

#[test]
fn m5_keeps_the_outcome_of_a_dead_writer_txn() -> ExitCode {
    m5::keeps_the_outcome_of_a_dead_writer(&graded("m5_keeps_the_outcome_of_a_dead_writer_txn"))
}

#[test]
fn m5_finishes_despite_a_fault_txn() -> ExitCode {
    m5::finishes_despite_a_fault(&graded("m5_finishes_despite_a_fault_txn"))
}

#[test]
fn m5_races_with_every_command_txn() -> ExitCode {
    m5::races_with_every_command(&graded("m5_races_with_every_command_txn"))
}

#[test]
fn m5_spares_a_commit_in_progress_txn() -> ExitCode {
    m5::spares_a_commit_in_progress(&graded("m5_spares_a_commit_in_progress_txn"))
}

#[test]
fn m5_collects_many_locks_txn() -> ExitCode {
    m5::collects_many_locks(&graded("m5_collects_many_locks_txn"))
}

#[test]
fn m5_collects_during_random_faults_txn() -> ExitCode {
    m5::collects_during_random_faults(&graded("m5_collects_during_random_faults_txn"))
}
