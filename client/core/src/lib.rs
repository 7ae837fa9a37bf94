//! What a client decides. It finds the region of a key, sends commands to who may lead it, learns from refusals, waits when that helps, and carries
//! transactions out.
//!
//! Nothing here has a socket, a clock or a thread. The world comes in through [`Cluster`]: in production that is the crate `client` with its gRPC
//! streams, in a simulation whatever brings messages late, twice or never. So the rules for clients are tested where everything goes wrong.
//!
//! | file | what it decides |
//! |---|---|
//! | `regions/` | where a key is, as far as is known, and what a store's refusal says about that |
//! | `budget.rs` | how long to wait before the next try, and when to give up |
//! | `sender.rs` | which region gets which part of a command |
//! | `replica.rs` | which replica a read goes to |
//! | `scan.rs` | which region has the next page of a range |
//! | `raw.rs` | the raw API |
//! | `txn/` | transactions as TiKV has them, and what to do about the locks of others |
//! | `maintenance/` | lock resolution, the GC safe point, range deletion and flashback |
//! | `feed/` | which changes a range of keys has had, in their order |
//! | `call.rs` | which answer belongs to which command |

pub mod budget;
pub mod call;
mod error;
pub mod feed;
pub mod maintenance;
mod raw;
pub mod regions;
mod replica;
mod scan;
mod sender;
pub mod txn;

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use proto::metapb;

pub use call::{Answer, Call};
pub use error::{Error, Result, Unreachable};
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

    /// A timestamp of the scheduler, behind all that anybody was given before.
    fn timestamp(&self) -> impl Future<Output = Result<u64, Unreachable>> + Send;

    /// Sends a command to a store, once.
    fn send<C: Call>(&self, store: u64, call: C) -> impl Future<Output = Result<C::Answer, Unreachable>> + Send;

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

    /// Any number. It spreads clients that would come back together.
    fn random(&self) -> u64;
}
