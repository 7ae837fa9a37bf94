//! Stops a graded test that loops or allocates without end, long before its time limit.
//!
//! A simulation may run for minutes, so it writes a zero byte every few steps (`sim_kit::heartbeat`). Other output is
//! no progress: a loop may print.

use std::{fs, process::Command, time::Duration};

/// How often a test is checked.
pub const PERIOD: Duration = Duration::from_millis(50);
/// The variable that asks a simulation for heartbeats.
pub const HEARTBEAT: &str = "TINYKV_HEARTBEAT";
/// The resident memory of one test on a student's machine. The sandbox has its own limit.
pub const MEMORY: u64 = 1 << 30;
/// What a report says of a test that ran out of memory.
pub const ENDLESS_ALLOCATION: &str = "check for an infinite loop that allocates, such as one that sends messages";

/// The limits of a test. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Guard {
    /// The longest time without a heartbeat.
    pub stall: Option<Duration>,
    /// In bytes.
    pub memory: Option<u64>,
}

impl Guard {
    /// Why a process must end, whose last heartbeat was `silence` ago.
    pub fn objection(&self, process: u32, silence: Duration) -> Option<String> {
        if let Some(limit) = self.memory.filter(|limit| resident(process) > *limit) {
            return Some(format!("the test process was killed at {} MiB of memory; {ENDLESS_ALLOCATION}", limit >> 20));
        }
        let seconds = self.stall.filter(|limit| silence >= *limit)?.as_secs();
        Some(format!("the test timed out after {seconds} s without progress; check for an infinite loop or a deadlock"))
    }

    /// How many tests can reach their memory limit at once without exhausting this machine.
    pub fn most_parallel(&self) -> usize {
        let count = self.memory.zip(bytes_in("/proc/meminfo", "MemAvailable:")).map(|(each, free)| free / each);
        count.map_or(usize::MAX, |count| count.max(1) as usize)
    }
}

/// The resident memory of a process, and on Linux of its descendants too. It is 0 once the process has ended.
fn resident(process: u32) -> u64 {
    if !cfg!(target_os = "linux") {
        let listed = Command::new("ps").args(["-o", "rss=", "-p", &process.to_string()]).output();
        return listed.ok().and_then(|it| kibibytes(&String::from_utf8_lossy(&it.stdout))).unwrap_or_default();
    }
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let children: String = threads.filter_map(|it| fs::read_to_string(it.path().join("children")).ok()).collect();
    let below: u64 = children.split_whitespace().filter_map(|id| id.parse().ok()).map(resident).sum();
    below + bytes_in(&format!("/proc/{process}/status"), "VmRSS:").unwrap_or_default()
}

fn bytes_in(file: &str, label: &str) -> Option<u64> {
    kibibytes(fs::read_to_string(file).ok()?.split_once(label)?.1)
}

fn kibibytes(text: &str) -> Option<u64> {
    Some(text.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}
