//! One child process with its log file: spawn, SIGKILL, SIGTERM with a bound, the end of its log.
//!
//! Dropping a [`Process`] kills it, so a failing test leaves none behind.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::wait::wait_until;

/// A running child process.
pub struct Process {
    name: String,
    child: Child,
}

impl Process {
    /// Starts `program`; its output is appended to `log`.
    pub fn spawn(name: &str, program: &Path, args: &[String], log: &Path) -> Self {
        Self::spawn_with_env(name, program, args, log, &[])
    }

    /// The same with extra environment variables.
    pub fn spawn_with_env(name: &str, program: &Path, args: &[String], log: &Path, env: &[(&str, PathBuf)]) -> Self {
        let output = File::options().create(true).append(true).open(log).expect("open a log file");
        let errors = output.try_clone().expect("share a log file");
        let child = isolated(program)
            .args(args)
            .envs(env.iter().cloned())
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors)
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {}: {error}", program.display()));
        Process { name: name.to_owned(), child }
    }

    /// The same for a process that may have no more than `files` files open, and cannot raise that.
    pub fn spawn_with_few_files(name: &str, program: &Path, args: &[String], log: &Path, files: u32) -> Self {
        let script = format!("ulimit -n {files} && exec \"$0\" \"$@\"");
        let args = [vec!["-c".to_owned(), script, program.display().to_string()], args.to_vec()].concat();
        Self::spawn(name, Path::new("/bin/sh"), &args, log)
    }

    /// Starts a prepared command.
    pub fn of(name: &str, command: &mut Command) -> Self {
        let child = command.spawn().unwrap_or_else(|error| panic!("cannot start {name}: {error}"));
        Process { name: name.to_owned(), child }
    }

    /// The name that messages use.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// How the process ended, or `None` while it runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("ask for a child's state")
    }

    /// Sends a signal, unless the process has ended.
    pub fn signal(&mut self, signal: Signal) {
        if self.exit_status().is_none() {
            kill_process(Pid::from_child(&self.child), signal).expect("send a signal to a child");
        }
    }

    /// SIGKILL, then waits for the end.
    pub fn kill(&mut self) {
        if self.exit_status().is_none() {
            self.child.kill().expect("send SIGKILL to a child");
        }
        self.child.wait().expect("wait for a child");
    }

    /// SIGTERM, then waits for the end at most `bound`.
    pub async fn terminate(&mut self, bound: Duration) -> ExitStatus {
        self.signal(Signal::TERM);
        let what = format!("{} to stop after SIGTERM", self.name);
        wait_until(&what, bound, || {
            let status = self.exit_status();
            async move { status.ok_or_else(|| "it is still running".to_owned()) }
        })
        .await
    }

    /// Waits at most `bound` for the process to end by itself.
    pub async fn wait_end(&mut self, bound: Duration) -> ExitStatus {
        let what = format!("{} to end by itself", self.name);
        wait_until(&what, bound, || {
            let status = self.exit_status();
            async move { status.ok_or_else(|| "it is still running".to_owned()) }
        })
        .await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            // The process may end between the question and the signal; both errors then mean "gone".
            if self.child.kill().is_ok() {
                self.child.wait().ok();
            }
        }
    }
}

/// The store's binary.
pub fn server_binary() -> PathBuf {
    program("tinykv-server")
}

/// The scheduler's binary.
pub fn scheduler_binary() -> PathBuf {
    program("tinykv-scheduler")
}

/// A program in the directory `TINYKV_PROGRAMS`, through which benchmarks and long tests run the release programs. By default,
/// the one that cargo built next to these tests.
pub fn program(name: &str) -> PathBuf {
    let path = match std::env::var_os("TINYKV_PROGRAMS") {
        Some(directory) => Path::new(&directory).join(name),
        None => profile_directory().join(name),
    };
    assert!(
        path.exists(),
        "{} is missing; run `cargo build --bin {name}`, or set TINYKV_PROGRAMS to its directory",
        path.display()
    );
    path
}

/// A command for a [`program`] that does not inherit the developer's choice of cluster, certificates and keyspace.
pub fn command(name: &str) -> Command {
    isolated(&program(name))
}

fn isolated(program: &Path) -> Command {
    let mut command = Command::new(program);
    for name in ["SCHEDULER", "KEYSPACE", "CA_PATH", "CERT_PATH", "KEY_PATH"] {
        command.env_remove(format!("TINYKV_{name}"));
    }
    // The same defaults in any container.
    command.env("TINYKV_MEMORY_LIMIT", "1GiB");
    command
}

/// The output directory of the running test's profile, such as `target/debug`. Cargo tells only the test's own crate.
pub(crate) fn profile_directory() -> PathBuf {
    let test = std::env::current_exe().expect("the path of the running program");
    test.ancestors().nth(5).expect("cargo puts tests and benchmarks into PROFILE/build/PACKAGE/HASH/out").to_owned()
}

/// The last `lines` lines of a file.
pub fn tail(path: &Path, lines: usize) -> String {
    let Ok(bytes) = std::fs::read(path) else { return format!("(cannot read {})", path.display()) };
    let text = String::from_utf8_lossy(&bytes);
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

/// Resident memory of a process in KiB, as the kernel counts it.
pub fn resident_kib(pid: u32) -> Option<u64> {
    proc_field(pid, "status", "VmRSS:")
}

/// The kernel's high-water mark of resident memory; `None` once the process has ended.
pub fn peak_resident_kib(pid: u32) -> Option<u64> {
    proc_field(pid, "status", "VmHWM:")
}

/// The bytes that a process has written to disks.
pub fn written_bytes(pid: u32) -> Option<u64> {
    proc_field(pid, "io", "write_bytes:")
}

fn proc_field(pid: u32, file: &str, name: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Processor time that a process has used so far, in clock ticks of 1/100 s.
pub fn cpu_ticks(pid: u32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    Some(fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?)
}

/// The threads of a process, and how far each steps back behind others (`man 7 sched`, "The nice value").
#[cfg(target_os = "linux")]
pub fn niceness_of_threads(pid: u32) -> Vec<(String, i32)> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("the process runs");
    let stats = threads.flatten().filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok());
    let parse = |stat: String| {
        let (name, rest) = stat.split_once('(')?.1.rsplit_once(')')?;
        Some((name.to_owned(), rest.split_whitespace().nth(16)?.parse().ok()?))
    };
    stats.filter_map(parse).collect()
}
