//! Standard error: the journal's priorities, and messages that bypass the log.
//!
//! Any thread may print. Invariant: while standard error is blocked, at most one message waits for it.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, PoisonError};
use std::thread::JoinHandle;

use slog::Level;

use crate::bounded;

/// Whether standard error is systemd's journal. A process whose output is redirected inherits the variable too.
pub(crate) fn is_journal() -> bool {
    let Ok(journal) = std::env::var("JOURNAL_STREAM") else { return false };
    let stream = io::stderr().as_fd().try_clone_to_owned().and_then(|stream| File::from(stream).metadata());
    stream.is_ok_and(|stream| journal == format!("{}:{}", stream.dev(), stream.ino()))
}

/// Prefixes each line with its syslog priority, which the journal strips.
pub(crate) fn with_priority(level: Level, text: &str) -> String {
    let priority = match level {
        Level::Critical => libc::LOG_CRIT,
        Level::Error => libc::LOG_ERR,
        Level::Warning => libc::LOG_WARNING,
        Level::Info => libc::LOG_INFO,
        Level::Debug | Level::Trace => libc::LOG_DEBUG,
    };
    let prefix = format!("<{priority}>");
    text.lines().flat_map(|line| [prefix.as_str(), line, "\n"]).collect()
}

/// Prints whole lines, or drops them if an earlier message is still blocked.
pub(crate) fn print(level: Level, text: String) {
    static BLOCKED: Mutex<Option<JoinHandle<()>>> = Mutex::new(None);
    let text = if is_journal() { with_priority(level, &text) } else { text };
    let mut blocked = BLOCKED.lock().unwrap_or_else(PoisonError::into_inner);
    if blocked.as_ref().is_none_or(JoinHandle::is_finished) {
        // There is no other place to report a failure.
        *blocked = bounded::run(move || drop(io::stderr().write_all(text.as_bytes())));
    }
}
