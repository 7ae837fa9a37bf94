//! The test programs of a project, compiled by cargo, and the graded tests in them.

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader, IsTerminal, Read, stderr},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{Mutex, PoisonError},
    thread,
};

use serde::Deserialize;

use super::{guard::Guard, progress::Progress};
use crate::{
    error::{Error, Result, at},
    tree,
};

/// A tree whose tests are run.
pub struct Runner {
    folder: PathBuf,
    target: PathBuf,
    locked_in: bool,
    /// If the tree is a copy that shares this tree's compiled dependencies: a path of `env` that only this copy uses.
    wrapper: Option<PathBuf>,
    /// Whether the compiler's errors are returned instead of printed.
    is_silent: bool,
    /// The compiler's warnings, if they are kept for a student's terminal.
    warnings: Option<Mutex<BTreeSet<String>>>,
}

/// A compiled test program.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Program {
    /// `package/target`, as in `raftstore/stores`. The unit tests of a library are `package/lib`.
    pub name: String,
    /// The file.
    pub file: PathBuf,
    /// The folder of its crate, in which cargo would run it.
    pub package: PathBuf,
    /// Whether it runs in the grader's sandbox.
    pub locked_in: bool,
    /// Variables that it is given, and their values.
    pub variables: Vec<(String, String)>,
    /// Further flags of libtest, with which its tests run.
    pub flags: &'static [&'static str],
    /// When its tests are stopped early.
    pub(crate) guard: Guard,
}

/// What cargo says of something that it has compiled, or could not. Each message lacks some of this.
#[derive(Deserialize)]
struct Message {
    #[serde(default)]
    executable: Option<PathBuf>,
    #[serde(default)]
    manifest_path: PathBuf,
    #[serde(default)]
    package_id: String,
    #[serde(default)]
    target: Target,
    #[serde(default)]
    profile: Profile,
    #[serde(default, rename = "message")]
    complaint: Complaint,
}

/// What the compiler has to say, if the message is one of that.
#[derive(Default, Deserialize)]
struct Complaint {
    #[serde(default)]
    level: String,
    #[serde(default)]
    rendered: Option<String>,
}

#[derive(Default, Deserialize)]
struct Profile {
    test: bool,
}

#[derive(Default, Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

impl Message {
    fn program_name(&self) -> String {
        // A package id ends in `directory#version`, or in `directory#name@version` if the two names differ.
        let (directory, fragment) = self.package_id.rsplit_once('#').unwrap_or_default();
        let package = fragment.split_once('@').map_or_else(|| directory.rsplit('/').next(), |(name, _)| Some(name));
        let is_library = self.target.kind.iter().any(|kind| kind.ends_with("lib"));
        format!("{}/{}", package.unwrap_or_default(), if is_library { "lib" } else { &self.target.name })
    }
}

impl Runner {
    /// For this tree.
    pub fn here() -> Self {
        Self::of_copy(tree::root(), &tree::target())
    }

    /// For a copy, which is compiled in a folder of its own.
    pub fn of_copy(folder: &Path, target: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            target: target.to_owned(),
            locked_in: false,
            wrapper: None,
            is_silent: false,
            warnings: None,
        }
    }

    /// For a copy that shares this tree's compiled dependencies.
    pub(crate) fn beside(folder: &Path) -> Self {
        Self { wrapper: Some("env".into()), ..Self::of_copy(folder, &tree::target()) }
    }

    /// For the copy `tree` in a scratch directory. It shares this tree's compiled dependencies, but its programs go into
    /// `build` beside it.
    #[cfg(feature = "full")]
    pub fn in_scratch(scratch: &tree::Scratch) -> Result<Self> {
        let wrapper = scratch.join("env");
        if !wrapper.exists() {
            std::os::unix::fs::symlink("/usr/bin/env", &wrapper).map_err(at(&wrapper))?;
        }
        Ok(Self { wrapper: Some(wrapper), ..Self::of_copy(&scratch.join("tree"), &scratch.join("build")) })
    }

    /// Returns the compiler's errors instead of printing them.
    pub fn silenced(self) -> Self {
        Self { is_silent: true, ..self }
    }

    /// Like [`silenced`](Self::silenced), but keeps the warnings, and uses colours on a terminal.
    pub(crate) fn deferring(self) -> Self {
        Self { warnings: Some(Mutex::default()), ..self.silenced() }
    }

    /// The warnings that were kept.
    pub(crate) fn into_warnings(self) -> String {
        self.warnings.into_iter().flat_map(|it| it.into_inner().unwrap_or_else(PoisonError::into_inner)).collect()
    }

    /// The tree.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Its target directory.
    pub fn target(&self) -> &Path {
        &self.target
    }

    /// The same for a submission: its compilation has limits, and its tests run in the sandbox.
    #[cfg(feature = "full")]
    pub fn locked_in(self) -> Self {
        Self { locked_in: true, ..self.silenced() }
    }

    /// Cargo, in the tree and with its directories.
    pub fn cargo(&self) -> Result<Command> {
        let mut cargo = tree::cargo();
        #[cfg(feature = "full")]
        if self.locked_in {
            cargo = crate::sandbox::cargo()?;
        }
        cargo.current_dir(&self.folder).env("CARGO_TARGET_DIR", &self.target);
        // Cargo tells copies of a crate apart only by the paths of their wrappers. This one changes nothing.
        if let Some(wrapper) = &self.wrapper {
            cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper);
        }
        if self.shares_build_directory() {
            cargo.env("CARGO_BUILD_BUILD_DIR", tree::target());
        }
        Ok(cargo)
    }

    /// Compiles the test programs that these arguments of `cargo test` select. Each diagnostic appears once, even if
    /// several targets have it: on stderr, or if the runner is silent, in the error.
    pub fn build(&self, arguments: &[String]) -> Result<Vec<Program>> {
        let mut cargo = self.cargo()?;
        cargo.arg("test").args(arguments);
        let is_shown = !self.is_silent || self.warnings.is_some();
        let has_colours = is_shown && stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        let format = if has_colours { "json-diagnostic-rendered-ansi" } else { "json" };
        cargo.args(["--color=never", "--no-run", "--message-format", format]);
        cargo.stdout(Stdio::piped()).stderr(Stdio::piped());
        let failed = |error: std::io::Error| Error::Cargo(error.to_string());
        let mut child = cargo.spawn().map_err(failed)?;
        let output = child.stdout.take().expect("invariant: stdout is piped");
        let notices = child.stderr.take().expect("invariant: stderr is piped");
        let notices = thread::spawn(|| read_notices(notices));
        let (mut programs, mut errors, mut seen) = (Vec::new(), String::new(), BTreeSet::new());
        let mut progress = Progress::new("crates compiled: ", " so far");
        for line in BufReader::new(output).lines() {
            progress.advance();
            // A build script may print anything.
            let Ok(message) = serde_json::from_str::<Message>(&line.map_err(failed)?) else { continue };
            let name = message.program_name();
            if let Some(text) = message.complaint.rendered.filter(|text| seen.insert(identity(text))) {
                match (message.complaint.level.as_str(), &self.warnings) {
                    _ if !self.is_silent => {
                        progress.clear();
                        eprint!("{text}");
                    }
                    ("warning", Some(kept)) => _ = kept.lock().unwrap_or_else(PoisonError::into_inner).insert(text),
                    (level, _) if level.starts_with("error") => errors += &text,
                    _ => {}
                }
            }
            if let (Some(file), true) = (message.executable, message.profile.test) {
                let file = self.beside_own_programs(file)?;
                let package = message.manifest_path.parent().map(Path::to_owned).unwrap_or_default();
                let (locked_in, guard) = (self.locked_in, Guard::default());
                programs.push(Program { name, file, package, locked_in, variables: Vec::new(), flags: &[], guard });
            }
        }
        drop(progress);
        let status = child.wait().map_err(failed)?;
        let summary = notices.join().expect("invariant: reading lines does not panic");
        if !status.success() && errors.is_empty() {
            eprint!("{summary}");
        }
        #[cfg(feature = "full")]
        errors.extend(crate::sandbox::why_compilation_ended(status));
        if status.success() { Ok(programs) } else { Err(Error::DoesNotCompile { errors }) }
    }

    /// Whether cargo compiles in this tree's target directory, but puts the programs into another.
    fn shares_build_directory(&self) -> bool {
        self.wrapper.is_some() && self.target != tree::target()
    }

    /// Links a test program into the copy's target directory. Tests find the programs that they start by their own path.
    fn beside_own_programs(&self, test: PathBuf) -> Result<PathBuf> {
        let is_outside = self.shares_build_directory() && !test.starts_with(&self.target);
        let Some(name) = test.strip_prefix(tree::target()).ok().filter(|_| is_outside) else { return Ok(test) };
        let link = self.target.join(name);
        link.parent().map_or(Ok(()), fs::create_dir_all).map_err(at(&link))?;
        if link.exists() {
            fs::remove_file(&link).map_err(at(&link))?;
        }
        fs::hard_link(&test, &link).map_err(at(&link)).map(|()| link)
    }
}

/// A diagnostic's code and location. Its text differs between a library and its tests, which spell types differently.
fn identity(diagnostic: &str) -> String {
    let located = diagnostic.split_once(':').zip(diagnostic.lines().find(|line| line.contains("-->")));
    located.map_or(diagnostic.to_owned(), |((code, _), place)| format!("{code}{place}"))
}

/// Prints what cargo waits for. Returns its other notices, which matter only if the compiler has given no reason.
fn read_notices(output: impl Read) -> String {
    const WAITS: [&str; 4] = ["Blocking ", "Downloading ", "Updating ", "warning: spurious network"];
    const PROGRESS: [&str; 3] = ["Compiling ", "Downloaded ", "Locking "];
    let mut summary = String::new();
    for line in BufReader::new(output).split(b'\n').map_while(|line| line.ok()) {
        let line = String::from_utf8_lossy(&line);
        let is_one_of = |starts: &[&str]| starts.iter().any(|it| line.trim_start().starts_with(it));
        if is_one_of(&WAITS) {
            eprintln!("{}{line}", if stderr().is_terminal() { "\r\x1b[K" } else { "" });
        } else if !is_one_of(&PROGRESS) {
            summary.extend([&line, "\n"]);
        }
    }
    summary
}

impl Program {
    /// A command that runs it as cargo would.
    pub fn command(&self) -> Command {
        let mut command = self.launcher();
        command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package).stdin(Stdio::null());
        command.envs(self.variables.clone());
        command
    }

    fn launcher(&self) -> Command {
        #[cfg(feature = "full")]
        if self.locked_in {
            return crate::sandbox::test_command(self);
        }
        Command::new(&self.file)
    }

    /// Paths of its tests; with `--ignored` among the `flags`, only of those marked `#[ignore]`.
    pub fn list(&self, flags: &[&str]) -> Result<Vec<String>> {
        let output =
            self.command().arg("--list").args(flags).output().map_err(|error| Error::Cargo(error.to_string()))?;
        if !output.status.success() {
            return Err(Error::Cargo(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
        }
        let listed = String::from_utf8_lossy(&output.stdout);
        Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }
}
