//! The store's log, built with the crate `logging`.

use std::path::Path;

use logging::{Format, Log};
use slog::{Level, Logger};

use crate::{Error, Result};

/// Stops the log thread and writes what is waiting when it is dropped.
pub struct LogGuard {
    _log: Log,
}

/// Reads a level by its name; `warn` and `crit` are accepted for the long forms.
pub fn parse_level(name: &str) -> Option<Level> {
    match name.to_ascii_lowercase().as_str() {
        "trace" => Some(Level::Trace),
        "debug" => Some(Level::Debug),
        "info" => Some(Level::Info),
        "warning" | "warn" => Some(Level::Warning),
        "error" => Some(Level::Error),
        "critical" | "crit" => Some(Level::Critical),
        _ => None,
    }
}

/// A text logger at `level`, appending to `file`, or to standard error if `file` is empty.
///
/// # Errors
/// [`Error::Config`] for an unknown level, [`Error::Io`] if the file cannot be opened.
pub fn build(level: &str, file: &Path) -> Result<(Logger, LogGuard)> {
    let log = open(level, file, Format::Text)?;
    Ok((log.logger(), LogGuard { _log: log }))
}

pub(crate) fn open(level: &str, file: &Path, format: Format) -> Result<Log> {
    let level = parse_level(level).ok_or_else(|| Error::Config(format!("log.level: `{level}` is not a log level")))?;
    Log::open(level, file, format).map_err(Error::io("open the log file", file))
}
