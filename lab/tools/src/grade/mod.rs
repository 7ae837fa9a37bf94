//! Grading: what the grader takes from a submission, and the points that it gives.
//!
//! | file | what it holds |
//! |---|---|
//! | `submission.rs` | the exercises and helper blocks of a student's tree |
//! | `given.rs` | the check that tells a student where the grader's verdict will differ from the local one |
//! | `desk.rs`, `sheet.rs` | `make grade`, and its reports |
//! | `hostile.rs` | `make check-grading` |

#[cfg(feature = "full")]
pub mod desk;
pub mod given;
#[cfg(feature = "full")]
pub mod hostile;
#[cfg(feature = "full")]
mod sheet;
mod submission;
