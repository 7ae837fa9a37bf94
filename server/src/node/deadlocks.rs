//! Deadlocks between transactions that wait at different stores.
//!
//! The store that leads the region with the first of all keys looks for them ([`crate::service::deadlock`]). Every store, that one too, keeps a
//! stream to it while requests wait here, and tells what has changed since it told it last. Most waits are over before that. When the stream ends, or
//! another store leads, the next stream begins with all waits.
//!
//! If nobody can be asked, requests wait for as long as they want to and their clients come again: nothing is stuck for good.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use client::SchedulerClient;
use proto::deadlock::deadlock_client::DeadlockClient;
use proto::deadlock::{DeadlockRequest, DeadlockRequestType, WaitForEntry};
use slog::{Logger, debug};
use storage::ext::lock_wait::LockWaits;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use crate::transport::{Addresses, Dialer, Lookup, channel};

/// Waits shorter than this are not worth telling.
const SHORT_WAIT: Duration = Duration::from_millis(10);
/// How often it is asked who leads the first region while requests wait.
const ASK_AGAIN: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);

/// The queues of this store, and the bell that rings when they change.
pub(super) fn lock_waits() -> (LockWaits, Arc<Notify>) {
    let bell = Arc::new(Notify::new());
    let ring = bell.clone();
    (LockWaits::new(Arc::new(move || ring.notify_one())), bell)
}

/// Tells of this store's waits, until it is dropped.
pub(super) struct DeadlockTask(JoinHandle<()>);

impl Drop for DeadlockTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub(super) struct Teller<A> {
    pub(super) waits: LockWaits,
    pub(super) bell: Arc<Notify>,
    pub(super) scheduler: SchedulerClient,
    pub(super) addresses: A,
    pub(super) dialer: Dialer,
    pub(super) log: Logger,
}

impl<A: Addresses> Teller<A> {
    pub(super) fn start(self) -> DeadlockTask {
        DeadlockTask(tokio::spawn(self.run()))
    }

    async fn run(self) {
        loop {
            self.bell.notified().await;
            tokio::time::sleep(SHORT_WAIT).await;
            while !self.waits.all().is_empty() {
                if let Err(reason) = self.tell().await {
                    debug!(self.log, "the deadlock detector is unavailable"; "reason" => reason);
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// The address of the store that looks for deadlocks.
    async fn detector(&self) -> Result<String, String> {
        let region = self.scheduler.get_region(b"").await.map_err(|error| error.to_string())?;
        let leader = region.and_then(|region| region.leader).ok_or("the first region has no leader")?;
        match self.addresses.lookup(leader.store_id).await {
            Lookup::At(address) => Ok(address),
            Lookup::Unknown(reason) => Err(reason),
            Lookup::Gone => Err(format!("store {} has left the cluster", leader.store_id)),
        }
    }

    /// Keeps one stream, until nobody waits any more or another store has to be told.
    async fn tell(&self) -> Result<(), String> {
        let address = self.detector().await?;
        let mut client = DeadlockClient::new(channel(self.dialer.clone(), &address).await?);
        let (sender, requests) = mpsc::channel(64);
        let answers = client.detect(ReceiverStream::new(requests)).await;
        let mut answers = answers.map_err(|status| format!("{address}: {}", status.message()))?.into_inner();
        let mut ask_again = tokio::time::interval_at(tokio::time::Instant::now() + ASK_AGAIN, ASK_AGAIN);
        let mut told = HashSet::new();
        loop {
            let waits: HashSet<WaitForEntry> = self.waits.all().into_iter().collect();
            let ended = told.difference(&waits).map(|wait| (DeadlockRequestType::CleanUpWaitFor, wait));
            let begun = waits.difference(&told).map(|wait| (DeadlockRequestType::Detect, wait));
            for (kind, wait) in ended.chain(begun) {
                let request = DeadlockRequest { tp: kind as i32, entry: Some(wait.clone()) };
                sender.send(request).await.map_err(|_| format!("{address} closed the connection"))?;
            }
            told = waits;
            tokio::select! {
                answer = answers.message() => match answer.map_err(|status| status.message().to_owned())? {
                    Some(deadlock) => self.waits.deadlock(deadlock.wait_chain),
                    None => return Err(format!("{address} closed the stream")),
                },
                () = self.bell.notified() => tokio::time::sleep(SHORT_WAIT).await,
                _ = ask_again.tick() => {
                    if told.is_empty() || self.detector().await? != address {
                        return Ok(());
                    }
                }
            }
        }
    }
}
