//! Copies a tree and its build for a hunt.
//!
//! Invariant: no build in the copy changes a file of the original. Only files that the compiler replaces, and never
//! rewrites, are shared through hard links.

use std::{fs, io, path::Path, time::SystemTime};

use super::catalogue;
use crate::{
    error::{Result, at},
    grade::given::{self, Texts},
    stamp, tree,
};

/// Copies the sources with their times, so that cargo reuses the build, and writes `planted` over them.
pub fn sources(root: &Path, names: &[String], out: &Path, planted: &Texts) -> Result<()> {
    let reveals = |name: &str| {
        [given::FILE, catalogue::PACK, "lab/hunts.toml", ".git"].contains(&name) || name.starts_with("tests/mutants/")
    };
    let (now, directory) = (SystemTime::now(), |name: &str| name.split('/').next().map(str::to_owned));
    for name in names.iter().filter(|name| !reveals(name)) {
        let (from, to) = (root.join(name), out.join(name));
        let original = fs::read(&from).map_err(at(&from))?;
        tree::write_like(&to, planted.get(name).map_or(&original, |text| text.as_bytes()), &from)?;
        // One new file in the crate would give the bug away.
        let is_new = name.ends_with(".rs") && planted.keys().any(|it| directory(it) == directory(name));
        let time = if is_new { Ok(now) } else { fs::metadata(&from).and_then(|it| it.modified()) };
        time.and_then(|time| fs::File::open(&to)?.set_modified(time)).map_err(at(&to))?;
    }
    Ok(())
}

/// Gives the current time to each source that has changed since the last call. Cargo goes by times, and would miss a
/// file that was restored from a backup.
pub fn touch_changed(root: &Path) -> Result<()> {
    let record = root.join("target/hunt-sources.pack");
    let mut digests: Texts = catalogue::unpack(&record).ok().flatten().unwrap_or_default();
    for name in tree::walk(root)?.into_iter().filter(|name| name.ends_with(".rs")) {
        let file = root.join(&name);
        let digest = stamp::digest(&fs::read(&file).map_err(at(&file))?);
        if digests.insert(name, digest.clone()).is_some_and(|before| before != digest) {
            fs::File::open(&file).and_then(|it| it.set_modified(SystemTime::now())).map_err(at(&file))?;
        }
    }
    catalogue::pack(&record, &digests)
}

/// Copies the build of a profile, without the incremental state, which is tied to its path. Of its programs, only
/// xtask and the build scripts are copied.
pub fn build(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    // The directory `out` beside a `run` belongs to a build script, which may rewrite its files.
    let is_compiler_output = from.ends_with("out") && !from.with_file_name("run").exists();
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (name, source, metadata) = (entry.file_name(), entry.path(), entry.metadata()?);
        let (copy, extension) = (to.join(&name), source.extension().unwrap_or_default());
        let is_shared = is_compiler_output && (extension == "rlib" || extension == "rmeta");
        let is_program = (is_compiler_output || from.ends_with("debug"))
            && metadata.is_file()
            && extension.is_empty()
            && !["xtask", "build_script"].iter().any(|kept| name.to_string_lossy().starts_with(kept));
        if is_program || name == "incremental" {
            continue;
        }
        if metadata.is_dir() {
            build(&source, &copy)?;
        } else if metadata.is_file() && !(is_shared && fs::hard_link(&source, &copy).is_ok()) {
            fs::copy(&source, &copy)?;
            fs::File::open(&copy)?.set_modified(metadata.modified()?)?;
        }
    }
    Ok(())
}
