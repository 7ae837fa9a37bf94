//! Grades a design project that is solved in another language than Rust.
//!
//! Invariant: `tinykv-tester` runs outside the sandbox and the student's program inside, so the program can neither
//! see the seeds nor write the verdict.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
};

use super::toolchain::{self, Files, Toolchain};
use crate::{
    design::language::{Language, solution_directory},
    error::{Error, Result, at},
    labs::Project,
    sandbox::{self, Job},
    test_project::{Program, Run, run_tests, settings, single::SLOWDOWN},
    tree,
};

const MOST_FILES: usize = 200;

/// Builds the tester and fills the compiler's cache, so that grading is fast and needs no network.
pub fn prepare(language: &Language) -> Result<()> {
    build_tester()?;
    ["rpc", "raft"].iter().try_for_each(|directory| Toolchain::prepare(language, directory).map(drop))
}

/// Runs the project's tests. The inner error tells the student why none ran; the outer one is the instructor's.
pub fn run(submission: &Path, project: &Project, language: &Language) -> Result<std::result::Result<Run, String>> {
    settings::check()?;
    let directory = directory_of(&project.id)?;
    let (toolchain, file) = (Toolchain::prepare(language, directory)?, build_tester()?);
    let files = read(submission, directory, &language.extension)?;
    if files.len() > MOST_FILES {
        return Ok(Err(format!("{directory} has {} source files; submit at most {MOST_FILES}", files.len())));
    }
    let mut tester = match toolchain.build(&files)? {
        Ok(solution) => tester(file, &toolchain, &solution)?,
        Err(errors) => return Ok(Err(format!("the submission does not compile\n{errors}"))),
    };
    tester.variables.extend(project.scoring.variables());
    let tests = project.tests.iter().map(|test| (tester.clone(), test.name.clone())).collect();
    run_tests(tests, project.limit().saturating_mul(SLOWDOWN)).map(Ok)
}

/// The tester in `file` as a test program for a solution.
pub(super) fn tester(file: PathBuf, toolchain: &Toolchain, solution: &Job) -> Result<Program> {
    let package = toolchain.directory.join("tester");
    tree::remove(&package)?;
    fs::create_dir(&package).map_err(at(&package))?;
    // With both set, the printed replay commands are those of the student's handout.
    let mut variables = ["PROGRAM", "DEFAULT_PROGRAM"].map(|name| (name.to_owned(), solution.shell_command())).to_vec();
    variables.push(("CARGO_TARGET_DIR".to_owned(), "target".to_owned()));
    Ok(Program {
        name: sandbox::TESTER.to_owned(),
        file,
        package,
        locked_in: true,
        variables,
        flags: &[],
        guard: Default::default(),
    })
}

pub(super) fn build_tester() -> Result<PathBuf> {
    let script = tree::root().join("scripts/tester.sh");
    let output = tree::command("bash").arg(&script).stderr(Stdio::inherit()).output().map_err(at(script))?;
    if !output.status.success() {
        return Err(Error::Usage("cannot build tinykv-tester; `bash scripts/tester.sh` shows why".to_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().into())
}

/// The directory with the solution of project `id`. It is an error if the project needs Rust.
pub(super) fn directory_of(id: &str) -> Result<&'static str> {
    let needs_rust = || format!("project {id} can only be solved in Rust; name other PROJECTS, or omit LANGUAGE");
    solution_directory(id).ok_or_else(|| Error::Usage(needs_rust()))
}

/// The source files below `directory` in a clean tree, whose sizes are already limited.
pub(super) fn read(submission: &Path, directory: &str, extension: &str) -> Result<Files> {
    toolchain::read(submission, |name| {
        name.starts_with(directory) && name.extension().is_some_and(|it| it == extension)
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_source_files_of_the_project_are_taken() {
        let top = tempfile::tempdir().unwrap();
        for name in ["raft/a.go", "raft/log/b.go", "raft/c.s", "raft/go.mod", "raft/._a.go", "tinykv/raft.go"] {
            tree::write(&top.path().join(name), "").unwrap();
        }
        let names: Vec<PathBuf> = read(top.path(), "raft", "go").unwrap().into_keys().collect();
        assert_eq!(names, ["raft/a.go", "raft/log/b.go"].map(PathBuf::from));
    }

    #[test]
    fn symbolic_links_are_not_followed() {
        let top = tempfile::tempdir().unwrap();
        tree::write(&top.path().join("rpc/a.go"), "").unwrap();
        symlink("rpc", top.path().join("raft")).unwrap();
        assert!(read(top.path(), "raft", "go").unwrap().is_empty());
        symlink("a.go", top.path().join("rpc/b.go")).unwrap();
        assert_eq!(read(top.path(), "rpc", "go").unwrap().len(), 1);
    }
}
