//! Lets handouts run the program that has generated them, so that a learner compiles the tools once.
//!
//! The program goes into the user's cache, where `scripts/tools.sh` looks for it, and never into a handout, which may be
//! published. Invariant: a cached program is named by the digest of its sources.

use std::{
    cmp::Reverse,
    env, fs, io,
    path::{Path, PathBuf},
    process,
};

use crate::{
    error::{Result, at},
    stamp, tree,
};

/// The file in which a handout names its tools.
pub const VERSION: &str = "lab/tools/version";
/// A handout whose program has left the cache compiles its own.
const CACHED_PROGRAMS: usize = 4;

/// The digest of the tools' sources in this tree.
pub fn version() -> Result<String> {
    let is_source = |name: &String| ["lab/tools/", "scripts/xtask/", "Cargo."].iter().any(|it| name.starts_with(it));
    let mut sources = Vec::new();
    for name in tree::files()?.into_iter().filter(is_source) {
        sources.extend(fs::read(tree::root().join(&name)).map_err(at(&name))?);
    }
    Ok(stamp::digest(&sources))
}

/// Copies this program into the cache. A failure only costs the handout a build.
pub fn share() -> Result<()> {
    let variable = |name| env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    let Some(cache) = variable("XDG_CACHE_HOME").or(variable("HOME").map(|it| it.join(".cache"))) else {
        return Ok(());
    };
    let (directory, version) = (cache.join("tinykv/tools"), version()?);
    if let Err(error) = tree::running_program().and_then(|program| install(&program, &directory, &version)) {
        eprintln!("warning: the handout will compile its own tools: {}: {error}", directory.display());
    }
    Ok(())
}

fn install(program: &Path, directory: &Path, version: &str) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let mut others = Vec::from_iter(fs::read_dir(directory)?.flatten().filter(|it| it.file_name() != version));
    others.sort_by_cached_key(|it| Reverse(it.metadata().and_then(|it| it.modified()).ok()));
    others.iter().skip(CACHED_PROGRAMS - 1).try_for_each(|it| fs::remove_file(it.path()))?;
    let partial = directory.join(format!("{version}.{}", process::id()));
    fs::copy(program, &partial)?;
    fs::rename(partial, directory.join(version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_bounded_and_keeps_the_newest_program() {
        let (program, cache) = (tree::root().join("scripts/tools.sh"), tempfile::tempdir().unwrap());
        "abcdeff".chars().for_each(|version| install(&program, cache.path(), &version.to_string()).unwrap());
        assert_eq!(fs::read_dir(&cache).unwrap().count(), CACHED_PROGRAMS);
        assert_eq!(fs::read(cache.path().join("f")).unwrap(), fs::read(program).unwrap());
    }
}
