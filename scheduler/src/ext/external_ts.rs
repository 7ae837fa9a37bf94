//! The external timestamp: a value that a replication tool keeps in the cluster, to say how far its copy is consistent.
//!
//! Invariants, as in PD: it only grows, and it never exceeds the newest timestamp. The cluster itself does not use it.

use storage::Engine;

use crate::state::records::EXTERNAL_TS;
use crate::state::{Cluster, Error, Result};

impl<E: Engine> Cluster<E> {
    /// The external timestamp, or 0 if none has been set.
    pub fn external_timestamp(&self) -> Result<u64> {
        Ok(self.ext.external_ts)
    }

    /// Raises the external timestamp, durably. `newest` is a timestamp that the oracle has just issued.
    ///
    /// # Errors
    /// [`Error::InvalidRequest`] if `timestamp` is above `newest`, or not above the current value.
    pub fn set_external_timestamp(&mut self, timestamp: u64, newest: u64) -> Result<()> {
        self.require_bootstrapped()?;
        if timestamp > newest {
            return Err(Error::invalid(format!(
                "the external timestamp {timestamp} is in the future: the newest timestamp is {newest}"
            )));
        }
        let current = self.external_timestamp()?;
        if timestamp <= current {
            return Err(Error::invalid(format!(
                "the external timestamp {timestamp} must be greater than the current one, {current}"
            )));
        }
        self.records.commit_u64(EXTERNAL_TS, timestamp)?;
        self.ext.external_ts = timestamp;
        Ok(())
    }
}
