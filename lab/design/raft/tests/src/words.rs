//! Messages, writes and the state of a group in words, for failure reports and the trace.

use design_harness::{Broken, Fields};
use raft_interface::Write;
use raft_interface::eraftpb::{Entry, Message, MessageType::*};

use crate::disk::position;
use crate::machine::digest;
use crate::observer::Observed;

fn index(message: &Message) -> u64 {
    message.snapshot.as_ref().map_or(message.index, |snapshot| position(snapshot).0)
}

/// The fields that count for the message's type.
pub fn message(message: &Message) -> String {
    let Message { to, term, log_term, commit, reject, reject_hint, context, .. } = message;
    let index = index(message);
    let mut fields = match message.msg_type() {
        MsgRequestVote | MsgRequestPreVote => format!(", index {index}, log_term {log_term}"),
        MsgRequestVoteResponse | MsgRequestPreVoteResponse => format!(", reject {reject}"),
        MsgAppend => {
            format!(", index {index}, log_term {log_term}, {} entries, commit {commit}", message.entries.len())
        }
        MsgAppendResponse if *reject => {
            format!(", reject true, index {index}, reject_hint {reject_hint}, log_term {log_term}")
        }
        MsgAppendResponse | MsgSnapshot | MsgReadIndexResp => format!(", index {index}"),
        MsgHeartbeat => format!(", commit {commit}"),
        _ => String::new(),
    };
    if !context.is_empty() {
        fields += &format!(", context {context:?}");
    }
    format!("{} {{ to {to}, term {term}{fields} }}", message.msg_type().as_str_name())
}

pub fn message_fields(message: &Message) -> Fields {
    let read = message.entries.first().filter(|_| message.msg_type() != MsgAppend);
    let context = read.map_or(&message.context, |entry| &entry.data);
    vec![
        ("type", message.msg_type().as_str_name().into()),
        ("term", message.term.into()),
        ("index", index(message).into()),
        ("log_term", message.log_term.into()),
        ("entries", (message.entries.len() as u64).into()),
        ("commit", message.commit.into()),
        ("reject", u64::from(message.reject).into()),
        // Reads and rounds of heartbeats differ in nothing else, and must not be taken for a loop.
        ("context_digest", if context.is_empty() { 0 } else { digest(context) % 1_000_000 }.into()),
    ]
}

pub fn entry(entry: &Entry) -> String {
    let Entry { index, term, data, .. } = entry;
    let start = data[..data.len().min(40)].escape_ascii();
    format!("{} {index} of term {term} with {} bytes \"{start}\"", entry.entry_type().as_str_name(), data.len())
}

pub fn write(write: &Write) -> String {
    let hard_state =
        write.hard_state.map(|state| format!("term {}, vote {}, commit {}", state.term, state.vote, state.commit));
    let snapshot = write.snapshot.as_ref().map(|snapshot| format!("a snapshot at index {}", position(snapshot).0));
    let ends = write.entries.first().zip(write.entries.last());
    let entries = ends.map(|(first, last)| format!("entries {} to {}", first.index, last.index));
    format!("writes {}", Vec::from_iter([hard_state, snapshot, entries].into_iter().flatten()).join("; "))
}

/// A running node's state, and whom it waits for.
pub fn node(node: &Observed) -> String {
    let view = &node.view;
    let role = match (view.leader, view.vote) {
        _ if node.leads() => "leads or has led".to_owned(),
        (0, vote) if vote == view.peer => "waits for votes".to_owned(),
        (0, _) => "waits for a leader".to_owned(),
        (leader, _) => format!("follows node {leader}"),
    };
    let mut text = format!(
        "{role} in term {}; snapshot index {}, applied {}, last index {} of term {}; unsynced writes: {}; voters {:?}",
        view.term,
        view.truncated,
        node.machine.index,
        view.last,
        node.disk.written.last_term(),
        node.disk.unsynced_writes(),
        node.machine.voters
    );
    for voter in node.machine.voters.iter().filter(|&&voter| node.leads() && voter != view.peer) {
        let acknowledged = node.acknowledged.get(voter).copied().unwrap_or(0);
        if acknowledged < view.last {
            text += &format!("\n  it waits for node {voter}, which has acknowledged index {acknowledged}");
        }
    }
    text
}

/// Adds what the test was doing to a report, and cuts off lines that quote a large entry.
pub fn explain(broken: Broken, situation: &str) -> Broken {
    let lines = Vec::from_iter(broken.details.lines().map(|line| format!("{line:.600}")));
    Broken { details: format!("{situation}\n{}", lines.join("\n")), ..broken }
}
