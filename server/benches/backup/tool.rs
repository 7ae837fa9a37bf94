//! Runs `tinykv backup` and `tinykv restore`, and watches their memory.

use std::path::Path;
use std::time::Duration;

use test_cluster::Cluster;
use test_cluster::process::{Process, peak_resident_kib, program, tail};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The `tinykv` program, for one cluster.
pub struct Tool<'a> {
    cluster: &'a Cluster,
    jobs: usize,
}

impl<'a> Tool<'a> {
    pub fn new(cluster: &'a Cluster, jobs: usize) -> Self {
        Self { cluster, jobs }
    }

    /// Runs a command that must succeed. Returns its peak resident memory in MiB.
    pub async fn run(&self, command: &str, dest: &Path, flags: &[&str]) -> u64 {
        let (dest, jobs, log) =
            (dest.display().to_string(), self.jobs.to_string(), self.cluster.folder().join(command));
        let args = [&["--scheduler", self.cluster.scheduler_addr(), command, &dest, "--jobs", &jobs], flags].concat();
        let args: Vec<String> = args.into_iter().map(str::to_owned).collect();
        let (mut process, mut peak_kib) = (Process::spawn(command, &program("tinykv"), &args, &log), None);
        loop {
            peak_kib = peak_resident_kib(process.pid()).or(peak_kib);
            if let Some(status) = process.exit_status() {
                assert!(status.success(), "tinykv {command}: {status}\n{}", tail(&log, 20));
                return peak_kib.expect("read the peak memory from /proc") >> 10;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
