//! The graded tests. Each runs the scenario that `src/lib.rs` has for its name, on your crate.

macro_rules! graded {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() -> std::process::ExitCode {
            test_design_rpc::run(stringify!($name), my_rpc::start_client, my_rpc::start_server)
        }
    )*};
}

graded!(m1_executes_commands_rpc m1_takes_any_text_rpc);
graded!(m2_lost_requests_rpc m2_lost_responses_rpc m2_late_requests_rpc m2_late_responses_rpc m2_under_faults_rpc);
graded!(m3_recovers_any_text_rpc m3_crashes_anywhere_rpc m3_late_requests_rpc m3_under_faults_rpc);
graded!(m4_bounded_space_rpc m4_many_clients_rpc);
