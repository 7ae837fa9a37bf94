//! Tests of the watchdog. It ends its process, so a test runs itself again as that process.

use std::fs::{self, File};
use std::process::Command;

use design_stack::Layers;

use super::*;
use crate::directory::Directory;
use crate::member::Member;

const DIRECTORY: &str = "WATCHDOG_TEST_DIRECTORY";

/// Named like a student's crate.
mod my_store {
    use std::hint::black_box;

    #[inline(never)]
    pub fn print_for_ever() {
        let _lock = std::io::stderr().lock();
        eprintln!("{}", "x".repeat(9 << 20));
        loop {
            eprintln!("again");
        }
    }

    #[inline(never)]
    pub fn recurse() {
        let frame = black_box([true; 1000]);
        if frame[0] {
            recurse();
        }
        black_box(&frame);
    }
}

/// Returns the failure of a node that makes this call, if any.
fn failure_of(call: fn()) -> Option<String> {
    if let Some(path) = std::env::var_os(DIRECTORY) {
        let layers = Layers::from_given("txn").unwrap();
        let watchdog = Watchdog::start(Reporter { directory: Directory(path.into()), member: Member(1), layers });
        watchdog.unwrap().watch(4 * PERIOD, call);
        std::process::exit(0);
    }
    let root = tempfile::tempdir().unwrap();
    let log = File::options().create(true).append(true).open(root.path().join("node-1.log")).unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "--nocapture", std::thread::current().name().unwrap()]).env(DIRECTORY, root.path());
    let status = command.stderr(log).output().unwrap().status;
    assert!(status.code().is_some(), "the process did not exit by itself: {status}");
    assert!(fs::read_dir(&root).unwrap().all(|file| file.unwrap().metadata().unwrap().len() < 5 << 20));
    (!status.success()).then(|| fs::read_to_string(root.path().join("node-1.failure")).unwrap())
}

#[test]
fn a_loop_that_prints_is_reported_and_its_log_is_bounded() {
    let failure = failure_of(my_store::print_for_ever).unwrap();
    assert!(failure.starts_with("an endless loop in your store:") && failure.ends_with("GIVEN=store,txn"), "{failure}");
}

#[test]
fn a_stack_overflow_is_reported_with_its_function() {
    let failure = failure_of(my_store::recurse).unwrap();
    assert!(failure.starts_with("a stack overflow in your store:") && failure.contains("::recurse\n"), "{failure}");
}

#[allow(clippy::disallowed_methods, reason = "it waits in real time")]
#[test]
fn a_call_that_waits_beyond_its_limit_is_no_loop() {
    assert_eq!(failure_of(|| std::thread::sleep(7 * PERIOD)), None);
}

#[test]
fn a_jump_of_the_clock_is_no_loop_but_growing_memory_is() {
    let mut call = Call { limit: STEP_LIMIT, ..Call::default() };
    assert_eq!(call.sample(STEP_LIMIT, 2 * MEMORY_LIMIT, 0), None);
    assert_eq!(call.sample(100 * STEP_LIMIT, 2 * MEMORY_LIMIT, 0), None);
    assert_eq!(call.sample(100 * STEP_LIMIT, 4 * MEMORY_LIMIT, 0).unwrap(), "1 GiB of memory");
}

#[test]
fn the_layer_that_keeps_control_is_blamed() {
    for (samples, culprit) in [([7; 4], Some(Layer::Raft)), ([8; 4], Some(Layer::Store)), ([1, 3, 5, 7], None)] {
        let mut call = Call::default();
        assert!(samples.into_iter().all(|crossings| call.sample(Duration::ZERO, 0, crossings).is_none()));
        assert_eq!(call.culprit(), culprit);
    }
    assert_eq!(recursing_layer(&["my_raft::tick", "my_store::step", "my_store::step"]), Some(Layer::Store));
}
