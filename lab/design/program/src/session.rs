//! The processes and nodes of the program that this thread tests.
//!
//! The interfaces start nodes through plain function pointers, and their methods return no errors. So the session is
//! thread-local, and a program's failure unwinds the test as a panic of a solution in Rust does.
//!
//! Invariants: a node restarts in another process than the one in which it crashed. No process of a failed run serves
//! another run.

use std::cell::RefCell;
use std::panic::resume_unwind;
use std::time::Duration;

use design_harness::{Broken, Checked, SUPERVISOR, Supervisor};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Program;
use crate::audit;
use crate::cache::{Cache, Cached, Position};
use crate::call::{self, Effect};
use crate::failure::{broken, with_stderr};
use crate::process::Process;
use crate::stderr::Stderr;
use crate::transcript::Transcript;

/// An audit covers the calls of a run up to this many bytes.
const RECORDED_BYTES: usize = 32 << 20;

/// A storm of large messages would take a program hours to reach the simulator's limit on steps.
const RUN_BYTES: usize = 1 << 30;

/// A failed run is repeated for its trace, and many times for shrinking. A known hang is then cut short.
const TIMEOUT_AFTER_HANG: Duration = Duration::from_secs(2);

thread_local! {
    static SESSION: RefCell<Option<Session>> = const { RefCell::new(None) };
}

struct Session {
    program: Program,
    processes: [Option<Process>; 2],
    stderr: Option<Stderr>,
    cache: Cache,
    last_handle: u64,
    has_hung: bool,
    run: Run,
}

#[derive(Default)]
struct Run {
    /// Both have an element for each start of a node.
    transcripts: Vec<Transcript>,
    positions: Vec<Position>,
    uses_cache: bool,
    recorded_bytes: usize,
    /// Stays set if a call fails or the host panics. The program then gets no further call.
    is_in_call: bool,
    failure: Option<Broken>,
    /// While it is set, a node adds its memory before it stops.
    measured: Option<u64>,
}

pub fn run<T>(program: Program, test: impl FnOnce() -> T) -> T {
    let (processes, cache, run) = Default::default();
    SESSION.set(Some(Session { program, processes, stderr: None, cache, last_handle: 0, has_hung: false, run }));
    SUPERVISOR.set(Some(&Hooks));
    let result = test();
    with_session(Session::stop_processes);
    SUPERVISOR.set(None);
    SESSION.set(None);
    result
}

fn with_session<T>(work: impl FnOnce(&mut Session) -> T) -> T {
    SESSION.with_borrow_mut(|session| work(session.as_mut().expect("start nodes only inside `Program::supervise`")))
}

fn check_traffic(bytes: usize) -> Checked {
    let advice =
        "look for messages that multiply, as when a leader resends its log after every duplicate of a rejection";
    if bytes <= RUN_BYTES { Ok(()) } else { Err(broken("P-TRAFFIC", advice)) }
}

impl Session {
    fn start_process(&mut self, number: usize) -> Checked {
        let stderr = self.stderr.take().map_or_else(|| Stderr::new(self.program.shows_stderr), Ok)?;
        self.processes[number] = Some(Process::start(&self.program, self.stderr.insert(stderr).writer()?)?);
        Ok(())
    }

    /// Returns the end of their standard error.
    fn stop_processes(&mut self) -> Vec<String> {
        self.cache = Cache::default();
        let processes = std::mem::take(&mut self.processes).into_iter().flatten();
        processes.filter(|_| !self.run.is_in_call).for_each(Process::close);
        self.stderr.take().map(Stderr::finish).unwrap_or_default()
    }

    fn call<Line: DeserializeOwned>(
        &mut self,
        node: &Remote,
        call: &impl Serialize,
        handle: impl FnMut(Line) -> Effect,
    ) -> Checked<Option<u64>> {
        if let Some(failure) = &self.run.failure {
            return Err(failure.clone());
        }
        self.run.is_in_call = true;
        if self.processes[node.process].is_none() {
            self.start_process(node.process).map_err(|broken| self.fail(broken))?;
        }
        let process = self.processes[node.process].as_mut().expect("invariant: the process has been started");
        let timeout = self.program.call_timeout.min(if self.has_hung { TIMEOUT_AFTER_HANG } else { Duration::MAX });
        let (call, lines) = (node.encode(call), &mut self.run.transcripts[node.number].lines);
        let length = lines.len();
        process.begin_call(timeout);
        let outcome = if self.run.uses_cache {
            let (cache, position) = (&mut self.cache, &mut self.run.positions[node.number]);
            call::perform(
                &mut Cached { cache, position, process, address: &node.address, timeout },
                &call,
                lines,
                handle,
            )
        } else {
            call::perform(process, &call, lines, handle)
        };
        process.end_call();
        self.run.recorded_bytes += lines.len() - length;
        let is_full = self.run.recorded_bytes > RECORDED_BYTES && !self.run.uses_cache;
        // The size of a node may differ between processes.
        if outcome.is_err() || is_full || self.run.measured.is_some() {
            lines.truncate(length);
        }
        self.run.transcripts[node.number].whole_calls = lines.len();
        let outcome = outcome.and_then(|value| check_traffic(self.run.recorded_bytes).map(|()| value));
        let value = outcome.map_err(|broken| self.fail(call::during(broken, &node.name, &call)))?;
        self.run.is_in_call = false;
        Ok(value)
    }

    fn fail(&mut self, broken: Broken) -> Broken {
        self.has_hung |= broken.id == "P-HANG";
        let broken = with_stderr(broken, &self.stop_processes());
        self.run.failure.insert(broken).clone()
    }

    fn stop(&mut self, node: &Remote) -> Checked {
        if let Some(total) = self.run.measured {
            let bytes = self.call(node, &Lifecycle::Measure, call::no_host_calls)?;
            let bytes = bytes.ok_or_else(|| self.fail(broken("P-PROTOCOL", "`measure` must return a number")))?;
            self.run.measured = Some(total.saturating_add(bytes));
        }
        if self.run.uses_cache && self.run.positions[node.number].performed == 0 {
            return Ok(());
        }
        // The process must forget the node, and need not catch up for that.
        let uses_cache = std::mem::take(&mut self.run.uses_cache);
        let outcome = self.call(node, &Lifecycle::Stop, call::no_host_calls);
        self.run.uses_cache = uses_cache;
        outcome.map(drop)
    }
}

#[derive(Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
enum Lifecycle {
    Measure,
    Stop,
}

/// A node inside the program. Dropping it stops the node.
pub struct Remote {
    name: String,
    /// The end of each call's line, with the node's handle.
    address: Vec<u8>,
    process: usize,
    /// Its place in the run's transcripts.
    number: usize,
}

impl Remote {
    /// Reserves a handle. With `can_restart`, an earlier node of this run with the same name is an earlier incarnation.
    pub fn new(name: String, can_restart: bool) -> Self {
        with_session(|session| {
            let transcripts = &mut session.run.transcripts;
            let crashes = transcripts.iter().filter(|earlier| can_restart && earlier.name == name).count();
            transcripts.push(Transcript {
                name: name.clone(),
                is_restart: crashes > 0,
                lines: Vec::new(),
                whole_calls: 0,
            });
            session.run.positions.push(Position::default());
            session.last_handle += 1;
            let address = format!(",\"node\":{}}}\n", session.last_handle).into_bytes();
            Self { name, address, process: crashes % 2, number: transcripts.len() - 1 }
        })
    }

    fn encode(&self, call: &impl Serialize) -> Vec<u8> {
        let mut line = call::encode(call);
        line.truncate(line.len() - "}\n".len());
        line.extend_from_slice(&self.address);
        line
    }

    /// Calls the node, and returns its result. Unwinds if the program fails.
    pub fn call<Line: DeserializeOwned>(
        &self,
        call: &impl Serialize,
        handle: impl FnMut(Line) -> Effect,
    ) -> Option<u64> {
        let outcome = with_session(|session| session.call(self, call, handle));
        outcome.unwrap_or_else(|broken| resume_unwind(Box::new(broken.details)))
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        // The session keeps a failure for the next call, or for the end of the run.
        let _ = with_session(|session| if session.run.is_in_call { Ok(()) } else { session.stop(self) });
    }
}

struct Hooks;

impl Supervisor for Hooks {
    fn begin_run(&self, is_search: bool) {
        with_session(|session| {
            if session.run.is_in_call {
                session.stop_processes();
            }
            session.run = Run { uses_cache: is_search, ..Run::default() };
        });
    }

    fn end_run(&self, failure: Option<Broken>) -> Checked {
        with_session(|session| match (failure, session.run.failure.clone()) {
            (None, None) => Ok(()),
            // The test has added its situation to the details.
            (Some(unwound), Some(own)) if unwound.id == "PANIC" => Err(Broken { id: own.id, ..unwound }),
            (Some(broken), _) | (None, Some(broken)) => {
                session.stop_processes().iter().for_each(|line| println!("{line}"));
                // The host has panicked in this call, for example at too many outputs.
                let unfinished = session.run.transcripts.iter().find_map(|it| Some((&it.name, it.unfinished_call()?)));
                Err(match unfinished {
                    Some((name, line)) => call::during(broken, name, line),
                    None => broken,
                })
            }
        })
    }

    fn audit(&self) -> Checked {
        with_session(|session| {
            if session.run.recorded_bytes == 0 {
                return Ok(());
            }
            audit::check(&session.program, &session.run.transcripts).inspect_err(|_| drop(session.stop_processes()))
        })
    }

    fn measure(&self, drop_nodes: Box<dyn FnOnce()>) -> i64 {
        with_session(|session| session.run.measured = Some(0));
        drop_nodes();
        with_session(|session| session.run.measured.take()).unwrap_or_default().try_into().unwrap_or(i64::MAX)
    }

    fn make_arguments(&self) -> String {
        with_session(|Session { program, .. }| match program.is_default {
            true => String::new(),
            false => format!(" PROGRAM='{}'", program.command.replace('\'', r"'\''")),
        })
    }
}
