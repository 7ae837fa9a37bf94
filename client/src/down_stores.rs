//! Tracks the stores that the scheduler reports as disconnected, so that replica reads avoid them.
//!
//! Owner: the transport. It polls only while replica reads are made. Invariant: a read waits for no poll but the
//! client's first, and only briefly, so reads continue without a scheduler.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use proto::pdpb::GetAllStoresRequest;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::scheduler_client::SchedulerClient;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const FIRST_POLL_WAIT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct DownStores {
    /// `None` before the first response.
    reported: Arc<watch::Sender<Option<Vec<u64>>>>,
    /// When the first and the latest poll began.
    polls: Mutex<Option<(Instant, Instant)>>,
}

impl DownStores {
    /// The latest report. If it is old, a poll starts in the background.
    pub(crate) async fn get(&self, scheduler: &SchedulerClient) -> Vec<u64> {
        let deadline = self.poll_if_due(scheduler) + FIRST_POLL_WAIT;
        if self.reported.borrow().is_none() && Instant::now() < deadline {
            _ = timeout_at(deadline, self.reported.subscribe().wait_for(Option::is_some)).await;
        }
        self.reported.borrow().clone().unwrap_or_default()
    }

    /// Returns when the first poll began.
    fn poll_if_due(&self, scheduler: &SchedulerClient) -> Instant {
        let (mut polls, now) = (self.polls.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        let first = polls.map_or(now, |(first, _)| first);
        // A running poll holds the other reference.
        if polls.is_none_or(|(_, latest)| now >= latest + POLL_INTERVAL) && Arc::strong_count(&self.reported) == 1 {
            *polls = Some((first, now));
            tokio::spawn(poll(scheduler.clone(), self.reported.clone()));
        }
        first
    }
}

async fn poll(scheduler: SchedulerClient, reported: Arc<watch::Sender<Option<Vec<u64>>>>) {
    let request = GetAllStoresRequest { header: scheduler.connection.header(), exclude_tombstone_stores: true };
    let reported = &reported;
    let call = scheduler.connection.call("GetAllStores", request, |mut rpc, request| async move {
        let response = rpc.get_all_stores(request).await?;
        let ids = response.metadata().get(proto::DOWN_STORES).and_then(|ids| ids.to_str().ok()).unwrap_or_default();
        reported.send_replace(Some(ids.split(',').filter_map(|id| id.parse().ok()).collect()));
        Ok(response)
    });
    // An old report must not keep reads from the only store that is still reachable.
    if call.await.is_err() {
        reported.send_replace(Some(Vec::new()));
    }
}
