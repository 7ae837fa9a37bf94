//! The sandboxes in which the grader runs students' code.
//!
//! Invariant: such code runs only in a [`Sandbox`] that has passed a probe on this machine, and never with fewer
//! mechanisms than that sandbox names.
//!
//! | file | what it holds |
//! |---|---|
//! | `choice.rs` | which sandbox this machine supports |
//! | `job.rs` | the description of a command, its limits and what it may access |
//! | `files.rs` | the files that a program needs, and their copy for `chroot` |
//! | `schedule.rs` | how tests share the time until a deadline |
//! | `launcher/` | the process that confines and supervises a job |

// Elsewhere, the launcher only reports that it needs Linux.
#![cfg_attr(not(target_os = "linux"), allow(dead_code))]

mod choice;
pub mod files;
mod job;
#[cfg(target_os = "linux")]
mod launcher;
pub mod schedule;

use std::{
    env,
    process::{Command, ExitStatus},
    sync::{LazyLock, Mutex},
    thread,
    time::{Duration, SystemTime},
};

#[cfg(target_os = "linux")]
pub use self::launcher::launch;
pub use self::{
    choice::{Sandbox, current},
    job::{Access, Area, Exceeded, Job, Role},
};
use crate::{
    error::Result,
    test_project::{Program, single::LAUNCH_FAILED},
    tree,
};

/// The name of a [`Program`] that is supervised but not confined, because it starts the student's code as a [`Job`].
pub const TESTER: &str = "tinykv-tester";

/// Why a compilation ended if its launcher failed.
pub const NOT_LAUNCHED: &str = "the grader could not run the compiler";

/// What a test sees of the environment.
const VARIABLES: [&str; 4] = ["PATH", "SEEDS", "DRIVER", "ENGINE"];

static LIMITS: LazyLock<Mutex<Limits>> = LazyLock::new(Mutex::default);

/// The resources for grading.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Bytes for all processes of one test.
    pub memory: u64,
    /// How many tests run at once.
    pub parallel: usize,
    /// Bytes for all processes of one compilation.
    pub compile_memory: Option<u64>,
    /// The time for one compilation, which includes the dependencies for the first submission.
    pub compile_time: Duration,
    /// When unfinished tests and compilations fail.
    pub deadline: Option<SystemTime>,
    /// Whether tests run the seeds that students run, and do not see `SEEDS`.
    pub public_seeds: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            memory: 4 << 30,
            parallel: thread::available_parallelism().map_or(1, usize::from),
            compile_memory: None,
            compile_time: Duration::from_secs(1800),
            deadline: None,
            public_seeds: false,
        }
    }
}

impl Limits {
    fn time_left(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.duration_since(SystemTime::now()).unwrap_or_default())
    }
}

/// Sets the limits of all jobs that this process creates from now on.
pub fn set_limits(limits: Limits) {
    *LIMITS.lock().expect("invariant: the limits' lock is not poisoned") = limits;
}

fn limits() -> Limits {
    *LIMITS.lock().expect("invariant: the limits' lock is not poisoned")
}

/// The command for a test program with a student's code.
pub fn test_command(program: &Program) -> Command {
    let job = if program.name == TESTER {
        Job::new(Role::Test, vec![program.file.display().to_string()], None)
    } else {
        Job::test(current().expect("invariant: a sandbox is chosen before a submission is compiled"), &program.file)
    };
    let mut command = job.command();
    command.env_clear().envs(VARIABLES.iter().filter_map(|name| Some((name, env::var_os(name)?))));
    if limits().public_seeds {
        command.env_remove("SEEDS");
    }
    command
}

/// Cargo within the limits of a compilation. It is not confined: it runs none of a student's code.
pub fn cargo() -> Result<Command> {
    current()?;
    Ok(Job::new(Role::Build, vec![tree::cargo().get_program().display().to_string()], None).command())
}

/// What ended a compilation, unless the compiler did.
pub fn why_compilation_ended(status: ExitStatus) -> Option<String> {
    if status.code() == Some(LAUNCH_FAILED) {
        return Some(NOT_LAUNCHED.to_owned());
    }
    let limits = limits();
    Some(match Exceeded::of(status)? {
        Exceeded::Time if limits.time_left() == Some(Duration::ZERO) => {
            "compilation did not finish before the time limit of the whole grading run".to_owned()
        }
        Exceeded::Time => format!("compilation timed out after {} s", limits.compile_time.as_secs()),
        Exceeded::Memory => format!("compilation exceeded the memory limit of {} MiB", limits.compile_memory? >> 20),
        Exceeded::Disk => "compilation exceeded the disk limit".to_owned(),
        Exceeded::Threads => "compilation exceeded the limit on threads".to_owned(),
    })
}

/// Fails, because both sandboxes use features of Linux.
#[cfg(not(target_os = "linux"))]
pub fn launch(_job: &str, _arguments: Vec<String>) -> Result<()> {
    Err(crate::error::Error::Usage("grading needs Linux".to_owned()))
}
