//! Holding the GC safe point at one timestamp, as a backup or an export does.
//!
//! A hold on the whole cluster is a global GC barrier, which covers API V1 data and every keyspace. Any other hold is a
//! service safe point, also in a cluster with members of a417eff, which has neither global barriers nor keyspaces.
//!
//! A background task renews the hold until its owner releases or drops it. Invariant: the scheduler accepts a renewal
//! only if GC has not passed the timestamp, so a successful renewal shows that all earlier reads were protected.

use std::time::Duration;

use client_core::budget::Reason;
use client_core::{Error as CallError, Result};
use slog::warn;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Code;

use crate::cluster::Client;
use crate::error::Error;

const LONGEST_RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
const SHORTEST_TTL: Duration = Duration::from_secs(1);
/// PD's error code for a global barrier that GC has passed.
const TOO_OLD: &str = "ErrGlobalGCBarrierTSBehindTxnSafePoint";
/// The scheduler names this feature when the cluster's format does not allow it yet.
const FEATURE: &str = "global GC barriers";

/// Keeps data readable at one timestamp. See [`Client::hold_safe_point`] and [`Client::hold_own_safe_point`].
///
/// Dropping it ends the renewals, and the hold expires after its TTL, as it does when the process is killed.
pub struct SafePointHold {
    barrier: Barrier,
    /// Dropping it stops the task.
    stop: oneshot::Sender<()>,
    renewals: JoinHandle<()>,
}

#[derive(Clone)]
struct Barrier {
    client: Client,
    /// Whether it covers the whole cluster, and not only the client's keyspace.
    is_global: bool,
    name: String,
    ts: u64,
    ttl: Duration,
}

impl Client {
    /// Keeps GC from passing `ts` anywhere in the cluster, and renews that in the background. The hold outlives this
    /// process by up to `ttl`, and replaces an earlier one with the same name.
    ///
    /// # Errors
    /// [`CallError::Refused`] if GC has passed `ts`, or the name is invalid. [`CallError::TimedOut`].
    pub async fn hold_safe_point(&self, name: &str, ts: u64, ttl: Duration) -> Result<SafePointHold> {
        let client = self.in_keyspace_id(None);
        Barrier { client, is_global: true, name: name.into(), ts, ttl: ttl.max(SHORTEST_TTL) }.hold().await
    }

    /// Like [`Client::hold_safe_point`], but only for this client's keyspace, or for API V1 data if it has none. A
    /// certificate that is limited to the keyspace permits it.
    ///
    /// # Errors
    /// Those of [`Client::hold_safe_point`].
    pub async fn hold_own_safe_point(&self, name: &str, ts: u64, ttl: Duration) -> Result<SafePointHold> {
        Barrier { client: self.clone(), is_global: false, name: name.into(), ts, ttl: ttl.max(SHORTEST_TTL) }
            .hold()
            .await
    }
}

impl SafePointHold {
    /// The held timestamp.
    pub fn ts(&self) -> u64 {
        self.barrier.ts
    }

    /// Renews the hold now.
    ///
    /// # Errors
    /// [`CallError::Refused`] if the hold had expired and GC has passed its timestamp. [`CallError::TimedOut`].
    pub async fn confirm(&self) -> Result<()> {
        self.barrier.set().await
    }

    /// Removes the hold, so that GC can continue.
    ///
    /// # Errors
    /// [`CallError::TimedOut`]; the hold then expires after its TTL.
    pub async fn release(self) -> Result<()> {
        let Self { barrier, stop, renewals } = self;
        drop(stop);
        // A renewal in flight would set the barrier again.
        let _ended = renewals.await;
        let scheduler = barrier.client.scheduler();
        barrier.call(|| scheduler.delete_global_gc_barrier(&barrier.name)).await?;
        barrier.client.maintenance().release(&barrier.name).await
    }
}

impl Barrier {
    async fn hold(self) -> Result<SafePointHold> {
        self.set().await?;
        let (stop, stopped) = oneshot::channel();
        Ok(SafePointHold { renewals: tokio::spawn(self.clone().renew(stopped)), barrier: self, stop })
    }

    async fn set(&self) -> Result<()> {
        match self.call(|| self.client.scheduler().set_global_gc_barrier(&self.name, self.ts, self.ttl)).await? {
            true => Ok(()),
            false => self.client.maintenance().hold(&self.name, self.ts, self.ttl).await,
        }
    }

    async fn renew(self, mut stopped: oneshot::Receiver<()>) {
        let interval = (self.ttl / 3).min(LONGEST_RENEWAL_INTERVAL);
        while tokio::time::timeout(interval, &mut stopped).await.is_err() {
            if let Err(error) = self.set().await {
                let logger = self.client.scheduler().connection.logger();
                warn!(logger, "cannot renew the GC barrier"; "name" => &self.name, "error" => %error);
            }
        }
    }

    /// Sends a request on the global barrier until the scheduler responds. Returns false if the hold has none.
    async fn call<F: Future<Output = crate::Result<()>>>(&self, request: impl Fn() -> F) -> Result<bool> {
        if !self.is_global {
            return Ok(false);
        }
        let (sender, mut budget) = (self.client.sender(), self.client.sender().budget());
        loop {
            match budget.at_scheduler(&**sender.cluster(), request()).await? {
                Ok(()) => return Ok(true),
                Err(Error::Status { code: Code::Unimplemented, .. }) => return Ok(false),
                Err(Error::Refused { message, .. }) if message.contains(TOO_OLD) => {
                    let ts = self.ts;
                    return Err(CallError::Refused(format!(
                        "timestamp {ts} is below the GC safe point, so its versions may be deleted; use a later \
                         timestamp ({message})"
                    )));
                }
                Err(Error::Refused { message, .. }) if message.contains(FEATURE) => return Ok(false),
                Err(error) if error.is_retryable() => {
                    budget.wait(&**sender.cluster(), Reason::Scheduler, &error.to_string()).await?;
                }
                Err(error) => return Err(CallError::Refused(error.to_string())),
            }
        }
    }
}
