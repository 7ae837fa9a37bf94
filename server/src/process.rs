//! The life of a store process: logger, async runtime, signals, and a new life if that cures what has ended it.
//!
//! It stands in the library so that the services are compiled once, and not again for the program.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use logging::supervisor;
use slog::{Logger, info};
use tokio::signal::unix::{SignalKind, signal};

#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::node::run;
use crate::config::Settings;
use crate::{Error, Result, node};

/// How long tasks that are still there at the end may take to go.
const TASKS_END: Duration = Duration::from_secs(2);

/// Arenas of the system's allocator. By default almost every thread has its own, and what was freed in one is of no use to the others: after some
/// large answers, which many threads put together, the process would keep several times their memory.
const ARENAS: i32 = 4;

/// From this size on a buffer is mapped by itself, and goes back to the system when it is freed. By default the allocator keeps them once it has seen
/// a few, and a store that has sent large answers never got smaller again. Memtables grow in blocks of 1 MiB, which stay below it.
const MAPPED_BYTES: i32 = 2 << 20;

/// The free memory that an arena keeps: a flushed memtable's, whose successor would otherwise take a page fault for every 4 KiB.
const KEPT_BYTES: i32 = 20 << 20;

/// Threads for scans and other long work. Each takes some hundred KiB while it scans, and there are not that many processors.
const POOL_THREADS: usize = 64;

#[cfg(target_env = "gnu")]
fn tame_allocator() {
    // SAFETY: each call sets a number of the allocator, and does so under the allocator's own lock.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, ARENAS);
        libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT_BYTES);
    }
}

/// Other systems have other allocators.
#[cfg(not(target_env = "gnu"))]
fn tame_allocator() {}

/// Runs a store with these settings until SIGTERM or SIGINT, and stops it in order. `standalone`: without a scheduler and without
/// replication. SIGHUP reopens the log file.
///
/// # Errors
/// Whatever keeps the store from starting, or ends it.
pub fn run_with(settings: &Settings, standalone: bool) -> Result<()> {
    let config = &settings.config;
    logging::block_sighup();
    tame_allocator();
    listener::raise_file_limit().map_err(Error::OpenFiles)?;
    // The output lives until the very end: dropping it writes the last lines out.
    let output = crate::logging::open(&config.log.level, &config.log.file, settings.log_format)?;
    output.reopen_on_sighup().map_err(|e| Error::Serve { server: "signal", reason: e.to_string() })?;
    let log = output.logger();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(config.server.grpc_threads)
        .max_blocking_threads(POOL_THREADS)
        .thread_name("grpc")
        .enable_all()
        .build()
        .map_err(|e| Error::Serve { server: "async runtime", reason: e.to_string() })?;
    let asked_to_stop = Arc::new(AtomicBool::new(false));
    let result = runtime.block_on(serve(settings, standalone, &log, &asked_to_stop));
    supervisor::stopping();
    // Not in the background: a task may hold an engine, which must be closed before the process takes itself apart.
    runtime.shutdown_timeout(TASKS_END);
    #[cfg(feature = "rocksdb")]
    if let Err(error) = &result
        && !standalone
        && node::repair::note(&config.storage.data_dir, error)
            .inspect_err(|_| slog::crit!(log, "stopped by an error"; "error" => %error))?
        && !asked_to_stop.load(Ordering::Relaxed)
    {
        slog::warn!(log, "restarting to repair a corrupted engine"; "error" => %error);
        drop(output);
        // A signal may have arrived during the wait for the log.
        return if asked_to_stop.load(Ordering::Relaxed) { result } else { Err(begin_anew()) };
    }
    match &result {
        Ok(()) => info!(log, "stopped"),
        Err(error) => slog::crit!(log, "stopped by an error"; "error" => %error),
    }
    result
}

/// Runs the same program with the same arguments in place of this one, under the same process id. Returns only if that fails.
#[cfg(feature = "rocksdb")]
fn begin_anew() -> Error {
    use std::os::unix::process::CommandExt as _;

    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(source) => return Error::Io { action: "find", path: "the executable of this process".into(), source },
    };
    let source = std::process::Command::new(&program).args(std::env::args_os().skip(1)).exec();
    Error::Io { action: "run", path: program, source }
}

async fn serve(settings: &Settings, standalone: bool, log: &Logger, asked_to_stop: &Arc<AtomicBool>) -> Result<()> {
    // Taken before the start, so that a signal during it is not lost.
    let (mut term, mut int) = (listen_for(SignalKind::terminate())?, listen_for(SignalKind::interrupt())?);
    record_stop_signals(asked_to_stop)?;
    info!(log, "starting"; "version" => program::version(), "data_dir" => %settings.config.storage.data_dir.display());
    settings.log_memory_limit(log);
    let signalled = async move {
        tokio::select! {
            _ = term.recv() => {}
            _ = int.recv() => {}
        }
        supervisor::stopping();
    };
    tokio::pin!(signalled);
    let open = async {
        if standalone {
            node::start_standalone(settings, log).await
        } else {
            node::start_replicated(settings, log).await
        }
    };
    let node = tokio::select! {
        node = open => node?,
        // Waiting for a scheduler or for other stores; nothing runs yet that would have to be stopped in order.
        () = &mut signalled => return Ok(()),
    };
    supervisor::started();
    node.run_until(signalled).await
}

/// Sets `flag` at SIGTERM and SIGINT, also after the runtime has ended.
fn record_stop_signals(flag: &Arc<AtomicBool>) -> Result<()> {
    for signal in [libc::SIGTERM, libc::SIGINT] {
        let flag = flag.clone();
        // SAFETY: an atomic store is async-signal-safe, and cannot panic.
        unsafe { signal_hook_registry::register(signal, move || flag.store(true, Ordering::Relaxed)) }
            .map_err(|e| Error::Serve { server: "signal", reason: e.to_string() })?;
    }
    Ok(())
}

fn listen_for(kind: SignalKind) -> Result<tokio::signal::unix::Signal> {
    signal(kind).map_err(|e| Error::Serve { server: "signal", reason: e.to_string() })
}
