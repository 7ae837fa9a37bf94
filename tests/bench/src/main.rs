//! The benchmarks behind `make bench-*` and `make soak`. The argument names one, and environment variables configure it.
//!
//! A new benchmark needs a module, a line in `main`, and a make target. `common` has the load loop and the report.

mod backup;
mod changes;
mod clients;
mod common;
mod etcd;
mod large;
mod multi_raft;
mod reads;
mod soak;
mod sql;
mod txn;

#[tokio::main]
async fn main() {
    // `cargo bench` adds a flag, and `cargo test --benches` passes no name.
    let Some(name) = std::env::args().skip(1).find(|argument| !argument.starts_with('-')) else {
        return println!("run the benchmarks with make; `make help` lists them");
    };
    match name.as_str() {
        "backup" => backup::run().await,
        "changes" => changes::run().await,
        "client" => clients::run().await,
        "etcd" => etcd::run().await,
        "large" => large::run().await,
        "raftstore" => multi_raft::run().await,
        "reads" => reads::run().await,
        "soak" => soak::run().await,
        "sql" => sql::run().await.expect("run the queries"),
        "txn" => txn::run().await,
        _ => panic!("there is no benchmark named {name}; `make help` lists them"),
    }
}
