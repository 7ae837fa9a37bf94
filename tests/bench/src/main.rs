//! The benchmarks behind `make bench-*` and `make soak`. The argument names one, and environment variables configure it.
//! All take `OUT`, the directory for their JSON file and for the data while they run. `ETCD` is etcd's program.
//!
//! A new benchmark needs a module, a line in `main`, and a make target. `common` has the load loop and the report.

mod backup;
mod catch_up;
mod changes;
mod clients;
mod common;
mod compare;
mod faults;
mod history;
mod large;
mod multi_raft;
mod soak;
mod sql;

#[tokio::main]
async fn main() {
    // Only `cargo bench` adds the flag. The argument of `cargo test --benches` is a filter.
    let is_bench = std::env::args().any(|argument| argument == "--bench");
    let Some(name) = std::env::args().skip(1).find(|argument| is_bench && !argument.starts_with('-')) else {
        return println!("run the benchmarks with make; `make help` lists them");
    };
    println!("load average {}", common::settings::load_average());
    match name.as_str() {
        "backup" => backup::run().await,
        "catch-up" => catch_up::run().await,
        "changes" => changes::run().await,
        "client" => clients::run().await,
        "etcd" => compare::etcd().await,
        "faults" => faults::run().await,
        "history" => history::run().await,
        "large" => large::run().await,
        "raftstore" => multi_raft::run().await,
        "reads" => compare::reads().await,
        "soak" => soak::run().await,
        "sql" => sql::run().await.expect("run the queries"),
        "txn" => compare::txn().await,
        _ => panic!("there is no benchmark named {name}; `make help` lists them"),
    }
}
