//! What a store tells of the changes in its regions, as they are committed.
//!
//! A client subscribes to a region from a timestamp on, and gets rows: what was locked and written (`PREWRITE`), what has become of it (`COMMIT`, `ROLLBACK`), and
//! now and then a *resolved timestamp*: nothing that was committed up to there will come any more.
//!
//! ```text
//! apply stage ──► events of the region ──► Feeds ──► rows of each subscription ──► client
//!                                            ▲
//! snapshot at an index ──► Scan ─────────────┘ what was there before, in rows of the same kind
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `feeds.rs` | all subscriptions of a store |
//! | `subscription.rs` | one of them: which rows it gets, and up to where it is resolved |
//! | `records.rs` | what an entry of the log has written, in the words of transactions |
//! | `locks.rs` | the keys of transactions that are not decided |
//! | `region.rs` | what a region is asked for |
//! | `errors.rs` | why subscriptions end |
//! | `scan.rs` | what a region holds when a subscription begins |
//!
//! Nothing here has a thread, a clock or a socket: the server drives it, and so does a test.
//!
//! # The exact place
//!
//! A subscription begins at an index of the region's log. The server has the region followed first, and then takes a snapshot, which says up to which entry it has
//! the log applied. All up to this entry comes from the scan, and all behind it from events. So nothing is missed, and nothing comes twice.
//!
//! While the scan goes on, rows of newer events are sent between its own. So a client may hear of a `COMMIT` before its `PREWRITE`, until the row `INITIALIZED` has
//! come. This is how TiKV does it, and what its clients expect.
//!
//! # Resolved timestamps
//!
//! The server takes a timestamp, waits for commits that were promised to come before it, and then asks the leader of the region up to where the log goes. When the events up to
//! there have come in, each transaction that is committed up to the timestamp has left its versions in them, or still its locks. So the region is resolved
//! up to the timestamp, or up to its oldest lock.

pub mod errors;
mod feeds;
mod locks;
mod records;
pub mod region;
mod scan;
mod subscription;

pub use feeds::{Feeds, News, Told};
pub use locks::Open;
pub use scan::{Beginning, Scan, open_locks, size_of_row};
pub use subscription::{Address, History, Ticket, Versions, Wanted};
