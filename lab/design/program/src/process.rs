//! One process of a program, to which the tester writes lines and from which it reads them, within limits.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use design_harness::{Broken, Checked};
use serde::Deserialize;
use serde_json::json;

use crate::failure::{broken, cannot_start};
use crate::watchdog::Watchdog;
use crate::{Program, call};

const VERSION: u64 = 1;

/// The bytes that a program may write during one call.
const CALL_OUTPUT: u64 = 128 << 20;

/// A virtual machine or an interpreter needs longer to start than to handle a call.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a program has to exit after its input ends, for example to write a profile.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
enum HelloResponse {
    Return { value: Option<u64>, features: Option<Vec<String>> },
}

pub struct Process {
    /// What it has declared in its response to `hello`.
    pub features: Option<Vec<String>>,
    child: Child,
    output: BufReader<ChildStdout>,
    line: Vec<u8>,
    bytes_left: u64,
    watchdog: Watchdog,
}

impl Process {
    /// Starts the program, and checks its response to `hello`.
    pub fn start(program: &Program, stderr: Stdio) -> Checked<Self> {
        let watchdog = Watchdog::start().map_err(cannot_start)?;
        let mut shell = Command::new("/bin/sh");
        // Python would otherwise order its sets differently in each process.
        shell.args(["-c", &program.command]).env("PYTHONHASHSEED", "0").process_group(watchdog.group());
        let mut child =
            shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr).spawn().map_err(cannot_start)?;
        let output = BufReader::with_capacity(64 << 10, child.stdout.take().expect("invariant: stdout is piped"));
        let mut process = Self { features: None, child, output, line: Vec::new(), bytes_left: 0, watchdog };

        process.begin_call(START_TIMEOUT.saturating_add(program.call_timeout));
        let hello = call::encode(&json!({"op": "hello", "project": program.project, "version": VERSION}));
        let mut declared = None;
        let version =
            call::perform(&mut process, &hello, &mut Vec::new(), |HelloResponse::Return { value, features }| {
                declared = features;
                call::Effect::Return(value)
            });
        process.features = declared;
        if version.map_err(|broken| call::during(broken, "the program", &hello))? != Some(VERSION) {
            return Err(broken("P-PROTOCOL", format!("`hello` must return the version of the protocol, {VERSION}")));
        }
        process.end_call();
        Ok(process)
    }

    /// Starts to count a call's time and output.
    pub fn begin_call(&mut self, timeout: Duration) {
        self.bytes_left = CALL_OUTPUT;
        self.watchdog.arm(timeout);
    }

    pub fn end_call(&mut self) {
        self.watchdog.disarm();
    }

    /// The next line, with its line feed.
    pub fn read_line(&mut self) -> Checked<&[u8]> {
        self.line.clear();
        let outcome = self.output.by_ref().take(self.bytes_left).read_until(b'\n', &mut self.line);
        self.bytes_left -= self.line.len() as u64;
        let is_whole = outcome.is_ok() && self.line.ends_with(b"\n");
        if is_whole && !self.watchdog.has_expired() { Ok(&self.line) } else { Err(self.why_output_ended()) }
    }

    fn why_output_ended(&mut self) -> Broken {
        if self.bytes_left == 0 {
            let details = format!("it wrote {} MiB in one call; look for a loop that does not end", CALL_OUTPUT >> 20);
            return broken("P-PROTOCOL", details);
        }
        let status = self.child.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
        if !self.watchdog.has_expired() {
            return broken("P-EXIT", format!("the program crashed or exited ({status})"));
        }
        let advice = match self.line.is_empty() || self.line.ends_with(b"\n") {
            true => "look for a loop that does not end, a blocking operation, or output that is not flushed",
            false => "its last line has no line feed",
        };
        broken("P-HANG", format!("the program did not return in time; {advice}"))
    }

    /// Ends the program's input, and waits briefly for it to exit.
    pub fn close(mut self) {
        self.watchdog.arm(EXIT_TIMEOUT);
        let _ = self.child.wait();
    }
}

impl call::Peer for Process {
    /// A write fails only if the program has closed its input. The next read reports why, after what it printed.
    fn send(&mut self, line: &[u8]) {
        let _ = self.child.stdin.as_mut().map(|input| input.write_all(line));
    }

    fn receive(&mut self, _: &[u8]) -> Checked<&[u8]> {
        self.read_line()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The watchdog then kills the rest of the group.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
