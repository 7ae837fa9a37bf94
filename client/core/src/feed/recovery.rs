//! What a feed does after a failure: subscribe again after a pause, or end. The feed's driver calls these methods.
//!
//! Invariant: a feed ends only if no retry can help, because GC has passed its checkpoint, access is denied, or the
//! stores cannot serve it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::cdcpb::ChangeDataRequest;

use super::{Feed, Lost};
use crate::budget::Reason;
use crate::error::{Error, Result, Unreachable};
use crate::regions::{Advice, Region};
use crate::{Cluster, Event, Sender};

/// The longest pause before a part subscribes again.
const PAUSE: Duration = Duration::from_millis(200);

impl<C: Cluster> Sender<C> {
    /// The region of the part that begins at `start`; `None` if the lookup timed out and must be repeated.
    ///
    /// # Errors
    /// [`Error::Refused`], which ends the feed.
    pub async fn locate_part(&self, start: &[u8]) -> Result<Option<Arc<Region>>> {
        match self.region_of(start, &mut self.budget()).await {
            Err(error) if error.is_retryable() => Ok(None),
            located => located.map(Some),
        }
    }

    /// Like [`Feed::subscribe`], and removes an unusable region from the cache.
    ///
    /// # Errors
    /// The pause before the part is located again.
    pub fn subscribe_part(
        &self,
        feed: &mut Feed,
        start: &Bytes,
        region: Arc<Region>,
    ) -> Result<(u64, ChangeDataRequest), Duration> {
        feed.subscribe(start, region.clone()).ok_or_else(|| {
            self.regions().forget(&region);
            PAUSE
        })
    }

    /// Updates the region cache after a store has ended a subscription. Returns the pause before the next one.
    ///
    /// # Errors
    /// [`Error::Refused`], which ends the feed.
    pub fn subscription_ended(&self, Lost { region, store, error, is_final, .. }: Lost) -> Result<Duration> {
        if is_final {
            return Err(Error::Refused(error.message));
        }
        let cluster = self.cluster();
        if error.store_not_match.is_some() {
            cluster.is_elsewhere(store);
        }
        let advice = self.regions().refused(&region, store, error, (cluster.now(), cluster.random()));
        cluster.observe(Event::Retry(if let Advice::Wait(reason) = advice { reason } else { Reason::Moved }));
        Ok(match advice {
            Advice::AtOnce => Duration::ZERO,
            // Subscribing changes nothing, so it can always be repeated.
            Advice::Wait(_) | Advice::GiveUp(_) => Duration::from_micros(cluster.random() % PAUSE.as_micros() as u64),
        })
    }

    /// Ends the subscriptions on a broken stream. Returns the first key of each part, and its pause.
    ///
    /// # Errors
    /// [`Error::Refused`] if the cause is final, which ends the feed.
    pub fn stream_failed(&self, feed: &mut Feed, store: u64, cause: &Unreachable) -> Result<Vec<(Bytes, Duration)>> {
        if cause.is_final {
            return Err(Error::Refused(cause.reason.clone()));
        }
        let pause = |Lost { start, region, .. }| {
            self.regions().store_failed(&region, store, self.cluster().now());
            self.cluster().observe(Event::Retry(Reason::Connection));
            (start, PAUSE)
        };
        Ok(feed.store_lost(store).into_iter().map(pause).collect())
    }
}
