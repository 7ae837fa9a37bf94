//! Encodes a conf change as a log entry, and decodes it.
//!
//! The entry holds a `ConfChange` or a `ConfChangeV2` for raft-core. Its context holds the whole command, with the
//! epoch and the peers' stores. The two must agree.

use prost::Message;
use proto::{
    eraftpb::{ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeV2, Entry},
    raft_cmdpb::{AdminCmdType, AdminRequest, ChangePeerRequest, RaftCmdRequest},
};
use raft_core::membership::Change;

use crate::error::{Error, Result};

/// The changes in an admin command, or `None` if it is not a conf change.
pub fn changes_of(request: &AdminRequest) -> Option<&[ChangePeerRequest]> {
    match request.cmd_type() {
        AdminCmdType::ChangePeer => request.change_peer.as_ref().map(std::slice::from_ref),
        AdminCmdType::ChangePeerV2 => request.change_peer_v2.as_ref().map(|v2| &v2.changes[..]),
        _ => None,
    }
}

/// The change to propose to raft-core for a command, or `None` if it is not a conf change.
pub fn encode(command: &RaftCmdRequest) -> Option<Change> {
    let request = command.admin_request.as_ref()?;
    let changes = changes_of(request)?;
    // With `Auto`, Raft would leave the joint configuration of several changes by an entry that has no command.
    let context = command.encode_to_vec().into();
    Some(match (request.cmd_type(), changes) {
        (AdminCmdType::ChangePeer, [change]) => {
            let ConfChangeSingle { change_type, node_id } = single(change);
            Change::V1(ConfChange { change_type, node_id, context, ..Default::default() })
        }
        _ => {
            let transition = match changes.len() {
                0 | 1 => ConfChangeTransition::Auto,
                _ => ConfChangeTransition::Explicit,
            } as i32;
            Change::V2(ConfChangeV2 { transition, changes: changes.iter().map(single).collect(), context })
        }
    })
}

/// The command and the change that an entry of the log carries.
///
/// # Errors
/// [`Error::Corrupted`] if the command is missing or contradicts the change; raft-core's error if the entry holds no
/// conf change.
pub fn decode(entry: &Entry) -> Result<(RaftCmdRequest, ConfChangeV2)> {
    // A missing context is an error, never an empty command.
    let broken = |what: String| Error::Corrupted(format!("conf change at index {}: {what}", entry.index));
    let change = raft_core::decode_conf_change(entry)?;
    if change.context.is_empty() {
        return Err(broken("no command in its context".to_owned()));
    }
    let command = RaftCmdRequest::decode(change.context.clone()).map_err(|error| broken(error.to_string()))?;
    let same = |wanted: &[ChangePeerRequest]| {
        wanted.len() == change.changes.len() && wanted.iter().map(single).eq(change.changes.iter().cloned())
    };
    match command.admin_request.as_ref().and_then(changes_of) {
        Some(wanted) if same(wanted) => Ok((command, change)),
        _ => Err(broken("the command in its context does not match it".to_owned())),
    }
}

fn single(change: &ChangePeerRequest) -> ConfChangeSingle {
    ConfChangeSingle { change_type: change.change_type, node_id: change.peer.map_or(0, |peer| peer.id) }
}
