//! The life of a scheduler process: the async runtime, the port, the data folder, signals.
//!
//! It stands in the library so that the service is compiled once, and not again for the program.

use std::sync::Arc;
use std::time::Duration;

use security::Security;
use slog::{Logger, info};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use super::clock::SystemClock;
use super::config::{Config, Settings};
use super::data_dir::DataDir;
use super::replica::CORRUPTION_REMEDY;
use super::server::{ExtraOptions, serve_with};
use super::{Error, Identity, Result, ServeOptions, bind};
use crate::state::Options;

#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::shell::run;

/// How long the exit waits for blocking tasks, such as a lookup during a DNS outage.
const TASKS_END: Duration = Duration::from_secs(5);

/// Serves until SIGTERM or SIGINT, and then shuts down gracefully. SIGHUP reopens the log file.
///
/// # Errors
/// A busy port, an unusable data directory, or the failure that ended the service.
pub fn run_with(settings: Settings) -> Result<()> {
    let Settings { config, log_format, location_labels, max_clock_drift, initial_schedulers, etcd_quota_mib } =
        settings;
    let extra =
        ExtraOptions { location_labels, max_clock_drift, initial_schedulers, etcd_quota_mib, ..Default::default() };
    logging::block_sighup();
    listener::raise_file_limit()?;
    let log = super::logging::open(config.log_level()?, &config.log.file, log_format)?;
    log.reopen_on_sighup()?;
    let logger = log.logger();
    // The runtime ends before the log, so that what its tasks log last is written too.
    let runtime = Runtime::new()?;
    let etcd_runtime = Builder::new_multi_thread().enable_all().thread_name("etcd").build()?;
    let extra = ExtraOptions { etcd_runtime: Some(etcd_runtime.handle().clone()), ..extra };
    let result = runtime.block_on(start(config, extra, logger.clone()));
    logging::supervisor::stopping();
    // Its connections use the other runtime's timers.
    etcd_runtime.shutdown_timeout(TASKS_END);
    runtime.shutdown_timeout(TASKS_END);
    match &result {
        Ok(()) => info!(logger, "stopped"),
        Err(error) => slog::crit!(logger, "stopped by an error"; "error" => %error),
    }
    result
}

async fn start(config: Config, extra: ExtraOptions, logger: Logger) -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    info!(logger, "starting"; "version" => program::version());
    let security = Security::open(&config.security, &logger)?;
    // The port first: a second scheduler on the same port must not touch any data.
    let listener = bind(&config.addr).await?;
    let advertise_addr = match config.advertise_addr.as_str() {
        "" => listener.local_addr()?.to_string(),
        given => given.to_owned(),
    };
    let mut data_dir = DataDir::open(&config.data_dir)?;
    info!(logger, "data directory opened"; "path" => %config.data_dir.display(), "new" => data_dir.is_new());
    let database = Some(Arc::new(program::OpenDirectory::open(&data_dir.database(), data_dir.engine.clone())?));
    let extra = ExtraOptions { database, accepts_loss: data_dir.accepts_loss(), ..extra };
    let options = ServeOptions {
        identity: Identity { name: config.name, advertise_addr },
        state: Options {
            new_cluster_id: data_dir.is_new().then(|| rand::random_range(1..=u64::MAX)),
            max_peer_count: config.max_replicas,
            schedule: (&config.schedule).into(),
        },
        clock: Arc::new(SystemClock),
        security,
        join: config.join,
    };
    let path = config.data_dir;
    let shutdown = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        logging::supervisor::stopping();
    };
    let engine = data_dir.engine.clone();
    let ready = |cluster_id| data_dir.confirm(cluster_id);
    serve_with(engine, options, extra, listener, logger, ready, shutdown).await.map_err(|error| match error {
        Error::State(error @ crate::state::Error::ForeignData { .. }) => {
            Error::DataDir { path, reason: format!("{error}. {CORRUPTION_REMEDY}") }
        }
        Error::State(crate::state::Error::Storage(error @ storage::Error::Corrupted { .. })) => {
            Error::DataDir { path, reason: format!("{error}. {CORRUPTION_REMEDY}") }
        }
        Error::State(crate::state::Error::Storage(error @ storage::Error::Io { .. })) => {
            Error::DataDir { path, reason: format!("{error}; check the disk, and start the scheduler again") }
        }
        error => error,
    })
}
