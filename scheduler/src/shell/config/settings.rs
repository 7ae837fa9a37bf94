//! [`Settings`]: a scheduler's whole configuration.
//!
//! To add a key:
//!
//! 1. Add a field to [`Settings`] and to [`File`]. Give it a type that has the default and validates itself when it is
//!    parsed, like [`LocationLabels`]. [`Config`] and [`Flags`] are released and exhaustive, so they never change.
//! 2. Follow the compiler to the two conversions below and to `process::run_with`, which name every field.
//! 3. For a flag, add it to `Arguments` in `main.rs`.
//! 4. Run `UPDATE_GOLDENFILES=1 make test TEST=manual::`, which copies its doc comment into the manual.

use logging::{Format, Section};
use serde::{Deserialize, Serialize};

use super::{ClockDrift, Config, EtcdQuota, Flags, InitialSchedulers, LogConfig};
use crate::shell::error::{Error, Result};
use crate::state::LocationLabels;

/// Everything that a scheduler process is configured with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// All keys but the following.
    pub config: Config,
    /// `log.format`.
    pub log_format: Format,
    /// Store labels that name failure domains, the widest first; at most 8.
    pub location_labels: LocationLabels,
    /// Assumed bound on clock rate error, in percent; 100 disables the leader's lease. Range: 1 to 100.
    pub max_clock_drift: ClockDrift,
    /// Like `join`, but lists all schedulers. The first creates the cluster once all others have responded that they
    /// are empty, unless `join` is set.
    pub initial_schedulers: InitialSchedulers,
    /// Quota of the etcd API's keys and values, in MiB; the leader's value applies. Range: 16 to 256.
    pub etcd_quota_mib: EtcdQuota,
}

/// The keys of a configuration file.
#[derive(Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct File {
    name: String,
    addr: String,
    advertise_addr: String,
    join: Vec<String>,
    initial_schedulers: InitialSchedulers,
    data_dir: std::path::PathBuf,
    max_replicas: u32,
    location_labels: LocationLabels,
    max_clock_drift: ClockDrift,
    etcd_quota_mib: EtcdQuota,
    schedule: super::ScheduleConfig,
    log: Section,
    security: security::Settings,
}

impl Settings {
    /// The settings that these flags, and the file they name, lead to.
    pub fn load(flags: &Flags) -> Result<Self> {
        let mut settings = match &flags.config {
            Some(path) => {
                let text = std::fs::read_to_string(path)
                    .map_err(|error| Error::Config(format!("cannot read {}: {error}", path.display())))?;
                Self::parse(&text).map_err(|error| Error::Config(format!("{}: {error}", path.display())))?
            }
            None => Self::default(),
        };
        settings.config.override_with(flags);
        settings.config.validate()?;
        Ok(settings)
    }

    fn parse(text: &str) -> std::result::Result<Self, toml::de::Error> {
        toml::from_str::<File>(text).map(Self::from)
    }

    /// The settings as a file that [`Settings::load`] reads.
    pub fn to_toml(&self) -> Result<String> {
        toml::to_string(&File::from(self.clone())).map_err(|error| Error::Config(error.to_string()))
    }
}

impl Default for File {
    fn default() -> Self {
        Settings::default().into()
    }
}

impl From<Settings> for File {
    fn from(
        Settings { config, log_format, location_labels, max_clock_drift, initial_schedulers, etcd_quota_mib }: Settings,
    ) -> Self {
        let Config { name, addr, advertise_addr, join, data_dir, max_replicas, schedule, log, security } = config;
        let log = Section::new(&log.level, &log.file, log_format);
        Self {
            name,
            addr,
            advertise_addr,
            join,
            initial_schedulers,
            data_dir,
            max_replicas,
            location_labels,
            max_clock_drift,
            etcd_quota_mib,
            schedule,
            log,
            security,
        }
    }
}

impl From<File> for Settings {
    fn from(file: File) -> Self {
        let File {
            name,
            addr,
            advertise_addr,
            join,
            initial_schedulers,
            data_dir,
            max_replicas,
            location_labels,
            max_clock_drift,
            etcd_quota_mib,
            schedule,
            log,
            security,
        } = file;
        let (log_format, log) = (log.format, log.into());
        let config = Config { name, addr, advertise_addr, join, data_dir, max_replicas, schedule, log, security };
        Self { config, log_format, location_labels, max_clock_drift, initial_schedulers, etcd_quota_mib }
    }
}

impl From<File> for Config {
    fn from(file: File) -> Self {
        Settings::from(file).config
    }
}

impl From<Config> for Settings {
    fn from(config: Config) -> Self {
        Self { config, ..Self::default() }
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
    fn location_labels_are_read_checked_and_printed() {
        let parse = |list: &str| Settings::parse(&format!("location-labels = {list}"));
        assert_eq!(Settings::parse("").unwrap().location_labels.keys(), ["zone", "rack", "host"]);
        for (list, flag) in [("['dc', 'kubernetes.io/hostname']", "dc, kubernetes.io/hostname"), ("[]", "")] {
            let settings = parse(list).unwrap();
            assert_eq!(settings.location_labels, flag.parse().unwrap());
            assert_eq!(Settings::parse(&settings.to_toml().unwrap()).unwrap(), settings);
        }
        for (list, cause) in [
            ("['dc,host']", "not a label key"),
            ("['dc=a']", "not a label key"),
            ("['']", "not a label key"),
            ("['dc', 'dc']", "twice"),
            ("['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i']", "the limit is 8"),
        ] {
            assert!(parse(list).unwrap_err().to_string().contains(cause), "{list}");
        }
    }

    #[test]
    fn the_initial_schedulers_are_read_checked_and_printed() {
        let settings = Settings::parse("initial-schedulers = ['b:1', 'a:1']").unwrap();
        assert_eq!(settings.initial_schedulers, "b:1, a:1".parse().unwrap());
        assert_eq!(Settings::parse(&settings.to_toml().unwrap()).unwrap(), settings);
        assert!(Settings::parse("initial-schedulers = ['b:1,a:1']").is_err());
        for (list, cause) in [("", "host:port"), ("a:1,b", "host:port"), ("a:1,b:1,a:1", "twice")] {
            assert!(list.parse::<InitialSchedulers>().unwrap_err().contains(cause), "{list}");
        }
    }

    #[test]
    fn the_clock_drift_is_read_checked_and_printed() {
        let parse = |percent: u64| Settings::parse(&format!("max-clock-drift = {percent}"));
        assert!(parse(100).unwrap().to_toml().unwrap().contains("max-clock-drift = 100"));
        assert!([0, 101].into_iter().all(|wrong| parse(wrong).unwrap_err().to_string().contains("from 1 to 100")));
    }

    #[test]
    fn the_log_format_is_read_and_printed() {
        let settings = Settings::parse("max-replicas = 5\nlog = { format = 'json', level = 'debug' }").unwrap();
        assert_eq!((settings.log_format, settings.config.log.level.as_str()), (Format::Json, "debug"));
        assert_eq!(Settings::parse(&settings.to_toml().unwrap()).unwrap(), settings);
        assert!(Settings::parse("log.format = 'xml'").unwrap_err().to_string().contains("`text` or `json`"));
    }
}
