//! `tinykv`: the command-line client. Without a subcommand it is an interactive shell; it also imports and exports
//! data, prints change feeds, and benchmarks a cluster. The commands for administrators are in `tinykv-ctl`.

mod bench;
mod error;
mod files;
mod session;
mod shell;
mod time;
mod watch;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use client::{Client, Endpoints};
use security::{CertificateFlags, Security, Settings};

use crate::error::Result;

/// Reads and writes the data of a tinykv cluster.
///
/// Keys and values are plain text. Write an unprintable byte as \xNN.
#[derive(Parser, Debug)]
#[command(name = "tinykv", version)]
struct Flags {
    /// Scheduler addresses, separated by commas.
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',', default_value = "127.0.0.1:2379")]
    scheduler: Vec<String>,
    #[command(flatten)]
    certificates: CertificateFlags,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Runs commands from the terminal or a pipe (the default). Piped input stops at the first error.
    Shell,
    /// Writes all key-value pairs of a file to the cluster. Resumes an interrupted import of the same file.
    Import(files::Import),
    /// Writes a key range to a new file. Resumes an interrupted export.
    Export(files::Export),
    /// Prints the changes under a key prefix as they are committed.
    Watch(watch::Watch),
    /// Runs YCSB workloads, and prints their throughput and latency.
    Bench(bench::Bench),
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(Flags::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("tinykv: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(flags: Flags) -> Result<()> {
    let mut settings = Settings::default();
    flags.certificates.override_settings(&mut settings);
    let log = slog::Logger::root(slog::Discard, slog::o!());
    let security = Security::open(&settings, &log)?;
    let client = Client::connect(Endpoints::new(flags.scheduler, security), log).await?;
    match flags.command {
        None | Some(Command::Shell) => shell::run(client).await,
        Some(Command::Import(import)) => import.run(&client).await,
        Some(Command::Export(export)) => export.run(&client).await,
        Some(Command::Watch(watch)) => watch.run(&client).await,
        Some(Command::Bench(bench)) => bench.run(&client).await,
    }
}
