//! The GC commands: thin wrappers around [`client::Maintenance`], and the safe points as a table.

use std::time::Duration;

use client::Collection;
use proto::pdpb::GcBarrierInfo;
use storage::mvcc::{physical, timestamp};

use super::{Cell, Ctl, Error, Output, Result};

/// What a new safe point has come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Collected {
    /// The safe point that holds now.
    pub safe_point: u64,
    /// Locks of transactions that began before it and were ended.
    pub locks: usize,
}

impl Ctl {
    /// The timestamp of so long ago.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn ago(&self, time: Duration) -> Result<u64> {
        let time = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Ok(timestamp(physical(self.now().await?).saturating_sub(time), 0))
    }

    /// Moves the safe point to where `keep` has passed since, or as far as services allow. Transactions that began before it are ended first,
    /// living ones as well, with a `pause` between two regions.
    ///
    /// # Errors
    /// See [`Ctl::get`]. The safe point stays then.
    pub async fn collect_garbage(&self, keep: Duration, pause: Duration) -> Result<Collected> {
        let Collection { safe_point, locks, .. } = self.advance_safe_point(keep, pause).await?;
        Ok(Collected { safe_point, locks })
    }

    /// The same, and names the service that held the safe point back.
    ///
    /// # Errors
    /// See [`Ctl::collect_garbage`].
    pub async fn advance_safe_point(&self, keep: Duration, pause: Duration) -> Result<Collection> {
        Ok(self.maintenance(pause).await?.collect_garbage(self.ago(keep).await?, pause).await?)
    }

    /// Removes a service safe point, `gc_worker` included.
    ///
    /// # Errors
    /// The scheduler, or [`Error::Setting`] if there is no such service.
    pub async fn remove_service_safe_point(&self, service: &str) -> Result<()> {
        if !self.scheduler.get_gc_state().await?.gc_barriers.iter().any(|held| held.barrier_id == service) {
            let unknown = format!("there is no service safe point `{service}`; `tinykv-ctl gc status` lists them");
            return Err(Error::Setting(unknown));
        }
        Ok(self.client.maintenance().release(service).await?)
    }

    /// The safe point, and the services that need older versions.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn gc_state(&self) -> Result<Output> {
        let (state, now) = (self.scheduler.get_gc_state().await?, self.now().await?);
        let ago = |ts| {
            let seconds = physical(now).saturating_sub(physical(ts)) / 1000;
            if ts == 0 { Cell::none() } else { Cell::from(seconds) }
        };
        let safe_point = vec![("safe point", state.gc_safe_point.into()), ("seconds ago", ago(state.gc_safe_point))];
        let services = state.gc_barriers.into_iter().map(|GcBarrierInfo { barrier_id, barrier_ts, ttl_seconds }| {
            let rest = match ttl_seconds {
                i64::MAX => Cell::new("never", ()),
                seconds => Cell::new(format!("{seconds} s"), seconds),
            };
            [barrier_ts.into(), ago(barrier_ts), barrier_id.into(), rest]
        });
        let columns = [
            ("keeps versions from", "service safe point"),
            ("seconds ago", "seconds ago"),
            ("service", "service"),
            ("for seconds", "expires in"),
        ];
        let services = Output::list_with_headings(columns, services);
        Ok(Output::Page(vec![("state", Output::Facts(safe_point)), ("services", services)]))
    }
}
