//! Runs the solutions of the design projects as real processes. See `docs/lab/design/cluster.md`.
//!
//! This program only connects `design-stack`, which the simulator also runs, to sockets, files and the clock.
//!
//! | Modules | Responsibility |
//! |---|---|
//! | `node`, `gateway`, `process` | The two kinds of process, and what they share |
//! | `failure`, `watchdog`, `log` | Reports of panics, loops and stack overflows, and the bound on a log |
//! | `net`, `tikv` | gRPC between the processes, and for TiKV's clients |
//! | `cluster`, `directory`, `member`, `scratch` | Starting and stopping the processes, and their files |
//! | `shell`, `chaos_test`, `bench`, `client` | The commands that use a cluster |

mod bench;
mod chaos_test;
mod client;
mod cluster;
mod directory;
mod failure;
mod gateway;
mod log;
mod member;
mod net;
mod node;
mod process;
mod scratch;
mod shell;
mod tikv;
mod watchdog;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand, value_parser};

use crate::cluster::Cluster;
use crate::directory::Directory;
use crate::member::Member;

/// Runs your Raft, store and transactions as a cluster of processes on this machine.
#[derive(Parser)]
struct Arguments {
    /// The cluster's data directory
    #[arg(long, default_value = ".my-cluster")]
    data: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start the processes that are not running
    Start {
        /// The layers to replace with given code, as in raft,store
        #[arg(long, default_value = "")]
        given: String,
        /// The gateway's port, or 0 for any; node N adds N [default: the previous one, or 2479]
        #[arg(long, value_parser = value_parser!(u16).range(..=65_535 - Member::LAST.0 as i64))]
        port: Option<u16>,
    },
    /// Read commands from the terminal or a pipe
    Shell,
    /// Stop all processes, and keep the data
    Stop,
    /// Stop all processes, and delete the data
    Clean,
    /// Check a new cluster under kills, pauses and partitions
    Chaos(chaos_test::Options),
    /// Measure a new cluster's throughput and latency
    Bench(bench::Options),
    /// Run one process of the cluster in the foreground
    Serve {
        /// A node's number, or gateway
        member: Member,
    },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Arguments { data, command } = Arguments::parse();
    silence_broken_pipes();
    let Err(error) = run(Directory(data), command).await else { return ExitCode::SUCCESS };
    eprintln!("error: {error:#}");
    ExitCode::FAILURE
}

/// `println!` panics once a reader such as `head` has left. The unwinding still stops a benchmark's processes.
fn silence_broken_pipes() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !panic.to_string().contains("Broken pipe") {
            report(panic);
        }
    }));
}

async fn run(directory: Directory, command: Command) -> Result<()> {
    let name = directory.0.display().to_string();
    match command {
        Command::Start { given, port } => {
            let cluster = Cluster::install(directory, &given, port)?;
            cluster.start_all().await?;
            println!("The cluster in {name} is serving: {}.\n", cluster.manifest.layers()?);
            println!("{}", shell::view::render(&cluster).await?);
            println!("TiKV clients connect to {}.", cluster.manifest.address(Member::GATEWAY));
            println!("`make my-shell` opens a shell, and `make my-stop` stops the cluster.");
        }
        Command::Shell => shell::run(Cluster::open(directory)?).await?,
        Command::Stop | Command::Clean if !directory.has_cluster()? => println!("There is no cluster in {name}."),
        Command::Stop => {
            let _lock = directory.lock()?;
            let state = if cluster::stop(&directory)? > 0 { "has stopped" } else { "was not running" };
            println!("The cluster {state}. Its data stays in {name} until `make my-clean`.");
        }
        Command::Clean => {
            cluster::delete(&directory)?;
            println!("Deleted the cluster in {name}.");
        }
        Command::Chaos(options) => chaos_test::run(options).await?,
        Command::Bench(options) => bench::run(options).await?,
        Command::Serve { member } => process::run(directory, member).await?,
    }
    Ok(())
}
