//! A violation of the rules of Raft, which are in the crate [`raft_rules`].

pub use raft_rules::Violation;
