//! Gives one process a slow disk or a wrong clock, through `LD_PRELOAD` and without root.
//!
//! `make chaos` owns the file that `TINYKV_CHAOS_SETTINGS` names, and changes it while the process runs. Invariant: while
//! the settings are zero, every call behaves as the C library's.

#![cfg(target_os = "linux")]

use std::ffi::{c_int, c_long, c_void};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The layout of the file, in native byte order.
#[repr(C)]
struct Settings {
    sync_delay_ms: AtomicI64,
    /// If positive, the disk instead stalls for the first `sync_delay_ms` of each such period.
    stall_period_ms: AtomicI64,
    clock_offset_seconds: AtomicI64,
}

static SETTINGS: LazyLock<&Settings> = LazyLock::new(|| {
    let path = std::env::var_os("TINYKV_CHAOS_SETTINGS").expect("TINYKV_CHAOS_SETTINGS names the settings file");
    let (file, size) = (File::open(path).expect("open the settings file"), size_of::<Settings>());
    // SAFETY: the mapping is page-aligned and never removed, and any bytes are valid settings.
    unsafe {
        let address = libc::mmap(std::ptr::null_mut(), size, libc::PROT_READ, libc::MAP_SHARED, file.as_raw_fd(), 0);
        assert_ne!(address, libc::MAP_FAILED, "cannot map the settings file");
        &*address.cast()
    }
});

#[allow(clippy::disallowed_methods, reason = "it waits in real time")]
fn delayed_sync(system_call: c_long, file: c_int) -> c_int {
    static FIRST_SYNC: LazyLock<Instant> = LazyLock::new(Instant::now);
    let started = Instant::now();
    let elapsed_ms = || match SETTINGS.stall_period_ms.load(Relaxed) {
        period_ms @ 1.. => FIRST_SYNC.elapsed().as_millis() as i64 % period_ms,
        _ => started.elapsed().as_millis() as i64,
    };
    // The delay is read again and again, so that a hung sync returns when the fault ends.
    while elapsed_ms() < SETTINGS.sync_delay_ms.load(Relaxed) {
        std::thread::sleep(Duration::from_millis(2));
    }
    // SAFETY: both sync calls take only a file descriptor.
    unsafe { libc::syscall(system_call, file) as c_int }
}

#[unsafe(no_mangle)]
extern "C" fn fsync(file: c_int) -> c_int {
    delayed_sync(libc::SYS_fsync, file)
}

#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    delayed_sync(libc::SYS_fdatasync, file)
}

type ClockGettime = unsafe extern "C" fn(libc::clockid_t, *mut libc::timespec) -> c_int;

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> c_int {
    // SAFETY: the C library defines this symbol, with this type.
    static ORIGINAL: LazyLock<ClockGettime> = LazyLock::new(|| unsafe {
        std::mem::transmute::<*mut c_void, ClockGettime>(libc::dlsym(libc::RTLD_NEXT, c"clock_gettime".as_ptr()))
    });
    // SAFETY: the caller passes a valid pointer, as the original requires.
    unsafe {
        let result = ORIGINAL(clock, time);
        if result == 0 && matches!(clock, libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE) {
            (*time).tv_sec += SETTINGS.clock_offset_seconds.load(Relaxed);
        }
        result
    }
}
