//! Runs `tinykv` and `tinykv-ctl` against one cluster. Invariant: a cancelled or overdue command is killed.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use test_cluster::Cluster;
use test_cluster::process::{Process, program};

use crate::Result;

const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone)]
pub struct Tools {
    pub schedulers: Vec<String>,
    /// The cluster's temporary directory.
    pub directory: PathBuf,
}

impl Tools {
    pub fn new(cluster: &Cluster) -> Self {
        Self { schedulers: cluster.scheduler_addrs(), directory: cluster.folder().to_owned() }
    }

    pub async fn ctl(&self, arguments: &[&str]) -> Result<String> {
        self.run("tinykv-ctl", arguments).await
    }

    /// The output of a command. If the command fails, its output is the error.
    pub async fn run(&self, name: &str, arguments: &[&str]) -> Result<String> {
        let (log, deadline) = (tempfile::NamedTempFile::new_in(&self.directory)?, Instant::now() + TIMEOUT);
        let mut all = vec!["--scheduler".to_owned(), self.schedulers.join(",")];
        all.extend(arguments.iter().map(ToString::to_string));
        let mut process = Process::spawn(name, &program(name), &all, log.path());
        while Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(50)).await;
            if let Some(status) = process.exit_status() {
                let output = std::fs::read_to_string(log.path())?.trim().to_owned();
                return if status.success() { Ok(output) } else { Err(output.into()) };
            }
        }
        Err(format!("{name} {} did not end within {TIMEOUT:?}", arguments.join(" ")).into())
    }
}
