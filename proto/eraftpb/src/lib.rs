#![doc = include_str!("../README.md")]

// Messages are plain data: they belong to no thread and uphold no invariant. `cargo x proto` in the tree of this crate writes the code.
#[allow(clippy::all, rustdoc::all)]
#[path = "generated/eraftpb.rs"]
mod generated;
pub mod term;

pub use generated::*;
