//! The released names and signatures that have successors. No other code of the project uses this module.

#![allow(deprecated)]

pub mod campaign;
mod options;

pub use self::options::Options;
pub use crate::ext::{MergeCounters, admin_errors as mistakes, crash_points, transactions};
pub use crate::sim::checks::tombstones::{Tombstones as Graveyard, check_destroyed as check_grave, check_no_data};
pub use crate::sim::disk::DiskBug as DiskLie;
pub use crate::sim::{DiskBugs as Lies, InjectedBug as HarnessLie};
