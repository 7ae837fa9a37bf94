//! Notices that a data directory was removed or replaced under a running process. Writes to its open files would still
//! succeed, but no restart would find them.

use std::any::Any;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A directory that stays open, so that no other can get its inode number.
#[derive(Debug)]
pub struct OpenDirectory {
    path: PathBuf,
    handle: File,
    engines: Option<Box<dyn Any + Send + Sync>>,
}

impl OpenDirectory {
    /// Opens the directory that is at `path` now. `engines` is a clone of the handles to the databases in it, which are
    /// never closed if another directory takes its place: closing them would delete files of that one.
    ///
    /// # Errors
    /// It does not exist, or cannot be read.
    pub fn open(path: &Path, engines: impl Any + Send + Sync) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), handle: File::open(path)?, engines: Some(Box::new(engines)) })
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

impl Drop for OpenDirectory {
    fn drop(&mut self) {
        if self.is_gone() && self.path.exists() {
            std::mem::forget(self.engines.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn only_the_engines_of_a_replaced_directory_stay_open() {
        for (is_moved, is_replaced) in [(false, false), (true, false), (true, true)] {
            let (parent, engine) = (tempfile::tempdir().unwrap(), Arc::new(()));
            let path = parent.path().join("data");
            std::fs::create_dir(&path).unwrap();
            let directory = OpenDirectory::open(&path, engine.clone()).unwrap();
            if is_moved {
                std::fs::rename(&path, parent.path().join("away")).unwrap();
            }
            if is_replaced {
                std::fs::create_dir(&path).unwrap();
            }
            assert_eq!(directory.is_gone(), is_moved);
            drop(directory);
            assert_eq!(Arc::strong_count(&engine) > 1, is_replaced);
        }
    }
}
