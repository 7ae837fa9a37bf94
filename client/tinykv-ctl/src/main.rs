//! `tinykv-ctl`: looks at a cluster and touches single keys, from a terminal.
//!
//! Here is the command line; what the commands do is in [`server::ctl`]. Each group of commands has a file, with the words that people write and what they
//! call. All of them come to an [`Output`], which this file prints.

mod folders;
mod keys;
mod regions;
mod schedulers;
mod stores;

use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use security::{CertificateFlags, Settings as SecuritySettings};
use server::ctl::{self, Ctl, Output};

/// Looks at a tinykv cluster and reads and writes single keys.
///
/// Keys and values are plain text; bytes that are not printable are written \xNN.
#[derive(Parser, Debug)]
#[command(name = "tinykv-ctl", version)]
struct Flags {
    /// Address of the scheduler; several are separated by commas.
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',', default_value = "127.0.0.1:2379")]
    scheduler: Vec<String>,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
    /// Look again every so many seconds [default: 2], until Ctrl-C.
    #[arg(long, global = true, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2", require_equals = true)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    watch: Option<u64>,
    #[command(flatten)]
    certificates: CertificateFlags,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Clone, Debug)]
enum Command {
    /// One page about the whole cluster.
    Status,
    /// Stores of the cluster.
    #[command(subcommand)]
    Store(stores::Command),
    /// Regions of the cluster.
    #[command(subcommand)]
    Region(regions::Command),
    /// The scheduler itself.
    #[command(subcommand)]
    Scheduler(schedulers::Command),
    /// Reads and writes keys of the raw API.
    #[command(subcommand)]
    Raw(keys::Raw),
    /// Reads and writes keys of the transactional API, and shows what transactions have left.
    #[command(subcommand)]
    Txn(keys::Txn),
    /// Garbage collection: versions that nobody reads any more.
    #[command(subcommand)]
    Gc(keys::Gc),
    /// The Raft state and log in the data folder of a stopped store.
    #[command(subcommand)]
    Raft(folders::Raft),
    /// Data that a store has set aside because it belonged to no region. The store may be running.
    #[command(subcommand)]
    Aside(folders::Aside),
    /// Makes certificates for a cluster, or new ones in a folder that has some: an authority, and one each for the scheduler, the stores,
    /// operators and clients.
    Certificates {
        /// Where to.
        folder: PathBuf,
        /// Name or address of a machine of the cluster other than this one; may be given several times.
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// How long they are good for.
        #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36500))]
        days: u32,
    },
    /// Prints what a shell needs to complete these commands, as in: source <(tinykv-ctl completion bash)
    Completion {
        /// Which one.
        shell: Shell,
    },
}

impl Command {
    /// Does it only look, so that it may be done again and again?
    fn only_looks(&self) -> bool {
        match self {
            Self::Status | Self::Aside(_) | Self::Raft(_) => true,
            Self::Store(command) => command.only_looks(),
            Self::Region(command) => command.only_looks(),
            Self::Scheduler(command) => command.only_looks(),
            Self::Raw(command) => command.only_looks(),
            Self::Txn(command) => command.only_looks(),
            Self::Gc(command) => command.only_looks(),
            Self::Certificates { .. } | Self::Completion { .. } => false,
        }
    }
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    if let Command::Completion { shell } = flags.command {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut Flags::command(), "tinykv-ctl", &mut script);
        // Whoever reads it may have seen enough (`| head`).
        return io::stdout().write_all(&script).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    if flags.watch.is_some() && !flags.command.only_looks() {
        eprintln!("tinykv-ctl: --watch is for commands that only look, and this one changes something");
        return ExitCode::from(2);
    }
    // clap's `conflicts_with` misses a global flag that precedes the subcommand.
    if flags.json && matches!(flags.command, Command::Raw(keys::Raw::Scan { tsv: true, .. })) {
        eprintln!("tinykv-ctl: --json and --tsv are different output formats; use one of them");
        return ExitCode::from(2);
    }
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(e) => {
            eprintln!("tinykv-ctl: cannot start: {e}");
            return ExitCode::FAILURE;
        }
    };
    runtime.block_on(run(flags))
}

/// Carries the command out, once or again and again, and prints what it comes to.
async fn run(flags: Flags) -> ExitCode {
    let mut settings = SecuritySettings::default();
    flags.certificates.override_settings(&mut settings);
    let mut cluster = Cluster { addresses: flags.scheduler, settings, connected: None };
    loop {
        let found = execute(&mut cluster, flags.command.clone()).await;
        let (text, code) = match &found {
            Ok(Some(output)) if flags.json => (output.to_json(), ExitCode::SUCCESS),
            Ok(Some(output)) => (output.to_text(), ExitCode::SUCCESS),
            Ok(None) => (if flags.json { "null\n" } else { "" }.to_owned(), ExitCode::FAILURE),
            Err(_) => (String::new(), ExitCode::FAILURE),
        };
        if flags.watch.is_some() && io::stdout().is_terminal() {
            print!("\x1b[H\x1b[2J"); // to the upper left corner, and nothing is left of the last look
        }
        // Whoever reads the output may have seen enough (`| head`).
        if io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush()).is_err() {
            return code;
        }
        if let Err(error) = found {
            eprintln!("tinykv-ctl: {error}");
        }
        let Some(seconds) = flags.watch else { return code };
        tokio::time::sleep(Duration::from_secs(seconds)).await;
    }
}

/// The cluster that the command line names. Some commands do without it.
struct Cluster {
    addresses: Vec<String>,
    settings: SecuritySettings,
    connected: Option<Ctl>,
}

impl Cluster {
    async fn connect(&mut self) -> ctl::Result<&Ctl> {
        if self.connected.is_none() {
            let ctl = Ctl::connect(self.addresses.clone(), &self.settings).await?;
            if let Some(notice) = ctl.certificate_notice() {
                eprintln!("tinykv-ctl: {notice}");
            }
            self.connected = Some(ctl);
        }
        Ok(self.connected.as_ref().expect("invariant: connected a moment ago"))
    }
}

/// What the command comes to; `None` = there is nothing of the kind.
async fn execute(cluster: &mut Cluster, command: Command) -> ctl::Result<Option<Output>> {
    match command {
        Command::Status => cluster.connect().await?.status().await.map(Some),
        Command::Store(command) => command.run(cluster.connect().await?).await.map(Some),
        Command::Region(command) => command.run(cluster.connect().await?).await.map(Some),
        Command::Scheduler(schedulers::Command::Recover(recover)) => recover.run().await.map(Some),
        Command::Scheduler(command) => command.run(cluster.connect().await?).await.map(Some),
        Command::Raw(command) => command.run(cluster.connect().await?).await,
        Command::Txn(command) => command.run(cluster.connect().await?).await,
        Command::Gc(command) => command.run(cluster.connect().await?).await.map(Some),
        Command::Raft(command) => command.run().map(Some),
        Command::Aside(command) => command.run().map(Some),
        Command::Certificates { folder, hosts, days } => {
            security::make::make(&folder, &hosts, days)?;
            let authority = folder.join("ca-key.pem");
            let told = format!("made; whoever has {} can make more: keep it safe", authority.display());
            Ok(Some(Output::words(told)))
        }
        Command::Completion { .. } => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Flags::command().debug_assert();
    }
}
