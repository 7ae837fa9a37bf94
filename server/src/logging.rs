//! The store's log, built with the crate `logging`.

use std::path::Path;

use logging::{Format, Log};
use slog::Level;

#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::{LogGuard, build};
use crate::{Error, Result};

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

pub(crate) fn open(level: &str, file: &Path, format: Format) -> Result<Log> {
    let level = parse_level(level).ok_or_else(|| Error::Config(format!("log.level: `{level}` is not a log level")))?;
    Log::open(level, file, format).map_err(Error::io("open the log file", file))
}
