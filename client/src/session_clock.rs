//! Learns the cluster's format, and the time with which to stamp write sessions.
//!
//! Owner: shared by a client and its clones. Invariant: only a client that has never reached the scheduler waits for
//! it, so raw writes continue while the scheduler is down.
//!
//! The time is that of timestamps, which never goes back. After a clock correction, the cluster time would lie before
//! the sessions that regions have evicted, and they would reject the first attempt of every write.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use proto::featurepb::{FeaturesResponse, GetFeaturesRequest, features_client::FeaturesClient};
use proto::format;
use tokio::sync::OnceCell;
use tonic::Code;

use crate::BoxFuture;
use crate::connection::CALL_TIMEOUT;
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

/// How soon a client notices the end of an upgrade.
const FORMAT_CHECK: Duration = Duration::from_secs(2);
/// How soon it then notices a jump of the time.
const TIME_CHECK: Duration = Duration::from_secs(60);

struct Reading {
    format: u32,
    /// The time at `taken_at`; `None` if the cluster has no sessions.
    time: Option<Duration>,
    taken_at: Instant,
}

impl Reading {
    fn take(scheduler: &SchedulerClient, had_sessions: bool) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            if !had_sessions && is_behind_old_follower(scheduler).await? {
                return Ok(Self { format: format::FIRST, time: None, taken_at: Instant::now() });
            }
            let (format, time) = match tokio::try_join!(scheduler.get_features(), scheduler.tso(1)) {
                Ok((FeaturesResponse { format, .. }, ts)) => {
                    (format, (format >= format::WRITE_SESSIONS).then(|| Duration::from_millis(ts.physical as u64)))
                }
                // Earlier releases show the features only to operators.
                Err(Error::Status { code: Code::PermissionDenied, .. }) => (format::FIRST, None),
                Err(error) => return Err(error),
            };
            Ok(Self { format, time, taken_at: Instant::now() })
        })
    }
}

/// A follower of an earlier release forwards clients' requests to the leader, but not `GetFeatures`.
async fn is_behind_old_follower(scheduler: &SchedulerClient) -> Result<bool> {
    let connection = &scheduler.connection;
    if !connection.is_forwarded() {
        return Ok(false);
    }
    // This waits out an election, which would look the same.
    scheduler.is_bootstrapped().await?;
    let (mut follower, header) = (FeaturesClient::new(connection.channel()), connection.header());
    let response = tokio::time::timeout(CALL_TIMEOUT, follower.get_features(GetFeaturesRequest { header })).await;
    Ok(matches!(response, Ok(Err(status)) if status.code() == Code::Unavailable))
}

fn lock(reading: &Mutex<Reading>) -> MutexGuard<'_, Reading> {
    reading.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Default)]
pub(crate) struct SessionClock(OnceCell<Arc<Mutex<Reading>>>);

impl SessionClock {
    pub(crate) async fn format(&self, scheduler: &SchedulerClient) -> Result<u32> {
        Ok(lock(self.reading(scheduler).await?).format)
    }

    /// The time for a stamp, if the cluster has sessions.
    pub(crate) async fn time(&self, scheduler: &SchedulerClient) -> Result<Option<Duration>> {
        let reading = lock(self.reading(scheduler).await?);
        Ok(reading.time.map(|time| time + reading.taken_at.elapsed()))
    }

    async fn reading(&self, scheduler: &SchedulerClient) -> Result<&Mutex<Reading>> {
        let first = || async {
            let reading = Arc::new(Mutex::new(Reading::take(scheduler, false).await?));
            tokio::spawn(refresh(Arc::downgrade(&reading), scheduler.clone()));
            Ok::<_, Error>(reading)
        };
        Ok(self.0.get_or_try_init(first).await?)
    }
}

/// Runs until the clock is dropped.
async fn refresh(reading: Weak<Mutex<Reading>>, scheduler: SchedulerClient) {
    let is_due = |reading: &Reading| reading.time.is_none() || reading.taken_at.elapsed() >= TIME_CHECK;
    loop {
        tokio::time::sleep(FORMAT_CHECK).await;
        let Some(reading) = reading.upgrade() else { return };
        let had_sessions = lock(&reading).time.is_some();
        if is_due(&lock(&reading))
            && let Ok(next) = Reading::take(&scheduler, had_sessions).await
        {
            *lock(&reading) = next;
        }
    }
}
