//! `raft-core`'s API on top of your Raft node, so that your store runs on your Raft without a change to either.
//!
//! The package in `../store` compiles the store's source with this crate under the name `raft_core`. [`RawNode`] and
//! [`Raft`] are replaced, and all other types are `raft-core`'s own. The bridge makes no decision of the protocol: every
//! vote, acknowledgement, commit and read index is the node's.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `raw_node` | The calls of the store |
//! | `raft` | The node's state, as far as its writes and messages show it |
//! | `driver` | Calls the node, and holds its output back while the store decides on a conf change |
//! | `readies` | Turns the node's output into Readies, and completed Readies into completed syncs |
//! | `host` | The node's `Host`, which records one call's output |
//! | `entries` | Converts between the store's entries and the node's |

#![deny(missing_docs)]

mod driver;
mod entries;
mod host;
mod raft;
mod raw_node;
mod readies;

pub use driver::crossings;
pub use raft::Raft;
pub use raft_core::*;
pub use raw_node::RawNode;
