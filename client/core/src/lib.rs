//! The client's logic. It locates the region of a key, sends requests to the region's presumed leader, updates its
//! region cache from region errors, backs off before retries, and executes transactions.
//!
//! This crate has no sockets, clocks or threads. All I/O goes through [`Cluster`]: in production the crate `client`
//! implements it with gRPC streams, and a simulation implements it with a network that delays, duplicates and drops
//! messages. The client's logic is therefore tested under faults.
//!
//! | File | Responsibility |
//! |---|---|
//! | `regions/` | the region cache, and how region errors update it |
//! | `budget.rs` | backoff between retries, and the deadline of a call |
//! | `layout.rs` | how a user's keys compare with region boundaries, with and without a keyspace |
//! | `lookup.rs` | asking the scheduler for regions that the cache lacks |
//! | `sender.rs` | dividing a request among regions |
//! | `replica.rs` | choosing the replica for a read |
//! | `scan.rs` | paging through a range, region by region |
//! | `raw.rs` | the raw API |
//! | `bulk/` | reading whole ranges in pages of bounded size, and raw pairs with their TTLs |
//! | `txn/` | TiKV's transaction protocol, and resolving the locks of other transactions |
//! | `maintenance/` | lock resolution, the GC safe point, range deletion and flashback |
//! | `feed/` | change feeds: the changes of a key range, in commit order |
//! | `clock.rs` | the cluster time of a store or scheduler, which follows the vote at the scheduler leader |
//! | `call.rs` | the response type of each request type |
//! | `prefix.rs` | the fields of each message that carry a keyspace's prefix |

pub mod budget;
pub mod bulk;
pub mod call;
pub mod clock;
mod error;
pub mod feed;
mod layout;
mod lookup;
pub mod maintenance;
mod prefix;
mod raw;
pub mod regions;
mod replica;
mod scan;
mod sender;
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

/// A region, and the peer that leads it if the scheduler knows.
pub type Located = (metapb::Region, Option<metapb::Peer>);

/// The world around a client.
pub trait Cluster: Send + Sync + 'static {
    /// Its id, so that no store of another cluster takes a command for its own.
    fn cluster_id(&self) -> u64;

    /// The regions with keys from `start` on, in order, at most `limit` of them, as the scheduler knows them. The key is encoded like the bounds of regions.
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

    /// A timestamp of the scheduler, behind all that anybody was given before.
    fn timestamp(&self) -> impl Future<Output = Result<u64, Unreachable>> + Send;

    /// Sends a command to a store, once.
    fn send<C: Call>(&self, store: u64, call: C) -> impl Future<Output = Result<C::Answer, Unreachable>> + Send;

    /// Like [`send`](Self::send), for a scan with a byte limit. The default ignores that, as a released store does.
    fn scan_page(
        &self,
        store: u64,
        request: PageRequest<ScanRequest>,
    ) -> impl Future<Output = Result<PageResponse<ScanResponse>, Unreachable>> + Send {
        async move { self.send(store, request.base).await.map(PageResponse::from) }
    }

    /// The same for raw data. The default returns no expiry times, so the client uses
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

    /// Another store has answered in this one's place.
    fn is_elsewhere(&self, store: u64);

    /// Whether a store is where the client is, as far as the program has said where that is.
    fn is_near(&self, store: u64) -> bool;

    /// The time since some moment; it never goes back.
    fn now(&self) -> Duration;

    /// Waits.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send;

    /// Lets something go on that nobody waits for.
    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>);

    /// Spawns the commit of a transaction's secondary keys, for which a program may wait before it exits.
    fn spawn_commit(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.spawn(work);
    }

    /// Any number. It spreads clients that would come back together.
    fn random(&self) -> u64;
}
