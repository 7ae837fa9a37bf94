//! Grading: what the grader takes from a submission, and the points that it gives.
//!
//! | file | what it holds |
//! |---|---|
//! | `submission.rs` | the exercises and helper blocks of a student's tree |
//! | `scope.rs` | which added imports are graded |
//! | `view.rs` | what of them counts for a project, in the grader and on the student's machine |
//! | `given.rs` | the given code that a handout carries for that |
//! | `answer.rs` | the answers to the design questions |
//! | `program.rs`, `toolchain.rs` | solutions in other languages |
//! | `class.rs`, `upload/`, `desk.rs`, `diagnostics/`, `sheet.rs` | `make grade`, step by step |
//! | `autograder/` | the same on Gradescope |
//! | `layers.rs` | the crates of a project that combines several |
//! | `edition.rs` | the given code that a submission was written against |
//! | `points.rs` | what a test is worth in an earlier edition |
//! | `hostile.rs`, `check.rs` | `make check-grading` and `make check-editions` |

pub mod answer;
#[cfg(feature = "archives")]
pub mod autograder;
#[cfg(feature = "full")]
pub mod check;
#[cfg(feature = "full")]
pub mod class;
#[cfg(feature = "full")]
pub mod desk;
#[cfg(feature = "full")]
mod diagnostics;
#[cfg(feature = "full")]
pub mod edition;
pub mod given;
#[cfg(feature = "full")]
pub mod hostile;
pub mod layers;
#[cfg(feature = "full")]
mod points;
#[cfg(feature = "full")]
pub mod program;
pub mod scope;
#[cfg(feature = "full")]
mod sheet;
pub mod submission;
#[cfg(all(test, feature = "full"))]
mod tests;
#[cfg(feature = "full")]
mod toolchain;
#[cfg(feature = "full")]
mod upload;
pub mod view;
