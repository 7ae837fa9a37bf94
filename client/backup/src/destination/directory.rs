//! What deleting in a local directory needs besides `object_store`: removing leftovers, and finding obstacles.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{Access, access};
use rustix::io::Errno;

use crate::format::names;

/// Removes the half-written files of killed writers, and then the directory if it is empty. Failures only waste space.
pub(super) fn remove_temporaries(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        // `object_store` writes `NAME#1`, and then renames it.
        let name = entry.file_name();
        let is_temporary = |(name, count): (&str, &str)| names::is_file_name(name) && count.parse::<u32>().is_ok();
        if name.to_string_lossy().split_once('#').is_some_and(is_temporary) {
            let _ = fs::remove_file(entry.path());
        }
    }
    let _fails_unless_empty = fs::remove_dir(directory);
}

/// The first link, mount point, protected entry or unreadable directory at or below `path`. The path must not end with
/// a slash, which would resolve a link.
pub(super) fn deletion_obstacle(path: &Path) -> Option<String> {
    let found = |problem: &str| Some(format!("{} {problem}", path.display()));
    let inspect = || -> io::Result<Option<String>> {
        let metadata = path.symlink_metadata()?;
        if metadata.is_symlink() {
            return Ok(found("is a symbolic link"));
        }
        let writable = access(path, Access::WRITE_OK);
        if !metadata.is_dir() {
            // A file's mode does not prevent its deletion, but `chattr +i` does.
            return Ok(if writable == Err(Errno::PERM) { found("is write-protected") } else { None });
        }
        if metadata.dev() != path.parent().unwrap_or(path).metadata()?.dev() {
            return Ok(found("is a mount point"));
        }
        // The mode shows the operator's intent even to root, whom it does not stop.
        if metadata.mode() & 0o200 == 0 || writable.is_err_and(|error| error != Errno::NOENT) {
            return Ok(found("is write-protected"));
        }
        let entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
        Ok(entries.iter().find_map(|entry| deletion_obstacle(&entry.path())))
    };
    match inspect() {
        Ok(obstacle) => obstacle,
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => found(&format!("cannot be inspected: {error}")),
    }
}
