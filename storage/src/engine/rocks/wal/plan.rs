//! The changes after which RocksDB replays exactly the verified prefix of the WAL.
//!
//! Owner: the thread that opens the database. Invariant: the steps remove only what follows the prefix, so recovery
//! finds the same prefix after a crash between any two of them.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use tempfile::TempDir;

use super::files::{CURRENT, manifest_name};
use crate::engine::durable;

pub(super) enum Step {
    /// Starts an interrupted creation over.
    RemoveCurrent,
    /// Returns to the MANIFEST with this number.
    SetCurrent(u64),
    /// Copies a WAL file with synced writes to `N.corrupted`.
    Preserve(String),
    Truncate(String, u64),
}

#[derive(Default)]
pub(crate) struct Plan {
    pub(super) steps: Vec<Step>,
}

impl Plan {
    pub(crate) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Changes the database, which must not be open in any process.
    pub(crate) fn apply(&self, database: &Path) -> io::Result<()> {
        self.steps.iter().try_for_each(|step| match step {
            Step::RemoveCurrent => durable::remove_file(&database.join(CURRENT)).map(drop),
            Step::SetCurrent(number) => durable::replace_file(&database.join(CURRENT), manifest_name(*number) + "\n"),
            Step::Preserve(name) => {
                let file = database.join(name);
                durable::replace_file(&file.with_extension("corrupted"), fs::read(&file)?)
            }
            Step::Truncate(name, len) => {
                let file = File::options().write(true).open(database.join(name))?;
                file.set_len(*len).and_then(|()| file.sync_all())
            }
        })
    }

    /// A temporary directory that shows the database as if the plan were applied. Unchanged files are symbolic links.
    pub(crate) fn preview(&self, database: &Path) -> io::Result<TempDir> {
        // The system's temporary directory may be missing, read-only or too small, as in a container.
        self.preview_in(&std::env::temp_dir(), database).or_else(|_| self.preview_in(database, database))
    }

    fn preview_in(&self, parent: &Path, database: &Path) -> io::Result<TempDir> {
        let view = tempfile::tempdir_in(parent)?;
        for entry in fs::read_dir(database.canonicalize()?)? {
            let entry = entry?;
            std::os::unix::fs::symlink(entry.path(), view.path().join(entry.file_name()))?;
        }
        let unlink = |name: &str| {
            let link = view.path().join(name);
            fs::remove_file(&link).map(|()| link)
        };
        for step in &self.steps {
            match step {
                Step::RemoveCurrent => drop(unlink(CURRENT)?),
                Step::SetCurrent(number) => fs::write(unlink(CURRENT)?, manifest_name(*number) + "\n")?,
                Step::Preserve(_) => {}
                Step::Truncate(name, len) => {
                    io::copy(&mut File::open(database.join(name))?.take(*len), &mut File::create(unlink(name)?)?)?;
                }
            }
        }
        Ok(view)
    }
}
