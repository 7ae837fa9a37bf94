//! The change feeds of a store: `cdcpb.ChangeData`.
//!
//! Who gets what is decided in the crate `change-feed`; here is what moves it.
//!
//! ```text
//! raftstore ── events ──► inbox ──► worker: change_feed::Feeds ──► outlet of each stream ──► client
//!                           ▲                 │                         ▲
//!  rounds: a timestamp, and │                 └──► scan of a snapshot ──┘
//!  up to where the log goes ┘
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `inbox.rs` | what the worker has to look at, in order |
//! | `worker.rs` | the thread that has the feeds |
//! | `scan.rs` | sends what a region held when its subscription began |
//! | `outlet.rs` | messages on their way to one client, and the memory that they take |
//! | `backlog.rs` | orders those messages, and coalesces resolved timestamps |
//! | `rounds.rs` | chooses the regions to resolve in each round |
//! | `service.rs` | the RPCs |
//!
//! Who does not read as fast as his regions are written loses his subscriptions, and begins anew; nobody else pays for that. While nobody has a
//! subscription, a write costs one comparison.

mod backlog;
mod inbox;
mod outlet;
mod rounds;
mod scan;
mod service;
mod worker;

pub use service::ChangeDataService;
pub(crate) use worker::{Parts, start};
