//! Clients whose timeouts and retry budgets outlast a busy machine, unless [`limits`] are strict.
//!
//! By default `tikv-client` waits 2 s for a response and retries for 1.5 s, less than one election can take under load.
//! `tests/processes/clippy.toml` therefore makes the process tests connect through this module.
//!
//! Its raw scans, `Transaction::get`, `Snapshot::get` and lock resolution ignore the configured backoff. A test that
//! uses them needs [stable leaders](crate::Options::stable_leaders), or must [`retry`].

use std::time::Duration;

use client::{Client, SchedulerClient};
use slog::{Discard, Logger, o};
use tikv_client::{
    Backoff, CheckLevel, Config, RawClient, RetryOptions, Transaction, TransactionClient, TransactionOptions,
};

use crate::wait::{TIMEOUT, retry};
use crate::{Cluster, limits};

/// About as long as [`TIMEOUT`]. With more attempts the crate's doubling delay would overflow to zero.
const BACKOFF: Backoff = Backoff::no_jitter_backoff(2, 1_000, 63);
/// Short enough that a hung RPC is repeated within [`TIMEOUT`].
const RPC_TIMEOUT: Duration = Duration::from_secs(TIMEOUT.as_secs() / 4);

/// The project's own client.
pub async fn own(schedulers: Vec<String>) -> Client {
    if limits::are_strict() {
        return Client::connect(schedulers, no_log()).await.expect("connect");
    }
    retry("the client to connect", || Client::connect_with(schedulers.clone(), TIMEOUT, no_log())).await
}

/// The official raw client. Makes one attempt to connect.
#[expect(clippy::result_large_err, reason = "the error type is tikv-client's")]
pub async fn raw(schedulers: Vec<String>, config: Config) -> tikv_client::Result<RawClient> {
    let client = RawClient::new_with_config(schedulers, with_timeout(config)).await?;
    Ok(if limits::are_strict() { client } else { client.with_backoff(BACKOFF) })
}

/// The official transactional client. Makes one attempt to connect. [`optimistic`] sets a transaction's retry budget.
#[expect(clippy::result_large_err, reason = "the error type is tikv-client's")]
pub async fn txn(schedulers: Vec<String>) -> tikv_client::Result<TransactionClient> {
    TransactionClient::new_with_config(schedulers, with_timeout(Config::default())).await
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

fn with_timeout(config: Config) -> Config {
    if limits::are_strict() { config } else { config.with_timeout(RPC_TIMEOUT) }
}

fn with_retries(options: TransactionOptions) -> TransactionOptions {
    let options = options.drop_check(CheckLevel::None);
    let retries = RetryOptions { region_backoff: BACKOFF, lock_backoff: BACKOFF };
    if limits::are_strict() { options } else { options.retry_options(retries) }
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
        limits::retry_if_relaxed("the official client to connect", || txn(self.scheduler_addrs())).await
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
