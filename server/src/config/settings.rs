//! A whole configuration file: [`Config`], which is released and so cannot gain fields, and the keys added since.

use std::path::Path;

use logging::{Format, Section};
use serde::{Deserialize, Serialize};

use super::{Config, LogConfig, compat};
use crate::{Error, Result};

/// Everything that a store process is configured with.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Settings {
    /// All keys but the following.
    pub config: Config,
    /// `log.format`.
    pub log_format: Format,
}

#[derive(Deserialize)]
struct NewerKeys {
    #[serde(default)]
    log: Section,
}

impl Settings {
    /// Reads a configuration file. Also returns the warnings of [`Config::from_file_with_warnings`].
    ///
    /// # Errors
    /// [`Error::Config`] naming the file and what is wrong with it.
    pub fn from_file(path: &Path) -> Result<(Self, Vec<String>)> {
        let text = std::fs::read_to_string(path)
            .map_err(|e| Error::Config(format!("cannot read the configuration file {}: {e}", path.display())))?;
        Self::parse(&text).map_err(|error| match error {
            Error::Config(reason) => Error::Config(format!("{}: {reason}", path.display())),
            other => other,
        })
    }

    pub(super) fn parse(text: &str) -> Result<(Self, Vec<String>)> {
        let invalid = |e: toml::de::Error| Error::Config(e.to_string().trim_end().to_owned());
        let mut config = toml::from_str(text).map_err(invalid)?;
        let warnings = compat::adjust_sizes(&mut config, &toml::from_str(text).map_err(invalid)?);
        let newer: NewerKeys = toml::from_str(text).map_err(invalid)?;
        Ok((Self { config, log_format: newer.log.format }, warnings))
    }

    /// The settings as a file that [`Settings::from_file`] reads.
    pub fn to_toml(&self) -> String {
        #[derive(Serialize)]
        struct File<'a> {
            server: &'a super::ServerConfig,
            log: Section,
            storage: &'a super::StorageConfig,
            raftstore: &'a super::RaftstoreConfig,
            gc: &'a super::GcConfig,
            scheduler: &'a super::SchedulerConfig,
            security: &'a security::Settings,
        }
        let Config { server, log, storage, raftstore, gc, scheduler, security } = &self.config;
        let log = Section::new(&log.level, &log.file, self.log_format);
        toml::to_string_pretty(&File { server, log, storage, raftstore, gc, scheduler, security })
            .expect("invariant: a configuration is plain tables, strings and numbers")
    }
}

impl From<Config> for Settings {
    fn from(config: Config) -> Self {
        Self { config, log_format: Format::default() }
    }
}

impl From<Section> for LogConfig {
    fn from(section: Section) -> Self {
        Self { level: section.level, file: section.file }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_format_is_read_and_printed() {
        let (settings, _) = Settings::parse("log = { format = 'json', level = 'debug' }\ngc.rate = 0").unwrap();
        assert_eq!((settings.log_format, settings.config.log.level.as_str()), (Format::Json, "debug"));
        assert_eq!(Settings::parse(&settings.to_toml()).unwrap().0, settings);
        assert_eq!(Config::from_toml(&settings.to_toml()).unwrap(), settings.config);
        let error = Settings::parse("\nlog.format = 'xml'").unwrap_err().to_string();
        assert!(error.contains("line 2") && error.contains("`text` or `json`"), "{error}");
    }
}
