//! `tinykv`: the command-line client. Without a subcommand it is an interactive shell; it also imports and exports
//! data, prints change feeds, and benchmarks a cluster. The commands for administrators are in `tinykv-ctl`.

mod bench;
mod error;
mod files;
mod resume;
mod session;
mod shell;
mod time;
mod watch;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use client::{Client, Endpoints};
use security::{CertificateFlags, Security, Settings};

use crate::error::Result;

/// The environment variable with the default of `--keyspace`.
const KEYSPACE_VARIABLE: &str = "TINYKV_KEYSPACE";

/// Reads and writes the data of a tinykv cluster.
///
/// Keys and values are plain text. Write an unprintable byte as \xNN.
#[derive(Parser, Debug)]
#[command(name = "tinykv", version)]
struct Flags {
    /// Scheduler addresses, separated by commas.
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',', default_value = "127.0.0.1:2379")]
    scheduler: Vec<String>,
    /// The keyspace to work in. The default is $TINYKV_KEYSPACE; without it, or with "", the data outside all keyspaces.
    #[arg(long, global = true, value_name = "NAME")]
    keyspace: Option<String>,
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
    match run(program::parse_flags!()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("tinykv: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(flags: Flags) -> Result<()> {
    let keyspace = chosen_keyspace(flags.keyspace, std::env::var_os(KEYSPACE_VARIABLE));
    let mut settings = Settings::default();
    flags.certificates.override_settings(&mut settings);
    let log = slog::Logger::root(slog::Discard, slog::o!());
    let security = Security::open(&settings, &log)?;
    let client = Client::connect(Endpoints::new(flags.scheduler, security), log).await?;
    let client = match &keyspace {
        Some(name) => client.in_keyspace(name).await?,
        None => client,
    };
    match flags.command {
        None | Some(Command::Shell) => shell::run(client, keyspace).await,
        Some(Command::Import(import)) => import.run(&client).await,
        Some(Command::Export(export)) => export.run(&client).await,
        Some(Command::Watch(watch)) => watch.run(&client).await,
        Some(Command::Bench(bench)) => bench.run(&client).await,
    }
}

/// The flag overrides the variable, and an empty name means none. A variable that is not UTF-8 still names a keyspace,
/// so that it is rejected instead of ignored.
fn chosen_keyspace(flag: Option<String>, variable: Option<OsString>) -> Option<String> {
    flag.or_else(|| Some(variable?.to_string_lossy().into_owned())).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_overrides_the_variable_before_and_after_a_subcommand() {
        let chosen = |arguments: &[&str], variable: Option<&str>| {
            let flags = Flags::parse_from([&["tinykv"], arguments].concat());
            chosen_keyspace(flags.keyspace, variable.map(OsString::from))
        };
        assert_eq!(chosen(&[], Some("shop")).as_deref(), Some("shop"));
        assert_eq!(chosen(&["--keyspace", "blog"], Some("shop")).as_deref(), Some("blog"));
        assert_eq!(chosen(&["import", "a.csv", "--keyspace", "blog"], None).as_deref(), Some("blog"));
        assert_eq!(
            (chosen(&["--keyspace", ""], Some("shop")), chosen(&[], Some("")), chosen(&[], None)),
            (None, None, None)
        );
    }
}
