#![doc = include_str!("../README.md")]
//!
//! # The interface
//!
//! A [`RawNode`] takes five kinds of input:
//!
//! | Input | When |
//! |---|---|
//! | [`RawNode::tick`] | At a fixed interval; election and heartbeat timeouts are counted in ticks |
//! | [`RawNode::step`] | A message from another node arrives |
//! | [`RawNode::propose`], [`RawNode::read_index`] | A client writes or reads |
//! | [`RawNode::propose_conf_change`], [`RawNode::transfer_leader`] | An administrator changes the members or leader |
//! | [`RawNode::on_persisted`], [`RawNode::advance_apply_to`] | A write is durable, or entries are applied |
//!
//! Its output is collected in a [`Ready`]: entries and a hard state to persist, messages to send, committed entries to
//! apply, and reads that may be served. The application must process these in the order that [`ready`] specifies. In
//! short, **a node persists its state before it sends a message that depends on it**, except that a leader may
//! replicate entries while it writes them.
//!
//! The [`guide`] builds a service on this interface, step by step.
//!
//! # Failures
//!
//! No message from the network makes a node panic: an invalid message is logged and ignored. A violated invariant
//! panics with its id (`R-ORDER`, `R-MONO`, ...) and the node's id. So does a storage that cannot return entries that
//! it reported as persisted.
//!
//! A member whose disk was restored from a backup must not vote. [`Raft::lost_entries`] and
//! [`Raft::conflicts_with_leader`] report the evidence for that.

#![deny(missing_docs)]

// A map of the source:
//
// | File | Responsibility |
// |---|---|
// | `election.rs` | Election timeouts, RequestVote and vote counting (project 2AA) |
// | `replication.rs`, `log/` | AppendEntries, the log and the commit index (project 2AB) |
// | `raw_node.rs`, `ready.rs` | The work that the application must do, and its order (project 2AC) |
// | `snapshot.rs` | Snapshots for followers that need compacted entries (project 2C) |
// | `transfer.rs` | Leader transfer (project 3A) |
// | `membership/` | Configurations and conf changes (project 3A) |
// | `prevote.rs`, `check_quorum.rs` | Pre-vote against disruptive elections; check quorum against isolated leaders |
// | `pacer.rs` | Adapts the timeouts to slow disks and links |
// | `deferral.rs` | Lets the application pace lagging followers |
// | `lost_majority.rs` | Recovery after the permanent loss of a majority of voters |
// | `lost_state.rs` | Evidence that a member has lost entries or a vote |
// | `vote_commit.rs` | Carries the commit index in vote messages, so that a candidate learns it |
// | `snapshot_request.rs` | Lets a follower request a snapshot |
// | `priority.rs` | Election priorities |
// | `read_index.rs` | ReadIndex: linearizable reads without log entries |
// | `progress/` | Replication progress and flow control for each follower |
// | `quorum/` | Quorum calculations for elections and commits |
// | `raft.rs`, `step.rs`, `validate.rs` | The node's state, ticks, and message validation and dispatch |
// | `storage.rs` | The interface to the application's persisted log |
// | `config.rs` | Settings and their validation |
// | `status.rs`, `fingerprint.rs` | A node's status for display, and a hash of its state for tests |
// | `direct.rs` | Drives a node for the playground, without a `Ready` loop |
// | `error.rs`, `invariant.rs` | Errors and invariant checks |
// | `rng.rs`, `util.rs` | Seeded random numbers and entry sizes |

mod check_quorum;
mod config;
mod deferral;
#[cfg(feature = "test")]
mod direct;
mod election;
mod error;
pub mod fingerprint;
pub mod guide;
mod invariant;
mod log;
mod lost_majority;
mod lost_state;
pub mod membership;
mod pacer;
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
mod snapshot_request;
mod status;
mod step;
mod storage;
#[cfg(test)]
mod tests;
mod transfer;
mod util;
mod validate;
mod vote_commit;

#[cfg(not(without_compat))]
mod compat;

pub use ::eraftpb;
pub use ::eraftpb::term::losses_before;
pub use config::Config;
pub use error::{Error, Result};
pub use membership::{decode as decode_conf_change, is_conf_change};
pub use raft::{Raft, Role, SoftState};
pub use raw_node::RawNode;
pub use ready::{ReadState, Ready};
pub use status::{MemberStatus, Status};
pub use storage::{MemStorage, RaftState, Storage};
pub use util::{entry_size, limit_size};
