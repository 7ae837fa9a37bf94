//! Runs `tinykv backup` and `tinykv restore`, and watches their memory.

use std::path::{Path, PathBuf};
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

    pub fn start(&self, command: &str, dest: &Path, flags: &[&str]) -> Running {
        let (dest, jobs, log) =
            (dest.display().to_string(), self.jobs.to_string(), self.cluster.folder().join(command));
        let args = [&["--scheduler", self.cluster.scheduler_addr(), command, &dest, "--jobs", &jobs], flags].concat();
        let args: Vec<String> = args.into_iter().map(str::to_owned).collect();
        Running { process: Process::spawn(command, &program("tinykv"), &args, &log), log }
    }

    /// Runs a command that must succeed. Returns its peak resident memory in MiB.
    pub async fn run(&self, command: &str, dest: &Path, flags: &[&str]) -> u64 {
        let (mut running, mut peak_kib) = (self.start(command, dest, flags), None);
        loop {
            peak_kib = peak_resident_kib(running.process.pid()).or(peak_kib);
            if running.has_succeeded() {
                return peak_kib.expect("read the peak memory from /proc") >> 10;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// A command that must succeed.
pub struct Running {
    pub process: Process,
    log: PathBuf,
}

impl Running {
    /// Whether it has ended. Panics if it has failed.
    pub fn has_succeeded(&mut self) -> bool {
        let Some(status) = self.process.exit_status() else { return false };
        assert!(status.success(), "tinykv {}: {status}\n{}", self.process.name(), tail(&self.log, 20));
        true
    }
}
