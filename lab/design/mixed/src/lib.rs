//! The finale of the Raft design project: groups that mix a solution with raft-core and TiKV's `raft` crate.
//!
//! [`raft_core_node`] and [`raft_crate_node`] put the two libraries behind the project's interface. Both run with
//! check-quorum. In the finale they respond to pre-votes, but ask for none. [`scenarios`] has the graded tests.

mod adapter;
pub mod raft_core_node;
pub mod raft_crate_node;
pub mod scenarios;
