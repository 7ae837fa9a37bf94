//! One test, run in a process of its own: whatever it does ends with that process, and the other tests go on.

use std::{
    io::{PipeReader, Read, pipe},
    os::unix::process::ExitStatusExt,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::channel,
    },
    thread,
    time::{Duration, Instant},
};

use super::{guard, programs::Program};
use crate::{
    error::{Error, Result},
    scoring::{SUMMARY, Summary},
};

/// How much is kept of the beginning and of the end of what a test prints.
const KEPT: usize = 64 << 10;
/// How long to wait for the output of a test that has ended. Its child, or on macOS another test, may hold the pipe.
const LAST_OUTPUT: Duration = Duration::from_secs(5);
/// The exit code of the grader's launcher if it has failed itself. It never passes this code on from a test.
pub const LAUNCH_FAILED: i32 = 125;
/// The exit codes of `tinykv-tester` and of libtest after a failed test.
const TEST_FAILED: [i32; 2] = [1, 101];
/// A solution in a language other than Rust gets this many times a project's time limit.
pub const SLOWDOWN: u32 = 5;

/// What came of a test.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// Whether it ran to its end, and all was as it should be.
    pub passed: bool,
    /// How long it ran.
    pub took: Duration,
    /// What it has printed, and what ended it if it did not end by itself.
    pub output: String,
    /// The causes of its failure, in a project that is scored by harm.
    pub(crate) summary: Option<Summary>,
}

/// Runs the test at `path`, for `limit` at the most.
#[allow(clippy::disallowed_methods, reason = "the channel carries at most one message")]
pub fn run(program: &Program, path: &str, limit: Duration) -> Result<Outcome> {
    let failed = |error: std::io::Error| Error::Cargo(format!("{path}: {error}"));
    let (reader, writer) = pipe().map_err(failed)?;
    let begin = Instant::now();
    let mut child = {
        let mut command = program.command();
        // With a single thread the test would run on the main one, whose stack is larger.
        command.args(["--exact", path, "--nocapture", "--test-threads", "2"]).args(program.flags);
        command.env("RUST_BACKTRACE", "0").stdout(writer.try_clone().map_err(failed)?).stderr(writer);
        command.envs(program.guard.stall.map(|_| (guard::HEARTBEAT, "1")));
        command.spawn().map_err(failed)?
    };
    let (sender, receiver) = channel();
    let (mut monitor, has_advanced) = (guard::Monitor::default(), Arc::new(AtomicBool::new(false)));
    let kept = Arc::new(Mutex::default());
    let (heartbeat, buffer) = (Arc::clone(&has_advanced), Arc::clone(&kept));
    thread::spawn(move || {
        read_into(&buffer, reader, || heartbeat.store(true, Relaxed));
        sender.send(())
    });
    let ending = loop {
        let is_closed = receiver.recv_timeout(guard::PERIOD.min(limit.saturating_sub(begin.elapsed()))).is_ok();
        if is_closed || child.try_wait().map_err(failed)?.is_some() {
            break None;
        }
        let late =
            || format!("the test timed out after {} s; check for an infinite loop or a deadlock", limit.as_secs());
        let objection = || monitor.objection(program.guard, child.id(), has_advanced.swap(false, Relaxed));
        let ending = (begin.elapsed() >= limit).then(late).or_else(objection);
        if ending.is_some() {
            child.kill().map_err(failed)?;
            break ending;
        }
    };
    // This returns at once if the reader has finished.
    let _ = receiver.recv_timeout(LAST_OUTPUT);
    let mut output = text_of(&kept);
    let status = child.wait().map_err(failed)?;
    if program.locked_in && status.code() == Some(LAUNCH_FAILED) {
        return Err(Error::Usage(format!("the sandbox failed: {}", output.lines().last().unwrap_or_default())));
    }
    if let Some(ending) = &ending {
        output.push_str(&format!("\n{ending}\n"));
    } else if status.signal().is_some() && output.contains("memory allocation of ") {
        output.push_str(&format!("\nthe test process was killed for lack of memory; {}\n", guard::ENDLESS_ALLOCATION));
    } else if let Some(signal) = status.signal() {
        output.push_str(&format!("\nthe test process was killed by signal {signal}\n"));
    }
    // The last line stands there only if the test has returned.
    let passed = ending.is_none() && status.success() && output.contains("\ntest result: ok. 1 passed;");
    // After any other end, the last summary would be one that the student's code has printed.
    let has_returned = ending.is_none() && status.code().is_some_and(|code| TEST_FAILED.contains(&code));
    let has_summary = has_returned && program.variables.iter().any(|(name, _)| name == SUMMARY);
    let summary = has_summary.then(|| Summary::take(&mut output)).flatten();
    Ok(Outcome { passed, took: begin.elapsed(), output, summary })
}

/// Runs a test on the terminal, and returns whether it passed. It has no time limit: a pager or a debugger may hold it.
#[allow(clippy::disallowed_methods, reason = "it waits in real time")]
pub fn show(program: &Program, path: &str) -> Result<bool> {
    let failed = |error: std::io::Error| Error::Cargo(format!("{path}: {error}"));
    let arguments = ["--exact", path, "--nocapture", "--test-threads", "2"];
    let mut child = program.command().args(arguments).spawn().map_err(failed)?;
    while child.try_wait().map_err(failed)?.is_none() {
        if let Some(ending) = guard::Monitor::default().objection(program.guard, child.id(), true) {
            child.kill().map_err(failed)?;
            eprintln!("\n{ending}");
            break;
        }
        thread::sleep(guard::PERIOD);
    }
    Ok(child.wait().map_err(failed)?.success())
}

/// Reads to the end, and keeps the beginning and the end of it. Zero bytes are heartbeats, and are dropped.
pub fn read(reader: PipeReader, on_heartbeat: impl Fn()) -> String {
    let kept = Mutex::default();
    read_into(&kept, reader, on_heartbeat);
    text_of(&kept)
}

fn read_into(buffer: &Mutex<Vec<u8>>, mut reader: PipeReader, on_heartbeat: impl Fn()) {
    let mut piece = vec![0; KEPT];
    while let Ok(length @ 1..) = reader.read(&mut piece) {
        let kept = &mut *buffer.lock().unwrap_or_else(PoisonError::into_inner);
        if piece[..length].contains(&0) {
            on_heartbeat();
            kept.extend(piece[..length].iter().filter(|byte| **byte != 0));
        } else {
            kept.extend_from_slice(&piece[..length]);
        }
        if kept.len() > 3 * KEPT {
            kept.drain(KEPT..kept.len() - KEPT);
        }
    }
}

fn text_of(buffer: &Mutex<Vec<u8>>) -> String {
    String::from_utf8_lossy(&buffer.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::{guard::Guard, *};

    /// The outcome of a shell script in place of a test program.
    fn outcome(script: &str, guard: Guard) -> Outcome {
        let directory = tempfile::tempdir().unwrap();
        // A shell writes it, because a file that this process has open for writing cannot be executed.
        let mut shell = std::process::Command::new("sh");
        shell.current_dir(&directory).args(["-c", r#"printf '#!/bin/sh\n%s' "$0" >test && chmod +x test"#, script]);
        assert!(shell.status().unwrap().success());
        let (file, package) = (directory.path().join("test"), directory.path().to_owned());
        let variables = crate::scoring::Scoring::Harm.variables();
        let program = Program { name: String::new(), file, package, locked_in: false, variables, flags: &[], guard };
        run(&program, "test", Duration::from_secs(if script.contains("HEARTBEAT") { 2 } else { 20 })).unwrap()
    }

    #[test]
    fn only_the_last_summary_of_a_test_that_returns_counts() {
        let print = r#"printf '\nsummary {"basic_failure": %s, "causes": []}\n' null '"real"'"#;
        let ending = |end: &str| outcome(&format!("{print}; {end}"), Guard::default());
        let returned = ending("exit 101");
        assert_eq!(returned.summary.unwrap().basic_failure.unwrap(), "real");
        assert!(!returned.output.contains("real"));
        for end in ["kill -KILL $$", "exit 123", "exit 0", "seq 2000; exit 101"] {
            assert_eq!(ending(end).summary, None, "{end}");
        }
    }

    #[test]
    fn a_loop_is_stopped_early_unless_it_sends_heartbeats() {
        let guard = |millis| Guard { stall: Some(Duration::from_millis(millis)), memory: None };
        let printing = outcome("while :; do echo again; done", guard(100));
        assert!(!printing.passed && printing.output.contains("without progress; check for an infinite loop"));
        assert!(outcome("exec tail -f /dev/null", guard(100)).output.contains("without progress"));
        let beating = outcome(r#"while [ "$TINYKV_HEARTBEAT" ]; do printf '\0'; done"#, guard(700));
        assert!(beating.output.starts_with("\nthe test timed out after 2 s;"), "{}", beating.output);
    }

    #[test]
    fn a_test_passes_although_another_process_holds_its_pipe() {
        let script = r"while [ -e test ]; do sleep 1; done & printf '\ntest result: ok. 1 passed;'";
        assert!(outcome(script, Guard::default()).passed);
    }

    #[test]
    fn an_allocation_is_stopped_at_the_memory_limit() {
        let script = "x=x; for _ in $(seq 25); do x=$x$x; done; while :; do :; done";
        let output = outcome(script, Guard { stall: None, memory: Some(16 << 20) }).output;
        assert!(output.contains("killed at 16 MiB of memory; check for an infinite loop that allocates"), "{output}");
    }
}
