//! `cargo x launch`: runs a [`Job`], and exits as the job does.
//!
//! The launcher forks a supervisor, which starts the job in a new session. Killing the launcher or its process group
//! therefore leaves the supervisor alive to clean up. It keeps the job's output open until then, so the end of the
//! output means that no process of the job is left.
//!
//! Invariant: these processes have one thread, so their children may allocate between `fork` and `exec`.

mod bubblewrap;
mod failure;
mod filter;
mod restricted;
mod supervisor;
mod usage;

use std::{
    fs, io,
    os::unix::process::{CommandExt, ExitStatusExt, parent_id},
    process::{self, Command, ExitStatus},
    time::UNIX_EPOCH,
};

use self::{failure::Channel, supervisor::Owner};
use super::{Access, Area, Job, Role, Sandbox, files};
use crate::{
    error::{Error, Result, at},
    test_project::single::LAUNCH_FAILED,
    tree,
};

/// The limit on the threads of all processes of a test.
const THREADS: u64 = 1024;
const OPEN_FILES: u64 = 1024;
/// Address space beyond the memory limit, which allocators and Go's runtime reserve without using it.
const RESERVED: u64 = 4 << 30;

/// Runs the job with further arguments. It exits with [`LAUNCH_FAILED`] if the job cannot be started or cleaned up.
pub fn launch(job: &str, arguments: Vec<String>) -> Result<()> {
    exit_as(fork_supervisor(job, arguments).unwrap_or_else(|error| failure::exit(&error)))
}

/// Returns in both processes, with the status to exit with.
fn fork_supervisor(job: &str, arguments: Vec<String>) -> Result<ExitStatus> {
    let mut job: Job = serde_json::from_str(job).map_err(|error| Error::Usage(format!("invalid job: {error}")))?;
    job.words.extend(arguments);
    set_limit(libc::RLIMIT_CORE as _, 0).map_err(at("setrlimit"))?;
    let owner = Owner { launcher: process::id(), caller: parent_id() };
    // SAFETY: this process has one thread.
    let supervisor = checked(unsafe { libc::fork() }).map_err(at("fork"))?;
    if supervisor == 0 {
        supervisor::detach().map_err(at("cannot supervise processes"))?;
        let status = run(job, owner)?;
        return Ok(if status.code() == Some(LAUNCH_FAILED) { ExitStatus::from_raw(1 << 8) } else { status });
    }
    let mut status = 0;
    // SAFETY: the pointer is valid during the call.
    checked(unsafe { libc::waitpid(supervisor, &mut status, 0) }).map_err(at("waitpid"))?;
    Ok(ExitStatus::from_raw(status))
}

fn run(mut job: Job, owner: Owner) -> Result<ExitStatus> {
    let Some(mut access) = job.access.take() else {
        let mut command = Command::new(&job.words[0]);
        let failures = Channel::open().map_err(at("pipe"))?;
        command.args(&job.words[1..]).env(failure::DESCRIPTOR, failures.descriptor());
        let status = supervisor::run(command, &job, None, owner)?;
        return failures.text().lines().next().map_or(Ok(status), |reason| Err(Error::Usage(reason.to_owned())));
    };
    if access.sandbox.uses_chroot() {
        restricted::check_privileges()?;
    }
    if job.role != Role::Test {
        return confine(&job, &access, owner);
    }
    access.root.push(format!("test-{}-{}", process::id(), UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos()));
    let status = prepare_test(&mut access).and_then(|()| confine(&job, &access, owner));
    // The test may have created directories that their owner cannot list.
    tree::remove(&access.root)
        .or_else(|_| files::publish(&access.outside(Area::Scratch)).and_then(|()| tree::remove(&access.root)))?;
    status
}

fn prepare_test(access: &mut Access) -> Result<()> {
    access.add_dependencies(&[])?;
    access.create_root(&[])?;
    // Traces of failures are written below the target directory.
    for name in ["CARGO_TARGET_DIR", "TMPDIR"] {
        access.variables.insert(name.to_owned(), access.inside(Area::Scratch));
    }
    fs::create_dir(access.outside(Area::Scratch)).map_err(at(&access.root))
}

fn confine(job: &Job, access: &Access, owner: Owner) -> Result<ExitStatus> {
    close_inherited_files_on_exec().map_err(at("/proc/self/fd"))?;
    let events = (access.sandbox == Sandbox::Bubblewrap).then(Channel::open).transpose().map_err(at("pipe"))?;
    let mut command = match &events {
        Some(events) => bubblewrap::command(job, access, events).map_err(at("bwrap"))?,
        None => restricted::command(job, access)?,
    };
    let (memory, disk) = (job.memory.filter(|_| job.role != Role::Build), job.role.disk());
    // SAFETY: this process has one thread.
    unsafe { command.pre_exec(move || set_limits(memory, disk)) };
    let status = supervisor::run(command, job, Some(access), owner);
    if access.sandbox.uses_chroot() && job.role == Role::Build {
        restricted::give_areas(job.role, access, 0)?;
    }
    let status = status?;
    // bwrap exits with 1 if it fails itself, but reports an exit code only for a job that it has started.
    if status.code() == Some(1) && events.is_some_and(|it| !it.text().contains("exit-code")) {
        return Err(Error::Usage("bwrap could not start the program".to_owned()));
    }
    Ok(status)
}

/// A file that the grader's caller left open, such as the results, would bypass every check of paths.
fn close_inherited_files_on_exec() -> io::Result<()> {
    for entry in fs::read_dir("/proc/self/fd")? {
        if let Ok(descriptor @ 3..) = entry?.file_name().to_string_lossy().parse() {
            // SAFETY: the call only sets a flag.
            checked(unsafe { libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC) })?;
        }
    }
    Ok(())
}

fn set_limits(memory: Option<u64>, disk: u64) -> io::Result<()> {
    // SAFETY: neither call takes a pointer. Without the signal, a write beyond the limit fails with a reason.
    unsafe {
        libc::signal(libc::SIGXFSZ, libc::SIG_IGN);
        libc::umask(0o022);
    }
    set_limit(libc::RLIMIT_FSIZE as _, disk)?;
    set_limit(libc::RLIMIT_NOFILE as _, OPEN_FILES)?;
    let Some(memory) = memory else { return Ok(()) };
    set_limit(libc::RLIMIT_DATA as _, memory)?;
    set_limit(libc::RLIMIT_AS as _, memory.saturating_add(RESERVED))
}

/// Sets a resource limit for good, to `most` or a lower hard limit.
fn set_limit(resource: u8, most: u64) -> io::Result<()> {
    let mut old = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointers are valid during the calls.
    unsafe {
        checked(libc::getrlimit(resource.into(), &mut old))?;
        let most = most.min(old.rlim_max);
        checked(libc::setrlimit(resource.into(), &libc::rlimit { rlim_cur: most, rlim_max: most })).map(drop)
    }
}

fn exit_as(status: ExitStatus) -> ! {
    if let Some(signal) = status.signal() {
        // SAFETY: neither call takes a pointer.
        unsafe {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
    process::exit(status.code().unwrap_or(1))
}

/// The result of a system call that returns -1 on failure.
fn checked<T: Copy + Into<i64>>(result: T) -> io::Result<T> {
    if result.into() == -1 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
