//! The coprocessor: a SQL layer sends a plan to the rows, and gets what comes of it, instead of fetching them.
//!
//! A plan (`tipb.DAGRequest`) begins with a scan of a table or an index; filters, an aggregation, an order or a limit may follow. Rows flow through it in
//! [batches](batch) of some thousand, each column an array:
//!
//! ```text
//! ranges ──► scan: keys and values become columns ──► selection ──► aggregation, top N or limit ──► rows as bytes
//! ```
//!
//! The data is the same snapshot that all reads of a transaction see, and a lock in the way is reported as reads report it. Nothing here waits, writes, or
//! remembers anything.
//!
//! | file | what it knows |
//! |---|---|
//! | `datum.rs` | how single values are written in keys, plans and answers |
//! | `decimal.rs` | exact numbers |
//! | `text.rs` | text as a number |
//! | `row.rs` | how a row is written |
//! | `zone.rs` | what a user's clock shows |
//! | `batch.rs` | columns |
//! | `scan.rs` | which keys and values belong to a table or an index |
//! | `expression/` | functions of columns |
//! | `operators/` | what follows a scan |
//! | `wire/` | which fields of a request are honoured, ignored or refused |
//! | `flags.rs` | whether a statement fails or only warns |
//! | `plan.rs` | a request becomes a chain of them |
//! | `statistics/` | what values a table has |
//! | `command.rs` | the request as a command of a store |

pub mod batch;
mod command;
pub mod datum;
pub mod decimal;
mod error;
pub mod expression;
mod flags;
pub mod operators;
mod plan;
pub mod row;
pub mod scan;
pub mod statistics;
mod text;
pub mod wire;
pub mod zone;

pub use command::Dag;
pub use error::{Error, Result};
pub use plan::run;
pub use scan::{Pair, Pairs, Source};
