//! File system changes that survive a power loss once the call returns. Stateless.
//!
//! Syncing a file does not sync its name, and the unsynced changes of a directory reach the disk in any order. So each
//! function also syncs the directories that it changes.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

/// Makes all creations, renames and deletions in a directory durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Creates a directory and its ancestors. An existing one is synced too: a killed process may have left unsynced
/// changes there, on which the caller is about to rely.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing = path.ancestors().take_while(|ancestor| !ancestor.exists()).count();
    fs::create_dir_all(&path)?;
    sync_dir(&path)?;
    // An ancestor may belong to another user, or to a read-only file system.
    let foreign = [ErrorKind::PermissionDenied, ErrorKind::InvalidInput, ErrorKind::ReadOnlyFilesystem];
    path.ancestors().skip(1).take(missing + 1).try_for_each(|ancestor| match sync_dir(ancestor) {
        Err(error) if foreign.contains(&error.kind()) => Ok(()),
        other => other,
    })
}

/// Creates or replaces a file atomically. A crash may leave `NAME.new` beside it.
pub fn replace_file(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let mut file = File::create(&temporary)?;
    file.write_all(bytes.as_ref())?;
    file.sync_all()?;
    rename(Path::new(&temporary), path)
}

/// Renames a file or directory whose content is already durable.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_dir(parent(to))?;
    if parent(from) == parent(to) { Ok(()) } else { sync_dir(parent(from)) }
}

/// Removes a file. Returns whether it existed.
pub fn remove_file(path: &Path) -> io::Result<bool> {
    match fs::remove_file(path) {
        Ok(()) => sync_dir(parent(path)).map(|()| true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Removes a directory and its content. A crash may leave any part of it.
pub fn remove_dir_all(path: &Path) -> io::Result<()> {
    fs::remove_dir_all(path)?;
    sync_dir(parent(path))
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
