//! The entry point of `make test-hunt` for project 4. It is not graded.
//!
//! `lab/tools/src/hunt/workload.rs` defines the environment variables.

use std::env;
use std::process::ExitCode;

use super::{plan, run};
use crate::histories::{Random, shortest};

#[test]
fn bug_hunt() -> ExitCode {
    let is_set = |name| env::var_os(name).is_some();
    let seed = env::var("HUNT_SEED").map_or(0, |seed| seed.parse().expect("a seed is a number"));
    let (plans, steps) = plan::generate(&mut Random::for_histories(seed).next().expect("a seed has histories"));
    let attempt = |steps: &[plan::Step]| run(&plans, steps, !is_set("HUNT_CLIENTS"));
    let Err(mut failure) = attempt(&steps) else { return ExitCode::SUCCESS };
    if is_set("HUNT_SHRINK") {
        let (needed, _) = shortest(steps.clone(), failure, attempt);
        println!("\nshrunk from {} to {} steps", steps.len(), needed.len());
        failure = attempt(&needed).expect_err("the code is not deterministic");
    }
    if is_set("HUNT_TRACE") {
        println!("{}", failure.history.join("\n"));
    }
    let replay = format!("make test-hunt SEED={seed}{}", if is_set("HUNT_SHRINK") { " SHRINK=1" } else { "" });
    println!("\nFAIL hunt  seed {seed}\n  {}", failure.reason);
    if is_set("HUNT_TRACE") {
        println!("  trace   {}", failure.write_page("hunt", seed, &replay));
    }
    println!("  replay  {replay}");
    ExitCode::FAILURE
}
