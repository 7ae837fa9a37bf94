//! Messages, votes and configurations as text, for traces and failure reports.

use std::fmt::Write;

use proto::eraftpb::{ConfState, Message, MessageType};

/// What a message says, in one line.
pub fn describe(message: &Message) -> String {
    let msg_type = message.msg_type();
    let mut text = format!("n{}->n{} {} term={}", message.from, message.to, short(msg_type), message.term);
    use MessageType::*;
    let written = match msg_type {
        MsgAppend => {
            write!(text, " prev={}@{} commit={}", message.index, message.log_term, message.commit).and_then(|()| {
                message.entries.iter().try_for_each(|entry| {
                    write!(text, " +{}@{}", entry.index, entry.term)?;
                    if entry.entry_type == 0 { Ok(()) } else { text.write_str("(conf)") }
                })
            })
        }
        MsgAppendResponse if message.reject => {
            write!(text, " rejected prev={} hint={}@{}", message.index, message.reject_hint, message.log_term)
        }
        MsgAppendResponse => write!(text, " match={}", message.index),
        MsgRequestVote | MsgRequestPreVote => write!(text, " last={}@{}", message.index, message.log_term),
        MsgRequestVoteResponse | MsgRequestPreVoteResponse => {
            text.write_str(if message.reject { " rejected" } else { " granted" })
        }
        MsgHeartbeat => write!(text, " commit={}{}", message.commit, context(message)),
        MsgHeartbeatResponse => text.write_str(&context(message)),
        MsgSnapshot => {
            let metadata = message.snapshot.as_ref().and_then(|s| s.metadata.as_ref());
            write!(text, " last={}@{}", metadata.map_or(0, |m| m.index), metadata.map_or(0, |m| m.term))
        }
        _ => Ok(()),
    };
    written.expect("writing to a string does not fail");
    text
}

fn context(message: &Message) -> String {
    match <[u8; 8]>::try_from(&message.context[..]) {
        Ok(round) => format!(" read_round={}", u64::from_be_bytes(round)),
        Err(_) => String::new(),
    }
}

fn short(msg_type: MessageType) -> &'static str {
    let name = msg_type.as_str_name();
    name.strip_prefix("Msg").unwrap_or(name)
}

/// `(voters [1, 2], learners [3])`. Parts that are empty are left out, except the voters.
pub(crate) fn describe_conf(conf: &ConfState) -> String {
    let mut parts = vec![format!("voters {:?}", conf.voters)];
    let others = [
        ("outgoing voters", &conf.voters_outgoing),
        ("learners", &conf.learners),
        ("next learners", &conf.learners_next),
    ];
    for (name, ids) in others {
        if !ids.is_empty() {
            parts.push(format!("{name} {ids:?}"));
        }
    }
    if conf.auto_leave {
        parts.push("auto-leave".to_owned());
    }
    format!("({})", parts.join(", "))
}

/// `n2`, or `none` for a node that has not voted.
pub(crate) fn describe_vote(vote: u64) -> String {
    if vote == 0 { "none".to_owned() } else { format!("n{vote}") }
}

/// `1 entry`, `2 entries`.
pub(crate) fn counted(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}
