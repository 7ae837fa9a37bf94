//! A command with its limits and what it may access. The grader passes it to the launcher as JSON.

use std::{
    collections::BTreeMap,
    env,
    io::pipe,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{Sandbox, limits, why_compilation_ended};
use crate::{
    error::{Error, Result, at},
    release::single_quoted,
    test_project::single,
    tree,
};

/// The program that launches jobs, which is this one.
fn launcher() -> PathBuf {
    tree::running_program().unwrap_or_else(|_| env::args_os().next().unwrap_or_default().into())
}

/// What a job does, which determines what it is allowed.
#[derive(Clone, Copy, Deserialize, PartialEq, Eq, Serialize)]
pub enum Role {
    /// A Rust test program. It inherits the launcher's environment, and gets an empty [`Area::Scratch`].
    Test,
    /// A compiler, which reads a student's code but does not run it. It may start processes.
    Build,
    /// A solution in another language. It can write no file, and counts towards the limits of its test.
    Solution,
}

/// A directory of a job.
#[derive(Clone, Copy)]
pub enum Area {
    Source,
    Out,
    Scratch,
}

/// What a confined job can access.
#[derive(Clone, Deserialize, Serialize)]
pub struct Access {
    pub sandbox: Sandbox,
    /// The directory with the job's areas. For `chroot`, it also holds a copy of `readable`.
    pub root: PathBuf,
    /// Files and directories of the machine.
    pub readable: Vec<PathBuf>,
    pub variables: BTreeMap<String, String>,
}

#[derive(Deserialize, Serialize)]
pub struct Job {
    pub(super) role: Role,
    pub(super) words: Vec<String>,
    /// `None` for one of our own programs, which is only supervised.
    pub(super) access: Option<Access>,
    pub(super) memory: Option<u64>,
    pub(super) time: Option<Duration>,
}

/// The limit for which the launcher ended a job, and its exit code.
#[derive(Clone, Copy)]
pub enum Exceeded {
    Threads = 121,
    Disk = 122,
    Memory = 123,
    Time = 124,
}

impl Exceeded {
    pub(super) fn of(status: ExitStatus) -> Option<Self> {
        [Self::Threads, Self::Disk, Self::Memory, Self::Time].into_iter().find(|it| status.code() == Some(*it as i32))
    }
}

impl Role {
    pub(super) fn read_only(self) -> &'static [Area] {
        match self {
            Self::Test => &[],
            Self::Build => &[Area::Source],
            Self::Solution => &[Area::Source, Area::Out],
        }
    }

    pub(super) fn writable(self) -> &'static [Area] {
        match self {
            Self::Test => &[Area::Scratch],
            Self::Build => &[Area::Scratch, Area::Out],
            Self::Solution => &[],
        }
    }

    /// The bytes that it may write.
    pub(super) fn disk(self) -> u64 {
        if self == Self::Build { 1 << 30 } else { 256 << 20 }
    }
}

impl Area {
    fn path(self) -> &'static str {
        match self {
            Self::Source => "sandbox/source",
            Self::Out => "sandbox/out",
            Self::Scratch => "sandbox/scratch",
        }
    }
}

impl Access {
    /// The path of an area for the grader.
    pub fn outside(&self, area: Area) -> PathBuf {
        self.root.join(area.path())
    }

    /// The path of an area for the job.
    pub fn inside(&self, area: Area) -> String {
        self.root_inside().join(area.path()).display().to_string()
    }

    fn root_inside(&self) -> &Path {
        if self.sandbox == Sandbox::Landlock { &self.root } else { Path::new("/") }
    }

    pub(super) fn working_directory(&self, role: Role) -> String {
        if role == Role::Test { self.root_inside().display().to_string() } else { self.inside(Area::Source) }
    }
}

impl Job {
    /// A job with the current limits.
    pub fn new(role: Role, words: Vec<String>, access: Option<Access>) -> Self {
        let limits = limits();
        let compile_time = limits.compile_time.min(limits.time_left().unwrap_or(Duration::MAX));
        match role {
            Role::Build => Self { role, words, access, memory: limits.compile_memory, time: Some(compile_time) },
            Role::Test | Role::Solution => Self { role, words, access, memory: Some(limits.memory), time: None },
        }
    }

    /// A test program. The launcher adds its libraries, and gives each run a directory below `root`.
    pub(super) fn test(sandbox: Sandbox, file: &Path) -> Self {
        let root = env::current_dir().unwrap_or_default().join(tree::target()).join("sandbox");
        let access = Access { sandbox, root, readable: vec![file.to_owned()], variables: BTreeMap::new() };
        Self::new(Role::Test, vec![file.display().to_string()], Some(access))
    }

    /// For a build of our own code, which the limits for a submission must not fail.
    pub fn without_limits(self) -> Self {
        Self { memory: None, time: None, ..self }
    }

    /// The launcher's command. Further arguments go to the job.
    pub fn command(&self) -> Command {
        let mut command = tree::command(launcher());
        let job = serde_json::to_string(self).expect("invariant: the grader's paths are UTF-8");
        command.args(["launch", "--job", &job, "--"]);
        command
    }

    /// The same for `sh -c`.
    pub fn shell_command(&self) -> String {
        let command = self.command();
        let words = [command.get_program()].into_iter().chain(command.get_args());
        words.fold("exec".to_owned(), |line, word| format!("{line} {}", single_quoted(&word.to_string_lossy())))
    }

    /// Runs it without input. If it fails, the inner error has the reason and its output. The outer one is the
    /// launcher's.
    pub fn run(&self) -> Result<std::result::Result<(), String>> {
        let run = || {
            let (reader, writer) = pipe()?;
            let mut child = self.command().stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
            Ok((single::read(reader, || ()), child.wait()?))
        };
        let (output, status) = run().map_err(at(launcher()))?;
        if status.success() {
            return Ok(Ok(()));
        }
        let output = if output.trim().is_empty() { status.to_string() } else { output.trim().to_owned() };
        if status.code() == Some(single::LAUNCH_FAILED) {
            return Err(Error::Usage(output));
        }
        Ok(Err(why_compilation_ended(status).filter(|_| self.role == Role::Build).unwrap_or(output)))
    }
}
