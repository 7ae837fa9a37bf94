//! The part of `make chaos` that the process tests share: the workloads' connection to a cluster.

mod database;

pub use database::Database;
