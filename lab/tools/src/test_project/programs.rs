//! The test programs of a project, compiled by cargo, and the graded tests in them.

use std::{
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use serde::Deserialize;

use super::{guard::Guard, progress::Progress};
use crate::{
    error::{Error, Result},
    tree,
};

/// A tree whose tests are run.
pub struct Runner {
    folder: PathBuf,
    target: PathBuf,
    locked_in: bool,
    shares_target: bool,
    /// Whether the compiler's errors are returned instead of printed.
    is_silent: bool,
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
        Self {
            folder: tree::root().to_owned(),
            target: tree::target(),
            locked_in: false,
            shares_target: false,
            is_silent: false,
        }
    }

    /// For a copy, which is compiled in a folder of its own.
    pub fn of_copy(folder: &Path, target: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            target: target.to_owned(),
            locked_in: false,
            shares_target: false,
            is_silent: false,
        }
    }

    /// For a copy that shares this tree's compiled dependencies.
    pub(crate) fn beside(folder: &Path) -> Self {
        Self { shares_target: true, ..Self::of_copy(folder, &tree::target()) }
    }

    /// Returns the compiler's errors instead of printing them.
    pub(crate) fn silenced(self) -> Self {
        Self { is_silent: true, ..self }
    }

    /// The tree.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The same for a submission: its compilation has limits, and its tests run in the sandbox.
    #[cfg(feature = "full")]
    pub fn locked_in(self) -> Self {
        Self { locked_in: true, ..self.silenced() }
    }

    fn cargo(&self) -> Result<Command> {
        #[cfg(feature = "full")]
        if self.locked_in {
            return crate::sandbox::cargo();
        }
        Ok(tree::cargo())
    }

    /// Compiles the test programs that these arguments of `cargo test` select. The compiler's complaints go to stderr, for code that nobody has read into the error; cargo's list of
    /// crates goes nowhere.
    pub fn build(&self, arguments: &[String]) -> Result<Vec<Program>> {
        let mut cargo = self.cargo()?;
        cargo.current_dir(&self.folder).env("CARGO_TARGET_DIR", &self.target);
        // Cargo tells two copies of a crate apart only if one has a wrapper. This one changes nothing.
        cargo.envs(self.shares_target.then_some(("RUSTC_WORKSPACE_WRAPPER", "env")));
        cargo.arg("test").args(arguments);
        let format = if self.is_silent { "json" } else { "json-render-diagnostics" };
        cargo.args(["--quiet", "--no-run", "--message-format", format]).stdout(Stdio::piped());
        let failed = |error: std::io::Error| Error::Cargo(error.to_string());
        let mut child = cargo.spawn().map_err(failed)?;
        let output = child.stdout.take().expect("invariant: stdout is piped");
        let (mut programs, mut errors) = (Vec::new(), String::new());
        let mut progress = Progress::new("crates compiled: ", " so far");
        for line in BufReader::new(output).lines() {
            progress.advance();
            // A build script may print anything.
            let Ok(message) = serde_json::from_str::<Message>(&line.map_err(failed)?) else { continue };
            let name = message.program_name();
            if message.complaint.level == "error" {
                errors.extend(message.complaint.rendered);
            }
            if let (Some(file), true) = (message.executable, message.profile.test) {
                let package = message.manifest_path.parent().map(Path::to_owned).unwrap_or_default();
                let (locked_in, guard) = (self.locked_in, Guard::default());
                programs.push(Program { name, file, package, locked_in, variables: Vec::new(), flags: &[], guard });
            }
        }
        drop(progress);
        let status = child.wait().map_err(failed)?;
        #[cfg(feature = "full")]
        errors.extend(crate::sandbox::why_compilation_ended(status));
        if status.success() { Ok(programs) } else { Err(Error::DoesNotCompile { errors }) }
    }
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
