//! A whole configuration file: [`Config`], which is released and so cannot gain fields, and the keys added since.

use std::path::Path;

use logging::{Format, Section};
use serde::{Deserialize, Serialize};

use super::memory::MemoryLimit;
use super::{Config, LogConfig, RocksDbConfig, SlowLogConfig, upgrade};
use crate::{Error, Result};

/// Everything that a store process is configured with.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Settings {
    /// All keys but the following.
    pub config: Config,
    /// `log.format`.
    pub log_format: Format,
    /// The section `[rocksdb]`.
    pub rocksdb: RocksDbConfig,
    /// The section `[slow-log]`.
    pub slow_log: SlowLogConfig,
    /// What the defaults were sized for.
    pub(crate) memory_limit: Option<MemoryLimit>,
}

/// The sections of a file.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct File {
    server: super::ServerConfig,
    log: Section,
    #[serde(rename = "slow-log")]
    slow_log: SlowLogConfig,
    storage: super::StorageConfig,
    rocksdb: RocksDbConfig,
    raftstore: super::RaftstoreConfig,
    gc: super::GcConfig,
    scheduler: super::SchedulerConfig,
    security: security::Settings,
}

impl Settings {
    /// Like [`Settings::from_file`], but the file is optional, and the defaults follow this process's memory limit.
    ///
    /// # Errors
    /// [`Error::Config`] for an invalid file, or an invalid `$TINYKV_MEMORY_LIMIT`.
    pub fn for_this_process(file: Option<&Path>) -> Result<(Self, Vec<String>)> {
        let limit = MemoryLimit::of_process()?;
        file.map_or_else(|| Self::parse_within("", limit), |path| Self::read_within(path, limit))
    }

    /// Reads a configuration file. Also returns the warnings of [`Settings::parse`].
    ///
    /// # Errors
    /// [`Error::Config`] naming the file and what is wrong with it.
    pub fn from_file(path: &Path) -> Result<(Self, Vec<String>)> {
        Self::read_within(path, None)
    }

    fn read_within(path: &Path, limit: Option<MemoryLimit>) -> Result<(Self, Vec<String>)> {
        let text = std::fs::read_to_string(path)
            .map_err(|e| Error::Config(format!("cannot read the configuration file {}: {e}", path.display())))?;
        Self::parse_within(&text, limit).map_err(|error| match error {
            Error::Config(reason) => Error::Config(format!("{}: {reason}", path.display())),
            other => other,
        })
    }

    /// Reads TOML text. Also returns a warning for each size that was adjusted because only an earlier release took it.
    ///
    /// # Errors
    /// [`Error::Config`] with the position of the first problem.
    pub fn parse(text: &str) -> Result<(Self, Vec<String>)> {
        Self::parse_within(text, None)
    }

    pub(super) fn parse_within(text: &str, memory_limit: Option<MemoryLimit>) -> Result<(Self, Vec<String>)> {
        let invalid = |e: toml::de::Error| Error::Config(e.to_string().trim_end().to_owned());
        let file: File = toml::from_str(text).map_err(invalid)?;
        file.rocksdb.validate()?;
        let (log_format, rocksdb, slow_log) = (file.log.format, file.rocksdb.clone(), file.slow_log.clone());
        let mut config = file.into();
        let keys = toml::from_str(text).map_err(invalid)?;
        let warnings = upgrade::adjust_sizes(&mut config, &keys);
        if let Some(limit) = memory_limit {
            limit.size_defaults(&mut config, &keys);
        }
        Ok((Self { config, log_format, rocksdb, slow_log, memory_limit }, warnings))
    }

    /// The settings as a file that [`Settings::from_file`] reads.
    pub fn to_toml(&self) -> String {
        let Config { server, log, storage, raftstore, gc, scheduler, security } = self.config.clone();
        let log = Section::new(&log.level, &log.file, self.log_format);
        toml::to_string_pretty(&File {
            server,
            log,
            slow_log: self.slow_log.clone(),
            storage,
            rocksdb: self.rocksdb.clone(),
            raftstore,
            gc,
            scheduler,
            security,
        })
        .expect("invariant: a configuration is plain tables, strings and numbers")
    }
}

impl From<Config> for Settings {
    fn from(config: Config) -> Self {
        Self { config, ..Self::default() }
    }
}

impl From<File> for Config {
    fn from(File { server, log, storage, raftstore, gc, scheduler, security, .. }: File) -> Self {
        Self { server, log: log.into(), storage, raftstore, gc, scheduler, security }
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
    fn the_rocksdb_section_is_read_checked_and_printed() {
        let (settings, _) = Settings::parse("[rocksdb]\nmax-open-files = 99\nmax-background-jobs = 7").unwrap();
        assert_eq!(settings.rocksdb, RocksDbConfig { max_open_files: 99, max_background_jobs: 7 });
        assert_eq!(Settings::parse(&settings.to_toml()).unwrap().0, settings);
        for (line, expected) in [
            ("rocksdb.max-open-files = -1", "rocksdb.max-open-files: must be from 64"),
            ("rocksdb.max-background-jobs = 1", "rocksdb.max-background-jobs: must be from 2"),
            ("rocksdb.jobs = 3", "max-background-jobs"),
        ] {
            let error = Settings::parse(line).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn the_log_format_is_read_and_printed() {
        let (settings, _) = Settings::parse("log = { format = 'json', level = 'debug' }\ngc.rate = 0").unwrap();
        assert_eq!((settings.log_format, settings.config.log.level.as_str()), (Format::Json, "debug"));
        assert_eq!(Settings::parse(&settings.to_toml()).unwrap().0, settings);
        assert_eq!(toml::from_str::<Config>(&settings.to_toml()).unwrap(), settings.config);
        let error = Settings::parse("\nlog.format = 'xml'").unwrap_err().to_string();
        assert!(error.contains("line 2") && error.contains("`text` or `json`"), "{error}");
    }
}
