//! `tinykv-server`: one store.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use logging::{Format, supervisor};
use security::CertificateFlags;
use server::config::Settings;
use server::{Error, Result, process};
use slog::Level;

const NAME: &str = "tinykv-server";

/// What large answers and requests have left behind goes back to the system: the standard allocator keeps most of it, as small things lie in between.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A store of a tinykv cluster, or a single-node database with --standalone.
///
/// Flags override the file given with --config, which overrides the defaults. --print-config shows the result.
///
/// The default caches and quotas follow the container's memory limit, or $TINYKV_MEMORY_LIMIT, such as 2GiB.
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
    /// Log format: text, or json for one object per line.
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<Format>,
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
    /// The settings of the file and the flags, not validated yet.
    fn settings(&self) -> Result<Settings> {
        let (mut settings, warnings) = Settings::for_this_process(self.config.as_deref())?;
        settings.log_format = self.log_format.unwrap_or(settings.log_format);
        if let Some(file) = &self.config {
            for warning in warnings {
                logging::report(NAME, settings.log_format, Level::Warning, &format!("{}: {warning}", file.display()));
            }
        }
        let config = &mut settings.config;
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
        Ok(settings)
    }
}

fn label(text: &str) -> std::result::Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as zone=a")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn main() -> ExitCode {
    logging::block_sighup();
    let flags: Flags = program::parse_flags!(logging::report_verbatim);
    let settings = flags.settings();
    let format = settings.as_ref().map_or(flags.log_format.unwrap_or_default(), |settings| settings.log_format);
    let Err(error) = settings.and_then(|settings| start(&flags, &settings)) else { return ExitCode::SUCCESS };
    logging::report(NAME, format, Level::Critical, &error.to_string());
    if matches!(error, Error::Config(_)) { ExitCode::from(2) } else { ExitCode::FAILURE }
}

fn start(flags: &Flags, settings: &Settings) -> Result<()> {
    settings.config.validate()?;
    if flags.print_config {
        print!("{}", settings.to_toml());
        return Ok(());
    }
    let stop_limit = settings.config.server.stop_timeout.duration() + supervisor::STOP_LIMIT;
    supervisor::init(NAME, settings.log_format, stop_limit);
    process::run_with(settings, flags.standalone)
}
