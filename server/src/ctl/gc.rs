//! Garbage collection of old versions: who needs which, and a new safe point.
//!
//! Moving the safe point is all that has to be done for the whole cluster; each store then removes what lies behind it by itself.

use std::time::Duration;

use proto::pdpb::GcBarrierInfo;
use storage::mvcc::{physical, timestamp};

use super::{Cell, Ctl, Output, Result};

/// In whose name this code keeps the versions that it is about to allow the removal of.
const SERVICE: &str = "tinykv_gc";
/// Seconds for which it does. If ending old transactions takes longer, services may come meanwhile, and the scheduler moves the safe point only as far as they allow.
const SERVICE_TTL: i64 = 3600;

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
        let wanted = self.ago(keep).await?;
        let present = self.scheduler.get_gc_safe_point().await?;
        if wanted <= present {
            return Ok(Collected { safe_point: present, locks: 0 });
        }
        // From here on no service can ask for older versions.
        let needed = self.scheduler.update_service_safe_point(SERVICE, wanted, SERVICE_TTL).await?;
        let target = needed.min(wanted);
        let collected = match target > present {
            true => self.collect_up_to(target, pause).await,
            false => Ok(Collected { safe_point: present, locks: 0 }),
        };
        // Older versions cannot be asked for any more, or nobody removes them now. So nothing has to be kept in this name.
        self.scheduler.update_service_safe_point(SERVICE, 0, 0).await?;
        collected
    }

    async fn collect_up_to(&self, target: u64, pause: Duration) -> Result<Collected> {
        let locks = self.end_transactions(target, pause).await?;
        Ok(Collected { safe_point: self.scheduler.update_gc_safe_point(target).await?, locks })
    }

    /// The safe point, and the services that need older versions.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn gc_state(&self) -> Result<Output> {
        let (state, now) = (self.scheduler.get_gc_state().await?, self.now().await?);
        let ago = |ts| {
            let seconds = physical(now).saturating_sub(physical(ts)) / 1000;
            if ts == 0 { Cell::new("never", ()) } else { Cell::new(format!("{seconds} s ago"), seconds) }
        };
        let safe_point = vec![("safe point", state.gc_safe_point.into()), ("seconds ago", ago(state.gc_safe_point))];
        let services = state.gc_barriers.into_iter().map(|GcBarrierInfo { barrier_id, barrier_ts, ttl_seconds }| {
            let rest = match ttl_seconds {
                i64::MAX => Cell::new("ever", ()),
                seconds => Cell::new(format!("{seconds} s"), seconds),
            };
            [barrier_ts.into(), ago(barrier_ts), barrier_id.into(), rest]
        });
        let services = Output::list(["keeps versions from", "seconds ago", "service", "for seconds"], services);
        Ok(Output::Page(vec![("state", Output::Facts(safe_point)), ("services", services)]))
    }
}
