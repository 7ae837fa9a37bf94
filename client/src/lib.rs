//! The asynchronous Rust client of tinykv-rs, a distributed, transactional key-value store.
//!
//! Start a cluster with `tinykv up`, and connect a [`Database`] to its schedulers:
//!
//! ```no_run
//! use client::Database;
//!
//! type Error = Box<dyn std::error::Error + Send + Sync>;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Error> {
//!     let db = Database::connect("127.0.0.1:2379").await?;
//!     book(&db, &["seat/1", "seat/2"], "alice").await?;
//!     for (seat, guest) in db.snapshot().await?.scan_prefix("seat/").collect().await? {
//!         println!("{seat:?} is booked for {guest:?}");
//!     }
//!     db.finish_commits().await;
//!     Ok(())
//! }
//!
//! /// Books all seats or none.
//! async fn book(db: &Database, seats: &[&str], guest: &str) -> Result<(), Error> {
//!     db.transact(async |txn| {
//!         for seat in seats {
//!             if txn.get(seat).await?.is_some() {
//!                 return Err(format!("{seat} is taken").into());
//!             }
//!             txn.put(seat, guest).await?;
//!         }
//!         Ok(())
//!     })
//!     .await
//! }
//! ```
//!
//! # The interface
//!
//! [`Database`] has what most applications need. It is built on [`Client`], which takes keys and values as [`Bytes`]
//! without copying them, returns scans as streams, logs to `slog`, and has the remaining calls:
//!
//! | Call | Returns | Purpose |
//! |---|---|---|
//! | [`Client::raw`] | [`RawClient`] | Reads and writes without transactions; TTLs; compare-and-swap |
//! | [`Client::transactions`] | [`TxnClient`] | Starts a [`Transaction`], or a read-only [`Snapshot`] |
//! | [`Client::changes`] | [`ChangeFeed`] | The committed changes of a key range |
//! | [`Client::maintenance`] | [`Maintenance`] | Lock resolution, garbage collection and flashback |
//! | [`Client::scheduler`] | [`SchedulerClient`] | Metadata and administration, at the scheduler (PD in TiKV) |
//!
//! Raw and transactional data are separate, even under the same key. The client runs on tokio.
//!
//! # Errors
//!
//! | Type | Returned by |
//! |---|---|
//! | [`CallError`] | All calls of [`Database`]; reads, writes, transactions, change feeds, maintenance and safe point holds |
//! | [`Error`] | [`Client::connect`], [`Client::in_keyspace`], [`Client::set_location`], and the calls of [`SchedulerClient`] |
//! | [`TlsError`] | [`Security::open`], which loads certificates |
//!
//! The alias [`Result<T>`] defaults to [`Error`], so a function that reads or writes returns `Result<T, CallError>`.
//!
//! ## Undetermined results
//!
//! When a response is lost, **a call that fails may still have taken effect**:
//!
//! | Error | A commit | A raw write |
//! |---|---|---|
//! | [`CallError::Undetermined`] | Is applied in full or not at all | May be applied |
//! | [`CallError::TimedOut`] | Is not applied | Is not applied, except for part of a batch or range |
//! | Any other | Is not applied | Is not applied, except for part of a batch or range |
//!
//! A raw write that gets no response is sent again, and takes effect at most once. Before cluster format 7 it can be
//! applied twice, and a compare-and-swap is therefore not resent.
//!
//! Dropping the future of a commit or a raw write leaves its result undetermined too. It may take effect later, so a
//! read does not settle it. To repeat a transaction safely, [`insert`](client_core::Transaction::insert) a key
//! that is unique to the operation, so that at most one attempt commits.
//!
//! The scheduler does not recognise a resent request. So when `bootstrap`, `etcd_put_if_absent` or PD's
//! `SetExternalTimestamp` is resent, it may take its own first attempt for another client's, and report that it lost.
//!
//! # Retries and timeouts
//!
//! Reads and writes retry with exponential backoff through leader changes, splits, busy or failed stores, and the locks
//! of other transactions. [`transact`](client_core::TxnClient::transact) also reruns a whole transaction after a
//! conflict or another [retryable](CallError::is_retryable) error. It never repeats an undetermined commit.
//!
//! A call ends within 20 seconds, or within the time given to [`Client::connect_with`], even if a member never
//! responds. A scan has that time for each page, and a batch or commit of more than 512 KiB for each request.
//!
//! # TLS
//!
//! Pass [`Endpoints`] with certificates instead of plain addresses. They apply to schedulers and stores alike.
//!
//! ```no_run
//! # async fn example(log: slog::Logger) -> Result<(), Box<dyn std::error::Error>> {
//! let settings = client::TlsSettings {
//!     ca_path: "ca.pem".into(),
//!     cert_path: "client.pem".into(),
//!     key_path: "client-key.pem".into(),
//!     ..Default::default()
//! };
//! let security = client::Security::open(&settings, &log)?;
//! let endpoints = client::Endpoints::new(vec!["127.0.0.1:2379".to_owned()], security);
//! let client = client::Client::connect(endpoints, log).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Keyspaces
//!
//! A keyspace isolates the data of one application. A new client works outside all keyspaces, and
//! [`Client::in_keyspace`] returns one whose calls cover a single keyspace. A transaction cannot span keyspaces.
//!
//! ```no_run
//! # async fn example(client: client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! // After `tinykv-ctl keyspace create shop`:
//! let shop = client.in_keyspace("shop").await?;
//! shop.raw().put("hello", "shop").await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Change feeds
//!
//! A [`ChangeFeed`] delivers the transactional writes of a key range in commit order, and continues through splits and
//! store failures. Each batch carries a checkpoint, from which [`Client::named_changes`] resumes after a restart.

#![deny(missing_docs)]

mod attempt;
mod backoff;
mod change_feed;
mod choice;
pub mod clock;
mod cluster;
mod cluster_health;
#[cfg(not(without_compat))]
mod compat;
mod connection;
mod counters;
mod database;
mod discovery;
mod down_stores;
mod error;
mod etcd;
mod features;
mod gathering;
mod goals;
mod health;
mod keyspace;
mod keyspace_admin;
#[doc(hidden)]
pub mod link;
mod maintenance;
mod operators;
mod pre_split;
mod range_deletions;
mod rate_limiter;
mod region_heartbeats;
mod safe_point_hold;
mod safe_points;
mod scheduler_client;
mod scheduler_leader;
mod session_clock;
mod split;
mod store_links;
mod store_stream;
mod stores;
mod timestamps;

pub use bytes::Bytes;
#[doc(hidden)]
pub use change_feed::FEED_SERVICE_PREFIX;
pub use change_feed::{ChangeFeed, FeedMonitor};
pub use client_core::bulk;
pub use client_core::feed::shared::{FeedErrors, FeedStatus, SlowRegion, UncoveredRange};
pub use client_core::feed::{Change, Changes};
pub use client_core::maintenance::{Collection, KeyspaceRotation, ScopeSafePoint};
pub use client_core::txn::Mode;
pub use client_core::{Error as CallError, KeyRange, Located, Pair, RawEntry, Replica, Swapped};
pub use cluster::{Client, RawClient, Snapshot, Transaction, TxnClient};
pub use counters::Counters;
pub use database::{Database, Raw, Scan, Txn, View};
pub use discovery::Endpoints;
pub use error::{Error, Result};
pub use maintenance::Maintenance;
#[doc(hidden)]
pub use range_deletions::RangeDeletionAnnouncer;
pub use range_deletions::RangeDeletionWatch;
#[doc(hidden)]
pub use rate_limiter::RateLimiter;
pub use region_heartbeats::RegionHeartbeatSender;
pub use safe_point_hold::SafePointHold;
pub use scheduler_client::SchedulerClient;
pub use security::{Error as TlsError, Security, Settings as TlsSettings};
pub use stores::Stores;

/// The future of a large function that is off the hot path. An `async fn` is compiled again in every crate that awaits
/// it, and enlarges each caller's future. A boxed one is compiled once.
type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
