//! The system calls with which the watchdog measures another thread, stops it, and gets its backtrace.
//!
//! Rust turns a stack overflow into SIGABRT, and the watchdog sends that signal to a thread that loops.
//!
//! Invariant: a thread never returns from the signal's handler, so the solution neither writes nor sends again.

use std::backtrace::Backtrace;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;
use std::{io, mem, ptr};

/// The handler needs a stack of its own after an overflow, and Rust's is too small for a backtrace.
const HANDLER_STACK_BYTES: usize = 1 << 20;
/// SIGALRM ends the process this long after an abort, in case the watchdog needs a lock of the stopped thread.
const EXIT_SECONDS: u32 = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const BACKTRACE_POLLS: usize = 200;

static HAS_ABORTED: AtomicBool = AtomicBool::new(false);
static WANTS_BACKTRACE: AtomicBool = AtomicBool::new(false);
static BACKTRACE: OnceLock<Backtrace> = OnceLock::new();

/// A thread that lives as long as the process.
pub struct Watched {
    /// A `pthread_t`, which is a pointer on some systems.
    id: usize,
    clock: libc::clockid_t,
}

impl Watched {
    /// Installs the handler, with a stack for the calling thread.
    pub fn current() -> io::Result<Self> {
        let stack = vec![0_u8; HANDLER_STACK_BYTES].leak();
        let stack = libc::stack_t { ss_sp: stack.as_mut_ptr().cast(), ss_size: stack.len(), ss_flags: 0 };
        // SAFETY: the stack is never freed, a zeroed action is valid, and the other pointers are to local variables.
        unsafe {
            let mut action: libc::sigaction = mem::zeroed();
            (action.sa_sigaction, action.sa_flags) = (on_abort as *const () as usize, libc::SA_ONSTACK);
            if libc::sigaltstack(&stack, ptr::null_mut()) != 0
                || libc::sigaction(libc::SIGABRT, &action, ptr::null_mut()) != 0
            {
                return Err(io::Error::last_os_error());
            }
            // Without a clock for the thread, the process's will do: the other threads are nearly idle in a long call.
            let clock = &mut { libc::CLOCK_PROCESS_CPUTIME_ID };
            #[cfg(target_os = "linux")]
            libc::pthread_getcpuclockid(libc::pthread_self(), clock);
            Ok(Self { id: libc::pthread_self() as usize, clock: *clock })
        }
    }

    pub fn cpu_time(&self) -> Duration {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the pointer is to a local variable.
        unsafe { libc::clock_gettime(self.clock, &mut time) };
        Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
    }

    pub fn abort(&self) {
        // SAFETY: the thread is alive.
        unsafe { libc::pthread_kill(self.id as libc::pthread_t, libc::SIGABRT) };
    }
}

/// The most bytes that the process has had in memory.
pub fn peak_memory() -> u64 {
    // SAFETY: the structure has only integers, and the pointer is to a local variable.
    let usage = unsafe {
        let mut usage: libc::rusage = mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &mut usage);
        usage
    };
    usage.ru_maxrss as u64 * if cfg!(target_os = "macos") { 1 } else { 1024 }
}

pub fn has_aborted() -> bool {
    HAS_ABORTED.load(Ordering::SeqCst)
}

/// The backtrace of the aborted thread. Capturing it allocates, which can block that thread or crash the process if the
/// signal has interrupted the allocator.
#[allow(clippy::disallowed_methods, reason = "it waits in real time")]
pub fn backtrace() -> Option<String> {
    WANTS_BACKTRACE.store(true, Ordering::SeqCst);
    (0..BACKTRACE_POLLS).find_map(|_| {
        sleep(POLL_INTERVAL);
        BACKTRACE.get().map(Backtrace::to_string)
    })
}

#[allow(clippy::disallowed_methods, reason = "it waits in real time")]
extern "C" fn on_abort(_signal: libc::c_int) {
    // SAFETY: `alarm` has no preconditions.
    unsafe { libc::alarm(EXIT_SECONDS) };
    HAS_ABORTED.store(true, Ordering::SeqCst);
    loop {
        if WANTS_BACKTRACE.load(Ordering::SeqCst) {
            BACKTRACE.get_or_init(Backtrace::force_capture);
        }
        sleep(POLL_INTERVAL);
    }
}
