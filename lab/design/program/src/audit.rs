//! Checks that each node of a run depended on nothing but its own calls.
//!
//! A new process gets the same calls again, one node after the other instead of interleaved. If a node then writes
//! another line, its calls are repeated alone in many new processes. Where those disagree, the program is not
//! deterministic. Where they agree, the node was influenced by the others in its process.

use std::fmt;
use std::process::Stdio;
use std::time::Duration;

use design_harness::{Broken, Checked};
use serde_json::Value;

use crate::Program;
use crate::call::{Peer, TO_PROGRAM};
use crate::failure::{broken, excerpt};
use crate::process::Process;

/// Go iterates over a map with two keys in the same order seven times out of eight.
const REPETITIONS: usize = 40;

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

/// The first line that a repetition wrote differently.
pub struct Difference {
    /// Where the recorded line ends in the transcript.
    end: usize,
    input: String,
    recorded: String,
    repeated: Vec<u8>,
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let (input, recorded, repeated) = (&self.input, &self.recorded, excerpt(&self.repeated));
        writeln!(formatter, "got the same calls twice\n  after          {input}")?;
        write!(formatter, "  it once wrote  {recorded}\n  and once       {repeated}")
    }
}

pub fn check(program: &Program, transcripts: &[Transcript]) -> Checked {
    check_in_order(program, transcripts.iter())?;
    // Only this order reveals a node that recovers from a real file, which it wrote before its crash.
    if transcripts.iter().any(|transcript| transcript.is_restart) {
        check_in_order(program, transcripts.iter().rev())?;
    }
    Ok(())
}

fn check_in_order<'a>(program: &Program, transcripts: impl Iterator<Item = &'a Transcript>) -> Checked {
    let mut process = Process::start(program, Stdio::null())?;
    for transcript in transcripts {
        if let Some(difference) =
            repeat(&mut process, &transcript.lines[..transcript.whole_calls], program.call_timeout)
        {
            return Err(diagnose(program, transcript, &difference)?);
        }
    }
    Ok(())
}

/// Sends the tester's lines of a transcript, and compares the program's.
pub fn repeat(process: &mut Process, lines: &[u8], timeout: Duration) -> Option<Difference> {
    let (mut end, mut input): (usize, &[u8]) = (0, b"");
    for marked in lines.split_inclusive(|&byte| byte == b'\n') {
        let line = &marked[1..];
        end += marked.len();
        if marked[0] == TO_PROGRAM {
            input = line;
            process.begin_call(timeout);
            process.send(line);
            continue;
        }
        let repeated = match process.read_line() {
            Ok(repeated) if is_same(repeated, line) => continue,
            Ok(repeated) => repeated.to_vec(),
            Err(broken) => format!("nothing, and failed with {}", broken.id).into_bytes(),
        };
        return Some(Difference { end, input: excerpt(input), recorded: excerpt(line), repeated });
    }
    None
}

/// The order of an object's fields does not count.
fn is_same(one: &[u8], other: &[u8]) -> bool {
    let parse = serde_json::from_slice::<Value>;
    one == other || matches!((parse(one), parse(other)), (Ok(one), Ok(other)) if one == other)
}

fn diagnose(program: &Program, transcript: &Transcript, difference: &Difference) -> Checked<Broken> {
    let (evidence, lines) = (format!("{} {difference}", transcript.name), &transcript.lines[..difference.end]);
    let alone = || Process::start(program, Stdio::null()).map(|mut it| repeat(&mut it, lines, program.call_timeout));
    let first = alone()?;
    for _ in 1..REPETITIONS {
        let agrees = match (&first, &alone()?) {
            (Some(one), Some(other)) => one.end == other.end && is_same(&one.repeated, &other.repeated),
            (one, other) => one.is_none() && other.is_none(),
        };
        if !agrees {
            let advice = "sort the keys of a map or set before you iterate over it (Go's order is random), and use no \
                          clock, thread, file or random numbers of your own";
            return Ok(broken("REPLAY", format!("the program is not deterministic:\n{evidence}\n{advice}")));
        }
    }
    let cause = match transcript.is_restart {
        true => "keeps state across a simulated crash, or shares it between nodes",
        false => "shares state between nodes, or keeps it after a node has stopped",
    };
    let advice = "look for a global or static variable, a class attribute, a mutable default argument or a file";
    Ok(broken("P-STATE", format!("the program {cause}:\n{evidence}\n{advice}")))
}
