//! The scheduler's log, built with the crate `logging`.

use std::path::Path;

use logging::{Format, Log};
use slog::{Level, Logger};

use super::error::{Error, Result};

/// A text logger that appends to `file`, or writes to standard error if that is empty. What was logged is written when
/// the last clone of the logger is dropped.
pub fn logger(level: Level, file: &Path) -> Result<Logger> {
    open(level, file, Format::Text).map(Log::into_logger)
}

pub(super) fn open(level: Level, file: &Path, format: Format) -> Result<Log> {
    Log::open(level, file, format).map_err(|source| Error::LogFile { path: file.to_owned(), source })
}
