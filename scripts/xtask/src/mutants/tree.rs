//! A copy of the tree below the target folder, in which one bug at a time is put and taken out again.
//!
//! It has a build folder of its own. What a bug does not touch is not compiled again: files keep their times unless their content has
//! changed, and the compiler works incrementally there, without debug information.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use super::patch::{Patch, Tests};
use crate::error::{Error, Result, ToolError};
use crate::tree;
use crate::verdict::{self, Verdict};

/// The profile of the simulation campaigns.
const PROFILE: &str = "optimized";

/// See the module.
pub struct Tree {
    folder: PathBuf,
    target: PathBuf,
}

/// A copy with a bug in it; it is taken out again when this goes.
pub struct Applied<'a> {
    tree: &'a Tree,
    patch: &'a Patch,
}

impl Tree {
    /// Copies all files that git knows, or would take in, as they are now, into a folder of this name.
    pub fn copy(name: &str) -> Result<Self> {
        let target = tree::target();
        let copy = Self { folder: target.join("mutants").join(name), target: target.join("mutants/build") };
        tree::copy(&copy.folder)?;
        Ok(copy)
    }

    /// Puts a bug in.
    pub fn apply<'a>(&'a self, patch: &'a Patch) -> Result<Applied<'a>> {
        let output = self.patch(patch, false)?;
        if !output.status.success() {
            let reason = format!("the patch no longer applies: {}", String::from_utf8_lossy(&output.stderr).trim());
            return Err(Error::Patch { path: patch.path.clone(), reason });
        }
        Ok(Applied { tree: self, patch })
    }

    fn patch(&self, patch: &Patch, reverse: bool) -> Result<Output> {
        let mut command = Command::new("git");
        // The copy is no repository, and must not be taken for a part of the one around it.
        command.env("GIT_DIR", self.folder.join("none")).current_dir(&self.folder).arg("apply");
        if reverse {
            command.arg("--reverse");
        }
        command.arg(&patch.path).output().map_err(|error| ToolError::Git(error.to_string()).into())
    }

    /// Compiles a program of a crate, as the tree is now.
    pub fn build(&self, package: &str, program: &str) -> Result<()> {
        must_succeed(self.cargo(&["build", "-q", "-p", package, "--bin", program]))
    }

    /// Runs a compiled campaign up to its first failure.
    pub fn campaign(&self, program: &str, arguments: &[&str]) -> Result<Option<Verdict>> {
        Ok(verdict::of_campaign(&self.run(program, arguments)?))
    }

    /// What a compiled program prints.
    pub fn run(&self, program: &str, arguments: &[&str]) -> Result<String> {
        let output = Command::new(self.target.join(PROFILE).join(program)).args(arguments).output();
        let output = output.map_err(|error| ToolError::Cargo(error.to_string()))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs the graded tests of a project; those that fail.
    pub fn graded(&self, package: &str, test: &str, project: &str) -> Result<Vec<Verdict>> {
        must_succeed(self.cargo(&["test", "-q", "-p", package, "--test", test, "--no-run"]))?;
        let tag = format!("_{project}");
        let output = self.cargo(&["test", "-q", "-p", package, "--test", test, "--no-fail-fast", "--", &tag]).output();
        let output = output.map_err(|error| ToolError::Cargo(error.to_string()))?;
        Ok(verdict::of_tests(&String::from_utf8_lossy(&output.stdout)))
    }

    /// Runs tests that a patch names; those that fail.
    pub fn named_tests(&self, patch: &Patch, tests: &Tests) -> Result<Vec<Verdict>> {
        let mut arguments = vec!["test", "-q", "-p", &tests.package];
        match tests.target.as_str() {
            "lib" => arguments.push("--lib"),
            file => arguments.extend(["--test", file]),
        }
        let only_build: Vec<&str> = arguments.iter().copied().chain(["--no-run"]).collect();
        must_succeed(self.cargo(&only_build))?;
        arguments.extend(["--", "--include-ignored"]);
        arguments.extend(tests.names.iter().map(String::as_str));
        let output = self.cargo(&arguments).output().map_err(|error| ToolError::Cargo(error.to_string()))?;
        let output = String::from_utf8_lossy(&output.stdout);
        if verdict::tests_run(&output) == 0 {
            let reason = format!("no test of {} matches {}", tests.package, tests.names.join(" or "));
            return Err(Error::Patch { path: patch.path.clone(), reason });
        }
        Ok(verdict::of_unit_tests(&output))
    }

    fn cargo(&self, arguments: &[&str]) -> Command {
        let mut command = tree::cargo();
        command.args([arguments[0], "--profile", PROFILE]).args(&arguments[1..]);
        command.current_dir(&self.folder).stdin(Stdio::null());
        command.env("CARGO_INCREMENTAL", "1");
        command.env("CARGO_TARGET_DIR", &self.target);
        command
    }
}

impl Drop for Applied<'_> {
    fn drop(&mut self) {
        let taken_out = self.tree.patch(self.patch, true).is_ok_and(|output| output.status.success());
        assert!(taken_out, "cannot revert the patch {}", self.patch.name);
    }
}

impl Applied<'_> {
    /// What does not compile now does not because of the bug.
    pub fn blame(&self, error: Error) -> Error {
        Error::Patch {
            path: self.patch.path.clone(),
            reason: format!("the tree does not compile with this patch:\n{error}"),
        }
    }
}

fn must_succeed(mut command: Command) -> Result<()> {
    let output = command.output().map_err(|error| ToolError::Cargo(error.to_string()))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(ToolError::Cargo(String::from_utf8_lossy(&output.stderr).into_owned()).into())
    }
}
