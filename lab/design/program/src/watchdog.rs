//! A process group that is killed when a call takes too long, when its owner drops it, or when the tester dies.
//!
//! The group's leader is a shell that kills the group when a pipe from the tester closes. The kernel closes that pipe
//! even after SIGKILL, so a program in an endless loop cannot outlive its test.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

/// Time is counted in periods, so a call needs no system call, and a suspended tester does not time out.
const PERIOD: Duration = Duration::from_millis(50);

/// A line on the pipe sends SIGQUIT, on which Go and the Python starter print their stacks.
const LEADER: &str = "trap '' QUIT; while read -r line; do kill -s QUIT 0; done; kill -s KILL 0";
const STACK_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Watchdog {
    leader: Child,
    periods_left: Arc<AtomicU64>,
    /// Dropping it ends the thread that holds the pipe.
    alive: Option<Sender<()>>,
}

impl Watchdog {
    #[allow(clippy::disallowed_methods, reason = "the channel carries at most one message")]
    pub fn start() -> io::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", LEADER]).process_group(0);
        let mut leader = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let (mut pipe, (alive, dropped)) = (leader.stdin.take().expect("invariant: stdin is piped"), channel());
        let periods_left = Arc::new(AtomicU64::new(u64::MAX));
        let left = Arc::clone(&periods_left);
        thread::spawn(move || {
            while dropped.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) && left.fetch_sub(1, Relaxed) > 1 {}
            if left.load(Relaxed) == 0 && pipe.write_all(b"\n").is_ok() {
                let _ = dropped.recv_timeout(STACK_TIMEOUT);
            }
            drop(pipe);
        });
        Ok(Self { leader, periods_left, alive: Some(alive) })
    }

    pub fn group(&self) -> i32 {
        self.leader.id().cast_signed()
    }

    pub fn arm(&self, timeout: Duration) {
        self.set(u64::try_from(timeout.as_millis() / PERIOD.as_millis() + 1).unwrap_or(u64::MAX));
    }

    pub fn disarm(&self) {
        self.set(u64::MAX);
    }

    pub fn has_expired(&self) -> bool {
        self.periods_left.load(Relaxed) == 0
    }

    /// An expired watchdog stays expired.
    fn set(&self, periods: u64) {
        let _ = self.periods_left.try_update(Relaxed, Relaxed, |left| (left > 0).then_some(periods));
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.alive = None;
        let _ = self.leader.wait();
    }
}
