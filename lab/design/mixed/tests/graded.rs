//! The graded tests. Each runs the scenario of its name on a group of your nodes and those of the two libraries.

use test_design_mixed::{run, scenarios};

macro_rules! graded {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() -> std::process::ExitCode {
            run(stringify!($name), |id, stored, host| scenarios::start(my_raft::start, id, stored, host))
        }
    )*};
}

graded!(m1_each_wins_an_election_mixed m1_transfers_and_reads_mixed);
graded!(m1_snapshots_cross_mixed m1_conf_changes_cross_mixed);
graded!(m2_replicates_under_faults_mixed m2_everything_under_faults_mixed);
