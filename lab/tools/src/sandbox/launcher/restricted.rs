//! The sandbox without namespaces: `chroot` or Landlock hides the machine's files, and seccomp the network and other
//! processes.
//!
//! Invariant: if a mechanism of the chosen sandbox cannot be applied, the job does not start.

use std::{
    env, fs, io,
    os::unix::{
        fs::{chroot, lchown},
        process::CommandExt,
    },
    path::PathBuf,
    process::{self, Command},
    ptr,
};

use landlock::{
    ABI, Access as _, AccessFs, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError, RulesetStatus,
    path_beneath_rules,
};

use super::{THREADS, checked, filter, set_limit};
use crate::{
    error::{Error, Result, at},
    sandbox::{Access, Area, Job, Role, files},
};

/// The capabilities that the forms with `chroot` need, with their numbers. Docker grants root all of them.
const CAPABILITIES: [(&str, u8); 6] =
    [("CHOWN", 0), ("DAC_OVERRIDE", 1), ("KILL", 5), ("SETGID", 6), ("SETUID", 7), ("SYS_CHROOT", 18)];

/// The user and group of this supervisor's job, from the range that systemd reserves for users without an account.
fn user() -> u32 {
    61_184 + process::id() % 4096
}

/// Fails unless this process can run a job as another user, kill it and delete its files.
pub fn check_privileges() -> Result<()> {
    let status = fs::read_to_string("/proc/self/status").map_err(at("/proc/self/status"))?;
    let effective = status.lines().find_map(|it| u64::from_str_radix(it.strip_prefix("CapEff:")?.trim(), 16).ok());
    match CAPABILITIES.iter().find(|(_, number)| effective.unwrap_or(0) & (1 << number) == 0) {
        Some((name, _)) => Err(Error::Usage(format!("it needs root with the capability CAP_{name}"))),
        None => Ok(()),
    }
}

/// The job's command, which enters the sandbox before it starts.
pub fn command(job: &Job, access: &Access) -> Result<Command> {
    let (role, access, user) = (job.role, access.clone(), user());
    if access.sandbox.uses_chroot() {
        give_areas(role, &access, user)?;
    }
    let mut command = Command::new(&job.words[0]);
    if role != Role::Test {
        command.env_clear();
    }
    command.args(&job.words[1..]).envs(&access.variables);
    // SAFETY: this process has one thread.
    unsafe {
        command.pre_exec(move || {
            // Only the number of a returned error reaches the parent.
            enter(role, &access, user).map_err(|error| {
                eprintln!("{error}");
                io::Error::from_raw_os_error(libc::EPERM)
            })
        })
    };
    Ok(command)
}

/// Changes the owner of the directories that a job writes.
pub fn give_areas(role: Role, access: &Access, user: u32) -> Result<()> {
    let give = |&area| files::walk(&access.outside(area), &[], |path, _| lchown(path, Some(user), Some(user)));
    role.writable().iter().try_for_each(give)
}

/// Reads files as the job's user. In a container, root cannot inspect another user's processes.
pub fn as_user<T>(read: impl FnOnce() -> T) -> T {
    // SAFETY: no call takes a pointer.
    let switch = |user, group| unsafe { (libc::setfsuid(user).cast_unsigned(), libc::setfsgid(group).cast_unsigned()) };
    let (own_user, own_group) = switch(user(), user());
    let result = read();
    switch(own_user, own_group);
    result
}

fn enter(role: Role, access: &Access, user: u32) -> Result<()> {
    if access.sandbox.uses_chroot() {
        chroot(&access.root).map_err(at("chroot"))?;
        become_user(user).map_err(at(format!("cannot become user {user}")))?;
    }
    let directory = access.working_directory(role);
    env::set_current_dir(&directory).map_err(at(directory))?;
    drop_capabilities().map_err(at("capset"))?;
    // SAFETY: the call takes no pointer. It follows the change of user, which would undo it.
    checked(unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as u64) }).map_err(at("prctl"))?;
    if access.sandbox.uses_landlock() {
        let status = restrict_files(role, access).map_err(|error| Error::Usage(format!("Landlock: {error}")))?;
        if status == RulesetStatus::NotEnforced {
            return Err(Error::Usage("the kernel does not offer Landlock".to_owned()));
        }
    }
    // This also sets `no_new_privs`, so `exec` cannot restore a capability.
    let filter = filter::compile(role, Some(process::id())).map_err(seccompiler::Error::from);
    filter.and_then(|it| seccompiler::apply_filter(&it)).map_err(|error| Error::Usage(format!("seccomp: {error}")))
}

fn become_user(user: u32) -> io::Result<()> {
    set_limit(libc::RLIMIT_NPROC as _, THREADS)?;
    // SAFETY: an empty list of groups may be null.
    unsafe {
        checked(libc::setgroups(0, ptr::null()))?;
        checked(libc::setgid(user))?;
        checked(libc::setuid(user)).map(drop)
    }
}

fn drop_capabilities() -> io::Result<()> {
    const VERSION_3: u32 = 0x2008_0522;
    let (mut header, empty_sets) = ([VERSION_3, 0], [0_u32; 6]);
    // SAFETY: the arrays have the layouts that capset(2) gives for this version.
    checked(unsafe { libc::syscall(libc::SYS_capset, header.as_mut_ptr(), empty_sets.as_ptr()) }).map(drop)
}

/// Landlock's first version is enough, because the seccomp filter refuses what later ones add.
fn restrict_files(role: Role, access: &Access) -> std::result::Result<RulesetStatus, RulesetError> {
    let (read, all) = (AccessFs::from_read(ABI::V3), AccessFs::from_all(ABI::V3));
    let paths = |areas: &[Area]| areas.iter().map(|&it| access.inside(it).into()).collect::<Vec<PathBuf>>();
    let ruleset = Ruleset::default()
        .handle_access(all)?
        .create()?
        .add_rules(path_beneath_rules(&access.readable, read))?
        .add_rules(path_beneath_rules(paths(role.read_only()), read))?
        .add_rules(path_beneath_rules(paths(role.writable()), all))?
        .add_rules(path_beneath_rules(["/dev/null"], all))?;
    Ok(ruleset.restrict_self()?.ruleset)
}
