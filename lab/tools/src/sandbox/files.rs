//! Finds the files that a program needs, and copies them for `chroot`, where nothing can be mounted.

use std::{
    collections::BTreeSet,
    fs::{self, File, Metadata, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, PermissionsExt, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use super::Access;
use crate::error::{Result, at};

/// Visits `top` and everything below it but the directories named in `omit`. It follows no link below `top`, and skips
/// files that disappear meanwhile.
pub fn walk(top: &Path, omit: &[String], mut visit: impl FnMut(&Path, &Metadata) -> io::Result<()>) -> Result<()> {
    let mut waiting = vec![(top.to_owned(), fs::metadata(top).map_err(at(top))?)];
    while let Some((path, metadata)) = waiting.pop() {
        visit(&path, &metadata).map_err(at(&path))?;
        if !metadata.is_dir() {
            continue;
        }
        for entry in if_present(fs::read_dir(&path)).map_err(at(&path))?.into_iter().flatten() {
            let found = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)));
            let found = if_present(found).map_err(at(&path))?;
            waiting.extend(found.filter(|(path, it)| !(it.is_dir() && omit.iter().any(|name| path.ends_with(name)))));
        }
    }
    Ok(())
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Lets every user read what is in a directory, whatever the grader's umask.
pub fn publish(directory: &Path) -> Result<()> {
    walk(directory, &[], |path, it| if it.is_symlink() { Ok(()) } else { fs::set_permissions(path, public(it)) })
}

fn public(metadata: &Metadata) -> Permissions {
    Permissions::from_mode(if metadata.is_dir() || metadata.mode() & 0o100 != 0 { 0o755 } else { 0o644 })
}

impl Access {
    /// Adds to the readable files the targets of their symbolic links, and their shared libraries.
    pub fn add_dependencies(&mut self, omit: &[String]) -> Result<()> {
        let (mut paths, mut binaries) = (BTreeSet::from_iter(self.readable.clone()), Vec::new());
        for top in &self.readable {
            walk(top, omit, |path, metadata| {
                if metadata.is_symlink() {
                    paths.extend(path.canonicalize());
                } else if metadata.is_file() && (path == top || path.extension().is_some_and(|it| it == "so")) {
                    binaries.push(path.to_owned());
                }
                Ok(())
            })?;
        }
        // It fails for a static executable, and still lists the libraries of the other files.
        let listed = Command::new("ldd").args(binaries).env_remove("LD_LIBRARY_PATH").output().map_err(at("ldd"))?;
        let listed = String::from_utf8_lossy(&listed.stdout);
        let mut directories = Vec::new();
        for (entry, _address) in listed.lines().filter_map(|line| line.trim().rsplit_once(" (0x")) {
            let (name, path) = entry.split_once(" => ").unwrap_or((entry, ""));
            if name.starts_with('/') {
                paths.insert(name.into());
            } else if let Some(directory) = Path::new(path).parent() {
                let directory = directory.canonicalize().map_err(at(directory))?.display().to_string();
                paths.insert(Path::new(&directory).join(name));
                if !directories.contains(&directory) {
                    directories.push(directory);
                }
            }
        }
        // In the sandbox, the loader has neither its cache nor /proc, from which it would resolve $ORIGIN.
        self.variables.insert("LD_LIBRARY_PATH".to_owned(), directories.join(":"));
        self.readable = paths.into_iter().collect();
        self.readable.dedup_by(|path, earlier| path.starts_with(earlier));
        Ok(())
    }

    /// Creates the root directory, with the readable files at their usual paths if the sandbox needs them there.
    pub fn create_root(&self, omit: &[String]) -> Result<()> {
        let create = |directory: &Path| {
            fs::create_dir_all(directory)?;
            let mut created = directory.ancestors().take_while(|it| it.starts_with(&self.root));
            created.try_for_each(|it| fs::set_permissions(it, Permissions::from_mode(0o755)))
        };
        create(&self.root.join("sandbox")).map_err(at(&self.root))?;
        if !self.sandbox.uses_chroot() {
            return Ok(());
        }
        for top in &self.readable {
            create(&self.copy_of(top.parent().unwrap_or(top))).map_err(at(&self.root))?;
            walk(top, omit, |path, metadata| match metadata.file_type() {
                kind if kind.is_dir() => create(&self.copy_of(path)),
                kind if kind.is_symlink() => symlink(fs::read_link(path)?, self.copy_of(path)),
                _ => copy_file(path, metadata, &self.copy_of(path)),
            })?;
        }
        let devices = self.root.join("dev");
        create(&devices).and_then(|()| create_null(&devices.join("null"))).map_err(at(devices))
    }

    pub(super) fn copy_of(&self, path: &Path) -> PathBuf {
        self.root.join(path.strip_prefix("/").unwrap_or(path))
    }
}

/// Not a hard link, through which `chown -R` on the repository would change the machine's libraries.
fn copy_file(file: &Path, metadata: &Metadata, copy: &Path) -> io::Result<()> {
    fs::copy(file, copy)?;
    // Python ignores compiled modules whose source has another time.
    File::open(copy)?.set_modified(metadata.modified()?)?;
    fs::set_permissions(copy, public(metadata))
}

/// Creates `/dev/null`. Where devices are refused, an empty file serves the programs that only read it.
fn create_null(path: &Path) -> io::Result<()> {
    Command::new("mknod").args(["-m", "666"]).arg(path).args(["c", "1", "3"]).output()?;
    if File::open(path).is_err() {
        if_present(fs::remove_file(path))?;
        File::create(path)?.set_permissions(Permissions::from_mode(0o644))?;
    }
    Ok(())
}
