//! Sends a command to the leader of its key's region, and retries where that is safe.
//!
//! Invariant: [`Shared::execute`] repeats a write only after a refusal. One without a response may still take effect.

use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;
use store_interface::{Command, Input, Refusal, Region, Reply, Request};

use crate::Error;
use crate::gateway::Shared;
use crate::regions::Route;

/// How long a client's operation is retried.
pub const OPERATION_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a leader may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a request that waits checks whether the region has a new leader.
const LEADER_CHECK: Duration = Duration::from_millis(200);
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// Stops waiting for a response when it is dropped.
struct Waiter<'a>(&'a Shared, u64);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.waiting.borrow_mut().remove(&self.1);
    }
}

impl Shared {
    /// The deadline of an operation that starts now.
    pub fn deadline(&self) -> Duration {
        self.runtime.now() + OPERATION_TIMEOUT
    }

    /// Executes a command at most once. A scan is atomic only within each region.
    pub async fn execute(&self, command: Command, deadline: Duration) -> Result<Reply, Error> {
        match command {
            Command::Scan { start, end, limit } => self.scan(start, end, limit, deadline).await.map(Reply::Pairs),
            _ => self.execute_in_region(command, deadline).await.map(|(reply, _)| reply),
        }
    }

    /// Repeats a command until it succeeds. Its earlier attempts may take effect at any later time.
    pub async fn execute_at_least_once(&self, command: Command) -> Reply {
        loop {
            if let Ok(reply) = self.execute(command.clone(), Duration::MAX).await {
                return reply;
            }
        }
    }

    pub async fn scan(
        &self,
        mut start: Bytes,
        end: Bytes,
        limit: usize,
        deadline: Duration,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let mut pairs = Vec::new();
        while pairs.len() < limit && (end.is_empty() || start < end) {
            let scan = Command::Scan { start, end: end.clone(), limit: limit - pairs.len() };
            let (reply, region) = self.execute_in_region(scan, deadline).await?;
            let Reply::Pairs(found) = reply else { panic!("the store responded to a scan with {reply:?}") };
            pairs.extend(found);
            if region.end.is_empty() {
                break;
            }
            start = region.end;
        }
        Ok(pairs)
    }

    pub fn route(&self, key: &[u8]) -> Option<Route> {
        self.regions.borrow().route(key)
    }

    /// Executes a command in the region of its first key, and returns that region too.
    async fn execute_in_region(&self, command: Command, deadline: Duration) -> Result<(Reply, Region), Error> {
        let (key, written) = match &command {
            Command::Get { key } | Command::Scan { start: key, .. } => (key, None),
            Command::Delete { key } => (key, Some(0)),
            Command::Put { key, value } | Command::CompareAndSwap { key, value, .. } => {
                (key, Some(key.len() + value.len()))
            }
        };
        let (mut pause, mut hint) = (FIRST_PAUSE, None);
        let time_left = || deadline.saturating_sub(self.runtime.now());
        while !time_left().is_zero() {
            if let Some(route) = self.route(key) {
                let attempt = self.attempt(&route, hint.take().unwrap_or(route.leader), command.clone());
                match self.runtime.timeout(RESPONSE_TIMEOUT.min(time_left()), attempt).await.flatten() {
                    Some(Ok(reply)) => {
                        *self.regions.borrow_mut().written.entry(route.region.id).or_default() += written.unwrap_or(0);
                        return Ok((reply, route.region));
                    }
                    Some(Err(Refusal::NotLeader(leader))) => hint = leader,
                    None if written.is_some() => return Err(Error::Undetermined),
                    Some(Err(_)) | None => {}
                }
            }
            self.runtime.sleep(pause.min(time_left())).await;
            pause = LONGEST_PAUSE.min(2 * pause);
        }
        Err(Error::Unavailable)
    }

    /// Sends one request, and waits for the response until the region has a new leader.
    async fn attempt(&self, route: &Route, store: u64, mut command: Command) -> Option<Result<Reply, Refusal>> {
        let region = &route.region;
        if let Command::Scan { end, .. } = &mut command
            && (end.is_empty() || !region.contains(end))
        {
            *end = region.end.clone();
        }
        let (id, (sender, mut response)) = (self.request_ids.next(), oneshot::channel());
        self.waiting.borrow_mut().insert(id, sender);
        let _waiter = Waiter(self, id);
        let request = Request { id, region_id: region.id, epoch: region.epoch, command };
        self.outbox.borrow_mut().push((store, Input::Request(request)));

        let mut is_deposed = false;
        while !is_deposed {
            // A deposed leader gets one more period, in which it often learns the outcome.
            is_deposed = self.route(&region.start).is_some_and(|now| now.term > route.term);
            if let Some(response) = self.runtime.timeout(LEADER_CHECK, &mut response).await {
                return response.ok();
            }
        }
        None
    }
}
