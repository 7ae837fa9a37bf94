//! Notices that a data directory was removed or replaced under a running process. Writes to its open files would still
//! succeed, but no restart would find them.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A directory that stays open, so that no other can get its inode number.
#[derive(Debug)]
pub struct OpenDirectory {
    path: PathBuf,
    handle: File,
}

impl OpenDirectory {
    /// Opens the directory that is at `path` now.
    ///
    /// # Errors
    /// It does not exist, or cannot be read.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), handle: File::open(path)? })
    }

    /// Where it was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether its path names another directory by now, or none. A failing disk is no evidence of that.
    pub fn is_gone(&self) -> bool {
        match (self.path.metadata(), self.handle.metadata()) {
            (Ok(named), Ok(held)) => (named.dev(), named.ino()) != (held.dev(), held.ino()),
            (named, _) => named.is_err_and(|error| error.kind() == io::ErrorKind::NotFound),
        }
    }
}
