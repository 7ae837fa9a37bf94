//! A broken promise in the words of somebody who has to find out why.

use std::fmt;

use proto::eraftpb::{Message, MessageType};

use super::{Step, Trouble};
use crate::group::{Marks, describe};

/// Steps that are shown.
const SHOWN: usize = 8;

pub(super) const CAMPAIGN: &str = "election.rs: start_election";
pub(super) const TICK_OF_LEADER: &str = "replication.rs: tick_heartbeat";
pub(super) const TICK_OF_OTHERS: &str = "election.rs: tick_election";

/// A broken promise: what it was, how it came to it, and where to look.
#[derive(Debug)]
pub struct Breach {
    promise: &'static str,
    what: String,
    look_at: String,
    before: Vec<String>,
    pub(super) seed: u64,
}

impl Breach {
    /// What a single run has shown.
    pub(super) fn of(steps: &[Step], trouble: Trouble, seed: u64) -> Self {
        let function = steps.last().map_or("", |step| step.function).to_owned();
        let (promise, what, look_at) = match trouble {
            Trouble::Panic(panic) => ("The node panicked, although it received only valid inputs.", panic, function),
            Trouble::Unsaved(what) => {
                let mut look_at = "raw_node.rs: collect. Does the Ready contain all new state?".to_owned();
                if what.contains("acknowledged") {
                    look_at.push_str(" Then replication.rs: handle_append. Does it acknowledge entries that it lacks?");
                }
                ("A crash would lose state that the node must persist.", what, look_at)
            }
            Trouble::Rule(violation) => {
                let what = format!("{}: {}", violation.id, violation.message);
                ("The contract holds so far, but a Raft invariant is violated.", what, function)
            }
        };
        Breach { promise, what, look_at, before: last(steps), seed }
    }

    /// Where two runs of a seed differ, if they do.
    pub(super) fn of_two(one: &[Step], other: &[Step], seed: u64) -> Option<Self> {
        let at = (0..one.len().max(other.len())).find(|at| one.get(*at) != other.get(*at))?;
        let words = |steps: &[Step]| steps.get(at).map_or("(the run has ended)".to_owned(), |step| step.words.clone());
        let function = one.get(at).or(other.get(at)).map_or("", |step| step.function);
        let why = "Common causes: iterating over a HashMap or HashSet (use a BTreeMap or BTreeSet), reading a \
                   clock, or drawing random numbers from a source other than self.rng";
        Some(Breach {
            promise: "The node is not deterministic: two runs with the same inputs differ.",
            what: format!("run 1: {}\n           run 2: {}", words(one), words(other)),
            look_at: format!("{function}. {why}"),
            before: last(&one[..at.min(one.len())]),
            seed,
        })
    }
}

/// The last steps of the node to which the very last one has happened.
fn last(steps: &[Step]) -> Vec<String> {
    let node = steps.last().map_or(0, |step| step.node);
    let mut own: Vec<String> =
        steps.iter().rev().filter(|step| step.node == node).take(SHOWN).map(|step| step.words.clone()).collect();
    own.reverse();
    own
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n", self.promise)?;
        writeln!(f, "  error    {}", self.what)?;
        writeln!(f, "  look at  raft-core/src/{}", self.look_at)?;
        writeln!(f, "  replay   make check-contract SEED={}\n", self.seed)?;
        writeln!(f, "  The node's last steps, each with its resulting state after the bar (5@2 is index 5, term 2):")?;
        self.before.iter().try_for_each(|step| writeln!(f, "    {step}"))
    }
}

/// Completes the last step: what the node has said to it, and what it believes now.
pub(super) fn note(steps: &mut [Step], said: &[Message], marks: Marks) {
    let Some(step) = steps.last_mut() else { return };
    for message in said {
        step.words.push_str(&format!("; sends {}", describe(message)));
    }
    step.words.push_str(&format!(" | {marks}"));
}

/// The function that a message is for, behind its file.
pub(super) fn function_for(message: &Message) -> &'static str {
    use MessageType::*;
    match message.msg_type() {
        MsgRequestVote => "election.rs: handle_request_vote",
        MsgRequestVoteResponse => "election.rs: handle_vote_response",
        MsgAppend => "replication.rs: handle_append",
        MsgAppendResponse if message.reject => "replication.rs: handle_append_rejection",
        MsgAppendResponse => "replication.rs: handle_append_response",
        MsgHeartbeat => "replication.rs: handle_heartbeat",
        MsgHeartbeatResponse => "replication.rs: handle_heartbeat_response",
        MsgSnapshot => "snapshot.rs: handle_snapshot",
        MsgTimeoutNow => "transfer.rs: handle_timeout_now",
        MsgTransferLeader => "transfer.rs: handle_transfer_leader",
        _ => "step.rs: step",
    }
}
