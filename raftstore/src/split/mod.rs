//! When and where a region is split. These rules are independent of peers, and only read the engine.
//!
//! | File | Responsibility |
//! |---|---|
//! | `bound.rs` | Which byte strings are valid split keys, and which one separates two keys |
//! | `checker.rs` | The scan that chooses the split keys of a region |
//! | `parts.rs` | The ranges, epochs and ids of the resulting regions |
//! | `size.rs` | The size estimate between two scans, and when the next scan is due |
//! | `exact.rs`, `exact_checker.rs` | Split keys between raw keys that no encoding separates |
//! | `unsplittable.rs` | When an oversized region without a split key is scanned again |

mod bound;
mod checker;
pub mod exact;
mod exact_checker;
mod parts;
mod size;
mod unsplittable;

#[cfg(test)]
mod exact_tests;
#[cfg(test)]
mod tests;

pub use bound::{bound_between, bound_for_raw, bound_for_transactional, check_split_keys};
pub use checker::{Checked, CutPolicy, SplitLimits, check_region};
pub use exact_checker::check_region_exactly;
pub(crate) use exact_checker::is_oversized;
pub use parts::{losses_known, parts_of, with_unseen_version};
pub use size::{Growth, RegionSize};
pub(crate) use unsplittable::Unsplittable;
