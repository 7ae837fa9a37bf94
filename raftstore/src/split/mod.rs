//! When and where a region is split. These rules are independent of peers, and only read the engine.
//!
//! | File | Responsibility |
//! |---|---|
//! | `bound.rs` | Which byte strings are valid split keys, and which one separates two keys |
//! | `checker.rs` | The scan that chooses the split keys of a region |
//! | `parts.rs` | The ranges, epochs and ids of the resulting regions |
//! | `size.rs` | The size estimate between two scans, and when the next scan is due |

mod bound;
mod checker;
mod parts;
mod size;

#[cfg(test)]
mod tests;

pub use bound::{bound_between, bound_for_raw, bound_for_transactional, check_split_keys};
pub(crate) use checker::scan;
pub use checker::{Checked, CutPolicy, SplitLimits, check_region};
pub use parts::parts_of;
pub use size::{Growth, RegionSize};

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::{check_region_exactly, exact, losses_known, with_unseen_version};
