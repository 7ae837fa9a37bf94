//! `tinykv-server`: one store.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use security::CertificateFlags;
use server::config::Config;
use server::{Error, Result, process};

/// What large answers and requests have left behind goes back to the system: the standard allocator keeps most of it, as small things lie in between.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A store of a tinykv cluster, or a single-node database with --standalone.
///
/// Flags override the file given with --config, which overrides the defaults. --print-config shows the result.
#[derive(Parser, Debug)]
#[command(name = "tinykv-server", version)]
struct Flags {
    /// TOML configuration file; unknown keys are rejected.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Address to listen on for clients and other stores.
    #[arg(long, value_name = "HOST:PORT")]
    addr: Option<String>,
    /// Address that clients and other stores connect to, if it differs from --addr.
    #[arg(long, value_name = "HOST:PORT")]
    advertise_addr: Option<String>,
    /// Location labels, such as zone=a,rack=7,host=m3. The scheduler spreads a region's replicas over locations.
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = label)]
    labels: Vec<(String, String)>,
    /// Address of the HTTP status port; empty disables it.
    #[arg(long, value_name = "HOST:PORT")]
    status_addr: Option<String>,
    /// Addresses of the schedulers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    scheduler: Vec<String>,
    /// Data directory; created if missing.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// File that log lines are appended to, instead of standard error.
    #[arg(long, value_name = "FILE")]
    log_file: Option<PathBuf>,
    /// Log level: trace, debug, info, warning, error or critical.
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    #[command(flatten)]
    certificates: CertificateFlags,
    /// Allow non-loopback listen addresses without TLS. Any host that reaches them has full access.
    #[arg(long)]
    open_network: bool,
    /// Run as a single node, without a scheduler or replication.
    #[arg(long)]
    standalone: bool,
    /// Print the resulting configuration as TOML and exit.
    #[arg(long)]
    print_config: bool,
}

impl Flags {
    fn config(&self) -> Result<Config> {
        let mut config = match &self.config {
            Some(file) => {
                let (config, warnings) = Config::from_file_with_warnings(file)?;
                for warning in warnings {
                    eprintln!("tinykv-server: warning: {}: {warning}", file.display());
                }
                config
            }
            None => Config::default(),
        };
        let put = |flag: &Option<String>, field: &mut String| {
            if let Some(value) = flag {
                field.clone_from(value);
            }
        };
        put(&self.addr, &mut config.server.addr);
        put(&self.advertise_addr, &mut config.server.advertise_addr);
        put(&self.status_addr, &mut config.server.status_addr);
        put(&self.log_level, &mut config.log.level);
        config.server.labels.extend(self.labels.iter().cloned());
        if !self.scheduler.is_empty() {
            config.scheduler.endpoints.clone_from(&self.scheduler);
        }
        if let Some(dir) = &self.data_dir {
            config.storage.data_dir.clone_from(dir);
        }
        if let Some(file) = &self.log_file {
            config.log.file.clone_from(file);
        }
        self.certificates.override_settings(&mut config.security);
        config.security.open_network |= self.open_network;
        config.validate()?;
        Ok(config)
    }
}

fn label(text: &str) -> std::result::Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as zone=a")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn main() -> ExitCode {
    let flags: Flags = program::parse_flags!();
    match start(&flags) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ Error::Config(_)) => {
            eprintln!("tinykv-server: {error}");
            ExitCode::from(2)
        }
        Err(error) => {
            eprintln!("tinykv-server: {error}");
            ExitCode::FAILURE
        }
    }
}

fn start(flags: &Flags) -> Result<()> {
    let config = flags.config()?;
    if flags.print_config {
        print!("{}", config.to_toml());
        return Ok(());
    }
    process::run(&config, flags.standalone)
}
