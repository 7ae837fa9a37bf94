//! Waits a limited time for output that may block forever: a pipe that is not read, or a file on a hung disk.
//!
//! Each write gets a thread, which is abandoned at the limit. `O_NONBLOCK` would not help with files, and would affect
//! the other processes that share the descriptor.

use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(2);

/// Runs `write`. Returns its thread if it has not finished within the limit.
pub(crate) fn run(write: impl FnOnce() + Send + 'static) -> Option<JoinHandle<()>> {
    let write = Arc::new(Mutex::new(Some(write)));
    let (done, finished) = mpsc::sync_channel(1);
    let task = move || {
        if let Some(write) = write.lock().unwrap_or_else(PoisonError::into_inner).take() {
            write();
        }
        let _abandoned = done.send(());
    };
    let Ok(thread) = thread::Builder::new().name("log-flush".to_owned()).spawn(task.clone()) else {
        // The lack of threads may be the very error to report.
        task();
        return None;
    };
    finished.recv_timeout(LIMIT).is_err().then_some(thread)
}
