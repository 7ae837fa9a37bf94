//! Grading: what the grader takes from a submission, and the points that it gives.
//!
//! | file | what it holds |
//! |---|---|
//! | `submission.rs` | the exercises and helper blocks of a student's tree |
//! | `scope.rs` | which added imports are graded |
//! | `given.rs` | the check that tells a student where the grader's verdict will differ from the local one |
//! | `desk.rs`, `sheet.rs` | `make grade`, and its reports |
//! | `program.rs`, `toolchain.rs` | solutions in other languages |
//! | `layers.rs` | the crates of a project that combines several |
//! | `edition.rs` | the given code that a submission was written against |
//! | `hostile.rs`, `check.rs` | `make check-grading` and `make check-editions` |

#[cfg(feature = "full")]
pub mod check;
#[cfg(feature = "full")]
pub mod desk;
#[cfg(feature = "full")]
mod edition;
pub mod given;
#[cfg(feature = "full")]
pub mod hostile;
#[cfg(feature = "full")]
pub mod layers;
#[cfg(feature = "full")]
pub mod program;
#[cfg(feature = "guided")]
mod scope;
#[cfg(feature = "full")]
mod sheet;
mod submission;
#[cfg(all(test, feature = "full"))]
mod tests;
#[cfg(feature = "full")]
mod toolchain;
