//! The lab's design track, in which a student writes a whole crate behind a given interface.
//!
//! | file | what it holds |
//! |---|---|
//! | `track.rs` | `lab/design/track.toml` and each project's `project.toml` |
//! | `solution.rs` | the source files of a solution, and the rules that the grader applies to them |
//! | `language.rs` | how a solution in another language is built and run |
//! | `handout.rs`, `language_handout/` | `make handout TRACK=design`, in Rust and in other languages |
//! | `check/` | `make check-design`: the tests accept the reference solution, and reject its typical mistakes |

#[cfg(feature = "upkeep")]
pub mod check;
#[cfg(feature = "full")]
pub mod handout;
#[cfg(feature = "full")]
pub(crate) mod language;
#[cfg(feature = "full")]
pub mod language_handout;
mod solution;
#[cfg(test)]
mod tests;
mod track;

pub use self::{
    solution::Solution,
    track::{DIRECTORY, ProjectFile, Track},
};
