//! Tells the lab's test runner that a simulation advances, so that it can stop an infinite loop within seconds.
//!
//! A heartbeat is a zero byte on standard error, and is sent only if `TINYKV_HEARTBEAT` is set. Invariant: nothing
//! here affects a run.

#![allow(clippy::disallowed_types, reason = "the time decides only whether to send a heartbeat")]

use std::cell::Cell;
use std::io::{Write, stderr};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_millis(200);

static IS_WANTED: LazyLock<bool> = LazyLock::new(|| std::env::var_os("TINYKV_HEARTBEAT").is_some());

thread_local! {
    static LAST: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Notes a step of a simulation or of a checker.
pub fn beat() {
    if *IS_WANTED && LAST.get().is_none_or(|last| last.elapsed() >= INTERVAL) {
        LAST.set(Some(Instant::now()));
        // This fails only if the runner is gone.
        let _ = stderr().write_all(&[0]);
    }
}
