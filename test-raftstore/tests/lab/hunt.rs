//! The entry point of `make test-hunt` for projects 2B, 2C and 3B. It is not graded.

use std::env;
use std::process::ExitCode;

#[test]
fn bug_hunt() -> ExitCode {
    let seed = env::var("HUNT_SEED").map_or(0, |seed| seed.parse().expect("a seed is a number"));
    let project = env::var("HUNT_PROJECT").unwrap_or_else(|_| "3b".to_owned());
    ExitCode::from(u8::from(!test_raftstore::sim::hunt::run(&project, seed)))
}
