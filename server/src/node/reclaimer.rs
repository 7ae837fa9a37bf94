//! Periodically frees the disk space of deleted data ([`RocksEngine::reclaim_space`]).
//!
//! Owner: the thread `reclaim`, which blocks while RocksDB compacts. It starts no step that the disk has no space for.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, Sender, TryRecvError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use slog::{Logger, warn};
use storage::RocksEngine;

use crate::config::Config;
use crate::{Error, Result};

/// How often compactions are adapted to the free space. Deleted data is compacted every `gc.interval`.
const TICK: Duration = Duration::from_secs(1);

/// The running thread. Dropping this waits for the end of its current step.
pub(super) struct Reclaimer(Option<(Sender<()>, JoinHandle<()>)>);

impl Reclaimer {
    /// # Errors
    /// The thread cannot be started.
    #[allow(clippy::disallowed_methods, reason = "the channel carries at most one message")]
    pub(super) fn start(engines: Vec<RocksEngine>, config: &Config, log: &Logger) -> Result<Self> {
        let (interval, log) = (config.gc.interval.duration(), log.clone());
        let (running, stop) = mpsc::channel();
        let run = move || {
            let mut last_round = Instant::now();
            while stop.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                let is_due = last_round.elapsed() >= interval;
                for engine in &engines {
                    let may_write =
                        |bytes| stop.try_recv() == Err(TryRecvError::Empty) && has_space(engine.path(), bytes);
                    let fitted = engine.fit_compactions(&may_write);
                    let reclaimed = if is_due { engine.reclaim_space(&may_write) } else { Ok(()) };
                    if let Err(error) = fitted.and(reclaimed) {
                        warn!(log, "cannot reclaim disk space"; "error" => %error);
                    }
                }
                if is_due {
                    last_round = Instant::now();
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
pub(super) fn has_space(path: &Path, bytes: u64) -> bool {
    program::FreeSpace::of(path).is_ok_and(|space| space.available / 2 >= bytes)
}
