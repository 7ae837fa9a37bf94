//! The sandbox of namespaces: a job has its own mounts, process ids and network.

use std::{
    env,
    io::{self, Write},
    os::fd::{AsRawFd, RawFd},
    process::Command,
};

use super::{checked, failure::Channel, filter};
use crate::sandbox::{Access, Job, Role};

/// The job under `bwrap`. It has no `/proc`, through which a test could rewrite its own code.
pub fn command(job: &Job, access: &Access, events: &Channel) -> io::Result<Command> {
    let mut command = Command::new("bwrap");
    command.args(["--unshare-all", "--die-with-parent", "--new-session", "--cap-drop", "ALL"]);
    command.args(["--json-status-fd", &events.descriptor()]);
    if job.role == Role::Test {
        command.args(["--dev", "/dev", "--remount-ro", "/dev"]);
    } else {
        command.env_clear().envs(env::var_os("PATH").map(|path| ("PATH", path)));
        command.args(["--clearenv", "--dev-bind", "/dev/null", "/dev/null"]);
        command.args(["--seccomp", &filter_pipe(job.role)?.to_string()]);
    }
    for (name, value) in &access.variables {
        command.args(["--setenv", name, value]);
    }
    for path in &access.readable {
        command.arg("--ro-bind").args([path, path]);
    }
    for &area in job.role.read_only() {
        command.arg("--ro-bind").arg(access.outside(area)).arg(access.inside(area));
    }
    for &area in job.role.writable() {
        if job.role == Role::Test {
            command.args(["--size", &job.role.disk().to_string(), "--tmpfs", &access.inside(area)]);
        } else {
            command.arg("--bind").arg(access.outside(area)).arg(access.inside(area));
        }
    }
    command.args(["--remount-ro", "/", "--chdir", &access.working_directory(job.role), "--"]).args(&job.words);
    Ok(command)
}

/// An inheritable descriptor from which `bwrap` reads the seccomp filter.
fn filter_pipe(role: Role) -> io::Result<RawFd> {
    let mut bytes = Vec::new();
    for instruction in filter::compile(role, None).map_err(io::Error::other)? {
        bytes.extend(instruction.code.to_ne_bytes());
        bytes.extend([instruction.jt, instruction.jf]);
        bytes.extend(instruction.k.to_ne_bytes());
    }
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(&bytes)?;
    // SAFETY: the descriptor is open. Its duplicate is not closed on `exec`.
    checked(unsafe { libc::dup(reader.as_raw_fd()) })
}
