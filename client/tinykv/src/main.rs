//! `tinykv`: for people who keep data in a cluster. Without a command it is a shell; it also brings data in and out, and measures how fast a cluster is.
//! What operators need is in `tinykv-ctl`.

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

/// Keeps data in a tinykv cluster.
///
/// Keys and values are plain text; bytes that are not printable are written \xNN.
#[derive(Parser, Debug)]
#[command(name = "tinykv", version)]
struct Flags {
    /// Address of the scheduler; several are separated by commas.
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',', default_value = "127.0.0.1:2379")]
    scheduler: Vec<String>,
    #[command(flatten)]
    certificates: CertificateFlags,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Reads and writes interactively. Lines from a pipe are carried out one after the other, until one fails.
    Shell,
    /// Writes all pairs of a file. Where an earlier import of the same file was interrupted, it goes on.
    Import(files::Import),
    /// Writes all pairs of a range into a file. Where an earlier export was interrupted, it goes on.
    Export(files::Export),
    /// Shows what is written under a prefix, as it is committed.
    Watch(watch::Watch),
    /// Measures the workloads of the YCSB benchmark.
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
