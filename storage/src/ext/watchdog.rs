//! Ends a command's wait when its region can no longer serve it.
//!
//! Owner: the command's task. Invariant: a watched wait writes nothing, so it is safe to abandon.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    task::Poll,
};

use super::Extensions;
use crate::{Error, Result};

/// What a command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wait {
    /// A latch, a lock or a turn on a hot key. Only a leader has a reason to wait for these.
    Keys,
    /// The scheduler, for example for a timestamp.
    Scheduler,
}

/// Ends with the error for a command that must stop waiting.
pub type Expiry = Pin<Box<dyn Future<Output = Error> + Send>>;

/// Decides how long commands wait.
pub trait Watchdog: Send + Sync + 'static {
    /// Called when a command for this region begins to wait.
    fn watch(&self, region_id: u64, wait: Wait) -> Expiry;
}

impl Extensions {
    /// Awaits `future` for as long as the watchdog allows. One that is ready at once does not involve the watchdog.
    pub(super) async fn watched<F: Future>(&self, region_id: u64, wait: Wait, future: F) -> Result<F::Output> {
        let (mut future, mut expiry) = (pin!(future), None);
        poll_fn(|context| match (future.as_mut().poll(context), &self.watchdog) {
            (Poll::Pending, Some(watchdog)) => {
                expiry.get_or_insert_with(|| watchdog.watch(region_id, wait)).as_mut().poll(context).map(Err)
            }
            (polled, _) => polled.map(Ok),
        })
        .await
    }
}

#[cfg(not(core_only))]
impl<S> crate::txn::TxnStore<S> {
    /// Awaits a step of a request outside its command, for as long as the command itself could wait.
    ///
    /// # Errors
    /// A region error, if the region cannot serve the request in time.
    pub async fn watched<F: Future>(&self, region_id: u64, wait: Wait, future: F) -> Result<F::Output> {
        self.ext.watched(region_id, wait, future).await
    }

    /// Waits for the range writes that have begun, including those that were reported as undetermined.
    pub async fn wait_for_range_writes(&self) {
        self.latches.wait_for_ranges().await;
    }
}
