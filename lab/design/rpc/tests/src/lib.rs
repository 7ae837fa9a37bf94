//! The tests of the RPC design project. [`run`] names each test's function in `scenarios`; start there when one fails.

mod history;
mod host;
mod large;
mod scenarios;
mod service;

use std::process::ExitCode;

use design_harness::{Checked, Specification, Test, World};
use rpc_interface::{StartClient, StartServer};

use crate::scenarios::*;
use crate::service::{Event, Service};

const SPECIFICATION: Specification = Specification::new(
    &[include_str!("../../../../../docs/lab/design/rpc-spec.md")],
    &[
        ("LINEARIZABLE", "rpc-5"),
        ("C-RESULT", "rpc-16"),
        ("C-LATENCY", "rpc-13"),
        ("C-PROGRESS", "rpc-6"),
        ("C-SPACE", "rpc-11"),
        ("LOOP", "rpc-15"),
        ("STEPS", "rpc-6"),
    ],
);

const RESTART: fn(&mut Service) -> Checked = |service| service.restart_server();

/// Runs the graded test `name` on a solution.
pub fn run(name: &'static str, start_client: StartClient, start_server: StartServer) -> ExitCode {
    let test = Test { name, invariants: include_str!("../../../../../docs/lab/design/rpc-tests.md") };
    let check = |world: &mut World<Event>, scenario: &dyn Fn(&mut Service) -> Checked| {
        let mut service = Service::start(world, (start_client, start_server))?;
        let outcome = scenario(&mut service);
        // A stall or a panic must not hide a wrong result before it.
        service.check_history().and(outcome)
    };
    let test = test.graded(&SPECIFICATION, |world| check(world, &|service| basic_run(service, &name[..2])));
    let is_m4 = name.starts_with("m4");
    // One more case repeats the cases `large` at the limits.
    let cases = |count: u64, large: &[u64], scenario: fn(&mut Service, u64) -> Checked| {
        test.each_case(|world, case| match case.checked_sub(count) {
            None => check(world, &|service| scenario(service, case)).map(|()| true),
            Some(0) if !large.is_empty() => check(world, &|it| large::run(it, is_m4, large, &scenario)).map(|()| true),
            Some(_) => Ok(false),
        })
    };
    let first = |count| Vec::from_iter(0..count);
    let both_sizes = |count, scenario| cases(count, &first(count), scenario);
    let random = |crashes| {
        test.each_seed(|world| match world.seed() % 25 {
            7 => check(world, &|it| large::run(it, false, &[0], &|it, _| under_faults(it, crashes))),
            _ => check(world, &|service| under_faults(service, crashes)),
        })
    };
    match name {
        "m1_executes_commands_rpc" => cases(RACES, &[], commands),
        "m1_takes_any_text_rpc" => cases(COMMANDS, &[], |service, case| any_text(service, case, |_| Ok(()))),
        "m2_lost_requests_rpc" => cases(2 * RACES + 1, &first(RACES), |service, case| outage(service, case, true)),
        "m2_lost_responses_rpc" => cases(2 * RACES + 1, &first(RACES), |service, case| outage(service, case, false)),
        "m2_late_requests_rpc" => both_sizes(RACES / 2, |service, case| late_requests(service, case, |_| Ok(()))),
        "m2_late_responses_rpc" => both_sizes(RACES, late_responses),
        "m2_under_faults_rpc" => random(false),
        "m3_recovers_any_text_rpc" => cases(COMMANDS, &[], |service, case| {
            any_text(service, case, RESTART).and_then(|()| any_result(service, case))
        }),
        "m3_crashes_anywhere_rpc" => both_sizes(8 * RACES, crash),
        "m3_late_requests_rpc" => both_sizes(RACES / 2, |service, case| late_requests(service, case, RESTART)),
        "m3_under_faults_rpc" => random(true),
        "m4_bounded_space_rpc" => cases(COMMANDS, &[], bounded_space),
        "m4_many_clients_rpc" => {
            // Earlier milestones do not ask for many clients, so this large run repeats their crashes.
            let large = Vec::from_iter([4, RACES + 4].into_iter().chain(2 * RACES..6 * RACES));
            cases(2 * RACES, &large, |service, case| match case.checked_sub(2 * RACES) {
                None => many_clients(service, case),
                Some(case) => crash(service, case),
            })
        }
        _ => panic!("there is no test {name}; add it to `run`"),
    }
}
