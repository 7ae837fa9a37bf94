//! Items that an earlier release had, kept so that its callers still compile. Nothing in this crate uses them.

#![allow(deprecated)]

pub(crate) mod ctl;
pub(crate) mod disk_space;
pub(crate) mod node;
#[cfg(feature = "rocksdb")]
pub(crate) mod recover;
pub(crate) mod status;
pub(crate) mod txn;

use std::path::Path;

use logging::{Format, Log};
use proto::errorpb;
use proto::kvrpcpb::{KeyError, KvPair};
use slog::Logger;

use crate::Result;
use crate::config::{Config, Settings};
use crate::logging::open;
use crate::service::region_error::Failure;

/// The former location of [`raftstore::RaftStorage`].
pub mod raft_storage {
    pub use raftstore::RaftStorage;
}

/// Stops the log thread and writes what is waiting when it is dropped.
#[deprecated(note = "use `logging::Log`")]
pub struct LogGuard {
    _log: Log,
}

/// A text logger at `level`, appending to `file`, or to standard error if `file` is empty.
///
/// # Errors
/// The level is unknown, or the file cannot be opened.
#[deprecated(note = "use `logging::Log`")]
pub fn build(level: &str, file: &Path) -> Result<(Logger, LogGuard)> {
    let log = open(level, file, Format::Text)?;
    Ok((log.logger(), LogGuard { _log: log }))
}

impl Config {
    /// Reads a configuration file.
    ///
    /// # Errors
    /// Those of [`Settings::from_file`].
    #[deprecated(note = "use `Settings::from_file`")]
    pub fn from_file(path: &Path) -> Result<Self> {
        Self::from_file_with_warnings(path).map(|(config, _)| config)
    }

    /// Reads a configuration file, with the warnings of [`Settings::parse`].
    ///
    /// # Errors
    /// Those of [`Settings::from_file`].
    #[deprecated(note = "use `Settings::from_file`")]
    pub fn from_file_with_warnings(path: &Path) -> Result<(Self, Vec<String>)> {
        Settings::from_file(path).map(|(settings, warnings)| (settings.config, warnings))
    }

    /// Reads TOML text.
    ///
    /// # Errors
    /// Those of [`Settings::parse`].
    #[deprecated(note = "use `Settings::parse`")]
    pub fn from_toml(text: &str) -> Result<Self> {
        Settings::parse(text).map(|(settings, _)| settings.config)
    }

    /// The configuration as TOML.
    #[deprecated(note = "use `Settings::to_toml`")]
    pub fn to_toml(&self) -> String {
        toml::to_string_pretty(self).expect("invariant: a configuration is plain tables, strings and numbers")
    }
}

impl Failure {
    /// For responses without an `error` field: a text goes into a key-value pair of its own.
    #[deprecated(note = "most clients ignore an error inside a pair; use `region_error`")]
    pub fn pair(self) -> (Option<errorpb::Error>, Vec<KvPair>) {
        match self {
            Self::Region(error) => (Some(*error), Vec::new()),
            Self::Text(abort) => {
                let error = Box::new(KeyError { abort, ..Default::default() });
                (None, vec![KvPair { error: Some(error), ..Default::default() }])
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::any::TypeId;

    use storage::MemEngine;

    use super::*;
    use crate::service::raft::{NoRaft, RaftInbox};

    #[test]
    fn only_a_text_failure_becomes_a_pair() {
        let (region_error, pairs) = Failure::Text("no".to_owned()).pair();
        assert_eq!((region_error, pairs.len()), (None, 1));
        assert_eq!(pairs[0].error.as_ref().unwrap().abort, "no");
        let error = errorpb::Error { message: "moved".to_owned(), ..Default::default() };
        assert_eq!(Failure::Region(Box::new(error.clone())).pair(), (Some(error), Vec::new()));
    }

    #[test]
    fn former_names_still_work() {
        assert_eq!(crate::status::hex(b"\x00a"), "0061");
        assert_eq!(NoRaft.store_id(), 0);
        assert_eq!(Config::from_toml(&Config::default().to_toml()).unwrap(), Config::default());
        let former = TypeId::of::<crate::raft_storage::RaftStorage<MemEngine>>();
        assert_eq!(former, TypeId::of::<raftstore::RaftStorage<MemEngine>>());
    }

    #[tokio::test]
    async fn connect_rejects_a_malformed_scheduler_address() {
        let mut config = Config::default();
        config.scheduler.endpoints = vec!["no-port".to_owned()];
        let log = slog::Logger::root(slog::Discard, slog::o!());
        let error = crate::node::replicated::connect(&config, &log).await.err().unwrap();
        assert!(error.to_string().contains("no-port"), "{error}");
    }
}
