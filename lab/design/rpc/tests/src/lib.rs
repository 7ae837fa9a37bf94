//! The tests of the RPC design project. [`run`] names each test's function in `scenarios`; start there when one fails.

mod history;
mod host;
mod scenarios;
mod service;

use std::process::ExitCode;

use design_harness::{Checked, Test, World, check_linearizable};
use rpc_interface::{StartClient, StartServer};

use crate::scenarios::*;
use crate::service::{Event, Service};

const RESTART: fn(&mut Service) -> Checked = |service| service.restart_server();

/// Runs the graded test `name` on a solution.
pub fn run(name: &'static str, start_client: StartClient, start_server: StartServer) -> ExitCode {
    let test = Test { name, invariants: include_str!("../../../../../docs/lab/design/rpc-tests.md") };
    let check = |world: &mut World<Event>, scenario: &dyn Fn(&mut Service) -> Checked| {
        let mut service = Service::start(world, (start_client, start_server))?;
        scenario(&mut service)?;
        check_linearizable(&service.observed.history)
    };
    let cases = |count: u64, scenario: fn(&mut Service, u64) -> Checked| {
        test.each_case(|world, case| {
            check(world, &|service| scenario(service, case % count)).map(|()| case + 1 < count)
        })
    };
    match name {
        "m1_executes_commands_rpc" => cases(RACES, commands),
        "m1_takes_any_text_rpc" => cases(COMMANDS, |service, case| any_text(service, case, |_| Ok(()))),
        "m2_lost_requests_rpc" => cases(2 * RACES + 1, |service, case| outage(service, case, true)),
        "m2_lost_responses_rpc" => cases(2 * RACES + 1, |service, case| outage(service, case, false)),
        "m2_late_requests_rpc" => cases(RACES / 2, |service, case| late_requests(service, case, |_| Ok(()))),
        "m2_late_responses_rpc" => cases(RACES, late_responses),
        "m2_under_faults_rpc" => test.each_seed(|world| check(world, &|service| under_faults(service, false))),
        "m3_recovers_any_text_rpc" => {
            cases(COMMANDS, |service, case| any_text(service, case, RESTART).and_then(|()| any_result(service, case)))
        }
        "m3_crashes_anywhere_rpc" => cases(8 * RACES, crash),
        "m3_late_requests_rpc" => cases(RACES / 2, |service, case| late_requests(service, case, RESTART)),
        "m3_under_faults_rpc" => test.each_seed(|world| check(world, &|service| under_faults(service, true))),
        "m4_bounded_space_rpc" => cases(COMMANDS, bounded_space),
        "m4_many_clients_rpc" => cases(2 * RACES, many_clients),
        _ => panic!("there is no test {name}; add it to `run`"),
    }
}
