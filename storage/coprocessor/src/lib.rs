//! The coprocessor: executes query plans that a SQL layer pushes down, so that it need not fetch the rows.
//!
//! A plan (`tipb.DAGRequest`) starts with a table or index scan, which filters, an aggregation, a top N or a limit may
//! follow. Rows flow through it in columnar [batches](batch) of up to 1,024 rows:
//!
//! ```text
//! ranges ──► scan: decodes keys and values ──► selection ──► aggregation, top N or limit ──► encoded rows
//! ```
//!
//! A plan reads the same MVCC snapshot as the transaction's other reads, and reports a blocking lock as they do. The
//! crate never waits or writes, and keeps no state between requests.
//!
//! | File | Responsibility |
//! |---|---|
//! | `datum.rs` | The encoding of single values in keys, plans and responses |
//! | `decimal.rs` | Fixed-point decimals |
//! | `text.rs` | Conversion of strings to numbers |
//! | `row.rs` | The row format |
//! | `zone.rs` | The session's time zone |
//! | `batch.rs` | Columns and batches |
//! | `scan.rs` | The keys and values of tables and indexes |
//! | `expression/` | Expressions over columns |
//! | `operators/` | The executors that follow a scan |
//! | `wire/` | Which request fields are honoured, ignored or rejected |
//! | `flags.rs` | Whether a statement fails or only warns |
//! | `plan.rs` | Builds the chain of executors from a request |
//! | `statistics/` | Table statistics for `ANALYZE TABLE` |
//! | `command.rs` | The request as a command of the store |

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
#[cfg(not(core_only))]
pub mod statistics;
mod text;
pub mod wire;
pub mod zone;

pub use command::Dag;
pub use error::{Error, Result};
pub use plan::run;
pub use scan::{Pair, Pairs, Source};
