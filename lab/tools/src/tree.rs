//! The files of the tree, and copies of them.

use std::{
    collections::BTreeSet,
    env,
    ffi::OsStr,
    fs, io,
    ops::Deref,
    os::unix::fs::PermissionsExt,
    path::{Component, Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use serde::de::DeserializeOwned;

use crate::error::{Error, Result, at};

/// Where an upgrade keeps a student's unmerged files. Git sees them, but they are not part of the build.
pub const KEPT: &str = "lab/kept";

/// The top directory of the tree: the one that cargo runs this program for, or else the one around the program or
/// the working directory. A path from the build would be wrong in a copy, which cargo does not rebuild.
pub fn root() -> &'static Path {
    static ROOT: LazyLock<PathBuf> = LazyLock::new(|| {
        let here = env::current_dir().unwrap_or_default();
        let starts =
            [env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from), env::current_exe().ok(), Some(here.clone())];
        let mut directories = starts.iter().flatten().flat_map(|start| start.ancestors());
        directories.find(|it| it.join("labs.toml").is_file()).map_or(here, Path::to_owned)
    });
    &ROOT
}

/// A path that runs this program, even after another command in the tree has made cargo replace its file.
pub(crate) fn running_program() -> io::Result<PathBuf> {
    let file = env::current_exe()?;
    // Linux appends " (deleted)" to a replaced file's path. Other processes open the result too, so `self` is resolved.
    if file.exists() { Ok(file) } else { Ok(fs::canonicalize("/proc/self")?.join("exe")) }
}

/// Where cargo puts what it builds.
pub fn target() -> PathBuf {
    let chosen = env::var_os("CARGO_TARGET_DIR").and_then(|it| std::path::absolute(it).ok());
    chosen.unwrap_or_else(|| root().join("target"))
}

/// A directory below [`target`] in which one command at a time changes and builds a copy of the tree.
pub struct Scratch {
    directory: PathBuf,
    _lock: fs::File,
}

impl Scratch {
    /// Waits until no other command uses the directory `name`. Two at once would test each other's code.
    pub fn claim(name: &str) -> Result<Self> {
        Self::at(target().join(name))
    }

    /// The same for a directory anywhere.
    pub fn at(directory: PathBuf) -> Result<Self> {
        let file = directory.join("lock");
        let lock = fs::create_dir_all(&directory).and_then(|()| fs::File::create(&file)).map_err(at(&file))?;
        if lock.try_lock().is_err() {
            eprintln!("waiting for another command that uses {}", directory.display());
            lock.lock().map_err(at(file))?;
        }
        Ok(Self { directory, _lock: lock })
    }
}

impl Deref for Scratch {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.directory
    }
}

/// A command for a program that is or starts cargo, without the variables with which `cargo run` describes this package.
///
/// Some build scripts watch those variables, so a nested cargo would otherwise rebuild them and everything above them.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            command.env_remove(name);
        }
    }
    command
}

/// The cargo that started this program.
pub fn cargo() -> Command {
    command(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// Names of all files that git knows, or would take in, except those in [`KEPT`]; relative to the root, in order.
pub fn files() -> Result<Vec<String>> {
    files_of(root())
}

/// The same for the tree in `root`.
pub(crate) fn files_of(root: &Path) -> Result<Vec<String>> {
    let mut git = Command::new("git");
    git.current_dir(root).args(["ls-files", "--cached", "--others", "--exclude-standard", "-z"]);
    let listed = git.output().map_err(|error| Error::Git(error.to_string()))?;
    if !listed.status.success() {
        return Err(Error::Git(String::from_utf8_lossy(&listed.stderr).trim().to_owned()));
    }
    let mut names = names_in(&listed.stdout);
    // What git knows may have been deleted.
    names.retain(|name| root.join(name).is_file() && !Path::new(name).starts_with(KEPT));
    names.sort();
    names.dedup();
    Ok(names)
}

/// Reads a TOML file of the tree.
pub fn read_toml<T: DeserializeOwned>(name: &str) -> Result<T> {
    let text = fs::read_to_string(root().join(name)).map_err(at(name))?;
    toml::from_str(&text).map_err(|error| Error::Usage(format!("{name}: {error}")))
}

/// Writes a file, and creates its directory if necessary.
pub fn write(file: &Path, contents: &(impl AsRef<[u8]> + ?Sized)) -> Result<()> {
    file.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(file, contents)).map_err(at(file))
}

/// The same, with the permissions of `model` if that is executable.
pub fn write_like(file: &Path, contents: &[u8], model: &Path) -> Result<()> {
    write(file, contents)?;
    match fs::metadata(model).map(|it| it.permissions()) {
        Ok(permissions) if permissions.mode() & 0o100 != 0 => fs::set_permissions(file, permissions).map_err(at(file)),
        _ => Ok(()),
    }
}

/// The contents of a file, or `None` if it does not exist.
pub fn read_if_present(file: &Path) -> Result<Option<Vec<u8>>> {
    match fs::read(file) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(at(file)),
    }
}

/// Fails if the directory exists and is not empty.
pub fn must_be_empty(out: &Path) -> Result<()> {
    let is_empty = match fs::read_dir(out) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => true,
        Err(error) => return Err(at(out)(error)),
    };
    if is_empty { Ok(()) } else { Err(Error::NotEmpty { path: out.to_owned() }) }
}

/// Whether a relative path stays inside its tree.
pub fn is_inside(name: &str) -> bool {
    Path::new(name).components().all(|part| matches!(part, Component::Normal(_)))
}

/// The paths of the files in a tree that git may not know, without builds, backups and other handouts inside it.
pub fn walk(root: &Path) -> Result<Vec<String>> {
    let (mut names, mut waiting) = (Vec::new(), vec![String::new()]);
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(root.join(&directory)).map_err(at(root.join(&directory)))? {
            let entry = entry.map_err(at(root.join(&directory)))?;
            let name = format!("{directory}{}", entry.file_name().to_string_lossy());
            let is_skipped = [".git", ".upgrade", KEPT, "target"].contains(&name.as_str());
            if entry.path().is_file() {
                names.push(name);
            } else if entry.file_type().is_ok_and(|it| it.is_dir())
                && !is_skipped
                && !entry.path().join("labs.toml").exists()
            {
                waiting.push(name + "/");
            }
        }
    }
    Ok(names)
}

/// What git prints in a directory, or `None` if it fails there.
pub fn git(directory: &Path, arguments: &[&str]) -> Result<Option<Vec<u8>>> {
    let output = Command::new("git").current_dir(directory).args(arguments).output().map_err(at("git"))?;
    Ok(output.status.success().then_some(output.stdout))
}

/// The paths that git lists with `-z`.
pub fn names_in(listed: &[u8]) -> Vec<String> {
    String::from_utf8_lossy(listed).split_terminator('\0').map(str::to_owned).collect()
}

/// Makes `directory` a copy of the tree. Unchanged files keep their times, so cargo does not rebuild them.
#[cfg(feature = "full")]
pub fn copy(directory: &Path) -> Result<()> {
    copy_with(directory, crate::bugs::Texts::new())
}

/// The same, with these files in place of the tree's.
#[cfg(feature = "full")]
pub fn copy_with(directory: &Path, changed: crate::bugs::Texts) -> Result<()> {
    let mut files = crate::snapshot::Snapshot::of_tree()?;
    files.texts.extend(changed);
    files.write(directory)
}

/// Makes `directory` hold exactly these files. Unchanged files keep their times, so cargo does not rebuild them.
pub(crate) fn mirror<'a>(directory: &Path, files: impl Iterator<Item = (&'a String, &'a [u8])>) -> Result<()> {
    let mut kept = BTreeSet::new();
    for (name, contents) in files {
        let file = directory.join(name);
        if !fs::read(&file).is_ok_and(|there| there == contents) {
            write_like(&file, contents, &root().join(name))?;
        }
        kept.insert(file);
    }
    remove_others(directory, &kept)
}

/// Removes all files below `folder` but these.
pub fn remove_others(folder: &Path, kept: &BTreeSet<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(folder).map_err(at(folder))? {
        let path = entry.map_err(at(folder))?.path();
        if path.is_dir() {
            remove_others(&path, kept)?;
        } else if !kept.contains(&path) {
            fs::remove_file(&path).map_err(at(&path))?;
        }
    }
    Ok(())
}

/// Removes a folder with all that is in it, if there is one.
pub fn remove(folder: &Path) -> Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(at(folder)(error)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scratch_directory_is_locked_until_it_is_dropped() {
        let scratch = Scratch::claim("scratch-test").unwrap();
        let other = fs::File::open(scratch.join("lock")).unwrap();
        assert!(other.try_lock().is_err());
        drop(scratch);
        other.lock().unwrap();
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_program_whose_file_is_gone_still_starts_itself() {
        const NAME: &str = "tree::tests::a_program_whose_file_is_gone_still_starts_itself";
        let file = running_program().unwrap();
        if file.ends_with("doomed") {
            fs::remove_file(file).unwrap();
            let mut shell = Command::new("sh");
            let listed = shell.args(["-c", "exec \"$0\" --list"]).arg(running_program().unwrap()).output().unwrap();
            return assert!(String::from_utf8_lossy(&listed.stdout).contains(NAME), "{listed:?}");
        }
        let directory = tempfile::tempdir_in(file.parent().unwrap()).unwrap();
        let link = directory.path().join("doomed");
        fs::hard_link(file, &link).unwrap();
        let output = Command::new(&link).args(["--exact", NAME]).output().unwrap();
        assert!(output.status.success() && !link.exists(), "{output:?}");
    }
}
