//! The Rust client library for a tinykv cluster.
//!
//! [`Client`] reads and writes a cluster's data:
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let log = slog::Logger::root(slog::Discard, slog::o!());
//! let client = client::Client::connect(vec!["127.0.0.1:2379".to_owned()], log).await?;
//!
//! let raw = client.raw();
//! raw.put("hello", "world").await?;
//! assert_eq!(raw.get("hello").await?.as_deref(), Some(&b"world"[..]));
//!
//! // Transfer money between two accounts atomically.
//! let transactions = client.transactions();
//! transactions
//!     .transact(client::Mode::PESSIMISTIC, |txn| {
//!         Box::pin(async move {
//!             let found = txn.lock(["alice", "bob"]).await?;
//!             let of = |name: &str| found.get(name.as_bytes()).and_then(|money| std::str::from_utf8(money).ok()?.parse().ok());
//!             let (alice, bob): (u64, u64) = (of("alice").unwrap_or(100), of("bob").unwrap_or(100));
//!             txn.put("alice", (alice - 10).to_string()).await?;
//!             txn.put("bob", (bob + 10).to_string()).await
//!         })
//!     })
//!     .await?;
//!
//! // Read from the replicas in this zone. They return the same data as the leaders.
//! client.set_location(&[("zone", "a")]).await?;
//! let snapshot = client.transactions().reading_from(client::Replica::Nearest).snapshot().await?;
//! let money = snapshot.batch_get(["alice", "bob"]).await?;
//! # Ok(())
//! # }
//! ```
//!
//! [`SchedulerClient`] calls only the scheduler (PD in TiKV); every store has one.
//!
//! Everything in this crate runs on tokio and may be used from any task. The handles are cheap to clone, and the caller
//! supplies the logger.

mod backoff;
mod change_feed;
mod choice;
pub mod clock;
mod cluster;
mod cluster_health;
mod connection;
mod discovery;
mod error;
mod etcd;
mod features;
mod feed_hold;
mod health;
mod keyspace;
mod keyspace_admin;
mod maintenance;
mod operators;
mod pre_split;
mod region_heartbeats;
mod safe_point_hold;
mod safe_points;
mod scheduler_client;
mod store_links;
mod store_stream;
mod timestamps;

pub use change_feed::ChangeFeed;
pub use client_core::bulk;
pub use client_core::feed::{Change, Changes};
pub use client_core::maintenance::{Collection, KeyspaceRotation, ScopeSafePoint};
pub use client_core::txn::Mode;
pub use client_core::{Error as CallError, KeyRange, Located, Pair, RawEntry, Replica, Swapped};
pub use cluster::{Client, RawClient, Snapshot, Stores, Transaction, TxnClient};
pub use discovery::Endpoints;
pub use error::{Error, Result};
pub use maintenance::Maintenance;
pub use region_heartbeats::RegionHeartbeatSender;
pub use safe_point_hold::SafePointHold;
pub use scheduler_client::SchedulerClient;
