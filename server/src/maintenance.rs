//! The parts of maintenance work that the store and the admin tool share. Stateless.

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Maintenance};

/// The time for one step of a command.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// The same in a paced scan of all regions, which can take hours and should not restart for one election.
const PACED_STEP_TIMEOUT: Duration = Duration::from_secs(300);

/// The lowest rate of a check in bytes per second. It bounds how long a store keeps an engine snapshot.
pub const MIN_CHECK_RATE: u64 = 1 << 20;

/// Fails if the scheduler has no regions. The client itself would wait for them, and report only a timeout.
pub(crate) async fn check_bootstrapped(client: &Client) -> client::Result<()> {
    // The lookup gives the error. A certificate that is limited to keyspaces may not make it.
    if !client.scheduler().is_bootstrapped().await? {
        client.scheduler().get_region(b"").await?;
    }
    Ok(())
}

/// Maintenance for a scan with this pause between regions.
pub(crate) async fn paced_maintenance(client: &Client, pause: Duration) -> client::Result<Maintenance> {
    check_bootstrapped(client).await?;
    Ok(if pause.is_zero() { client.maintenance() } else { client.maintenance_with(PACED_STEP_TIMEOUT) })
}

/// `[start, end)`, where an empty end is unbounded.
pub(crate) fn range(start: Bytes, end: Bytes) -> (Bound<Bytes>, Bound<Bytes>) {
    (Bound::Included(start), if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) })
}
