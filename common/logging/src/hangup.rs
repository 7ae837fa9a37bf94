//! SIGHUP. Every thread blocks it, and the thread `sighup` receives it with `sigwait`.
//!
//! Unlike with a handler, a signal that arrives before the log is open is kept until then, and the process stays
//! protected across an `exec` of itself.

use std::io;
use std::mem::MaybeUninit;

/// Keeps SIGHUP from ending the process. Call it first in `main`: only threads that start later inherit the mask.
pub fn block_sighup() {
    // SAFETY: the set is initialised, and the pointer for the previous mask may be null.
    unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &sighup(), std::ptr::null_mut()) };
}

/// Calls `action` after each SIGHUP, for the rest of the process's life.
pub(crate) fn on_each(action: impl Fn() + Send + 'static) -> io::Result<()> {
    let receive = move || {
        block_sighup();
        let mut signal = 0;
        // SAFETY: both pointers are valid during the call.
        while unsafe { libc::sigwait(&sighup(), &mut signal) } == 0 {
            action();
        }
    };
    std::thread::Builder::new().name("sighup".to_owned()).spawn(receive).map(drop)
}

fn sighup() -> libc::sigset_t {
    let mut set = MaybeUninit::zeroed();
    // SAFETY: `sigemptyset` initialises the set, and SIGHUP is a valid signal.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigaddset(set.as_mut_ptr(), libc::SIGHUP);
        set.assume_init()
    }
}
