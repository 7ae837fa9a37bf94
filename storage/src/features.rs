//! What a store knows about the features of its cluster.
//!
//! Owner: the store's link to the scheduler updates it; commands and region leaders read it. Invariant: it decides only
//! whether a leader *starts* to use a feature. Applying a log entry never depends on it, because replicas learn of a
//! change at different times.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use proto::format;
use proto::kvrpcpb::KeyError;

use crate::{Error, Result};

/// The format before the scheduler's first response.
const UNKNOWN: u32 = 0;

/// A shared view of the cluster's features. The default is the current format without exact splits.
#[derive(Clone, Debug)]
pub struct Features(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    format: AtomicU32,
    exact_splits: AtomicBool,
}

impl Default for Features {
    fn default() -> Self {
        Self(Arc::new(Shared { format: AtomicU32::new(format::CURRENT), exact_splits: AtomicBool::new(false) }))
    }
}

impl Features {
    /// Records the scheduler's response.
    pub fn set(&self, format: u32, exact_splits: bool) {
        self.0.format.store(format, Ordering::Relaxed);
        self.0.exact_splits.store(exact_splits, Ordering::Relaxed);
    }

    /// Marks the features as unknown, as they are when a store of a cluster starts.
    pub fn forget(&self) {
        self.set(UNKNOWN, false);
    }

    /// Whether a region may be split at a raw key that is not a memcomparable encoding.
    pub fn exact_splits(&self) -> bool {
        self.0.exact_splits.load(Ordering::Relaxed)
    }

    /// Whether every member of the cluster is known to support this format.
    #[cfg(not(core_only))]
    pub(crate) fn has_format(&self, needed: u32) -> bool {
        self.0.format.load(Ordering::Relaxed) >= needed
    }

    /// Whether the scheduler has reported a format below this one.
    pub fn lacks_format(&self, needed: u32) -> bool {
        (format::FIRST..needed).contains(&self.0.format.load(Ordering::Relaxed))
    }

    /// [`require_format`](Self::require_format) for a feature of the newest format.
    ///
    /// # Errors
    /// Those of `require_format`.
    pub fn require_current_format(&self, feature: &str) -> Result<()> {
        self.require_format(format::CURRENT, feature)
    }

    /// Checks that every member of the cluster can read the data of `feature`, such as "shared locks", which came with
    /// the format `needed`.
    ///
    /// # Errors
    /// `ServerIsBusy` until the scheduler has responded; an aborting [`Error::Key`] while a member is outdated.
    pub fn require_format(&self, needed: u32, feature: &str) -> Result<()> {
        match self.0.format.load(Ordering::Relaxed) {
            UNKNOWN => {
                Err(Error::server_is_busy(format!("the store has not yet learned whether {feature} are enabled")))
            }
            found if found < needed => {
                let abort = format!(
                    "{feature} need data format {needed}, but the cluster has format {found}; upgrade the members that \
                     `tinykv-ctl status` names"
                );
                Err(Error::Key(Box::new(KeyError { abort, ..Default::default() })))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_waits_for_the_scheduler_and_fails_in_a_mixed_cluster() {
        let features = Features::default();
        let check = || features.require_format(format::SECOND, "shared locks");
        features.forget();
        assert!(check().unwrap_err().is_retryable());
        features.set(format::FIRST, false);
        let error = check().unwrap_err();
        assert!(!error.is_retryable() && error.to_string().contains("shared locks need data format 2"), "{error}");
        features.clone().set(format::SECOND, true);
        assert_eq!((check(), features.exact_splits()), (Ok(()), true));
        let error = features.require_current_format("merges").unwrap_err();
        assert!(error.to_string().contains("merges need data format 9"), "{error}");
    }
}
