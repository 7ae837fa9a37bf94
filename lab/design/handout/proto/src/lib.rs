//! The messages of TiKV's protocol that the cluster's gateway needs. All modules are generated from its definitions.

#![allow(clippy::all, rustdoc::all)]

pub use ::eraftpb;

#[path = "generated/coprocessor.rs"]
pub mod coprocessor;
#[path = "generated/deadlock.rs"]
pub mod deadlock;
#[path = "generated/errorpb.rs"]
pub mod errorpb;
#[path = "generated/kvrpcpb.rs"]
pub mod kvrpcpb;
#[path = "generated/metapb.rs"]
pub mod metapb;
#[path = "generated/pdpb.rs"]
pub mod pdpb;
#[path = "generated/raft_serverpb.rs"]
pub mod raft_serverpb;
#[path = "generated/tikvpb.rs"]
pub mod tikvpb;
