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
use crate::audit::{self, Transcript};
use crate::call::{self, Effect};
use crate::failure::{broken, with_stderr};
use crate::process::Process;
use crate::stderr::Stderr;

/// An audit covers the calls of a run up to this many bytes.
const RECORDED_BYTES: usize = 32 << 20;

/// A failed run is repeated for its trace, and many times for shrinking. A known hang is then cut short.
const TIMEOUT_AFTER_HANG: Duration = Duration::from_secs(2);

thread_local! {
    static SESSION: RefCell<Option<Session>> = const { RefCell::new(None) };
}

struct Session {
    program: Program,
    processes: [Option<Process>; 2],
    stderr: Option<Stderr>,
    last_handle: u64,
    has_hung: bool,
    run: Run,
}

#[derive(Default)]
struct Run {
    transcripts: Vec<Transcript>,
    recorded_bytes: usize,
    /// Stays set if a call fails or the host panics. The program then gets no further call.
    is_in_call: bool,
    failure: Option<Broken>,
    /// While it is set, a node adds its memory before it stops.
    measured: Option<u64>,
}

pub fn run<T>(program: Program, test: impl FnOnce() -> T) -> T {
    let (processes, run) = Default::default();
    SESSION.set(Some(Session { program, processes, stderr: None, last_handle: 0, has_hung: false, run }));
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

impl Session {
    fn process(&mut self, number: usize) -> Checked<&mut Process> {
        match &mut self.processes[number] {
            Some(process) => Ok(process),
            vacant => {
                let stderr = self.stderr.take().map_or_else(|| Stderr::new(self.program.shows_stderr), Ok)?;
                Ok(vacant.insert(Process::start(&self.program, self.stderr.insert(stderr).writer()?)?))
            }
        }
    }

    /// Returns the end of their standard error.
    fn stop_processes(&mut self) -> Vec<String> {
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
        let (call, mut lines) = (call::encode(&Addressed { call, node: node.handle }), Vec::with_capacity(1024));
        let timeout = self.program.call_timeout.min(if self.has_hung { TIMEOUT_AFTER_HANG } else { Duration::MAX });
        self.run.is_in_call = true;
        let outcome = self.process(node.process).and_then(|process| {
            process.begin_call(timeout);
            call::perform(process, &call, &mut lines, handle).map_err(|it| call::during(it, &node.name, &call))
        });
        let value = outcome.map_err(|broken| self.fail(broken))?;
        self.run.is_in_call = false;
        self.run.recorded_bytes += lines.len();
        // The size of a node may differ between processes.
        if self.run.recorded_bytes <= RECORDED_BYTES && self.run.measured.is_none() {
            self.run.transcripts[node.transcript].lines.append(&mut lines);
        }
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
        self.call(node, &Lifecycle::Stop, call::no_host_calls).map(drop)
    }
}

#[derive(Serialize)]
struct Addressed<'a, Call> {
    #[serde(flatten)]
    call: &'a Call,
    node: u64,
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
    handle: u64,
    process: usize,
    transcript: usize,
}

impl Remote {
    /// Reserves a handle. With `can_restart`, an earlier node of this run with the same name is an earlier incarnation.
    pub fn new(name: String, can_restart: bool) -> Self {
        with_session(|session| {
            let transcripts = &mut session.run.transcripts;
            let crashes = transcripts.iter().filter(|earlier| can_restart && earlier.name == name).count();
            transcripts.push(Transcript { name: name.clone(), is_restart: crashes > 0, lines: Vec::new() });
            session.last_handle += 1;
            Self { name, handle: session.last_handle, process: crashes % 2, transcript: transcripts.len() - 1 }
        })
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
    fn begin_run(&self) {
        with_session(|session| {
            if session.run.is_in_call {
                session.stop_processes();
            }
            session.run = Run::default();
        });
    }

    fn end_run(&self, failure: Option<Broken>) -> Checked {
        with_session(|session| match (failure, session.run.failure.clone()) {
            (None, None) => Ok(()),
            // The test has added its situation to the details.
            (Some(unwound), Some(own)) if unwound.id == "PANIC" => Err(Broken { id: own.id, ..unwound }),
            (Some(broken), _) | (None, Some(broken)) => {
                session.stop_processes().iter().for_each(|line| println!("{line}"));
                Err(broken)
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
