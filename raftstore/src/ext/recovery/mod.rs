//! Recovery from faults that Raft assumes not to happen.
//!
//! | Fault | Modules |
//! |---|---|
//! | A replica's data is corrupted | `corruption`, `unavailable`, [`repair`] |
//! | A disk was restored to an older state | `lost_state` |
//! | A store has lost its Raft log | `new_log` |
//! | Other stores may have the same damage | [`clearance`], [`reinstate`], `held_ranges` |
//! | Most replicas have lost their logs | `salvage` |
//! | A region has lost its majority | `lost_majority`, `pending_removal`, `replica_query`, `split` |
//! | Data that is about to be deleted may have no other copy | `last_copies`, [`quarantine`] |
//! | The scheduler has lost its state | [`scheduler`], `split` |
//! | Two processes run on copies of one store | `sole_voter` |

pub mod clearance;
pub(super) mod corruption;
pub(super) mod held_ranges;
mod last_copies;
pub(crate) mod lookup;
pub(super) mod lost_majority;
pub(super) mod lost_state;
pub(super) mod new_log;
mod pending_removal;
pub mod quarantine;
#[cfg(not(core_only))]
pub mod reinstate;
pub mod repair;
pub(super) mod replica_query;
pub(super) mod salvage;
#[cfg(not(core_only))]
pub mod scheduler;
mod sole_voter;
mod split;
pub(super) mod unavailable;

pub(crate) use corruption::{on_corruption, on_scan_error};
pub(crate) use held_ranges::after_load;
pub(crate) use last_copies::{last_copies, quarantine_last_copies};
pub(crate) use lookup::on_lookup;
pub(crate) use lost_majority::{exempts_conf_change, recount_lost_members, remove_lost_member, update_lost_members};
pub(crate) use lost_state::with_marks;
pub(crate) use new_log::copy_uninitialized_vote;
pub use new_log::{begin_new_log, check_new_log};
pub use split::{losses_known, with_unseen_version};
pub(crate) use unavailable::admit_new_peer;
pub use unavailable::mark_unavailable;
