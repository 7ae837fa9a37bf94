//! Requests of SQL layers against tables in memory.

mod edge_cases;
mod memory;
mod plans;
mod project5;
mod single_rows;
mod statistics;
mod support;
mod types;
