//! `--at`, with which `get` and `scan` read an earlier snapshot.

use clap::Args;
use client::{Client, Snapshot};

use crate::error::{Error, Result};
use crate::time::Moment;

#[derive(Args, Debug)]
pub struct ReadTime {
    /// Read transactional data as it was at this time: an age such as 5m, a UTC time such as 2026-01-31T12:00:00Z, or
    /// a cluster timestamp.
    #[arg(long, value_name = "TIME")]
    at: Option<Moment>,
}

impl ReadTime {
    pub fn is_set(&self) -> bool {
        self.at.is_some()
    }

    /// The snapshot at that time, or else a new one.
    pub async fn snapshot(&self, client: &Client) -> Result<Snapshot> {
        let latest = client.transactions().snapshot().await?;
        let Some(at) = self.at else { return Ok(latest) };
        let gc = client.maintenance().gc_state().await?;
        let ts = at.read_timestamp(latest.ts(), gc.gc_safe_point.max(gc.txn_safe_point)).map_err(Error::Usage)?;
        Ok(client.transactions().snapshot_at(ts))
    }
}
