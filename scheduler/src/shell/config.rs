//! Configuration: defaults, then a TOML file, then flags. Unknown fields are refused, values checked before anything is opened.

mod clock_drift;
mod etcd_quota;
mod initial_schedulers;
pub(super) mod seconds;
mod settings;

use std::path::PathBuf;
use std::str::FromStr;

use clap::Parser;
use security::{CertificateFlags, Settings as SecuritySettings};
use serde::{Deserialize, Serialize};

pub use self::clock_drift::ClockDrift;
pub use self::etcd_quota::EtcdQuota;
pub use self::initial_schedulers::InitialSchedulers;
pub use self::settings::Settings;
use super::error::{Error, Result};
use super::schedule_config::ScheduleConfig;
use crate::state::{MAX_REPLICAS, check_schedule};

/// The basic keys of [`Settings`]. This struct cannot grow; new keys are fields of `Settings`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "settings::File", rename_all = "kebab-case")]
pub struct Config {
    /// The scheduler's name in member lists.
    pub name: String,
    /// Listen address for gRPC and HTTP.
    pub addr: String,
    /// Address that others connect to; empty means `addr`, which then must not be a wildcard.
    pub advertise_addr: String,
    /// Other schedulers: to join them on an empty data directory, or to find them at new addresses.
    pub join: Vec<String>,
    /// Data directory; created if missing.
    pub data_dir: PathBuf,
    /// Replicas per region. Range: 1 to 9.
    pub max_replicas: u32,
    /// What it does by itself.
    pub schedule: ScheduleConfig,
    /// Where the log goes.
    pub log: LogConfig,
    /// Certificates, and who may reach it without them.
    pub security: SecuritySettings,
}

/// Settings of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "logging::Section")]
pub struct LogConfig {
    /// critical, error, warning, info, debug or trace.
    pub level: String,
    /// A file to append to; empty = standard error.
    pub file: PathBuf,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            name: "scheduler-1".into(),
            addr: "127.0.0.1:2379".into(),
            advertise_addr: String::new(),
            join: Vec::new(),
            data_dir: "data/scheduler".into(),
            max_replicas: 3,
            schedule: ScheduleConfig::default(),
            log: LogConfig::default(),
            security: SecuritySettings::default(),
        }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { level: "info".into(), file: PathBuf::new() }
    }
}

/// The scheduler (placement driver) of a tinykv-rs cluster.
#[derive(Debug, Default, Parser)]
#[command(name = "tinykv-scheduler", version)]
pub struct Flags {
    /// TOML configuration file; flags override its settings.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Name of this scheduler.
    #[arg(long)]
    pub name: Option<String>,
    /// Address to listen on [default: 127.0.0.1:2379].
    #[arg(long, value_name = "HOST:PORT")]
    pub addr: Option<String>,
    /// Address that clients and stores connect to [default: the listening address].
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise_addr: Option<String>,
    /// Comma-separated addresses of other schedulers: to join them, or to find them after their addresses have changed.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub join: Vec<String>,
    /// Data directory; created if missing [default: data/scheduler].
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Number of replicas per region [default: 3].
    #[arg(long, value_name = "N")]
    pub max_replicas: Option<u32>,
    /// Turn off automatic repair, balancing, merges and hot region scheduling.
    #[arg(long)]
    pub manual: bool,
    /// Time without a heartbeat after which a store's replicas are rebuilt elsewhere, in seconds or like 30m [default: 1800].
    #[arg(long, value_name = "SECONDS", value_parser = seconds::parse)]
    pub max_store_down_seconds: Option<u64>,
    /// Log to this file instead of standard error.
    #[arg(long, value_name = "FILE")]
    pub log_file: Option<PathBuf>,
    /// Log level: critical, error, warning, info, debug or trace [default: info].
    #[arg(long, value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// Certificates.
    #[command(flatten)]
    pub certificates: CertificateFlags,
    /// Allow listening on a non-loopback address without TLS. Any host that can connect has full access.
    #[arg(long)]
    pub open_network: bool,
    /// Print the effective configuration as TOML and exit.
    #[arg(long)]
    pub print_config: bool,
}

impl Config {
    #[cfg(test)]
    fn parse(text: &str) -> std::result::Result<Self, toml::de::Error> {
        toml::from_str(text)
    }

    fn override_with(&mut self, flags: &Flags) {
        fn set<T: Clone>(field: &mut T, flag: &Option<T>) {
            if let Some(value) = flag {
                field.clone_from(value);
            }
        }
        set(&mut self.name, &flags.name);
        set(&mut self.addr, &flags.addr);
        set(&mut self.advertise_addr, &flags.advertise_addr);
        if !flags.join.is_empty() {
            self.join.clone_from(&flags.join);
        }
        set(&mut self.data_dir, &flags.data_dir);
        set(&mut self.max_replicas, &flags.max_replicas);
        set(&mut self.schedule.max_store_down_seconds, &flags.max_store_down_seconds);
        if flags.manual {
            self.schedule.switch_off();
        }
        set(&mut self.log.file, &flags.log_file);
        set(&mut self.log.level, &flags.log_level);
        flags.certificates.override_settings(&mut self.security);
        self.security.open_network |= flags.open_network;
    }

    fn validate(&self) -> Result<()> {
        let refuse = |reason: String| Err(Error::Config(reason));
        if self.name.is_empty() {
            return refuse("name must not be empty".into());
        }
        if self.data_dir.as_os_str().is_empty() {
            return refuse("data-dir must not be empty".into());
        }
        let Some((host, _)) = host_and_port(&self.addr) else {
            return refuse(format!("addr {:?} is not host:port", self.addr));
        };
        if self.advertise_addr.is_empty() {
            if matches!(host, "0.0.0.0" | "[::]") {
                let reason =
                    "clients cannot connect to a wildcard address: set advertise-addr to an address of this machine";
                return refuse(format!("addr {}: {reason}", self.addr));
            }
        } else if !matches!(host_and_port(&self.advertise_addr), Some((_, 1..))) {
            return refuse(format!("advertise-addr {:?} is not host:port", self.advertise_addr));
        }
        if let Some(wrong) = self.join.iter().find(|address| !matches!(host_and_port(address), Some((_, 1..)))) {
            return refuse(format!("join: {wrong:?} is not host:port"));
        }
        if !(1..=MAX_REPLICAS).contains(&self.max_replicas) {
            return refuse(format!("max-replicas is {}, but must be from 1 to {MAX_REPLICAS}", self.max_replicas));
        }
        check_schedule(&(&self.schedule).into()).map_err(|error| {
            Error::Config(format!("schedule.{}", error.to_string().trim_start_matches("invalid request: ")))
        })?;
        self.security.check(&[("addr", &self.addr)])?;
        self.log_level().map(drop)
    }

    /// The log's level.
    pub fn log_level(&self) -> Result<slog::Level> {
        let levels = "critical, error, warning, info, debug, trace";
        slog::Level::from_str(&self.log.level)
            .map_err(|()| Error::Config(format!("log level {:?} is not one of {levels}", self.log.level)))
    }
}

fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    if host.is_empty() || host.contains(['/', ' ']) { None } else { Some((host, port.parse().ok()?)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_settings_can_be_read_again() {
        let config = Config { max_replicas: 5, ..Config::default() };
        assert_eq!(Config::parse(&Settings::from(config.clone()).to_toml().unwrap()).unwrap(), config);
    }

    #[test]
    fn unknown_fields_and_wrong_types_are_refused_by_name() {
        let unknown = Config::parse("max-replica = 3").unwrap_err();
        assert!(unknown.to_string().contains("max-replica"), "{unknown}");
        assert!(Config::parse("[log]\ncolour = true").is_err());
        assert!(Config::parse("max-replicas = \"three\"").is_err());
    }

    #[test]
    fn the_earlier_names_of_the_concurrency_limits_still_work() {
        let old = Config::parse("[schedule]\nreplicas-at-a-time = 3\nleaders-at-a-time = 5").unwrap();
        assert_eq!((old.schedule.replicas_at_a_time, old.schedule.leaders_at_a_time), (3, 5));
        let printed = Settings::from(old.clone()).to_toml().unwrap();
        assert!(printed.contains("max-concurrent-replica-moves = 3"), "{printed}");
        assert!(printed.contains("max-concurrent-leader-transfers = 5"), "{printed}");
        assert_eq!(Config::parse(&printed).unwrap(), old);
    }

    #[test]
    fn flags_win_over_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("scheduler.toml");
        std::fs::write(&file, "addr = \"127.0.0.1:1000\"\nmax-replicas = 5\n").unwrap();
        let flags = Flags { config: Some(file), addr: Some("127.0.0.1:2000".into()), ..Flags::default() };
        let config = Settings::load(&flags).unwrap().config;
        assert_eq!((config.addr.as_str(), config.max_replicas), ("127.0.0.1:2000", 5));
    }

    #[test]
    fn values_out_of_range_are_refused_with_the_field_and_the_value() {
        let refused = |change: fn(&mut Config)| {
            let mut config = Config::default();
            change(&mut config);
            config.validate().unwrap_err().to_string()
        };
        assert!(refused(|config| config.max_replicas = 0).contains("max-replicas is 0"));
        assert!(refused(|config| config.schedule.max_store_down_seconds = 9).contains("max-store-down-seconds is 9"));
        assert!(refused(|config| config.addr = "localhost".into()).contains("\"localhost\""));
        assert!(refused(|config| config.addr = "0.0.0.0:2379".into()).contains("advertise-addr"));
        assert!(refused(|config| config.advertise_addr = "host:0".into()).contains("advertise-addr"));
        assert!(refused(|config| config.join = vec!["pd".into()]).contains("\"pd\""));
        assert!(refused(|config| config.addr = "10.0.0.1:2379".into()).contains("--open-network"));
        assert!(refused(|config| config.security.ca_path = "ca.pem".into()).contains("cert-path is missing"));
        assert!(refused(|config| config.log.level = "loud".into()).contains("loud"));
        assert!(refused(|config| config.data_dir = PathBuf::new()).contains("data-dir"));
    }
}
