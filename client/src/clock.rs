//! The cluster time (`healthpb.Clocks`): tools read it, and members vote on it with their wall clocks.
//!
//! Owner: one task of each store and scheduler drives its [`MemberClock`]. Invariant: a delayed response never sets a
//! clock.

use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use client_core::budget::Reason;
pub use client_core::clock::{ClusterClock, Reading};
use proto::healthpb::clocks_client::ClocksClient;
use proto::healthpb::{CompareClocksRequest, CompareClocksResponse};
use proto::pdpb;
use slog::{Logger, debug, warn};
use tonic::Code;

use crate::cluster::Client;
use crate::connection::{Answer, checked};
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

/// The time between two reports of a member.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same while no majority agrees, so that a member that has just started learns the time soon.
const SHORT_INTERVAL: Duration = Duration::from_millis(200);
/// A comparison that takes longer is too inexact to use.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Long enough for every running member to report.
const START_WAIT_MS: u64 = 3_000;
/// Names both kinds of report in errors.
const METHOD: &str = "ReportClock";

impl Answer for CompareClocksResponse {
    fn header(&self) -> Option<&pdpb::ResponseHeader> {
        self.header.as_ref()
    }
}

impl SchedulerClient {
    /// The time since the Unix epoch by which the cluster expires keys and dates heartbeats. For a scheduler of an
    /// earlier release, it is the local clock's.
    ///
    /// # Errors
    /// The scheduler is unreachable.
    pub async fn cluster_time(&self) -> Result<Duration> {
        Ok(self.get_time().await?.unwrap_or_else(|| SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()))
    }

    async fn get_time(&self) -> Result<Option<Duration>> {
        let request = CompareClocksRequest { header: self.connection.header(), ..Default::default() };
        let send = |_, request| async move { ClocksClient::new(self.connection.channel()).get_time(request).await };
        match self.connection.call("GetTime", request, send).await {
            // With TLS, a scheduler denies the calls that it does not know.
            Err(Error::Status { code: Code::Unimplemented | Code::PermissionDenied, .. }) => Ok(None),
            response => Ok(Some(Duration::from_millis(response?.time_ms))),
        }
    }
}

impl Client {
    /// The time since the Unix epoch by which a tool may drop expired keys: the earlier of the cluster time and a new
    /// timestamp. It never depends on the local clock.
    ///
    /// # Errors
    /// The scheduler stays unreachable.
    pub async fn cluster_time(&self) -> client_core::Result<Duration> {
        let mut budget = self.sender().budget();
        let stamped = Duration::from_millis(kv_types::timestamp::physical(self.sender().timestamp(&mut budget).await?));
        loop {
            match budget.at_scheduler(&**self.sender().cluster(), self.scheduler().get_time()).await? {
                Ok(time) => return Ok(time.map_or(stamped, |time| time.min(stamped))),
                Err(error) => budget.wait(&**self.sender().cluster(), Reason::Scheduler, &error.to_string()).await?,
            }
        }
    }
}

/// The member that a clock belongs to.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Owner {
    /// The store with this id.
    Store(u64),
    /// The scheduler with this member id.
    Scheduler(u64),
}

/// The cluster time of a running store or scheduler.
pub struct MemberClock {
    owner: Owner,
    time: ClusterClock,
    confirmation: OnceLock<CompareClocksResponse>,
    read: Box<dyn Fn() -> Reading + Send + Sync>,
    logger: Logger,
}

impl MemberClock {
    /// Creates an unconfirmed clock. `read` reads the machine's monotonic and wall clocks.
    pub fn new(owner: Owner, read: impl Fn() -> Reading + Send + Sync + 'static, logger: Logger) -> Self {
        Self { owner, confirmation: OnceLock::new(), time: ClusterClock::new(read()), read: Box::new(read), logger }
    }

    /// The member's copy of the cluster time.
    pub fn time(&self) -> &ClusterClock {
        &self.time
    }

    /// [`ClusterClock::ttl_margin`] at this moment.
    pub fn ttl_margin(&self) -> Option<u64> {
        self.time.ttl_margin((self.read)())
    }

    /// The vote that first confirmed the time. A scheduler passes its counts on with the time.
    pub fn confirmation(&self) -> Option<&CompareClocksResponse> {
        self.confirmation.get()
    }

    /// Reports the wall clock to the leader once, and adopts the result. Returns the pause until the next report.
    pub async fn compare(&self, leader: &SchedulerClient) -> Duration {
        match self.vote(leader).await {
            Ok(vote) if vote.agreeing > vote.members / 2 => INTERVAL,
            Err(error) if !error.is_retryable() => INTERVAL,
            Ok(_) | Err(_) => SHORT_INTERVAL,
        }
    }

    /// The first comparison of a process. It waits briefly for the time to be confirmed.
    pub async fn compare_at_start(&self, leader: &SchedulerClient) {
        let deadline_ms = (self.read)().monotonic_ms + START_WAIT_MS;
        while self.vote(leader).await.err().is_none_or(|error| error.is_retryable())
            && !self.time.is_confirmed()
            && (self.read)().monotonic_ms < deadline_ms
        {
            tokio::time::sleep(SHORT_INTERVAL).await;
        }
    }

    /// Like [`ClusterClock::adopt`], and logs a step.
    pub fn adopt(&self, vote: &CompareClocksResponse, now: Reading) -> Option<i64> {
        let step_ms = self.time.adopt(vote, now);
        if self.time.is_confirmed() {
            self.confirmation.get_or_init(|| vote.clone());
        }
        let step_ms = step_ms?;
        warn!(self.logger, "the cluster time has stepped to follow the members' clocks";
            "seconds" => step_ms / 1000, "agreeing" => vote.agreeing, "members" => vote.members);
        Some(step_ms)
    }

    async fn vote(&self, leader: &SchedulerClient) -> Result<CompareClocksResponse> {
        let began = (self.read)();
        let outcome = tokio::time::timeout(TIMEOUT, self.report(leader)).await;
        // A process that was paused finds the response before it notices the timeout.
        let now = (self.read)();
        let is_timely = Duration::from_millis(now.monotonic_ms.abs_diff(began.monotonic_ms)) <= TIMEOUT;
        let vote = outcome.ok().filter(|_| is_timely).ok_or(Error::Timeout { method: METHOD, after: TIMEOUT })?;
        let [leaders, vote] =
            vote.inspect_err(|error| debug!(self.logger, "cannot compare clocks"; "error" => %error))?;
        self.adopt(&vote, now);
        // A majority that has confirmed the leader's time still counts, although some of it may be down by now.
        if !self.time.is_confirmed() && leaders.agreeing > leaders.members / 2 {
            self.adopt(&leaders, now);
        }
        Ok(vote)
    }

    /// Returns the leader's time and the current vote. It does not retry, because the reading would be outdated.
    async fn report(&self, leader: &SchedulerClient) -> Result<[CompareClocksResponse; 2]> {
        let failed = |status| Error::from_status(METHOD, &status);
        let mut client = ClocksClient::new(leader.connection.channel());
        let empty = || CompareClocksRequest { header: leader.connection.header(), ..Default::default() };
        let time = client.get_time(empty()).await.map_err(failed)?.into_inner();
        let request = CompareClocksRequest { token: time.token, wall_ms: (self.read)().wall_ms, ..empty() };
        let response = match self.owner {
            Owner::Store(store_id) => client.report_store_clock(CompareClocksRequest { store_id, ..request }).await,
            Owner::Scheduler(member_id) => {
                client.report_scheduler_clock(CompareClocksRequest { member_id, ..request }).await
            }
        };
        Ok([time, checked(METHOD, response.map_err(failed)?.into_inner())?])
    }
}
