//! The recorded lines of a node, and their repetition in a process.

use std::fmt;
use std::time::Duration;

use design_harness::Checked;
use serde_json::Value;

use crate::call::{Peer, TO_PROGRAM};
use crate::failure::excerpt;
use crate::process::Process;

/// Every empty pipe takes this many bytes at once, so sending them ahead cannot block while the program writes.
const SENT_AHEAD: usize = 4096;

/// The lines of one node, from its start to its crash.
pub struct Transcript {
    /// As in `node 3` or `the server`.
    pub name: String,
    pub is_restart: bool,
    /// Each line follows the byte of its direction.
    pub lines: Vec<u8>,
    /// Where the last call that returned ends in `lines`.
    pub whole_calls: usize,
}

impl Transcript {
    pub fn unfinished_call(&self) -> Option<&[u8]> {
        self.lines.get(self.whole_calls + 1..)?.split(|&byte| byte == b'\n').next()
    }
}

/// The first line that a repetition wrote differently.
pub struct Difference {
    /// Where the recorded line ends in the transcript.
    pub end: usize,
    /// The new line, or why there was none.
    pub repeated: Checked<Vec<u8>>,
    input: String,
    recorded: String,
}

impl PartialEq for Difference {
    fn eq(&self, other: &Self) -> bool {
        match (&self.repeated, &other.repeated) {
            (Ok(line), Ok(other_line)) => self.end == other.end && is_same(line, other_line),
            (one, other) => one.is_err() && other.is_err(),
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        writeln!(formatter, "got the same calls twice (\"node\" in a call is a handle, not an id)")?;
        writeln!(formatter, "  after          {}", self.input)?;
        writeln!(formatter, "  it once wrote  {}", self.recorded)?;
        match &self.repeated {
            Ok(line) => write!(formatter, "  and once       {}", excerpt(line)),
            Err(broken) => write!(formatter, "  and once failed with {}, there or soon after", broken.id),
        }
    }
}

/// Sends the tester's lines of a transcript, and compares the program's. A switch between processes costs more than a
/// call, so the lines are sent in batches.
pub fn repeat(process: &mut Process, lines: &[u8], timeout: Duration) -> Option<Difference> {
    let marked_lines = Vec::from_iter(lines.split_inclusive(|&byte| byte == b'\n'));
    let mut unsent = marked_lines.iter().filter_map(|marked| marked.strip_prefix(&[TO_PROGRAM])).peekable();
    let (mut end, mut bytes_ahead, mut input): (usize, usize, &[u8]) = (0, 0, b"");
    for marked in &marked_lines {
        let line = &marked[1..];
        end += marked.len();
        if marked[0] == TO_PROGRAM {
            // The result of a host call continues a call, whose limits keep running.
            if !line.starts_with(br#"{"op":"return""#) {
                process.begin_call(timeout);
            }
            if bytes_ahead == 0 {
                let mut batch = Vec::new();
                while let Some(next) = unsent.next_if(|next| batch.is_empty() || batch.len() + next.len() <= SENT_AHEAD)
                {
                    batch.extend_from_slice(next);
                }
                process.send(&batch);
                bytes_ahead = batch.len();
            }
            (input, bytes_ahead) = (line, bytes_ahead - line.len());
            continue;
        }
        let repeated = process.read_line();
        if !repeated.as_ref().is_ok_and(|repeated| is_same(repeated, line)) {
            let repeated = repeated.map(<[u8]>::to_vec);
            return Some(Difference { end, repeated, input: excerpt(input), recorded: excerpt(line) });
        }
    }
    None
}

/// The order of an object's fields does not count.
fn is_same(one: &[u8], other: &[u8]) -> bool {
    let parse = serde_json::from_slice::<Value>;
    one == other || matches!((parse(one), parse(other)), (Ok(one), Ok(other)) if one == other)
}
