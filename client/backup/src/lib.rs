//! Online backup and restore: the library of `tinykv backup` and `tinykv restore`.
//!
//! A [`Destination`] holds a chain: one full backup, then incremental ones. [`back_up`] adds a backup, [`verify`] checks
//! the chain, and [`restore`] writes one of its backups to a cluster. For a scheduled job, [`back_up_and_prune`] keeps a
//! series of chains instead. `docs/reference/backup-format.md` describes the files.
//!
//! ```no_run
//! # async fn example(client: client::Client) -> backup::Result<()> {
//! let destination = backup::Destination::open("/backup/monday", &backup::S3Options::default())?;
//! let cluster = backup::LiveCluster::new(client);
//! let saved = backup::back_up(&cluster, &destination, &backup::BackupOptions::default()).await?;
//! println!("saved {} transactional keys", saved.contents.transactional.keys);
//! # Ok(())
//! # }
//! ```

mod chain;
mod cluster;
mod destination;
mod error;
mod format;
mod join;
mod keys;
mod live;
mod merge;
mod model;
mod restore;
mod save;
mod series;
#[cfg(test)]
mod tests;
mod verify;
mod work;

pub use chain::BackupInfo;
pub use cluster::{Hold, Source, Target};
pub use destination::{Destination, S3Options};
pub use error::{Error, Result};
pub use keys::Keys;
pub use live::LiveCluster;
pub use model::{Contents, Count, Dataset, Entry, KeyRange, Keyspace, Kind, Scope, State};
pub use restore::{RestoreOptions, Restored, restore};
pub use save::{BackupOptions, back_up};
pub use series::{Pruned, Retention, Scheduled, back_up_and_prune, preview_pruning};
pub use verify::verify;
pub use work::{Observer, Work};
