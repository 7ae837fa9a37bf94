//! The seccomp filter: the system calls that a job may make.
//!
//! All others fail with `ENOSYS`, on which runtimes fall back to older calls, such as from `clone3` to `clone`.
//!
//! Invariant: a student's code cannot open a network socket, start or affect another process, leave its process group,
//! or change a file's metadata, which Landlock does not protect.

use std::{collections::BTreeMap, env::consts::ARCH};

use libc::*;
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

use crate::sandbox::Role;

#[rustfmt::skip]
const BASIC: &[c_long] = &[
    // Memory.
    SYS_brk, SYS_madvise, SYS_membarrier, SYS_mincore, SYS_mprotect, SYS_mremap, SYS_munmap,
    // Threads, signals and time.
    SYS_clock_getres, SYS_clock_gettime, SYS_clock_nanosleep, SYS_execve, SYS_exit, SYS_exit_group, SYS_futex,
    SYS_gettimeofday, SYS_nanosleep, SYS_restart_syscall, SYS_rseq, SYS_rt_sigaction, SYS_rt_sigprocmask,
    SYS_rt_sigreturn, SYS_rt_sigsuspend, SYS_rt_sigtimedwait, SYS_sched_yield, SYS_set_robust_list,
    SYS_set_tid_address, SYS_setitimer, SYS_sigaltstack, SYS_wait4, SYS_waitid,
    // Facts about the process.
    SYS_getcpu, SYS_getcwd, SYS_getegid, SYS_geteuid, SYS_getgid, SYS_getpid, SYS_getppid, SYS_getrandom,
    SYS_getrusage, SYS_gettid, SYS_getuid, SYS_sched_getaffinity, SYS_sysinfo, SYS_times, SYS_umask, SYS_uname,
    // Open descriptors.
    SYS_close, SYS_dup, SYS_dup3, SYS_epoll_create1, SYS_epoll_ctl, SYS_epoll_pwait, SYS_eventfd2, SYS_fstat,
    SYS_fstatfs, SYS_getdents64, SYS_lseek, SYS_pipe2, SYS_ppoll, SYS_pread64, SYS_pselect6, SYS_read, SYS_readv,
    SYS_write, SYS_writev,
    // Paths.
    SYS_chdir, SYS_faccessat, SYS_faccessat2, SYS_newfstatat, SYS_readlinkat, SYS_statfs, SYS_statx,
];

#[rustfmt::skip]
const WRITING: &[c_long] = &[
    SYS_fdatasync, SYS_flock, SYS_fsync, SYS_ftruncate, SYS_linkat, SYS_mkdirat, SYS_pwrite64, SYS_renameat2,
    SYS_unlinkat,
];

#[rustfmt::skip]
const COMPILING: &[c_long] = &[
    SYS_clone, SYS_copy_file_range, SYS_fallocate, SYS_fchmod, SYS_fchmodat, SYS_msync, SYS_tgkill, SYS_utimensat,
];

/// The calls that only some architectures have.
#[cfg(target_arch = "x86_64")]
mod older {
    use libc::*;

    #[rustfmt::skip]
    pub const BASIC: &[c_long] = &[
        SYS_access, SYS_arch_prctl, SYS_dup2, SYS_epoll_wait, SYS_getrlimit, SYS_lstat, SYS_pipe, SYS_poll,
        SYS_readlink, SYS_select, SYS_stat, SYS_time,
    ];
    pub const WRITING: &[c_long] = &[SYS_link, SYS_mkdir, SYS_rename, SYS_renameat, SYS_rmdir, SYS_unlink];
    pub const COMPILING: &[c_long] = &[SYS_chmod, SYS_fork, SYS_vfork];
    pub const OPEN: Option<c_long> = Some(SYS_open);
}

#[cfg(not(target_arch = "x86_64"))]
mod older {
    use libc::c_long;

    /// AArch64's number, which `libc` does not define for every C library.
    const RENAMEAT: c_long = 38;

    pub const BASIC: &[c_long] = &[];
    pub const WRITING: &[c_long] = &[RENAMEAT];
    pub const COMPILING: &[c_long] = &[];
    pub const OPEN: Option<c_long> = None;
}

/// The filter for a job whose process has the id `process`, or has a namespace of process ids to itself.
pub fn compile(role: Role, process: Option<u32>) -> Result<BpfProgram, BackendError> {
    let mut commands = vec![F_DUPFD, F_DUPFD_CLOEXEC, F_GETFD, F_SETFD, F_GETFL, F_SETFL];
    let mut unconditional = [BASIC, older::BASIC].concat();
    if role != Role::Solution {
        commands.push(F_SETLK);
        unconditional.extend([WRITING, older::WRITING].concat());
    }
    if role == Role::Build {
        unconditional.extend([COMPILING, older::COMPILING].concat());
    }
    // Before its third version, Landlock lets a process truncate a file that it opens only for reading.
    let open = |flags| any_bits(flags, &[(O_TRUNC, 0), (O_ACCMODE, O_WRONLY), (O_ACCMODE, O_RDWR)]);
    let itself = process.map_or(Ok(Vec::new()), |id| any_value(0, &[id.cast_signed()]))?;
    let mut rules = BTreeMap::from([
        (SYS_clone, any_bits(0, &[(CLONE_THREAD, CLONE_THREAD)])?),
        // F_SETOWN and its `ioctl` would send signals to another process.
        (SYS_fcntl, any_value(1, &commands)?),
        (SYS_ioctl, any_value(1, &[FIOCLEX, FIONCLEX, FIONBIO, FIONREAD, TCGETS].map(|it| it as c_int))?),
        (SYS_kill, itself.clone()),
        (SYS_tgkill, itself),
        // Shared anonymous memory and stacks do not count towards RLIMIT_DATA.
        (SYS_mmap, any_bits(3, &[(MAP_SHARED | MAP_GROWSDOWN, 0), (MAP_ANONYMOUS | MAP_GROWSDOWN, 0)])?),
        (SYS_openat, open(2)?),
        (SYS_prctl, any_value(0, &[PR_GET_NAME, PR_SET_NAME])?),
        (SYS_prlimit64, any_value(0, &[0])?),
    ]);
    rules.extend(older::OPEN.zip(Some(open(1)?)));
    rules.extend(unconditional.into_iter().map(|call| (call, Vec::new())));
    let refuse = SeccompAction::Errno(ENOSYS.cast_unsigned());
    SeccompFilter::new(rules, refuse, SeccompAction::Allow, ARCH.try_into()?)?.try_into()
}

/// Allows a call if its argument at `index` has one of the values.
fn any_value(index: u8, values: &[c_int]) -> Result<Vec<SeccompRule>, BackendError> {
    any_bits(index, &values.iter().map(|&value| (!0, value)).collect::<Vec<_>>())
}

/// Allows a call if, for one pair of a mask and a value, the masked argument has the value.
fn any_bits(index: u8, pairs: &[(c_int, c_int)]) -> Result<Vec<SeccompRule>, BackendError> {
    let rule = |&(mask, value): &(c_int, c_int)| {
        let (masked, value) = (SeccompCmpOp::MaskedEq(mask.cast_unsigned().into()), value.cast_unsigned().into());
        SeccompRule::new(vec![SeccompCondition::new(index, SeccompCmpArgLen::Dword, masked, value)?])
    };
    pairs.iter().map(rule).collect()
}
