//! [`Database`]: the interface for applications, with borrowed keys, one error type and no logger.
//!
//! The released types take keys as `Into<Bytes>`, which excludes borrowed ones, so these types wrap them. Invariant:
//! routing, retries and the commit protocol stay in `client-core`, where the simulator runs them.

mod raw;
mod scan;
mod txn;
mod view;

use bytes::Bytes;
use client_core::Result;
use client_core::txn::Attempts;
use slog::{Discard, Logger, o};

pub use self::raw::Raw;
pub use self::scan::Scan;
pub use self::txn::Txn;
pub use self::view::View;
use crate::{CallError, ChangeFeed, Client, Endpoints, KeyRange, Mode, Security, TlsSettings};

/// An application's connection to a cluster. Clones share their connections, so connect once per process.
///
/// Keys and values are anything that is `AsRef<[u8]>`, such as `&str`, `String` or `&[u8]`. Every call fails with
/// [`CallError`], and has a timeout of 20 seconds. For a logger or another timeout, convert a [`Client`] with `from`.
#[derive(Clone)]
pub struct Database {
    client: Client,
    mode: Mode,
}

impl From<Client> for Database {
    fn from(client: Client) -> Self {
        Self { client, mode: Mode::OPTIMISTIC }
    }
}

impl Database {
    /// Connects to a cluster. `schedulers` lists their `host:port` addresses, separated by commas.
    ///
    /// # Errors
    /// [`CallError::TimedOut`] if no scheduler leader responds; [`CallError::Refused`] for an invalid address.
    pub async fn connect(schedulers: impl AsRef<str>) -> Result<Self> {
        Self::open(addresses(schedulers.as_ref()).into()).await
    }

    /// Like [`connect`](Self::connect), with TLS.
    ///
    /// # Errors
    /// Those of `connect`, and [`CallError::Refused`] if the certificates cannot be loaded.
    pub async fn connect_tls(schedulers: impl AsRef<str>, tls: &TlsSettings) -> Result<Self> {
        let security = Security::open(tls, &no_logger()).map_err(|error| CallError::Refused(error.to_string()))?;
        Self::open(Endpoints::new(addresses(schedulers.as_ref()), security)).await
    }

    async fn open(endpoints: Endpoints) -> Result<Self> {
        Ok(Client::connect(endpoints, no_logger()).await.map_err(read_error)?.into())
    }

    /// A database whose calls cover only the keyspace with this name.
    ///
    /// # Errors
    /// [`CallError::Refused`] if the keyspace does not exist or is not enabled.
    pub async fn in_keyspace(&self, name: &str) -> Result<Self> {
        Ok(Self { client: self.client.in_keyspace(name).await.map_err(read_error)?, mode: self.mode })
    }

    /// A database whose transactions use `mode` instead of [`Mode::OPTIMISTIC`].
    #[must_use]
    pub fn with_mode(&self, mode: Mode) -> Self {
        Self { client: self.client.clone(), mode }
    }

    /// Runs `work` in a transaction, which commits if `work` returns `Ok`, and rolls back if it returns `Err`.
    ///
    /// Write the closure as `async |txn| { … }`. After a conflict or another [retryable](CallError::is_retryable)
    /// failure, a clone of it runs in a new transaction. So it may borrow its caller's data, but not mutably, and should
    /// have no effects outside the transaction. Where the compiler cannot infer the error type, name it:
    /// `async |txn| -> Result<_, MyError> { … }`.
    ///
    /// An attempt in which a call of `txn` has failed never commits, even if `work` ignores the failure.
    ///
    /// # Errors
    /// The error of `work`, a failure that is not retryable, or [`CallError::TimedOut`] if the retries outlast the
    /// timeout. Nothing is committed, unless the error is [`CallError::Undetermined`].
    // With `AsyncFnMut`, the compiler cannot prove that the future is `Send`, and `tokio::spawn` rejects the caller.
    pub async fn transact<T, E: From<CallError>>(
        &self,
        work: impl AsyncFnOnce(&mut Txn) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        let mut attempts = Attempts::new(self.client.transactions(), self.mode);
        loop {
            let mut txn = Txn::new(boxed(attempts.begin_strict()).await?);
            let outcome = work.clone()(&mut txn).await;
            let (txn, failure) = txn.into_parts();
            if boxed(attempts.finish_strict(txn, outcome.is_ok(), failure)).await? {
                return outcome;
            }
        }
    }

    /// Writes a value that depends on no read, in a transaction of its own. Such writes of one key do not conflict with
    /// each other, so this is faster than [`transact`](Self::transact) on a contended key.
    ///
    /// # Errors
    /// Those of `transact`.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        boxed(self.client.transactions().write([(owned(key), Some(owned(value)))])).await
    }

    /// A consistent view of the transactional data, with every transaction that was committed before the call.
    ///
    /// # Errors
    /// [`CallError::TimedOut`] if the scheduler stays unavailable.
    pub async fn snapshot(&self) -> Result<View> {
        Ok(self.client.transactions().snapshot().await?.into())
    }

    /// The raw data, which has no transactions and is separate from the transactional data.
    pub fn raw(&self) -> Raw {
        Raw(self.client.raw())
    }

    /// Opens a feed of the transactional changes in `range` that are committed after the timestamp `since`, such as
    /// [`View::ts`]. [`Client::named_changes`] opens one that can resume after a restart.
    pub fn changes(&self, range: impl Into<KeyRange>, since: u64) -> ChangeFeed {
        self.client.changes(range.into(), since, false)
    }

    /// The underlying client, for counters, replica reads, bulk transfers and administration.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// See [`Client::finish_commits`]. Call it before the program exits.
    pub async fn finish_commits(&self) {
        self.client.finish_commits().await;
    }
}

fn addresses(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|address| !address.is_empty()).map(str::to_owned).collect()
}

fn no_logger() -> Logger {
    Logger::root(Discard, o!())
}

/// Converts the error of a request that changes nothing. A `From` impl would break type inference in released programs.
fn read_error(error: crate::Error) -> CallError {
    match error.is_retryable() {
        true => CallError::TimedOut { spent: "none".to_owned(), last: error.to_string() },
        false => CallError::Refused(error.to_string()),
    }
}

fn owned(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

/// Keeps an application's futures small, and their types within the compiler's recursion limit.
fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> crate::BoxFuture<'a, T> {
    Box::pin(future)
}
