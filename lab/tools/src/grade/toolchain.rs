//! A language's toolchain in the sandbox, where it builds and runs one solution at a time.
//!
//! Invariants: the sandbox holds the given code and one solution, never the reference solution. Only builds of the
//! starter write the compiler's saved cache; a student's build gets a copy.

use std::{
    collections::BTreeMap,
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    design::language::{self, Language},
    error::{Error, Result, at},
    sandbox::{self, Access, Area, Job, Role, files},
    tree,
};

/// The contents of files by their paths in a handout, as in `raft/solution.py`.
pub type Files = BTreeMap<PathBuf, Vec<u8>>;

/// The directories of a language that are not given code.
const NOT_GIVEN: [&str; 5] = ["raft", "rpc", "starter", "target", "tests"];

pub struct Toolchain<'a> {
    language: &'a Language,
    /// The directory of the solution, `rpc` or `raft`.
    project: &'a str,
    executable: PathBuf,
    access: Access,
    pub directory: tree::Scratch,
}

impl<'a> Toolchain<'a> {
    /// Finds the toolchain, and checks it with the starter, so that a later failure is the submission's.
    pub fn prepare(language: &'a Language, project: &'a str) -> Result<Self> {
        let (sandbox, readable) = (sandbox::current()?, locate(language)?);
        let directory = tree::Scratch::claim(&format!("sandbox/{}", language.name))?;
        let root = directory.canonicalize().map_err(at(&*directory))?;
        let root = root.join(if sandbox.uses_chroot() { "chroot" } else { "areas" });
        let (executable, home) = (readable[0].clone(), readable.get(1).cloned().unwrap_or_default());
        let mut access = Access { sandbox, root, readable, variables: BTreeMap::new() };
        let scratch = access.inside(Area::Scratch);
        for (name, value) in &language.grading.variables {
            let value = value.replace("{toolchain}", &home.to_string_lossy());
            access.variables.insert(name.clone(), value.replace("{cache}", &format!("{scratch}/cache")));
        }
        access.variables.insert("TMPDIR".to_owned(), scratch);
        access.add_dependencies(&language.grading.omit)?;
        if let Some(path) = access.readable.iter().find(|path| tree::root().starts_with(path)) {
            let (title, path) = (&language.title, path.display());
            return Err(Error::Usage(format!("{title} programs can read {path}; move this repository out of it")));
        }
        let toolchain = Self { language, project, executable, access, directory };
        toolchain.refresh_root()?;
        toolchain.check_starter()?;
        Ok(toolchain)
    }

    /// Creates the root directory, unless it is complete and has this version of the toolchain.
    fn refresh_root(&self) -> Result<()> {
        let (mut hasher, omit) = (DefaultHasher::new(), &self.language.grading.omit);
        for path in self.access.readable.iter().chain([&self.executable]) {
            let metadata = fs::metadata(path).map_err(at(path))?;
            (path, omit, metadata.is_file().then(|| (metadata.len(), metadata.mtime()))).hash(&mut hasher);
        }
        // A container image may have been built where devices are allowed.
        let has_null = !self.access.sandbox.uses_chroot() || fs::File::open(self.access.root.join("dev/null")).is_ok();
        let stamp = self.access.root.join(format!("version-{:x}", hasher.finish()));
        if !(stamp.exists() && has_null) {
            tree::remove(&self.access.root)?;
            self.access.create_root(omit)?;
            tree::write(&stamp, "")?;
        }
        Ok(())
    }

    fn check_starter(&self) -> Result<()> {
        let failed = |output| {
            let (title, executable) = (&self.language.title, self.executable.display());
            Error::Usage(format!(
                "the {title} starter fails in the sandbox with {executable}; put a supported version first in PATH:\n\
                 {output}"
            ))
        };
        let starter = starter(self.language, self.project)?;
        let solution = self.build_with(&starter, Job::without_limits)?.map_err(failed)?;
        let (cache, saved) = (self.access.outside(Area::Scratch).join("cache"), self.directory.join("cache"));
        tree::remove(&saved)?;
        fs::rename(&cache, saved).map_err(at(cache))?;
        solution.run()?.map_err(failed)
    }

    /// Builds a solution with the given code, and returns the job that runs it, or else the compiler's errors.
    pub fn build(&self, solution: &Files) -> Result<std::result::Result<Job, String>> {
        let built = self.build_with(solution, |job| job)?;
        tree::remove(&self.access.outside(Area::Scratch))?;
        Ok(built)
    }

    fn build_with(&self, solution: &Files, adapt: fn(Job) -> Job) -> Result<std::result::Result<Job, String>> {
        let [source, out, scratch] = [Area::Source, Area::Out, Area::Scratch].map(|area| self.access.outside(area));
        for area in [&source, &out, &scratch] {
            tree::remove(area)?;
            fs::create_dir(area).map_err(at(area))?;
        }
        let is_given = |name: &Path| !NOT_GIVEN.iter().any(|it| name.starts_with(it));
        let given = read(&tree::root().join(self.language.directory()), is_given)?;
        for (name, contents) in given.iter().chain(solution) {
            tree::write(&source.join(name), contents)?;
        }
        files::publish(&source)?;
        files::publish(&out)?;
        copy_cache(&self.directory.join("cache"), &scratch.join("cache"))?;
        let Language { build, run, .. } = self.language;
        let built = if build.is_empty() { Ok(()) } else { adapt(self.job(Role::Build, build)).run()? };
        Ok(built.map(|()| self.job(Role::Solution, run)))
    }

    fn job(&self, role: Role, command: &[String]) -> Job {
        let mut words = language::expand(command, self.project, &self.access.inside(Area::Out));
        // PATH may lead to a version manager's script, which cannot run in the sandbox.
        if !words[0].contains('/') {
            let sibling = self.executable.with_file_name(&words[0]);
            let is_readable = sibling.exists() && self.access.readable.iter().any(|it| sibling.starts_with(it));
            words[0] = if is_readable { &sibling } else { &self.executable }.display().to_string();
        }
        Job::new(role, words, Some(self.access.clone()))
    }
}

/// The toolchain's executable, and then its directories.
pub fn locate(language: &Language) -> Result<Vec<PathBuf>> {
    let Language { title, grading, .. } = language;
    let missing = |cause: &str| {
        Error::Usage(format!("cannot find the {title} toolchain ({}); install it and add it to PATH", cause.trim()))
    };
    let output = Command::new(&grading.locate[0]).args(&grading.locate[1..]).output();
    let output = output.map_err(|error| missing(&format!("{}: {error}", grading.locate[0])))?;
    if !output.status.success() || output.stdout.is_empty() {
        return Err(missing(&String::from_utf8_lossy(&output.stderr)));
    }
    String::from_utf8_lossy(&output.stdout).lines().map(|path| fs::canonicalize(path).map_err(at(path))).collect()
}

/// The files of a project in a new handout.
fn starter(language: &Language, project: &str) -> Result<Files> {
    read(&tree::root().join(language.directory()).join("starter"), |name| name.starts_with(project))
}

/// The wanted files below `top`, except hidden ones and links.
pub fn read(top: &Path, is_wanted: impl Fn(&Path) -> bool) -> Result<Files> {
    let mut found = Files::new();
    files::walk(top, &["__pycache__".to_owned()], |path, metadata| {
        let name = path.strip_prefix(top).unwrap_or(path);
        // A tool's hidden cache may describe the reference solution.
        let is_hidden = name.iter().any(|part| part.as_encoded_bytes().starts_with(b"."));
        if metadata.is_file() && !is_hidden && is_wanted(name) {
            found.insert(name.to_owned(), fs::read(path)?);
        }
        Ok(())
    })?;
    Ok(found)
}

fn copy_cache(saved: &Path, cache: &Path) -> Result<()> {
    fs::create_dir_all(saved).map_err(at(saved))?;
    files::walk(saved, &[], |path, metadata| {
        let copy = cache.join(path.strip_prefix(saved).expect("invariant: a walk stays below its top"));
        if metadata.is_dir() { fs::create_dir_all(copy) } else { fs::copy(path, copy).map(drop) }
    })
}
