//! `tinykv`: the command-line client. Without a subcommand it is an interactive shell; it also starts a local
//! cluster, imports, exports and backs up data, prints change feeds, and benchmarks a cluster. The commands for administrators are in `tinykv-ctl`.

mod backup;
mod bench;
mod error;
mod files;
mod output;
mod pairs;
mod resume;
mod shell;
mod text;
mod time;
mod up;
mod watch;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use client::{Client, Endpoints};
use security::{CertificateFlags, Security, Settings};

use crate::error::{Error, Result};
use crate::pairs::{Keys, Operation, Put, Scan, WithApi};

const DEFAULT_SCHEDULER: &str = "127.0.0.1:2379";

/// The environment variable with the default of `--keyspace`.
const KEYSPACE_VARIABLE: &str = "TINYKV_KEYSPACE";

/// Starts a local tinykv cluster, and reads, writes and backs up the data of any cluster.
///
/// Keys and values are plain text. Write an unprintable byte as \xNN, and a backslash as \\.
#[derive(Parser, Debug)]
#[command(name = "tinykv", version)]
struct Flags {
    /// Scheduler addresses, separated by commas.
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',', default_value = DEFAULT_SCHEDULER)]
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
    /// Runs a cluster on this machine, until Ctrl-C.
    Up(up::Up),
    /// Prints the values of keys. A single value is written to a pipe unescaped; if it is missing, the exit code is 1.
    Get(WithApi<Keys>),
    /// Writes a value.
    #[command(alias = "set")]
    Put(WithApi<Put>),
    /// Deletes keys.
    #[command(alias = "del")]
    Delete(WithApi<Keys>),
    /// Prints the pairs of a key range or a prefix.
    Scan(WithApi<Scan>),
    /// Runs commands from the terminal or a pipe (the default). Piped input stops at the first error.
    Shell,
    /// Writes all key-value pairs of a file to the cluster. Resumes an interrupted import of the same file.
    Import(files::Import),
    /// Writes a key range to a new file. Resumes an interrupted export.
    Export(files::Export),
    /// Backs up the running cluster, or only --keyspace, to a directory or S3. Resumes an interrupted backup.
    Backup(backup::Backup),
    /// Restores a backup, or only --keyspace, into an empty cluster. Resumes an interrupted restore.
    Restore(backup::Restore),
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

async fn run(mut flags: Flags) -> Result<()> {
    match flags.command.take().unwrap_or(Command::Shell) {
        Command::Up(up) => {
            flags.reject_client_flags()?;
            up.run().await
        }
        Command::Get(get) => get.run(&flags.connect().await?, Operation::Get).await,
        Command::Put(put) => flags.write(async |client| put.run(client, Operation::Put).await).await,
        Command::Delete(delete) => flags.write(async |client| delete.run(client, Operation::Delete).await).await,
        Command::Scan(scan) => scan.run(&flags.connect().await?, Operation::Scan).await,
        Command::Shell => flags.write(async |client| shell::run(client.clone(), flags.keyspace()).await).await,
        Command::Import(import) if !import.needs_cluster() => import.dry_run(),
        Command::Import(import) => flags.write(async |client| import.run(client).await).await,
        Command::Export(export) => export.run(&flags.connect().await?).await,
        Command::Backup(backup) => backup.run(flags.keyspace.clone(), flags.connect_to_cluster()).await,
        Command::Restore(restore) => restore.run(flags.keyspace.clone(), flags.connect_to_cluster()).await,
        Command::Watch(watch) => watch.run(&flags.connect().await?).await,
        Command::Bench(bench) => flags.write(async |client| bench.run(client).await).await,
    }
}

impl Flags {
    fn keyspace(&self) -> Option<String> {
        chosen_keyspace(self.keyspace.clone(), std::env::var_os(KEYSPACE_VARIABLE))
    }

    fn security_settings(&self) -> Settings {
        let mut settings = Settings::default();
        self.certificates.override_settings(&mut settings);
        settings
    }

    /// A client for the data outside all keyspaces.
    async fn connect_to_cluster(&self) -> Result<Client> {
        let log = slog::Logger::root(slog::Discard, slog::o!());
        let security = Security::open(&self.security_settings(), &log)?;
        Ok(Client::connect(Endpoints::new(self.scheduler.clone(), security), log).await?)
    }

    /// A client for the chosen keyspace.
    async fn connect(&self) -> Result<Client> {
        let client = self.connect_to_cluster().await?;
        match self.keyspace() {
            Some(name) => Ok(client.in_keyspace(&name).await?),
            None => Ok(client),
        }
    }

    /// Runs a command that may commit transactions, and waits until they have released their locks.
    async fn write(&self, command: impl AsyncFnOnce(&Client) -> Result<()>) -> Result<()> {
        let client = self.connect().await?;
        let result = command(&client).await;
        client.finish_commits().await;
        result
    }

    /// `up` would ignore the global flags, and a user who passes certificates expects TLS.
    fn reject_client_flags(&self) -> Result<()> {
        let has_certificates = self.security_settings() != Settings::default();
        if self.scheduler == [DEFAULT_SCHEDULER] && self.keyspace.is_none() && !has_certificates {
            return Ok(());
        }
        let cause =
            "`up` starts a cluster on 127.0.0.1 without TLS, and takes no --scheduler, --keyspace or certificates";
        Err(Error::Usage(format!("{cause}; choose its port with --port")))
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
