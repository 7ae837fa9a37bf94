//! Periodically frees the disk space of deleted data ([`RocksEngine::reclaim_space`]).
//!
//! Owner: the thread `reclaim`, which blocks while RocksDB compacts. It starts no step that the disk has no space for.

use std::sync::mpsc::{self, RecvTimeoutError, Sender, TryRecvError};
use std::thread::JoinHandle;
use std::time::Duration;

use slog::{Logger, warn};
use storage::RocksEngine;

use crate::config::Config;
use crate::{Error, Result};

/// The shortest time between two rounds, which is otherwise `gc.interval`.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The running thread. Dropping this waits for the end of its current step.
pub(super) struct Reclaimer(Option<(Sender<()>, JoinHandle<()>)>);

impl Reclaimer {
    /// # Errors
    /// The thread cannot be started.
    pub(super) fn start(engines: Vec<RocksEngine>, config: &Config, log: &Logger) -> Result<Self> {
        let (interval, log) = (config.gc.interval.duration().max(MIN_INTERVAL), log.clone());
        let (running, stop) = mpsc::channel();
        let run = move || {
            while stop.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                for engine in &engines {
                    let may_write = |bytes| stop.try_recv() == Err(TryRecvError::Empty) && has_space(engine, bytes);
                    if let Err(error) = engine.reclaim_space(&may_write) {
                        warn!(log, "cannot reclaim disk space"; "error" => %error);
                    }
                }
            }
        };
        let thread = std::thread::Builder::new().name("reclaim".to_owned()).spawn(run);
        let thread = thread.map_err(|error| Error::Raftstore(format!("cannot start a thread: {error}")))?;
        Ok(Self(Some((running, thread))))
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.0.take() {
            drop(running);
            // A panic of the thread was reported when it happened.
            drop(thread.join());
        }
    }
}

/// Whether `bytes` fit twice: they are an estimate, and a compaction that fills the disk stops the store.
fn has_space(engine: &RocksEngine, bytes: u64) -> bool {
    rustix::fs::statvfs(engine.path()).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) / 2 >= bytes)
}
