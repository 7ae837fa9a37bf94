//! Watches a job until it exits, exceeds a limit or loses its owner, and then kills all its processes.
//!
//! Invariant: a student's code cannot leave its process group or namespace. Our own programs can, so the supervisor
//! also adopts orphans and kills all its descendants.

use std::{
    fs, io, mem,
    os::unix::process::{CommandExt, ExitStatusExt, parent_id},
    process::{Child, Command, ExitStatus},
    ptr,
    time::{Duration, Instant},
};

use super::{
    THREADS, checked,
    usage::{self, Process},
};
use crate::{
    error::{Result, at},
    sandbox::{Access, Exceeded, Job, Role},
};

/// How often the use of resources is measured.
const PERIOD: Duration = Duration::from_millis(100);

/// The processes that wait for the job.
#[derive(Clone, Copy)]
pub struct Owner {
    pub launcher: u32,
    pub caller: u32,
}

impl Owner {
    fn is_alive(self) -> bool {
        parent_id() == self.launcher && Process::read(self.launcher).is_some_and(|it| it.parent == self.caller)
    }
}

/// Leaves the launcher's session and terminal. The launcher's death then wakes this process as a child's does.
pub fn detach() -> io::Result<()> {
    // SAFETY: no call takes a pointer.
    unsafe {
        checked(libc::setsid())?;
        // Older versions of gVisor refuse this.
        libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1_u64);
        checked(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGCHLD as u64)).map(drop)
    }
}

/// Runs the job's command. No process of it is left afterwards.
pub fn run(mut command: Command, job: &Job, access: Option<&Access>, owner: Owner) -> Result<ExitStatus> {
    // If memory runs out between two measurements, the kernel should kill the job and not the grader. Some refuse.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    let mut child = command.process_group(0).spawn().map_err(at(command.get_program()))?;
    let ending = watch(&mut child, job, access, owner);
    kill_all(child.id());
    Ok(ending.map_err(at(command.get_program()))?.unwrap_or_else(|exceeded| {
        let limit = match exceeded {
            Exceeded::Threads => format!("limit of {THREADS} threads"),
            Exceeded::Disk => format!("disk limit of {} MiB", job.role.disk() >> 20),
            Exceeded::Memory => format!("memory limit of {} MiB", job.memory.unwrap_or_default() >> 20),
            Exceeded::Time => "time limit".to_owned(),
        };
        if job.role == Role::Test {
            eprintln!("\nthe test process was killed for exceeding the {limit}");
        }
        ExitStatus::from_raw((exceeded as i32) << 8)
    }))
}

fn watch(
    child: &mut Child,
    job: &Job,
    access: Option<&Access>,
    owner: Owner,
) -> io::Result<std::result::Result<ExitStatus, Exceeded>> {
    let (start, mut measured) = (Instant::now(), Instant::now());
    // SAFETY: zeroes are a valid signal set, and the pointers are valid during the calls.
    let signals = unsafe {
        let mut signals = mem::zeroed();
        libc::sigaddset(&mut signals, libc::SIGCHLD);
        checked(libc::sigprocmask(libc::SIG_BLOCK, &signals, ptr::null_mut()))?;
        signals
    };
    while owner.is_alive() {
        if let Some(status) = child.try_wait()? {
            return Ok(Ok(status));
        }
        if job.time.is_some_and(|limit| start.elapsed() >= limit) {
            return Ok(Err(Exceeded::Time));
        }
        // The tester's supervisor measures a solution.
        if job.role != Role::Solution && measured.elapsed() >= PERIOD {
            measured = Instant::now();
            if let Some(exceeded) = usage::exceeded(job, access) {
                return Ok(Err(exceeded));
            }
        }
        let timeout = libc::timespec { tv_sec: 0, tv_nsec: PERIOD.subsec_nanos().into() };
        // SAFETY: the pointers are valid during the call.
        unsafe { libc::sigtimedwait(&signals, ptr::null_mut(), &timeout) };
    }
    Ok(Ok(ExitStatus::from_raw(libc::SIGKILL)))
}

fn kill_all(group: u32) {
    // Listed first, because a kernel may not let this process adopt them.
    let mut processes = usage::descendants();
    // SAFETY: the only pointer is null, which `waitpid` allows.
    unsafe {
        // One signal to the group cannot be outrun by forking. The loop finds the processes that left the group.
        libc::killpg(group.cast_signed(), libc::SIGKILL);
        while !processes.is_empty() {
            for process in processes {
                libc::kill(process.id.cast_signed(), libc::SIGKILL);
            }
            libc::waitpid(-1, ptr::null_mut(), 0);
            processes = usage::descendants();
        }
    }
}
