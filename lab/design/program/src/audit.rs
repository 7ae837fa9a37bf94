//! Checks that each node of a run depended on nothing but its own calls.
//!
//! A new process gets the same calls again, one node after the other instead of interleaved. If a node then writes
//! another line, its calls are repeated alone in many new processes. Where those disagree, the program is not
//! deterministic. Where they agree, the node was influenced by the others in its process.

use std::process::Stdio;

use design_harness::{Broken, Checked};

use crate::Program;
use crate::failure::broken;
use crate::process::Process;
use crate::transcript::{Difference, Transcript, repeat};

/// Go iterates over a map with two keys in the same order seven times out of eight.
const REPETITIONS: usize = 40;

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
            return Err(match difference.repeated {
                // A stalled machine is no evidence of shared state.
                Err(hang) if hang.id == "P-HANG" => hang,
                _ => diagnose(program, transcript, &difference)?,
            });
        }
    }
    Ok(())
}

fn diagnose(program: &Program, transcript: &Transcript, difference: &Difference) -> Checked<Broken> {
    let (evidence, lines) = (format!("{} {difference}", transcript.name), &transcript.lines[..difference.end]);
    let alone = || Process::start(program, Stdio::null()).map(|mut it| repeat(&mut it, lines, program.call_timeout));
    let first = alone()?;
    for _ in 1..REPETITIONS {
        if alone()? != first {
            let advice = "take random numbers only from the host's `random`, and use no clock, thread or file\n\
                          sort the keys of a map or set before you iterate over it (Go's order is random)";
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
