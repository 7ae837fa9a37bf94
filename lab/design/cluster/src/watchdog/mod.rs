//! Ends a process whose solution loops or overflows its stack, and reports that like a panic. It also rotates the log.
//!
//! Invariant: a call is judged by the CPU time and memory that it uses, never by how long it lasts. A process that is
//! paused, suspended or starved, or that waits for its disk, uses neither.

#[cfg(test)]
mod tests;
mod thread;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use anyhow::Result;
use design_stack::Layer;

use self::thread::Watched;
use crate::failure::{self, Reporter};
use crate::log;

/// The CPU time of one step. It is below a client's timeout, so that the client can show the cause.
pub const STEP_LIMIT: Duration = Duration::from_secs(5);
/// The CPU time of a store's start, which may read all its data.
pub const START_LIMIT: Duration = Duration::from_secs(20);
/// How much one call may add to the peak memory. A loop that allocates could otherwise exhaust the machine's.
const MEMORY_LIMIT: u64 = 1 << 30;
const PERIOD: Duration = Duration::from_millis(100);

const CRATES: [(&str, Layer); 3] = [("my_raft::", Layer::Raft), ("my_store::", Layer::Store), ("my_txn::", Layer::Txn)];
/// How many of the student's functions a report names, and how many lines of the backtrace the log gets.
const REPORTED_FUNCTIONS: usize = 5;
const LOGGED_LINES: usize = 200;

/// The running call of a solution.
#[derive(Default)]
struct Call {
    limit: Duration,
    /// The previous sample of the thread's CPU time, and the first one of the peak memory.
    clock: Option<Duration>,
    memory: Option<u64>,
    used: Duration,
    /// The previous sample of [`raft_bridge::crossings`], and how many in a row were equal to it.
    crossings: u64,
    equal_samples: u32,
}

impl Call {
    /// Takes a sample, and returns the limit that the call has exceeded.
    fn sample(&mut self, clock: Duration, memory: u64, crossings: u64) -> Option<String> {
        // The clock can jump when a virtual machine resumes.
        self.used += clock.saturating_sub(self.clock.replace(clock).unwrap_or(clock)).min(2 * PERIOD);
        self.equal_samples = if self.crossings == crossings { self.equal_samples + 1 } else { 0 };
        self.crossings = crossings;
        if memory.saturating_sub(*self.memory.get_or_insert(memory)) > MEMORY_LIMIT {
            return Some(format!("{} GiB of memory", MEMORY_LIMIT >> 30));
        }
        (self.used > self.limit).then(|| format!("{} s of CPU time", self.limit.as_secs()))
    }

    /// In a node, the layer that keeps control. If the store keeps calling Raft, either can be at fault.
    fn culprit(&self) -> Option<Layer> {
        (self.equal_samples >= 3).then_some(if self.crossings % 2 == 1 { Layer::Raft } else { Layer::Store })
    }
}

pub struct Watchdog(Arc<Mutex<Option<Call>>>);

impl Watchdog {
    /// Watches the calling thread, which must live as long as the process.
    #[allow(clippy::disallowed_methods, reason = "the channel carries at most one message")]
    pub fn start(reporter: Reporter) -> Result<Self> {
        let (thread, call) = (Watched::current()?, Arc::default());
        let watchdog = Self(Arc::clone(&call));
        let (started, has_started) = mpsc::channel();
        std::thread::spawn(move || started.send(()).map(|()| Self(call).run(&thread, &reporter)));
        // After a stack overflow, Rust's runtime starts no thread.
        has_started.recv()?;
        Ok(watchdog)
    }

    /// Runs a call of a solution, which may use `limit` of CPU time.
    pub fn watch<T>(&self, limit: Duration, call: impl FnOnce() -> T) -> T {
        *self.0.lock().unwrap() = Some(Call { limit, ..Call::default() });
        let result = call();
        *self.0.lock().unwrap() = None;
        result
    }

    #[allow(clippy::disallowed_methods, reason = "it waits in real time")]
    fn run(&self, thread: &Watched, reporter: &Reporter) -> ! {
        while !thread::has_aborted() {
            // A process in the foreground has no log, and the engines report a failing disk.
            let _ = log::rotate(&reporter.log());
            if let Some(call) = &mut *self.0.lock().unwrap()
                && let Some(limit) = call.sample(thread.cpu_time(), thread::peak_memory(), raft_bridge::crossings())
            {
                thread.abort();
                let evidence = format!(": one call has used {limit} without returning");
                report(reporter, "an endless loop", &evidence, |_| call.culprit());
            }
            std::thread::sleep(PERIOD);
        }
        // Rust's runtime prints why it aborts.
        let last_output = log::tail(&reporter.log(), 200).unwrap_or_default();
        if String::from_utf8_lossy(&last_output).contains("stack overflow") {
            report(reporter, "a stack overflow", ": look for a recursion without an end", recursing_layer);
        }
        report(reporter, "an abort", ": the log has the cause", |functions| layer_of(functions.first()?))
    }
}

/// Ends the process after an abort. `culprit` gets the student's functions on the stack, from the innermost.
fn report(reporter: &Reporter, what: &str, evidence: &str, culprit: impl Fn(&[&str]) -> Option<Layer>) -> ! {
    let describe = |mut functions: Vec<&str>| {
        let suspects = reporter.suspects(culprit(&functions));
        let names = suspects.iter().map(|layer| ["your Raft", "your store", "your transactions"][*layer as usize]);
        let place = if suspects.is_empty() { "the given code".to_owned() } else { Vec::from_iter(names).join(" or ") };
        functions.dedup();
        let stack = String::from_iter(functions.iter().take(REPORTED_FUNCTIONS).map(|name| format!("\n  in {name}")));
        format!("{what} in {place}{evidence}{stack}{}", reporter.advice(&suspects))
    };
    // The attempt to get a backtrace may end the process.
    reporter.record(&describe(Vec::new()));
    let backtrace = thread::backtrace().unwrap_or_default().replace("my_store_on_my_raft", "my_store");
    let _ = log::rotate(&reporter.log());
    failure::print(&Vec::from_iter(backtrace.lines().take(LOGGED_LINES)).join("\n"));
    let functions = backtrace.lines().filter_map(|line| Some(line.split_once(": ")?.1));
    reporter.exit(&describe(functions.filter(|name| layer_of(name).is_some()).collect()))
}

fn layer_of(function: &str) -> Option<Layer> {
    CRATES.iter().find(|(name, _)| function.contains(name)).map(|(_, layer)| *layer)
}

/// The layer of the most frequent function. The innermost one may only have been called by the recursion.
fn recursing_layer(functions: &[&str]) -> Option<Layer> {
    let mut counts = BTreeMap::<_, usize>::new();
    functions.iter().for_each(|name| *counts.entry(name).or_default() += 1);
    layer_of(functions.iter().rev().max_by_key(|name| counts[name])?)
}
