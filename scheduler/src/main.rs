//! `tinykv-scheduler`: the scheduler's executable.
//!
//! Exit codes: 0 after a graceful shutdown (SIGTERM, SIGINT); 1, with one line on standard error, if it cannot start or
//! continue; 2 for invalid flags or settings, which a restart cannot repair.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use logging::{Format, supervisor};
use prost::Message;
use proto::Extended;
use scheduler::shell::config::{EtcdQuota, Flags, InitialSchedulers, Settings};
use scheduler::shell::{Error, Result, process, restore_from};
use scheduler::state::LocationLabels;

/// The scheduler (placement driver) of a tinykv-rs cluster.
#[derive(Parser)]
#[command(name = "tinykv-scheduler", version)]
struct Arguments {
    #[command(flatten)]
    flags: Flags,
    /// Comma-separated advertised addresses of all schedulers, the same on each. The first creates the cluster once all
    /// others have responded that they are empty; otherwise this acts like --join.
    #[arg(long, value_name = "HOST:PORT")]
    initial_schedulers: Option<InitialSchedulers>,
    /// Comma-separated store labels that name failure domains, the widest first [default: zone,rack,host].
    #[arg(long, value_name = "KEYS")]
    location_labels: Option<LocationLabels>,
    /// Quota of the etcd API's keys and values, from 16 to 256 MiB; use the same on each scheduler [default: 64].
    #[arg(long, value_name = "MIB")]
    etcd_quota_mib: Option<EtcdQuota>,
    /// Log format: text, or json for one object per line [default: text].
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<Format>,
    /// For `server::ctl::recover_scheduler`, which does not link this crate: read a `RestoreRequest` from standard input,
    /// restore it into this directory, and print a `RestoreResponse`.
    #[arg(long, hide = true, exclusive = true, value_name = "DIR")]
    restore_into: Option<PathBuf>,
}

fn main() -> ExitCode {
    logging::block_sighup();
    let arguments: Arguments = program::parse_flags!(logging::report_verbatim);
    let mut format = arguments.log_format.unwrap_or_default();
    let outcome = match arguments.restore_into {
        Some(directory) => restore_from_stdin(&directory).map_err(|error| (1, format!("--restore-into: {error}"))),
        None => Settings::load(&arguments.flags)
            .and_then(|mut settings| {
                format = arguments.log_format.unwrap_or(settings.log_format);
                settings.log_format = format;
                if let Some(labels) = arguments.location_labels {
                    settings.location_labels = labels;
                }
                if let Some(schedulers) = arguments.initial_schedulers {
                    settings.initial_schedulers = schedulers;
                }
                settings.etcd_quota_mib = arguments.etcd_quota_mib.unwrap_or(settings.etcd_quota_mib);
                run(&arguments.flags, settings)
            })
            .map_err(|error| (if matches!(error, Error::Config(_)) { 2 } else { 1 }, error.to_string())),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err((code, error)) => {
            logging::report("tinykv-scheduler", format, slog::Level::Critical, &error);
            ExitCode::from(code)
        }
    }
}

fn restore_from_stdin(directory: &Path) -> io::Result<()> {
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let response = restore_from(directory, Extended::decode(input.as_slice())?);
    io::stdout().write_all(&response.encode_to_vec())
}

fn run(flags: &Flags, settings: Settings) -> Result<()> {
    if flags.print_config {
        print!("{}", settings.to_toml()?);
        return Ok(());
    }
    supervisor::init("tinykv-scheduler", settings.log_format, supervisor::STOP_LIMIT);
    process::run_with(settings)
}
