//! What the page can show: a simulation that takes commands as lines of text.

use serde_json::Value;

/// The longest time that one action lets pass, in milliseconds.
pub(crate) const LONGEST_WAIT: u64 = 10_000;
/// The most stores that fit on the page.
pub(crate) const MOST_STORES: u64 = 5;

/// A line that says nothing to the playground.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid playground command {0:?}")]
pub struct NotUnderstood(pub String);

/// The invariant that a command has violated.
pub(crate) struct Violated {
    pub(crate) id: &'static str,
    pub(crate) details: String,
}

/// The same commands always give the same picture.
pub(crate) trait Scene {
    fn run(&mut self, line: &str) -> Result<Option<Violated>, NotUnderstood>;

    fn picture(&self) -> Value;

    fn event_count(&self) -> u64;

    /// The visible events after the first `count`, as a JSON array.
    fn events_after(&self, count: u64) -> String;
}
