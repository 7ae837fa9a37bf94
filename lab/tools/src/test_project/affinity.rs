//! Keeps a test and the program that it drives on one processor.
//!
//! The two take turns, and waking another processor for each turn costs a fifth of the time.

use std::{
    mem,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

/// Gives the calling worker and its future children a processor of their own, if the workers occupy all processors.
/// Otherwise the kernel knows better which are free. A failure costs only time.
pub fn pin_worker(workers: usize) {
    static PINNED: AtomicUsize = AtomicUsize::new(0);
    // SAFETY: zeroes are an empty set, the numbers are within its size, and the pointers are valid during the calls.
    unsafe {
        let mut set: libc::cpu_set_t = mem::zeroed();
        libc::sched_getaffinity(0, size_of_val(&set), &mut set);
        let allowed = Vec::from_iter((0..8 * size_of_val(&set)).filter(|&number| libc::CPU_ISSET(number, &set)));
        if allowed.len() == workers {
            libc::CPU_ZERO(&mut set);
            libc::CPU_SET(allowed[PINNED.fetch_add(1, Relaxed) % workers], &mut set);
            libc::sched_setaffinity(0, size_of_val(&set), &set);
        }
    }
}
