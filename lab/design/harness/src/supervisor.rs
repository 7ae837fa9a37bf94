//! Hooks for a solution that runs in other processes. A solution in Rust has no supervisor.

use std::cell::Cell;

use crate::broken::{Broken, Checked};

/// Owns the processes of such a solution.
pub trait Supervisor {
    /// A run begins. No node of an earlier run is left. A run of a search mostly repeats earlier ones.
    fn begin_run(&self, is_search: bool);
    /// A run has ended with this failure, if any. Returns the failure to report.
    fn end_run(&self, failure: Option<Broken>) -> Checked;
    /// Checks that each node of the last run depended on nothing but its own inputs.
    fn audit(&self) -> Checked;
    /// Returns the bytes of memory of the nodes that `drop_nodes` drops.
    fn measure(&self, drop_nodes: Box<dyn FnOnce()>) -> i64;
    /// The arguments of `make` that select the solution, each after a space.
    fn make_arguments(&self) -> String;
}

thread_local! {
    /// The supervisor of this thread's tests.
    pub static SUPERVISOR: Cell<Option<&'static dyn Supervisor>> = const { Cell::new(None) };
}
