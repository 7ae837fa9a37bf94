//! The marker of a running restore, which also says which run may write.
//!
//! Invariants:
//! - A run starts no write after it has lost its marker. Its successor may have finished, and clients may have changed
//!   the restored keys.
//! - A run that finishes leaves a receipt before it removes the marker. If both are missing, the scheduler has lost them.
//! - A run claims a keyspace before it creates it, so that its successor can tell it from one that existed before.

use std::collections::BTreeSet;

use proto::{RESTORE_MARKER_PREFIX, RESTORE_RECEIPT_PREFIX};

use crate::cluster::Target;
use crate::error::{Error, Result};

/// One run's marker in the target.
#[derive(Clone)]
pub(super) struct Marker {
    /// Identifies the backup and the selection.
    pub(super) name: String,
    /// Identifies the run.
    pub(super) description: String,
    /// The ids in the backup of the keyspaces that are not to be enabled. Only they need claims.
    pub(super) closed_keyspaces: Vec<u32>,
}

impl Marker {
    /// Starts a restore into an empty target, which an earlier restore's receipt no longer describes.
    pub(super) async fn begin(&self, target: &impl Target) -> Result<()> {
        target.set_marker(&self.receipt_name(), None).await?;
        self.remove_claims(target).await?;
        self.set(target).await
    }

    /// Undoes [`begin`](Self::begin).
    pub(super) async fn remove(&self, target: &impl Target) -> Result<()> {
        self.remove_claims(target).await?;
        target.set_marker(&self.name, None).await
    }

    pub(super) async fn claim(&self, target: &impl Target, keyspace: u32) -> Result<()> {
        match self.closed_keyspaces.contains(&keyspace) {
            true => target.set_marker(&self.claim_name(keyspace), Some(&self.description)).await,
            false => Ok(()),
        }
    }

    pub(super) async fn has_claim(&self, target: &impl Target, keyspace: u32) -> Result<bool> {
        target.has_marker(&self.claim_name(keyspace)).await
    }

    pub(super) async fn set(&self, target: &impl Target) -> Result<()> {
        target.set_marker(&self.name, Some(&self.description)).await
    }

    pub(super) async fn is_held(&self, target: &impl Target) -> Result<bool> {
        target.has_marker_with(&self.name, &self.description).await
    }

    pub(super) async fn finish(&self, target: &impl Target) -> Result<()> {
        target.set_marker(&self.receipt_name(), Some(&self.description)).await?;
        self.remove(target).await.map_err(|error| match error {
            Error::Cluster { reason, is_retryable } => {
                let reason = format!(
                    "all data is restored, but the restore's marker may remain ({reason}). If the next run finds that \
                     the target is not empty, nothing more is needed"
                );
                Error::Cluster { reason, is_retryable }
            }
            error => error,
        })
    }

    /// Whether any run has finished this restore.
    pub(super) async fn has_receipt(&self, target: &impl Target) -> Result<bool> {
        target.has_marker(&self.receipt_name()).await
    }

    /// The error of a run that has lost its marker and finds keys missing. Unless another run has finished the restore,
    /// this leaves a marker that permits a resume.
    pub(super) async fn fail_incomplete(&self, target: &impl Target, created: &BTreeSet<u32>) -> Result<()> {
        if !target.has_marker(&self.name).await? && !self.has_receipt(target).await? {
            for keyspace in created {
                self.claim(target, *keyspace).await?;
            }
            self.set(target).await?;
        }
        let reason = "keys or keyspaces are missing: another run has taken over this restore, or the scheduler has lost \
                      its state. If another run succeeds, nothing more is needed";
        Err(Error::Cluster { reason: reason.to_owned(), is_retryable: true })
    }

    async fn remove_claims(&self, target: &impl Target) -> Result<()> {
        for keyspace in &self.closed_keyspaces {
            target.set_marker(&self.claim_name(*keyspace), None).await?;
        }
        Ok(())
    }

    /// It sorts after the receipts, and so is not listed as a marker.
    fn claim_name(&self, keyspace: u32) -> String {
        format!("~keyspace/{}/{keyspace}", self.name)
    }

    fn receipt_name(&self) -> String {
        format!("{}{}", &RESTORE_RECEIPT_PREFIX[RESTORE_MARKER_PREFIX.len()..], self.name)
    }
}
