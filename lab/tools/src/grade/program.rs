//! Grades a design project that is solved in another language than Rust.
//!
//! Invariant: `tinykv-tester` runs outside the sandbox and the student's program inside, so the program can neither
//! see the seeds nor write the verdict.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
};

use super::toolchain::{Files, Toolchain};
use crate::{
    design::language::{Language, solution_directory},
    error::{Error, Result, at},
    labs::Project,
    sandbox::{self, Job},
    test_project::{Program, Run, run_tests, settings},
    tree,
};

/// A program gets this many times a project's time limit.
const SLOWDOWN: u32 = 5;

const MOST_FILES: usize = 200;
const LARGEST_FILE: u64 = 1 << 20;
const LONGEST_PATH: usize = 255;

/// Builds the tester and fills the compiler's cache, so that grading is fast and needs no network.
pub fn prepare(language: &Language) -> Result<()> {
    build_tester()?;
    ["rpc", "raft"].iter().try_for_each(|directory| Toolchain::prepare(language, directory).map(drop))
}

/// Runs the project's tests. The inner error tells the student why none ran; the outer one is the instructor's.
pub fn run(submission: &Path, project: &Project, language: &Language) -> Result<std::result::Result<Run, String>> {
    settings::check()?;
    let directory = directory_of(project)?;
    let (toolchain, file) = (Toolchain::prepare(language, directory)?, build_tester()?);
    let solution = match read(submission, directory, &language.extension) {
        Ok(files) => toolchain.build(&files)?.map_err(|errors| format!("the submission does not compile\n{errors}")),
        Err(refusal) => Err(refusal),
    };
    let tester = match solution {
        Ok(solution) => tester(file, &toolchain, &solution)?,
        Err(refusal) => return Ok(Err(refusal)),
    };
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
    Ok(Program { name: sandbox::TESTER.to_owned(), file, package, locked_in: true, variables })
}

pub(super) fn build_tester() -> Result<PathBuf> {
    let script = tree::root().join("scripts/tester.sh");
    let output = tree::command("bash").arg(&script).stderr(Stdio::inherit()).output().map_err(at(script))?;
    if !output.status.success() {
        return Err(Error::Usage("cannot build tinykv-tester; `bash scripts/tester.sh` shows why".to_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().into())
}

fn directory_of(project: &Project) -> Result<&'static str> {
    let needs_rust = || Error::Usage(format!("{} can be solved only in Rust; omit LANGUAGE", project.id));
    solution_directory(&project.id).ok_or_else(needs_rust)
}

/// The source files below `directory`. It follows no symbolic link, which could lead to the reference solution.
pub(super) fn read(submission: &Path, directory: &str, extension: &str) -> std::result::Result<Files, String> {
    let (mut files, mut waiting) = (Files::new(), vec![PathBuf::from(directory)]);
    while let Some(name) = waiting.pop() {
        let failed = |error: std::io::Error| format!("{} cannot be read: {error}", name.display());
        let metadata = fs::symlink_metadata(submission.join(&name)).map_err(failed)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(submission.join(&name)).map_err(failed)? {
                let entry = entry.map_err(failed)?.file_name();
                waiting.extend((!entry.as_encoded_bytes().starts_with(b".")).then(|| name.join(entry)));
            }
        } else if name.extension().is_some_and(|it| it == extension) {
            if !metadata.is_file() || metadata.len() > LARGEST_FILE || files.len() == MOST_FILES {
                return Err(format!("{}: submit at most {MOST_FILES} regular files of up to 1 MiB", name.display()));
            }
            if name.as_os_str().len() > LONGEST_PATH {
                return Err(format!("{}: shorten this path to {LONGEST_PATH} bytes", name.display()));
            }
            files.insert(name.clone(), fs::read(submission.join(&name)).map_err(failed)?);
        }
    }
    if files.is_empty() {
        return Err(format!("{directory} has no .{extension} file, or is a symbolic link"));
    }
    Ok(files)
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
        assert!(read(top.path(), "raft", "go").unwrap_err().contains("is a symbolic link"));
        symlink("a.go", top.path().join("rpc/b.go")).unwrap();
        assert!(read(top.path(), "rpc", "go").unwrap_err().starts_with("rpc/b.go: submit at most"));
    }
}
