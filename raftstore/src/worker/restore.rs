//! Restores a received snapshot, and reports the result to the peer.

use bytes::Bytes;
use slog::error;
use storage::Engine;

use super::Worker;
use crate::{
    error::{Error, Result},
    ext,
    message::PeerMessage,
    snapshot::{RestoreTask, restore},
};

impl<E: Engine> Worker<E> {
    /// Only the engine's errors are fatal.
    pub(super) fn restore(&self, task: RestoreTask, last_copies: &[(Bytes, Bytes)]) -> Result<()> {
        let id = task.id;
        ext::recovery::quarantine::copy_ranges(&self.engines.kv, last_copies, self.router.metrics(), &self.logger)?;
        let ok = match restore(&self.engines.kv, task, &self.logger) {
            Ok(()) => true,
            Err(Error::Engine(error)) => return Err(Error::Engine(error)),
            Err(error) => {
                error!(self.logger, "cannot restore a snapshot; the replica is unavailable until it is replaced";
                    "region" => id.region_id, "index" => id.index, "error" => %error);
                self.router.metrics().snapshots_damaged.inc();
                false
            }
        };
        let _ = self.router.deliver(id.region_id, PeerMessage::SnapshotRestored { id, ok });
        Ok(())
    }
}
