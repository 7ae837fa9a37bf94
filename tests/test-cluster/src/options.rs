//! The size and the settings of a cluster.

use std::path::PathBuf;

use crate::limits;

/// What a cluster is made of. By default, three stores and one scheduler that leaves replicas and leaders to the test.
#[derive(Clone, Debug)]
pub struct Options {
    pub(crate) stores: usize,
    pub(crate) schedulers: usize,
    pub(crate) configured_schedulers: usize,
    store_config: Option<String>,
    has_stable_leaders: bool,
    pub(crate) scheduler_args: Vec<String>,
    pub(crate) open_files: Option<u32>,
    pub(crate) parent: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Self {
        let scheduler_args = vec!["--manual".to_owned()];
        Options {
            stores: 3,
            schedulers: 1,
            configured_schedulers: usize::MAX,
            store_config: None,
            has_stable_leaders: false,
            scheduler_args,
            open_files: None,
            parent: None,
        }
    }
}

impl Options {
    /// The number of stores.
    pub fn stores(self, stores: usize) -> Self {
        Self { stores, ..self }
    }

    /// The number of schedulers.
    pub fn schedulers(self, schedulers: usize) -> Self {
        Self { schedulers, ..self }
    }

    /// The stores are configured with only the first `count` schedulers.
    pub fn configured_schedulers(self, count: usize) -> Self {
        Self { configured_schedulers: count, ..self }
    }

    /// The text of every store's configuration file.
    pub fn store_config(self, toml: impl Into<String>) -> Self {
        Self { store_config: Some(toml.into()), ..self }
    }

    /// An election timeout of 3 s, unless [`limits`] are strict, so that a busy machine does not depose a leader. Every
    /// election takes that long, the first included, so this is only for tests that an election would break.
    pub fn stable_leaders(self) -> Self {
        Self { has_stable_leaders: !limits::are_strict(), ..self }
    }

    /// The stores' configuration file, if they need one.
    pub(crate) fn store_toml(&self) -> Option<String> {
        if !self.has_stable_leaders {
            return self.store_config.clone();
        }
        let toml = self.store_config.as_deref().unwrap_or_default();
        let (before, after) = toml.split_once("[raftstore]").unwrap_or((toml, ""));
        Some(format!("{before}\n[raftstore]\nelection-ticks = 60\n{after}"))
    }

    /// Further arguments of the schedulers, in place of `--manual`.
    pub fn scheduler_args(self, scheduler_args: Vec<String>) -> Self {
        Self { scheduler_args, ..self }
    }

    /// Limits the open files of each process.
    pub fn open_files(self, limit: u32) -> Self {
        Self { open_files: Some(limit), ..self }
    }

    /// Where to create the cluster's directory, in place of [`default_parent`](crate::default_parent).
    pub fn parent(self, directory: impl Into<PathBuf>) -> Self {
        Self { parent: Some(directory.into()), ..self }
    }
}
