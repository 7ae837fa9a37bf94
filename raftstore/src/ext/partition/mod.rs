//! Moves leadership during partitions that Raft does not notice, because the leader still reaches its followers.
//!
//! `contact.rs` and `cut_off.rs` handle a store that cannot reach the scheduler, and `redirects.rs` one that clients
//! cannot reach.

pub(super) mod contact;
mod cut_off;
pub(super) mod redirects;
