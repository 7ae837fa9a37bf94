//! A whole configuration: [`Config`], which is released and so cannot gain fields, and the keys added since.

use logging::{Format, Section};
use serde::Deserialize;

use super::{Config, Flags, LogConfig};
use crate::shell::error::{Error, Result};

/// Everything that a scheduler process is configured with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
        Ok(Self { config: Config::parse(text)?, log_format: toml::from_str::<NewerKeys>(text)?.log.format })
    }

    /// The settings as a file that [`Settings::load`] reads.
    pub fn to_toml(&self) -> Result<String> {
        #[derive(serde::Serialize)]
        #[serde(rename_all = "kebab-case")]
        struct File {
            name: String,
            addr: String,
            advertise_addr: String,
            join: Vec<String>,
            data_dir: std::path::PathBuf,
            max_replicas: u32,
            schedule: super::ScheduleConfig,
            log: Section,
            security: security::Settings,
        }
        let Config { name, addr, advertise_addr, join, data_dir, max_replicas, schedule, log, security } =
            self.config.clone();
        let log = Section::new(&log.level, &log.file, self.log_format);
        toml::to_string(&File { name, addr, advertise_addr, join, data_dir, max_replicas, schedule, log, security })
            .map_err(|error| Error::Config(error.to_string()))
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
        let settings = Settings::parse("max-replicas = 5\nlog = { format = 'json', level = 'debug' }").unwrap();
        assert_eq!((settings.log_format, settings.config.log.level.as_str()), (Format::Json, "debug"));
        assert_eq!(Settings::parse(&settings.to_toml().unwrap()).unwrap(), settings);
        assert!(Settings::parse("log.format = 'xml'").unwrap_err().to_string().contains("`text` or `json`"));
    }
}
