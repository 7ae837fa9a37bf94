//! What a service manager relies on: a process reports its start, and exits once it has begun to stop.
//!
//! The state belongs to the process. Invariant: [`started`] and [`stopping`] do nothing until `main` has called
//! [`init`], so a member that runs inside another program never ends that program.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::PanicHookInfo;
use std::sync::{Once, OnceLock};
use std::thread;
use std::time::Duration;

use sd_notify::NotifyState;
use slog::Level;

use crate::{Format, report, stderr};

/// The time for a shutdown, apart from running requests. The units and manifests send SIGKILL after 60 s.
pub const STOP_LIMIT: Duration = Duration::from_secs(45);

struct Process {
    name: &'static str,
    format: Format,
    stop_limit: Duration,
}

static PROCESS: OnceLock<Process> = OnceLock::new();

/// Enables this module, and replaces the default panic hook, which would wait forever for a blocked standard error.
pub fn init(name: &'static str, format: Format, stop_limit: Duration) {
    PROCESS.get_or_init(|| Process { name, format, stop_limit });
    std::panic::set_hook(Box::new(on_panic));
}

/// Completes the start of a systemd unit with `Type=notify`. Call it when the member serves, and before it waits for
/// another member, which the operator may start only after this one.
pub fn started() {
    static NOTIFY: Once = Once::new();
    let Some(process) = PROCESS.get() else { return };
    NOTIFY.call_once(|| {
        if let Err(error) = notify_ready() {
            let message = format!("cannot report the start to $NOTIFY_SOCKET: {error}; use Type=exec in the unit");
            report(process.name, process.format, Level::Warning, &message);
        }
    });
}

fn notify_ready() -> std::io::Result<()> {
    // The library would take the name of an abstract socket for a path.
    #[cfg(target_os = "linux")]
    if let Some(name) = std::env::var("NOTIFY_SOCKET").ok().as_ref().and_then(|socket| socket.strip_prefix('@')) {
        use std::os::linux::net::SocketAddrExt;
        use std::os::unix::net::{SocketAddr, UnixDatagram};
        return UnixDatagram::unbound()?.send_to_addr(b"READY=1\n", &SocketAddr::from_abstract_name(name)?).map(drop);
    }
    sd_notify::notify(&[NotifyState::Ready])
}

/// Ends the process with code 1 if it still runs after its stop limit. Like a crash, that loses no acknowledged write.
pub fn stopping() {
    static ARM: Once = Once::new();
    let Some(process) = PROCESS.get() else { return };
    ARM.call_once(|| {
        let _shutdown_continues = thread::Builder::new().name("stop-limit".to_owned()).spawn(|| exit_at_limit(process));
    });
}

#[allow(clippy::disallowed_methods, reason = "it waits in real time")]
fn exit_at_limit(process: &Process) {
    thread::sleep(process.stop_limit);
    let limit = humantime::format_duration(process.stop_limit);
    let message = format!("the shutdown did not finish within {limit}, exiting now; check the disk");
    report(process.name, process.format, Level::Critical, &message);
    // SAFETY: `_exit` has no preconditions. `exit` would run RocksDB's destructors, which join its threads.
    unsafe { libc::_exit(1) }
}

fn on_panic(panic: &PanicHookInfo<'_>) {
    let (thread, backtrace) = (thread::current(), Backtrace::capture());
    let name = thread.name().unwrap_or("<unnamed>");
    let trace = match backtrace.status() {
        BacktraceStatus::Captured => format!("stack backtrace:\n{backtrace}"),
        _ => "note: set RUST_BACKTRACE=1 for a backtrace\n".to_owned(),
    };
    stderr::print(Level::Critical, format!("thread '{name}' {panic}\n{trace}"));
    // Unwinding `main` joins other threads.
    if name == "main" {
        stopping();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;
    use std::process::{Command, Stdio};
    use std::sync::mpsc;

    use super::*;

    /// Runs the current test again in a child process, which calls `body`. Returns the child's exit code.
    fn exit_code_with_blocked_stderr(body: fn()) -> Option<i32> {
        const IS_CHILD: &str = "TINYKV_TEST_CHILD";
        if std::env::var_os(IS_CHILD).is_some() {
            init("test", Format::Text, Duration::from_millis(10));
            body();
            std::process::exit(0);
        }
        let (_unread, mut stream) = UnixStream::pair().unwrap();
        stream.set_nonblocking(true).unwrap();
        while stream.write(&[0; 4096]).is_ok() {}
        stream.set_nonblocking(false).unwrap();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "--nocapture", thread::current().name().unwrap()]).env(IS_CHILD, "1");
        let mut child = command.stdout(Stdio::piped()).stderr(OwnedFd::from(stream)).spawn().unwrap();
        let (mut stdout, (closed, ended)) = (child.stdout.take().unwrap(), mpsc::sync_channel(1));
        thread::spawn(move || closed.send(io::copy(&mut stdout, &mut io::sink())));
        if ended.recv_timeout(Duration::from_secs(60)).is_err() {
            child.kill().unwrap();
        }
        child.wait().unwrap().code()
    }

    #[test]
    fn panics_unwind_although_standard_error_is_blocked() {
        let code = exit_code_with_blocked_stderr(|| {
            (0..100).for_each(|_| drop(std::panic::catch_unwind(|| panic!("in a request"))));
            panic!("fatal");
        });
        assert_eq!(code, Some(101));
    }

    #[test]
    fn a_shutdown_that_hangs_ends_at_the_limit() {
        let code = exit_code_with_blocked_stderr(|| {
            stopping();
            loop {
                thread::park();
            }
        });
        assert_eq!(code, Some(1));
    }
}
