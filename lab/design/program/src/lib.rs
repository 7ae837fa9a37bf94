//! Puts a program in any language behind the interfaces of the RPC and Raft design projects, so that their tests run
//! on it unchanged. `docs/lab/design/protocol.md` specifies the protocol, and `lab/design/tester` is the command line.
//!
//! | Module | Contents |
//! |---|---|
//! | [`raft`], [`rpc`] | nodes that turn each method into a call of the program |
//! | `session` | the processes and nodes of one test |
//! | `call` | one call: its lines, and what is wrong with them |
//! | `transcript`, `audit` | repeats calls, to find nondeterminism and state outside the nodes |
//! | `cache` | the lines that a search has seen before |
//! | `process`, `watchdog`, `stderr` | one process, its time limit, and what it prints |
//!
//! Invariant: whatever a program does, its test ends with a report, and leaves no process in the program's group.

#![deny(missing_docs)]

mod audit;
mod cache;
mod call;
mod failure;
mod process;
pub mod raft;
pub mod rpc;
mod session;
mod stderr;
mod transcript;
mod watchdog;

use std::time::Duration;

use design_harness::Checked;

/// A student's program, and how to run it.
#[derive(Clone)]
#[non_exhaustive]
pub struct Program {
    /// The shell command that starts it.
    pub command: String,
    /// The interface that it implements: `rpc` or `raft`.
    pub project: &'static str,
    /// How long one call may take.
    pub call_timeout: Duration,
    /// Whether to show all of its standard error, instead of the last lines before a failure.
    pub shows_stderr: bool,
    /// Whether `make` runs it without a `PROGRAM` argument.
    pub is_default: bool,
}

impl Program {
    /// A program with the limits that the protocol states.
    pub fn new(command: String, project: &'static str) -> Self {
        Self { command, project, call_timeout: Duration::from_secs(10), shows_stderr: false, is_default: false }
    }

    /// Checks that the program starts, and responds to `hello`.
    pub fn check(&self) -> Checked {
        self.features().map(drop)
    }

    /// Starts the program, and returns the features that it declares in its response to `hello`, if it declares any.
    pub fn features(&self) -> Checked<Option<Vec<String>>> {
        let stderr = stderr::Stderr::new(false)?;
        let outcome = process::Process::start(self, stderr.writer()?).map(|mut process| process.features.take());
        outcome.map_err(|broken| failure::with_stderr(broken, &stderr.finish()))
    }

    /// Runs `test`, during which [`raft::start`], [`rpc::start_client`] and [`rpc::start_server`] create nodes of this
    /// program on this thread.
    pub fn supervise<T>(&self, test: impl FnOnce() -> T) -> T {
        session::run(self.clone(), test)
    }
}
