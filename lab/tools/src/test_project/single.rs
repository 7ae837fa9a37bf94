//! One test, run in a process of its own: whatever it does ends with that process, and the other tests go on.

use std::{
    io::{PipeReader, Read, pipe},
    os::unix::process::ExitStatusExt,
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::{Duration, Instant},
};

use super::programs::Program;
use crate::error::{Error, Result};

/// How much is kept of the beginning and of the end of what a test prints.
const KEPT: usize = 64 << 10;
/// How long to wait for the output of a killed test, whose child process may hold the pipe open.
const LAST_OUTPUT: Duration = Duration::from_secs(5);
/// The exit code of the grader's launcher if it has failed itself. It never passes this code on from a test.
pub const LAUNCH_FAILED: i32 = 125;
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
}

/// Runs the test at `path`, for `limit` at the most.
pub fn run(program: &Program, path: &str, limit: Duration) -> Result<Outcome> {
    let failed = |error: std::io::Error| Error::Cargo(format!("{path}: {error}"));
    let (reader, writer) = pipe().map_err(failed)?;
    let begin = Instant::now();
    let mut child = {
        let mut command = program.command();
        // With a single thread the test would run on the main one, whose stack is larger.
        command.args(["--exact", path, "--nocapture", "--test-threads", "2"]);
        command.env("RUST_BACKTRACE", "0").stdout(writer.try_clone().map_err(failed)?).stderr(writer);
        command.spawn().map_err(failed)?
    };
    let (sender, receiver) = channel();
    thread::spawn(move || sender.send(read(reader)));
    let (mut output, in_time) = match receiver.recv_timeout(limit) {
        Ok(output) => (output, true),
        Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
            child.kill().map_err(failed)?;
            (receiver.recv_timeout(LAST_OUTPUT).unwrap_or_default(), false)
        }
    };
    let status = child.wait().map_err(failed)?;
    if program.locked_in && status.code() == Some(LAUNCH_FAILED) {
        return Err(Error::Usage(format!("the sandbox failed: {}", output.lines().last().unwrap_or_default())));
    }
    if !in_time {
        output.push_str(&format!(
            "\nthe test timed out after {} s; check for an infinite loop or a deadlock\n",
            limit.as_secs()
        ));
    } else if let Some(signal) = status.signal() {
        output.push_str(&format!("\nthe test process was killed by signal {signal}\n"));
    }
    // The last line stands there only if the test has returned.
    let passed = in_time && status.success() && output.contains("\ntest result: ok. 1 passed;");
    Ok(Outcome { passed, took: begin.elapsed(), output })
}

/// Reads to the end, and keeps the beginning and the end of it.
pub fn read(mut reader: PipeReader) -> String {
    let (mut kept, mut piece) = (Vec::new(), vec![0; KEPT]);
    while let Ok(length @ 1..) = reader.read(&mut piece) {
        kept.extend_from_slice(&piece[..length]);
        if kept.len() > 3 * KEPT {
            kept.drain(KEPT..kept.len() - KEPT);
        }
    }
    String::from_utf8_lossy(&kept).into_owned()
}
