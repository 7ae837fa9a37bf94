//! A child process of `tinykv up`: a scheduler or a store, with its log file.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::error::{Error, Result};

/// How long a member may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// How much of a failed member's log is printed.
const TAIL_BYTES: u64 = 8 << 10;
const TAIL_LINES: usize = 5;

/// Finds a program in the directory of this one, so that the versions match, or else on `PATH`.
pub fn find_program(name: &str) -> Result<PathBuf> {
    let own = std::env::current_exe().ok().and_then(|path| Some(path.parent()?.to_owned()));
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates =
        own.into_iter().chain(std::env::split_paths(&search_path)).map(|directory| directory.join(name));
    candidates.find(|path| path.is_file()).ok_or_else(|| {
        Error::Usage(format!("{name} is neither in the directory of tinykv nor on PATH; install all four programs"))
    })
}

/// See the module.
pub struct Member {
    name: String,
    child: Child,
    pid: Pid,
    log: PathBuf,
    /// The length of the log before this start.
    log_start: u64,
    status: Option<io::Result<ExitStatus>>,
}

impl Member {
    /// Starts a program with its data in `directory/name`. Call it on the main thread: Linux signals the child when the
    /// *thread* that started it ends.
    pub fn start(name: &str, program: &Path, flags: &[&str], directory: &Path) -> Result<Self> {
        let log = directory.join("logs").join(format!("{name}.log"));
        let open = || {
            let file = File::options().create(true).append(true).open(&log)?;
            io::Result::Ok((file.metadata()?.len(), file.try_clone()?, file))
        };
        let (log_start, output, errors) = open().map_err(|source| Error::File { path: log.clone(), source })?;
        let mut command = Command::new(program);
        command.args(flags).arg("--data-dir").arg(directory.join(name));
        // The stores share any container, so none may size itself to the whole of it.
        command.env("TINYKV_MEMORY_LIMIT", std::env::var_os("TINYKV_MEMORY_LIMIT").unwrap_or_else(|| "1GiB".into()));
        // In its own process group, it does not get the terminal's Ctrl-C, and can be stopped in order.
        command.stdin(Stdio::null()).stdout(output).stderr(errors).process_group(0).kill_on_drop(true);
        stop_with_parent(&mut command);
        let child = command.spawn().map_err(|source| Error::File { path: program.to_owned(), source })?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let pid = pid.expect("invariant: a child that was not awaited has an id");
        Ok(Self { name: name.to_owned(), child, pid, log, log_start, status: None })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn pid(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// Whether no exit has been observed.
    pub fn is_running(&self) -> bool {
        self.status.is_none()
    }

    /// Waits until the process has exited.
    pub async fn wait(&mut self) {
        self.status = Some(self.child.wait().await);
    }

    /// Sends SIGTERM, unless the process has exited, and waits.
    pub async fn stop(&mut self) -> Result<()> {
        if !self.is_running() {
            return Ok(());
        }
        // If it has just exited, it is a zombie until `wait`, so the id is still its own.
        let _exited = kill_process(self.pid, Signal::TERM);
        if tokio::time::timeout(STOP_TIMEOUT, self.wait()).await.is_err() {
            return Err(Error::Usage(format!("{} did not stop in time and is killed, which loses no data", self.name)));
        }
        match &self.status {
            // A process that has not yet installed its handler ends by the signal itself.
            Some(Ok(status)) if status.code().is_none_or(|code| code == 0) => Ok(()),
            _ => Err(Error::Usage(self.failure())),
        }
    }

    /// Sends SIGKILL, unless the process has exited, and waits.
    pub async fn kill(&mut self) {
        let _exited = self.child.start_kill();
        self.wait().await;
    }

    /// How the process exited.
    pub fn exit(&self) -> String {
        match &self.status {
            Some(Ok(status)) => format!("{} has exited ({status})", self.name),
            Some(Err(error)) => format!("{} cannot be awaited ({error})", self.name),
            None => format!("{} is running", self.name),
        }
    }

    /// How the process exited, with the end of its log.
    pub fn failure(&self) -> String {
        let tail = self.log_tail().unwrap_or_else(|error| format!("  {error}"));
        format!("{}; {} ends with:\n{tail}", self.exit(), self.log.display())
    }

    fn log_tail(&self) -> io::Result<String> {
        let (mut file, mut bytes) = (File::open(&self.log)?, Vec::new());
        file.seek(SeekFrom::Start(self.log_start.max(file.metadata()?.len().saturating_sub(TAIL_BYTES))))?;
        file.read_to_end(&mut bytes)?;
        let lines: Vec<String> = String::from_utf8_lossy(&bytes).lines().map(|line| format!("  {line}")).collect();
        Ok(lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n"))
    }
}

/// Has the kernel stop the child if this process is killed.
#[cfg(target_os = "linux")]
fn stop_with_parent(command: &mut Command) {
    let parent = rustix::process::getpid();
    let request_signal = move || {
        rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?;
        if rustix::process::getppid() == Some(parent) { Ok(()) } else { Err(io::ErrorKind::Interrupted.into()) }
    };
    // SAFETY: the closure makes two system calls, and neither allocates nor locks.
    unsafe { command.pre_exec(request_signal) };
}

#[cfg(not(target_os = "linux"))]
fn stop_with_parent(_: &mut Command) {}
