//! Stops a graded test that loops or allocates without end, long before its time limit.
//!
//! A simulation may run for minutes, so it writes a zero byte every few steps (`sim_kit::heartbeat`). Other output is
//! no progress: a loop may print. On Linux, the time that a test waits for a processor does not count, so a busy
//! machine costs no points.

use std::{fs, process::Command, time::Duration};

/// How often a test is checked.
pub const PERIOD: Duration = Duration::from_millis(50);
/// The variable that asks a simulation for heartbeats.
pub const HEARTBEAT: &str = "TINYKV_HEARTBEAT";
/// The resident memory of one test on a student's machine. The sandbox has its own limit.
pub const MEMORY: u64 = 1 << 30;
/// What a report says of a test that ran out of memory.
pub const ENDLESS_ALLOCATION: &str = "check for an infinite loop that allocates, such as one that sends messages";

/// Whether a test's output, or its complaint, says that it was stopped at a limit.
pub fn has_stopped(output: &str) -> bool {
    output.contains("; check for an infinite loop")
}

/// The limits of a test. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Guard {
    /// The longest time without a heartbeat.
    pub stall: Option<Duration>,
    /// In bytes.
    pub memory: Option<u64>,
}

impl Guard {
    /// How many tests can reach their memory limit at once without exhausting this machine.
    pub fn most_parallel(&self) -> usize {
        let count = self.memory.and_then(|each| Some(available_memory()? / each));
        count.map_or(usize::MAX, |count| count.max(1) as usize)
    }
}

/// Checks one running test, once in each [`PERIOD`].
#[derive(Default)]
pub struct Monitor {
    /// The processor time at the last check.
    processor: Duration,
    /// The time that it has computed or slept since its last heartbeat.
    silence: Duration,
}

impl Monitor {
    /// Why the process must end, if it must. `has_advanced` tells of a heartbeat since the last check.
    pub fn objection(&mut self, guard: Guard, process: u32, has_advanced: bool) -> Option<String> {
        let usage = (guard.stall.is_some() || guard.memory.is_some()).then(|| Usage::of(process))?;
        if let Some(limit) = guard.memory.filter(|limit| usage.resident > *limit) {
            return Some(format!("the test process was killed at {} MiB of memory; {ENDLESS_ALLOCATION}", limit >> 20));
        }
        let spent = if usage.is_runnable { usage.processor.saturating_sub(self.processor) } else { PERIOD };
        self.processor = usage.processor;
        self.silence = if has_advanced { Duration::ZERO } else { self.silence + spent };
        let seconds = guard.stall.filter(|limit| self.silence >= *limit)?.as_secs();
        Some(format!("the test timed out after {seconds} s without progress; check for an infinite loop or a deadlock"))
    }
}

/// What a process uses: on Linux with its descendants, and elsewhere only its memory.
#[derive(Default)]
struct Usage {
    resident: u64,
    processor: Duration,
    /// Whether a thread runs, or waits for a processor or a disk.
    is_runnable: bool,
}

impl Usage {
    fn of(process: u32) -> Self {
        let (mut usage, mut waiting) = (Self::default(), vec![process.to_string()]);
        if !cfg!(target_os = "linux") {
            let listed = Command::new("ps").args(["-o", "rss=", "-p", &waiting[0]]).output();
            usage.resident = listed.ok().and_then(|it| kibibytes(str::from_utf8(&it.stdout).ok()?)).unwrap_or_default();
        }
        while let Some(process) = waiting.pop() {
            usage.resident += bytes_in(&format!("/proc/{process}/status"), "VmRSS:").unwrap_or_default();
            for thread in fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten() {
                let read = |name| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
                waiting.extend(read("children").split_whitespace().map(str::to_owned));
                // After the name come the state and, 11 fields later, the user and system time in ticks of 10 ms.
                let stat = read("stat");
                let fields = stat.rsplit(") ").next().unwrap_or_default();
                let ticks: u64 = fields.split(' ').skip(11).take(2).filter_map(|it| it.parse::<u64>().ok()).sum();
                usage.processor += Duration::from_millis(10 * ticks);
                usage.is_runnable |= fields.starts_with(['R', 'D']);
            }
        }
        usage
    }
}

/// macOS tells only the size of its memory, of which the tests may take half.
fn available_memory() -> Option<u64> {
    bytes_in("/proc/meminfo", "MemAvailable:").or_else(|| {
        let size = Command::new("/usr/sbin/sysctl").args(["-n", "hw.memsize"]).output().ok()?.stdout;
        Some(str::from_utf8(&size).ok()?.trim().parse::<u64>().ok()? / 2)
    })
}

fn bytes_in(file: &str, label: &str) -> Option<u64> {
    kibibytes(fs::read_to_string(file).ok()?.split_once(label)?.1)
}

fn kibibytes(text: &str) -> Option<u64> {
    Some(text.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_restarts_the_stall_limit() {
        let (guard, mut monitor) = (Guard { stall: Some(2 * PERIOD), memory: None }, Monitor::default());
        // No process has this id, so each check counts as a period of sleep.
        let is_stopped = |has_advanced| monitor.objection(guard, u32::MAX, has_advanced).is_some();
        assert_eq!([false, true, false, false].map(is_stopped), [false, false, false, true]);
    }
}
