//! What the benchmarks share: settings, servers, clients, data, the load loop and the report.

pub mod allocator;
pub mod connection;
pub mod data;
pub mod etcd;
pub mod go;
pub mod load;
pub mod members;
pub mod report;
pub mod servers;
pub mod settings;
