//! Advancing the GC safe point, and holding it back. Stores then delete the versions below it by themselves.
//!
//! Invariant: the safe point reaches a timestamp only after every lock below it is resolved. Otherwise GC could delete
//! the commit record of a primary key that a secondary lock still depends on. A transaction that started exactly at the
//! safe point keeps running, as a barrier there promises.
//!
//! Every call applies to the sender's keyspace, or to API V1 data if it has none: a sender cannot see other locks.

use std::time::Duration;

use proto::pdpb::GcState;

use super::Maintenance;
use crate::Cluster;
use crate::budget::Reason;
use crate::error::{Error, Result, Unreachable};

/// The service name under which a collection announces its target.
const COLLECTOR: &str = "tinykv_gc";
/// If resolving locks takes longer, services can register below the target again, and the scheduler stops at them.
const COLLECTOR_TTL: Duration = Duration::from_secs(3600);

/// Access to the scheduler's GC safe points, which garbage collection and flashback need in addition to [`Cluster`].
pub trait SafePoints: Cluster {
    /// The safe point of API V1 data, and the service safe points. `gc_safe_point` is the one that stores sweep to.
    /// `txn_safe_point` is higher while an application has asked for more, and those locks are not resolved yet.
    fn gc_state(&self) -> impl Future<Output = Result<GcState, Unreachable>> + Send;

    /// Advances the safe point as far as the services allow, without claiming it for an application. Returns it.
    fn advance_safe_point(&self, ts: u64) -> impl Future<Output = Result<u64, Unreachable>> + Send;

    /// Sets a service safe point, or removes it if `ttl_seconds` is 0. Returns the minimum safe point; if that is
    /// above `ts`, the scheduler has rejected the request.
    fn update_service_safe_point(
        &self,
        service: &str,
        ts: u64,
        ttl_seconds: i64,
    ) -> impl Future<Output = Result<u64, Unreachable>> + Send;

    /// [`gc_state`](Self::gc_state) of a keyspace.
    fn keyspace_gc_state(&self, keyspace: u32) -> impl Future<Output = Result<GcState, Unreachable>> + Send {
        unsupported(keyspace)
    }

    /// [`advance_safe_point`](Self::advance_safe_point) in a keyspace.
    fn advance_keyspace_safe_point(
        &self,
        keyspace: u32,
        _ts: u64,
    ) -> impl Future<Output = Result<u64, Unreachable>> + Send {
        unsupported(keyspace)
    }

    /// [`update_service_safe_point`](Self::update_service_safe_point) in a keyspace.
    fn update_keyspace_service_safe_point(
        &self,
        keyspace: u32,
        _service: &str,
        _ts: u64,
        _ttl_seconds: i64,
    ) -> impl Future<Output = Result<u64, Unreachable>> + Send {
        unsupported(keyspace)
    }
}

async fn unsupported<T>(keyspace: u32) -> Result<T, Unreachable> {
    let reason = format!("this implementation of `SafePoints` has no safe points for keyspace {keyspace}");
    Err(Unreachable { is_final: true, ..Unreachable::unsent(reason) })
}

/// The result of [`Maintenance::collect_garbage`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Collection {
    /// The safe point after the call.
    pub safe_point: u64,
    /// The number of locks that were resolved.
    pub locks: usize,
    /// The service that kept the safe point below the requested one.
    pub held_back_by: Option<String>,
}

impl<C: SafePoints> Maintenance<C> {
    /// Advances the safe point to `wanted`, or as far as the services allow. Older transactions are resolved first, as
    /// by [`resolve_locks`](Self::resolve_locks). It also advances to a later safe point that an application has set,
    /// or that a keyspace with unified GC has to follow.
    ///
    /// # Errors
    /// [`Error::TimedOut`], [`Error::Refused`]. The call can be repeated.
    pub async fn collect_garbage(&self, wanted: u64, pause: Duration) -> Result<Collection> {
        let state = self.gc_state().await?;
        let (present, wanted) = (state.gc_safe_point, wanted.max(state.txn_safe_point));
        if wanted <= present {
            return Ok(Collection { safe_point: present, locks: 0, held_back_by: None });
        }
        // From here on, no service can register below the target.
        let target = self.update_service(COLLECTOR, wanted, COLLECTOR_TTL).await?.min(wanted);
        let advanced = if target > present { self.advance(target, pause).await } else { Ok((present, 0)) };
        self.release(COLLECTOR).await?;
        let (safe_point, locks) = advanced?;
        let held_back_by = if safe_point < wanted { self.oldest_service_below(wanted).await? } else { None };
        Ok(Collection { safe_point, locks, held_back_by })
    }

    async fn advance(&self, target: u64, pause: Duration) -> Result<(u64, usize)> {
        let locks = self.resolve_locks(.., target - 1, pause).await?;
        Ok((self.publish(target).await?, locks))
    }

    /// Returns a safe point to a scheduler that has forgotten it, as far as the services allow. It resolves no locks,
    /// so `ts` must have been the safe point before.
    ///
    /// # Errors
    /// [`Error::TimedOut`], [`Error::Refused`].
    pub async fn republish_safe_point(&self, ts: u64) -> Result<()> {
        self.publish(ts).await.map(drop)
    }

    async fn publish(&self, ts: u64) -> Result<u64> {
        let cluster = self.sender.cluster();
        match self.sender.keyspace() {
            None => self.ask_scheduler(|| cluster.advance_safe_point(ts)).await,
            Some(id) => self.ask_scheduler(|| cluster.advance_keyspace_safe_point(id, ts)).await,
        }
    }

    async fn oldest_service_below(&self, ts: u64) -> Result<Option<String>> {
        let below = self.gc_state().await?.gc_barriers.into_iter().filter(|service| service.barrier_ts < ts);
        Ok(below.min_by_key(|service| service.barrier_ts).map(|service| service.barrier_id))
    }

    /// The safe point, and the service safe points; see [`SafePoints::gc_state`].
    ///
    /// # Errors
    /// [`Error::TimedOut`], [`Error::Refused`].
    pub async fn gc_state(&self) -> Result<GcState> {
        let cluster = self.sender.cluster();
        match self.sender.keyspace() {
            None => self.ask_scheduler(|| cluster.gc_state()).await,
            Some(id) => self.ask_scheduler(|| cluster.keyspace_gc_state(id)).await,
        }
    }

    /// Keeps the data readable at `ts` and later, for `ttl`, under the name `service`. Call it again to renew or move
    /// the hold. [`Duration::MAX`] never expires.
    ///
    /// # Errors
    /// [`Error::Refused`] if GC has passed `ts`, or is about to. [`Error::TimedOut`].
    pub async fn hold(&self, service: &str, ts: u64, ttl: Duration) -> Result<()> {
        match self.update_service(service, ts, ttl.max(Duration::from_secs(1))).await? {
            minimum if minimum > ts => Err(too_old(ts, minimum)),
            _ => Ok(()),
        }
    }

    /// Like [`hold`](Self::hold), but if GC has passed `ts`, holds all the history that remains. If `ts` is in the
    /// future, it holds from now on.
    ///
    /// # Errors
    /// Those of [`hold`](Self::hold).
    pub async fn hold_remaining(&self, service: &str, ts: u64, ttl: Duration) -> Result<()> {
        let ts = ts.min(self.sender.timestamp(&mut self.sender.budget()).await?);
        match self.update_service(service, ts, ttl.max(Duration::from_secs(1))).await? {
            minimum if minimum > ts => self.hold(service, minimum, ttl).await,
            _ => Ok(()),
        }
    }

    /// Removes a service safe point, if it exists.
    ///
    /// # Errors
    /// [`Error::TimedOut`], [`Error::Refused`].
    pub async fn release(&self, service: &str) -> Result<()> {
        self.update_service(service, 0, Duration::ZERO).await.map(drop)
    }

    async fn update_service(&self, service: &str, ts: u64, ttl: Duration) -> Result<u64> {
        let (cluster, seconds) = (self.sender.cluster(), i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX));
        match self.sender.keyspace() {
            None => self.ask_scheduler(|| cluster.update_service_safe_point(service, ts, seconds)).await,
            Some(id) => {
                self.ask_scheduler(|| cluster.update_keyspace_service_safe_point(id, service, ts, seconds)).await
            }
        }
    }

    async fn ask_scheduler<T, F: Future<Output = Result<T, Unreachable>>>(&self, ask: impl Fn() -> F) -> Result<T> {
        let mut budget = self.sender.budget();
        loop {
            match budget.at_scheduler(&**self.sender.cluster(), ask()).await? {
                Ok(response) => return Ok(response),
                Err(error) if error.is_final => return Err(Error::Refused(error.reason)),
                Err(error) => budget.wait(&**self.sender.cluster(), Reason::Scheduler, &error.reason).await?,
            }
        }
    }
}

/// The error for a timestamp that GC has passed.
pub(super) fn too_old(ts: u64, safe_point: u64) -> Error {
    Error::Refused(format!(
        "timestamp {ts} is below the GC safe point {safe_point}, so its versions may be deleted; use a later \
         timestamp, and raise gc.life-time to keep more history"
    ))
}
