//! Change data capture (CDC): streams the committed changes of a store's regions.
//!
//! A client subscribes to a region from a timestamp and receives rows: prewrites (`PREWRITE`) and their outcomes
//! (`COMMIT`, `ROLLBACK`). It also receives a periodic *resolved timestamp*: no further commit at or below that
//! timestamp will follow.
//!
//! ```text
//! apply stage ──► region events ───► Feeds ──► rows of each subscription ──► client
//!                                      ▲
//! snapshot at an index ──► Scan ───────┘ existing data, as rows of the same kind
//! ```
//!
//! | File | Responsibility |
//! |---|---|
//! | `feeds.rs` | All subscriptions of a store |
//! | `subscription.rs` | One subscription: its rows and its resolved timestamp |
//! | `records.rs` | Decodes the writes of a log entry into transaction records |
//! | `locks.rs` | The locks of undecided transactions |
//! | `region.rs` | The requests that a feed makes to a region |
//! | `request.rs` | Which requests are valid, and which errors are final |
//! | `errors.rs` | The errors that end a subscription |
//! | `scan.rs` | The initial scan of a region's existing data |
//!
//! The crate has no thread, clock or socket; the server or a test drives it.
//!
//! # The starting index
//!
//! A subscription starts at an index of the region's log. The server first subscribes to the region's writes, and then
//! takes an engine snapshot, which records its applied index. Changes up to that index come from the scan, and later
//! ones from events, so none is missed or duplicated.
//!
//! During the scan, rows of newer events are interleaved with the scan's rows. Until the `INITIALIZED` row, a client
//! may therefore receive a `COMMIT` before its `PREWRITE`. TiKV does the same, and its clients expect it.
//!
//! # Resolved timestamps
//!
//! The server takes a timestamp, waits for in-flight async commits at or below it, and then gets a read index from the
//! region's leader. Once the events up to that index have arrived, every transaction that commits at or below the
//! timestamp has either written its versions or still holds its locks. The region is then resolved up to the timestamp
//! or up to its oldest lock, whichever is lower.

#[cfg(not(without_compat))]
mod compat;
pub mod errors;
mod feeds;
mod locks;
mod records;
pub mod region;
mod request;
mod scan;
mod subscription;

pub use feeds::{Feeds, News, Told};
pub use locks::Open;
pub use request::{Request, check_history};
pub use scan::{Beginning, Scan, open_locks, size_of_row};
pub use subscription::{Address, History, Ticket, Versions, Wanted};
