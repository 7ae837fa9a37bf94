//! The states from which the search starts, and what may happen in each besides messages and syncs.

use raft_interface::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use raft_interface::eraftpb::MessageType::{MsgAppend, MsgHeartbeatResponse, MsgRequestVote, MsgSnapshot};

use crate::search::{Action::*, Origin};

/// The leader when the run starts, its two followers, and a node that is not a voter yet.
const A: usize = 0;
const B: usize = 1;
const C: usize = 2;
const NEW: usize = 3;

#[rustfmt::skip]
pub const BASIC: &[Origin] = &[
    // Two candidates compete for the vote of a node that may crash.
    Origin {
        milestone: 3,
        prefix: &[(A, Crash), (B, Timer), (C, Timer), (B, UntilSent(MsgRequestVote, A)),
                  (C, UntilSent(MsgRequestVote, A))],
        actions: &[(A, Crash), (A, Duplicate), (B, Timer)],
    },
    // Entries are on their way while the leader changes.
    Origin {
        milestone: 3,
        prefix: &[(A, Propose), (A, UntilSent(MsgAppend, B))],
        actions: &[(A, Propose), (A, Crash), (B, Duplicate), (B, Crash), (C, Timer)],
    },
    // Two leaders have conflicting entries on their way to one follower.
    Origin {
        milestone: 3,
        prefix: &[(A, Propose), (A, Propose), (A, UntilSent(MsgAppend, C)), (C, Crash), (B, Timer), (B, Exchange(C)),
                  (B, UntilApplied(C)), (B, Propose), (B, UntilSent(MsgAppend, C))],
        actions: &[(A, Timer), (A, Crash), (A, Duplicate)],
    },
];

#[rustfmt::skip]
pub const COMPLETE: &[Origin] = &[
    // A follower needs a snapshot, which races with entries, its own compaction and an election.
    Origin {
        milestone: 4,
        prefix: &[(A, Propose), (A, Exchange(B)), (A, UntilApplied(B)), (A, Compact), (C, Lose), (A, Propose),
                  (A, UntilSent(MsgSnapshot, C))],
        actions: &[(C, Duplicate), (C, Compact), (C, Crash), (C, Timer), (A, Timer)],
    },
    // A transfer races with the removal of its target, and with every other request.
    Origin {
        milestone: 7,
        prefix: &[(A, Change(RemoveNode, B)), (A, Transfer(B))],
        actions: &[(A, Propose), (A, Read), (A, Compact), (A, Transfer(C)), (A, Timer)],
    },
    // A leader removes itself while it has other requests.
    Origin {
        milestone: 7,
        prefix: &[(A, Change(RemoveNode, A)), (A, Sync)],
        actions: &[(A, Propose), (A, Read), (A, Transfer(B)), (A, Crash), (B, Timer)],
    },
    // Two leaders change the configuration.
    Origin {
        milestone: 6,
        prefix: &[(A, Change(AddNode, NEW)), (A, Sync), (C, Crash), (B, Timer), (B, UntilSent(MsgRequestVote, C))],
        actions: &[(B, Change(RemoveNode, A)), (A, Compact), (A, Crash)],
    },
    // A deposed leader does not know it yet, and a response to its heartbeats is on its way.
    Origin {
        milestone: 7,
        prefix: &[(A, Read), (C, UntilSent(MsgHeartbeatResponse, A)), (C, Crash), (B, Timer), (B, Exchange(C)),
                  (B, UntilApplied(C))],
        actions: &[(A, Read), (A, Duplicate), (C, Read), (B, Propose)],
    },
];
