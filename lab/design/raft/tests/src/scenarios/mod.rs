//! The scenarios of the graded tests, one module for each milestone. `limits` and `origins` serve several.

mod complete;
mod election;
mod limits;
mod membership;
mod origins;
mod reads;
mod recovery;
mod replication;
mod snapshots;
mod transfer;

use design_harness::efficiency::Figure;
use design_harness::{Checked, World};
use raft_interface::Start;

use crate::cluster::Event;
use crate::phases;
use crate::search::Origin;
use Scenario::{Cases, Measured, Searched, Seeded};

/// What a test does.
pub enum Scenario {
    /// Runs once for each seed.
    Seeded(fn(&mut World<Event>, Start) -> Checked),
    /// Runs each of its cases with the features up to its milestone. Returns whether the case exists.
    Cases(fn(&mut World<Event>, Start, u64, usize) -> Checked<bool>),
    /// Searches the orders of events from these states.
    Searched(&'static [Origin]),
    /// Runs once, and returns costs.
    Measured(fn(&mut World<Event>, Start) -> Checked<Vec<Figure>>),
}

/// Every graded test, by name.
pub const TESTS: &[(&str, Scenario)] = &[
    ("m1_times_out_at_random_raft", Seeded(election::times_out_at_random)),
    ("m1_votes_once_per_term_raft", Seeded(election::votes_once_per_term)),
    ("m1_a_vote_restarts_the_timer_raft", Seeded(election::a_vote_restarts_the_timer)),
    ("m1_counts_each_vote_once_raft", Seeded(election::counts_each_vote_once)),
    ("m1_follows_the_highest_term_raft", Seeded(election::follows_the_highest_term)),
    ("m1_elects_a_leader_raft", Seeded(election::elects_a_leader)),
    ("m1_replaces_an_isolated_leader_raft", Seeded(election::replaces_an_isolated_leader)),
    ("m1_rules_hold_in_every_phase_raft", Cases(phases::run)),
    ("m1_elects_under_faults_raft", Seeded(election::elects_under_faults)),
    ("m2_follower_matches_the_leader_raft", Seeded(replication::follower_matches_the_leader)),
    ("m2_votes_for_up_to_date_logs_raft", Seeded(replication::votes_for_up_to_date_logs)),
    ("m2_leader_commits_safely_raft", Seeded(replication::leader_commits_safely)),
    ("m2_leader_follows_hints_raft", Seeded(replication::leader_follows_hints)),
    ("m2_replicates_commands_raft", Seeded(replication::replicates_commands)),
    ("m2_repairs_divergent_logs_raft", Seeded(replication::repairs_divergent_logs)),
    ("m2_rules_hold_in_every_phase_raft", Cases(phases::run)),
    ("m2_handles_the_limits_raft", Cases(limits::run)),
    ("m2_replicates_under_faults_raft", Seeded(replication::replicates_under_faults)),
    ("m3_remembers_its_promises_raft", Seeded(recovery::remembers_its_promises)),
    ("m3_survives_power_failures_raft", Seeded(recovery::survives_power_failures)),
    ("m3_rules_hold_in_every_phase_raft", Cases(phases::run)),
    ("m3_survives_the_search_raft", Searched(origins::BASIC)),
    ("m3_recovers_under_faults_raft", Seeded(recovery::recovers_under_faults)),
    ("m4_follower_installs_snapshots_raft", Seeded(snapshots::follower_installs_snapshots)),
    ("m4_catches_up_by_snapshot_raft", Seeded(snapshots::catches_up_by_snapshot)),
    ("m4_rules_hold_in_every_phase_raft", Cases(phases::run)),
    ("m4_compacts_under_faults_raft", Seeded(snapshots::compacts_under_faults)),
    ("m5_target_campaigns_at_once_raft", Seeded(transfer::target_campaigns_at_once)),
    ("m5_leader_prepares_and_aborts_raft", Seeded(transfer::leader_prepares_and_aborts)),
    ("m5_transfers_the_leadership_raft", Seeded(transfer::transfers_the_leadership)),
    ("m5_rules_hold_in_every_phase_raft", Cases(phases::run)),
    ("m5_transfers_under_faults_raft", Seeded(transfer::transfers_under_faults)),
    ("m6_leader_changes_its_majority_raft", Seeded(membership::leader_changes_its_majority)),
    ("m6_joins_a_group_raft", Seeded(membership::joins_a_group)),
    ("m6_restarts_with_the_right_voters_raft", Seeded(membership::restarts_with_the_right_voters)),
    ("m6_grows_and_shrinks_raft", Seeded(membership::grows_and_shrinks)),
    ("m6_rules_hold_in_every_phase_raft", Cases(phases::run)),
    ("m6_changes_voters_under_faults_raft", Seeded(membership::changes_voters_under_faults)),
    ("m7_leader_confirms_reads_raft", Seeded(reads::leader_confirms_reads)),
    ("m7_forwards_reads_raft", Seeded(reads::forwards_reads)),
    ("m7_reads_are_fresh_raft", Seeded(reads::reads_are_fresh)),
    ("m7_rules_hold_in_every_phase_raft", Cases(phases::run)),
    ("m7_reads_under_faults_raft", Seeded(reads::reads_under_faults)),
    ("m8_handles_the_limits_raft", Cases(limits::run)),
    ("m8_survives_the_search_raft", Searched(origins::COMPLETE)),
    ("m8_everything_under_faults_raft", Seeded(complete::everything_under_faults)),
    ("m8_efficiency_raft", Measured(complete::efficiency)),
];
