//! The scheduler's log, built with the crate `logging`.

use std::path::Path;

use logging::{Format, Log};
use slog::Level;

use super::error::{Error, Result};

#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::shell::logger;

pub(crate) fn open(level: Level, file: &Path, format: Format) -> Result<Log> {
    Log::open(level, file, format).map_err(|source| Error::LogFile { path: file.to_owned(), source })
}
