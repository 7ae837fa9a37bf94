//! Entry points of the process that lack the newer settings.

use std::path::Path;

use logging::{Format, Log};
#[cfg(feature = "rocksdb")]
use proto::recoverypb::{RestoreRequest, RestoreResponse};
use slog::{Level, Logger};

use crate::shell::config::{Config, Flags, Settings};
use crate::shell::logging::open;
use crate::shell::{Error, Result};

impl Config {
    /// The settings that these flags, and the file they name, lead to.
    #[deprecated(note = "use `Settings`")]
    pub fn load(flags: &Flags) -> Result<Self> {
        Settings::load(flags).map(|settings| settings.config)
    }

    /// The settings as a file that [`Config::load`] reads.
    #[deprecated(note = "use `Settings`")]
    pub fn to_toml(&self) -> Result<String> {
        toml::to_string(self).map_err(|error| Error::Config(error.to_string()))
    }
}

/// A text logger that appends to `file`, or writes to standard error if that is empty. What was logged is written when
/// the last clone of the logger is dropped.
#[deprecated(note = "use `logging::Log`")]
pub fn logger(level: Level, file: &Path) -> Result<Logger> {
    open(level, file, Format::Text).map(Log::into_logger)
}

/// Runs a scheduler with the defaults of all settings that [`Config`] lacks.
#[cfg(feature = "rocksdb")]
#[deprecated(note = "use `run_with`")]
pub fn run(config: Config) -> Result<()> {
    crate::shell::process::run_with(config.into())
}

/// Restores without the stores' GC state. The barriers are lost, and the safe points are 0 until stores of format 4
/// republish them.
#[cfg(feature = "rocksdb")]
#[deprecated(note = "use `restore_from`")]
pub fn restore(directory: &Path, request: RestoreRequest) -> RestoreResponse {
    crate::shell::ext::recovery::restore_into(directory, request, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_config_can_be_read_again() {
        let config = Config::load(&Flags { max_replicas: Some(5), ..Flags::default() }).unwrap();
        assert_eq!(config.max_replicas, 5);
        assert_eq!(toml::from_str::<Config>(&config.to_toml().unwrap()).unwrap(), config);
    }
}
