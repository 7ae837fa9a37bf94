//! Written bugs: edits of correct code that a check must detect.
//!
//! The mutants, the hunts, and the mistakes of both tracks share their format and the build on which they run.
//!
//! | file | what it holds |
//! |---|---|
//! | `catalogue.rs` | the format and its loader |
//! | `switch.rs` | compiles many bugs into one copy of the code |
//!
//! Invariant: a bug only ever changes a copy of the tree.

#[cfg(feature = "full")]
mod catalogue;
#[cfg(feature = "full")]
pub mod switch;

use serde::{Deserialize, Serialize};

#[cfg(feature = "full")]
pub use self::catalogue::{Bug, load, mutant_catalogues};
#[cfg(feature = "full")]
pub use crate::grade::given::Texts;

/// Replaces text that occurs once in a file. The hunts of released handouts say `old` and `new`.
#[derive(Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Edit {
    /// The path of a file, or in a guided project's mistake an exercise, such as `2B peer::persist`.
    #[serde(alias = "piece")]
    pub file: String,
    /// The correct code.
    #[serde(alias = "old")]
    pub right: String,
    /// Its replacement.
    #[serde(alias = "new")]
    pub wrong: String,
}
