#![doc = include_str!("../README.md")]
//!
//! # The interface
//!
//! A [`RawNode`] takes five kinds of input:
//!
//! | input | when |
//! |---|---|
//! | [`RawNode::tick`] | at a steady pace; elections and heartbeats are counted in ticks |
//! | [`RawNode::step`] | a message of another node has arrived |
//! | [`RawNode::propose`], [`RawNode::read_index`] | a client wants something |
//! | [`RawNode::propose_conf_change`], [`RawNode::transfer_leader`] | an operator wants something |
//! | [`RawNode::on_persisted`], [`RawNode::advance_apply_to`] | the disk or the state machine has finished something |
//!
//! What follows from them is collected in a [`Ready`]: entries and a hard state to write, messages to send, committed entries to apply,
//! reads that may be answered. The order in which this is to be done is the contract between both sides; [`ready`] has it in full. The
//! gist: **what a node says must be on its disk before it says it**, except that a leader may replicate entries while it writes them.
//!
//! The [`guide`] builds a service on this, step by step.
//!
//! # The inside
//!
//! | file | what it decides |
//! |---|---|
//! | `election.rs` | when a node stands for election, who gets a vote, who has won (project 2AA) |
//! | `replication.rs`, `log/` | what is in the log and what is committed (project 2AB) |
//! | `raw_node.rs`, `ready.rs` | what the owner has to do, and in which order (project 2AC) |
//! | `snapshot.rs` | how a node catches up when the log does not reach back far enough (project 2C) |
//! | `transfer.rs` | how a leader hands over (project 3A) |
//! | `membership/` | who belongs to the group, and how that changes (project 3A) |
//! | `prevote.rs`, `check_quorum.rs` | how a group is kept from needless elections, and from a leader that reaches nobody |
//! | `lost_majority.rs` | that the others go on when most voters are lost for good |
//! | `vote_commit.rs` | how a candidate learns what is committed |
//! | `priority.rs` | who should rather lead |
//! | `read_index.rs` | reads without log entries |
//! | `progress/` | how fast to send to whom |
//! | `quorum/` | who must agree: when an election is won, what is committed |
//! | `raft.rs`, `step.rs`, `validate.rs` | the state, the clock, and the way of a message to the code above |
//! | `storage.rs` | where the owner keeps the log |
//! | `config.rs` | what the owner sets, and what is refused |
//! | `status.rs`, `fingerprint.rs` | a picture of a node for people; for tests, what makes two nodes different |
//! | `error.rs`, `invariant.rs` | what can fail, and what must never |
//! | `rng.rs`, `util.rs` | random numbers from a seed; sizes of entries |
//!
//! # When something is wrong
//!
//! Nothing that comes over the network makes a node panic: what makes no sense is ignored and logged. A broken invariant does: the panic
//! names the rule (`R-ORDER`, `R-MONO`, ...) and the node. So does a storage that cannot return what it said it has.

#![deny(missing_docs)]

mod check_quorum;
mod config;
mod election;
mod error;
pub mod fingerprint;
pub mod guide;
mod invariant;
mod log;
mod lost_majority;
pub mod membership;
mod prevote;
mod priority;
pub mod progress;
pub mod quorum;
mod raft;
mod raw_node;
mod read_index;
pub mod ready;
mod replication;
mod rng;
mod snapshot;
mod status;
mod step;
mod storage;
#[cfg(test)]
mod tests;
mod transfer;
mod util;
mod validate;
mod vote_commit;

pub use ::eraftpb;
pub use config::Config;
pub use error::{Error, Result};
pub use lost_majority::losses_before;
pub use membership::{decode as decode_conf_change, is_conf_change};
pub use raft::{Raft, Role, SoftState};
pub use raw_node::RawNode;
pub use ready::{ReadState, Ready};
pub use status::{MemberStatus, Status};
pub use storage::{MemStorage, RaftState, Storage};
pub use util::{entry_size, limit_size};
