//! Puts the last inputs of a node into words, from the trace of a failed run.

use sim_kit::network::NodeId;
use sim_kit::trace::{Field, Trace, TraceEvent};

use crate::world::FIRST_CLIENT;

/// How many different inputs a report shows. Repetitions, such as ticks and heartbeats, share a line.
const SHOWN: usize = 8;

/// A heading and a line for each input, or nothing if the trace has none.
pub fn describe(trace: &Trace, node: NodeId) -> String {
    let mut inputs: Vec<(String, u64, usize)> = Vec::new();
    let own = Vec::from_iter(trace.events().filter(|event| event.store == node && node != 0));
    for event in own.into_iter().rev() {
        let Some(input) = input(trace, event) else { continue };
        match inputs.iter().position(|(known, ..)| *known == input) {
            Some(at) => inputs[at].2 += 1,
            None if inputs.len() == SHOWN => break,
            None => inputs.push((input, event.step, 1)),
        }
    }
    let line = |(input, step, count): &(String, u64, usize)| match count {
        1 => format!("\n  step {step}: {input:.200}"),
        _ => format!("\n  step {step}: {input:.200} (the last of {count})"),
    };
    let lines: String = inputs.iter().rev().map(line).collect();
    if lines.is_empty() { lines } else { format!("\nthe last inputs of {}:{lines}", name(node)) }
}

fn input(trace: &Trace, event: &TraceEvent) -> Option<String> {
    match event.kind {
        "deliver" => {
            let sent = trace.events_after(event.cause.saturating_sub(1)).next().filter(|it| it.id == event.cause)?;
            Some(format!("from {}: {}", name(sent.store), fields(&sent.fields)))
        }
        "request" | "invoke" => Some(fields(&event.fields)),
        "tick" | "synced" | "crash" | "start" => Some(event.kind.to_owned()),
        _ => None,
    }
}

pub fn name(node: NodeId) -> String {
    // A client's id has 32 bits. Raft's tests of limits have nodes with ids just above 2^32, and far larger ones.
    let is_large_node = (1 << 32..(1 << 32) + 1_000).contains(&node);
    match node.checked_sub(FIRST_CLIENT).filter(|&client| u32::try_from(client).is_ok() && !is_large_node) {
        Some(client) => format!("client {client}"),
        None => format!("node {node}"),
    }
}

/// The fields of an event that are not 0.
pub fn fields(fields: &[(&'static str, Field)]) -> String {
    let shown = fields.iter().filter_map(|(name, value)| match (*name, value) {
        ("to" | "lost", _) | (_, Field::Number(0)) => None,
        (_, Field::Number(number)) => Some(format!("{name} {number}")),
        (_, Field::Word(word)) => Some((*word).to_owned()),
        (_, Field::Text(text)) => Some(text.replace(char::is_control, " ")),
    });
    Vec::from_iter(shown).join(", ")
}
