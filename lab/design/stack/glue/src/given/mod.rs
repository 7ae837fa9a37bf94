//! The stand-ins for a student's layers. The store and the transactions solve a much easier problem than their
//! projects pose, so they are no model for a solution.

pub mod raft;
pub mod store;
pub mod txn;
