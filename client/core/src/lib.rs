//! The logic of the tinykv client: routing, retries, transactions and change feeds.
//!
//! **Applications depend on the crate `client`**, whose front page has examples and explains errors and timeouts. It
//! has an alias for each of these types, whose methods are documented here:
//!
//! | Type | Purpose |
//! |---|---|
//! | [`RawClient`] | Reads and writes without transactions |
//! | [`TxnClient`] | Starts transactions and snapshots |
//! | [`Transaction`] | Reads, locks and writes, and commits atomically |
//! | [`Snapshot`] | Reads at one timestamp |
//! | [`Maintenance`] | Lock resolution, garbage collection, range deletion and flashback |
//!
//! Their methods fail with [`Error`], which `client` exports as `CallError`.
//!
//! # Running the client on another transport
//!
//! This crate has no sockets, clocks or threads. All I/O goes through [`Cluster`], the type parameter `C` of the types
//! above. The crate `client` implements it with gRPC and tokio. The simulator implements it with a network that delays,
//! duplicates and drops messages, and so tests the same code under faults.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//!
//! use client_core::{Cluster, RawClient, Result, Sender};
//!
//! async fn greet(cluster: impl Cluster) -> Result<()> {
//!     let sender = Sender::new(Arc::new(cluster), Duration::from_secs(20));
//!     RawClient::new(sender).put("hello", "world").await
//! }
//! ```
//!
//! The [`Sender`] looks each key up in the [region cache](regions), and sends the [request](call) to the presumed
//! leader. After a region error it updates the cache, and retries within the call's [`budget`].

#![deny(missing_docs)]

pub mod budget;
pub mod bulk;
pub mod call;
pub mod clock;
mod error;
pub mod feed;
mod key_range;
mod layout;
mod lookup;
pub mod maintenance;
mod oversize;
mod prefix;
mod raw;
mod raw_write;
pub mod regions;
mod replica;
mod response;
mod scan;
mod sender;
mod session;
pub mod txn;

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::{RawGetKeyTtlRequest, RawGetKeyTtlResponse, RawScanRequest, RawScanResponse};
use proto::kvrpcpb::{ScanRequest, ScanResponse};
use proto::metapb;

use crate::bulk::{PageRequest, PageResponse};

pub use bulk::{KeyRange, RawEntry};
pub use call::{Answer, Call};
pub use error::{Error, Result, Unreachable};
pub use layout::{Layout, first_key_from};
pub use maintenance::Maintenance;
pub use raw::{RawClient, Swapped};
pub use replica::Replica;
pub use sender::Sender;
pub use txn::{Snapshot, Transaction, TxnClient};

/// A key and its value.
pub type Pair = (Bytes, Bytes);

/// A region, and its leader if that is known.
pub type Located = (metapb::Region, Option<metapb::Peer>);

/// A step of the client that is worth counting. See [`Cluster::observe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The region cache has served a lookup.
    CacheHit,
    /// The client requests regions from the scheduler.
    CacheReload,
    /// A request is retried.
    Retry(budget::Reason),
    /// A replica read has failed, and goes to the leader.
    ReplicaFallback,
    /// `transact` runs its closure again.
    TransactionRetry,
}

/// The client's interface to the outside: the scheduler, the stores, time, tasks and randomness.
///
/// An implementation must not resend a request to a store, because only the caller knows whether that is safe.
pub trait Cluster: Send + Sync + 'static {
    /// The cluster id. Requests carry it, so that a store of another cluster rejects them.
    fn cluster_id(&self) -> u64;

    /// Asks the scheduler for up to `limit` regions in key order, beginning with the one that contains `start`. That
    /// key is in the encoding of region boundaries.
    fn regions(&self, start: Bytes, limit: u32) -> impl Future<Output = Result<Vec<Located>, Unreachable>> + Send;

    /// Like [`regions`](Self::regions), for a caller that needs none from `end` on. An empty `end` is unbounded.
    fn regions_in(
        &self,
        start: Bytes,
        _end: Bytes,
        limit: u32,
    ) -> impl Future<Output = Result<Vec<Located>, Unreachable>> + Send {
        self.regions(start, limit)
    }

    /// Like [`regions_in`](Self::regions_in), with the ids of the peers that their leaders report as down.
    fn regions_and_down_peers(
        &self,
        start: Bytes,
        end: Bytes,
        limit: u32,
    ) -> impl Future<Output = Result<(Vec<Located>, Vec<u64>), Unreachable>> + Send {
        async move { Ok((self.regions_in(start, end, limit).await?, Vec::new())) }
    }

    /// Gets a timestamp from the scheduler, greater than every timestamp issued before the call.
    fn timestamp(&self) -> impl Future<Output = Result<u64, Unreachable>> + Send;

    /// About the time of a new timestamp, if all stores support write sessions and [`send`](Self::send) transmits
    /// [`Call::write_id`]. Each raw write calls this. With the default, a resent write may be applied twice.
    fn session_time(&self) -> impl Future<Output = Result<Option<Duration>, Unreachable>> + Send {
        std::future::ready(Ok(None))
    }

    /// Whether all stores can commit a [blind write](TxnClient::write) without a conflict check. Each calls this.
    fn has_blind_writes(&self) -> impl Future<Output = bool> + Send {
        std::future::ready(false)
    }

    /// Waits for a connection to a store. A call whose deadline passes meanwhile has certainly not been applied.
    fn wait_for_connection(&self, _store: u64) -> impl Future<Output = Result<(), Unreachable>> + Send {
        std::future::ready(Ok(()))
    }

    /// Sends a request to a store, once.
    fn send<C: Call>(&self, store: u64, call: C) -> impl Future<Output = Result<C::Answer, Unreachable>> + Send;

    /// Like [`send`](Self::send), for a scan with a byte limit. The default ignores the limit, as an older store does.
    fn scan_page(
        &self,
        store: u64,
        request: PageRequest<ScanRequest>,
    ) -> impl Future<Output = Result<PageResponse<ScanResponse>, Unreachable>> + Send {
        async move { self.send(store, request.base).await.map(PageResponse::from) }
    }

    /// Like [`scan_page`](Self::scan_page), for raw data. The default returns no expiry times, so the client uses
    /// [`raw_key_ttl`](Self::raw_key_ttl).
    fn raw_scan_page(
        &self,
        store: u64,
        request: PageRequest<RawScanRequest>,
    ) -> impl Future<Output = Result<PageResponse<RawScanResponse>, Unreachable>> + Send {
        async move { self.send(store, request.base).await.map(PageResponse::from) }
    }

    /// Sends `RawGetKeyTTL` to a store, once.
    fn raw_key_ttl(
        &self,
        _store: u64,
        _request: RawGetKeyTtlRequest,
    ) -> impl Future<Output = Result<RawGetKeyTtlResponse, Unreachable>> + Send {
        let unsupported = Unreachable::unsent("this implementation of `Cluster` cannot read TTLs");
        std::future::ready(Err(Unreachable { is_final: true, ..unsupported }))
    }

    /// Reports that another store responded at this store's address, which must therefore be looked up again.
    fn is_elsewhere(&self, store: u64);

    /// Whether a store is in the client's location. See [`Replica::Nearest`].
    fn is_near(&self, store: u64) -> bool;

    /// The stores that the scheduler reports as down, which replica reads avoid. Each such read calls this, so the
    /// list should be cached.
    fn down_stores(&self) -> impl Future<Output = Vec<u64>> + Send {
        std::future::ready(Vec::new())
    }

    /// Reports an event, for counters.
    fn observe(&self, _event: Event) {}

    /// The monotonic time since any fixed moment.
    fn now(&self) -> Duration;

    /// Completes after `time` has passed.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send;

    /// Like [`sleep`](Self::sleep), for a timeout that runs beside a request and is usually dropped. The default never
    /// completes, so the implementation must then end each request by itself.
    fn timer(&self, _time: Duration) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Whether a request to this store may outlast its deadline, because a slow link explains the time it has `waited`.
    fn is_transferring(&self, _store: u64, _waited: Duration) -> bool {
        false
    }

    /// Runs `work` in the background.
    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>);

    /// Spawns the commit of a transaction's secondary keys, for which a program may wait before it exits.
    fn spawn_commit(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.spawn(work);
    }

    /// A random number, for jitter, for choosing replicas, and as the id of a write session.
    fn random(&self) -> u64;
}
