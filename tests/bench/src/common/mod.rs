//! What the benchmarks share: settings from the environment, a closed-loop load with latencies, and etcd beside us.

pub mod allocator;
pub mod comparison;
pub mod data;
pub mod etcd;
pub mod go;
pub mod load;
pub mod members;
pub mod settings;
pub mod target;
