//! Clients whose timeouts and retry budgets outlast a busy machine.
//!
//! By default `tikv-client` waits 2 s for a response and retries for 1.5 s, less than one election can take under load.
//! `server/clippy.toml` therefore makes the process tests connect through this module.

use client::{Client, SchedulerClient};
use slog::{Discard, Logger, o};
use tikv_client::{
    Backoff, CheckLevel, Config, RawClient, RetryOptions, Transaction, TransactionClient, TransactionOptions,
};

use crate::Cluster;
use crate::wait::{TIMEOUT, retry};

/// About as long as [`TIMEOUT`]. With more attempts the crate's doubling delay would overflow to zero.
const BACKOFF: Backoff = Backoff::no_jitter_backoff(2, 1_000, 63);

/// The project's own client.
pub async fn own(schedulers: Vec<String>) -> Client {
    retry("the client to connect", || Client::connect_with(schedulers.clone(), TIMEOUT, no_log())).await
}

/// The official raw client. Makes one attempt to connect.
pub async fn raw(schedulers: Vec<String>, config: Config) -> tikv_client::Result<RawClient> {
    Ok(RawClient::new_with_config(schedulers, config.with_timeout(TIMEOUT)).await?.with_backoff(BACKOFF))
}

/// The official transactional client. Makes one attempt to connect. [`optimistic`] sets a transaction's retry budget.
pub async fn txn(schedulers: Vec<String>) -> tikv_client::Result<TransactionClient> {
    TransactionClient::new_with_config(schedulers, Config::default().with_timeout(TIMEOUT)).await
}

/// Options of an optimistic transaction that waits for leaders and locks, and may be dropped unfinished.
pub fn optimistic() -> TransactionOptions {
    with_retries(TransactionOptions::new_optimistic())
}

/// Like [`optimistic`], for a pessimistic transaction.
pub fn pessimistic() -> TransactionOptions {
    with_retries(TransactionOptions::new_pessimistic())
}

/// Begins a transaction with [`optimistic`].
pub async fn begin(client: &TransactionClient) -> Transaction {
    client.begin_with_options(optimistic()).await.expect("begin")
}

/// Begins a transaction with [`pessimistic`].
pub async fn begin_pessimistic(client: &TransactionClient) -> Transaction {
    client.begin_with_options(pessimistic()).await.expect("begin")
}

fn with_retries(options: TransactionOptions) -> TransactionOptions {
    options.retry_options(RetryOptions { region_backoff: BACKOFF, lock_backoff: BACKOFF }).drop_check(CheckLevel::None)
}

fn no_log() -> Logger {
    Logger::root(Discard, o!())
}

impl Cluster {
    /// The project's own client.
    pub async fn client(&self) -> Client {
        own(self.scheduler_addrs()).await
    }

    /// The project's own client of the schedulers.
    pub async fn scheduler_client(&self) -> SchedulerClient {
        retry("a scheduler to respond", || SchedulerClient::connect(self.scheduler_addrs(), no_log())).await
    }

    /// The official transactional client.
    pub async fn txn_client(&self) -> TransactionClient {
        retry("the official client to connect", || txn(self.scheduler_addrs())).await
    }

    /// The official raw client.
    pub async fn raw_client(&self) -> RawClient {
        retry("the official client to connect", || raw(self.scheduler_addrs(), Config::default())).await
    }

    /// The official raw client as applications get it, for benchmarks and for tests of its default limits.
    pub async fn raw_client_with_defaults(&self) -> RawClient {
        retry("the official client to connect", || RawClient::new(self.scheduler_addrs())).await
    }
}
