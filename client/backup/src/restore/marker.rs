//! The marker of a running restore, which also says which run may write.
//!
//! Invariant: a run starts no write after it has lost its marker. Its successor may have finished, and clients may
//! have changed the restored keys.

use crate::cluster::Target;
use crate::error::{Error, Result};

/// One run's marker in the target.
#[derive(Clone)]
pub(super) struct Marker {
    /// Identifies the backup and the selection.
    pub(super) name: String,
    /// Identifies the run.
    pub(super) description: String,
}

impl Marker {
    pub(super) async fn set(&self, target: &impl Target) -> Result<()> {
        target.set_marker(&self.name, Some(&self.description)).await
    }

    pub(super) async fn is_held(&self, target: &impl Target) -> Result<bool> {
        target.has_marker_with(&self.name, &self.description).await
    }

    /// The error of a run that has lost its marker and finds keys missing. Leaves a marker that permits a resume.
    pub(super) async fn fail_incomplete(&self, target: &impl Target) -> Result<()> {
        if !target.has_marker(&self.name).await? {
            self.set(target).await?;
        }
        let reason = "keys or keyspaces are missing: another run has taken over this restore, or the scheduler has lost \
                      its state. If another run succeeds, nothing more is needed";
        Err(Error::Cluster { reason: reason.to_owned(), is_retryable: true })
    }
}
