//! Collects what a program prints to standard error.
//!
//! Invariant: every such line that the tester shows starts with `| `, so that none can pass for a verdict or a score.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, PipeWriter, Read, pipe};
use std::process::Stdio;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use design_harness::Checked;

use crate::failure::{cannot_start, excerpt, printable};

/// Enough for a stack trace, and few enough for a screen.
const KEPT_LINES: usize = 24;

/// How Go and Java begin the report of a crash or a hang. Of its many lines, the first ones matter.
const CRASH_REPORTS: [&[u8]; 4] = [b"panic: ", b"fatal error: ", b"SIGQUIT: ", b"Exception in thread "];

/// A longer line is split.
const LONGEST_LINE: u64 = 64 << 10;

/// How long to wait for the pipe to close. Only a process that has left the program's group keeps it open.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// One pipe for all processes of a run. They take turns, so it has their lines in order.
pub struct Stderr {
    writer: PipeWriter,
    last_lines: Receiver<Vec<String>>,
}

impl Stderr {
    /// With `is_shown`, prints each line at once instead of keeping it.
    #[allow(clippy::disallowed_methods, reason = "the channel carries at most one message")]
    pub fn new(is_shown: bool) -> Checked<Self> {
        let (reader, writer) = pipe().map_err(cannot_start)?;
        let (sender, last_lines) = channel();
        thread::spawn(move || {
            let (mut reader, mut line, mut kept) = (BufReader::new(reader), Vec::new(), VecDeque::new());
            let mut has_crashed = false;
            while let Ok(1..) = reader.by_ref().take(LONGEST_LINE).read_until(b'\n', &mut line) {
                if is_shown {
                    println!("| {}", printable(line.trim_ascii_end()));
                } else if !has_crashed && CRASH_REPORTS.iter().any(|start| line.starts_with(start)) {
                    (kept, has_crashed) = ([line.clone()].into(), true);
                } else if !has_crashed || kept.len() < KEPT_LINES {
                    kept.push_back(line.clone());
                    kept.drain(..kept.len().saturating_sub(KEPT_LINES));
                }
                line.clear();
            }
            sender.send(kept.iter().map(|line| format!("| {}", excerpt(line))).collect())
        });
        Ok(Self { writer, last_lines })
    }

    pub fn writer(&self) -> Checked<Stdio> {
        self.writer.try_clone().map(Stdio::from).map_err(cannot_start)
    }

    /// Returns the kept lines. The processes have ended.
    pub fn finish(self) -> Vec<String> {
        drop(self.writer);
        self.last_lines.recv_timeout(CLOSE_TIMEOUT).unwrap_or_default()
    }
}
