//! A new cluster that lives for one chaos test or benchmark.
//!
//! Invariant: its processes stop when the run ends, also by Ctrl-C. Its logs stay until the next run.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result, bail};
use tokio::signal::unix::{SignalKind, signal};

use crate::cluster::{self, Cluster};
use crate::directory::Directory;

struct StopOnDrop(Cluster);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        if let Err(error) = cluster::stop(&self.0.directory) {
            eprintln!("error: {error:#}");
        }
    }
}

/// Runs `work` against a new cluster in `out/cluster`.
pub async fn with_cluster(out: &Path, given: &str, work: impl AsyncFnOnce(&Cluster) -> Result<()>) -> Result<()> {
    fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
    let lock = File::open(out)?;
    lock.try_lock().with_context(|| format!("another run uses {}; wait for it, or set OUT", out.display()))?;
    let directory = Directory(out.join("cluster"));
    cluster::delete(&directory)?;

    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let StopOnDrop(cluster) = &StopOnDrop(Cluster::install(directory, given, Some(0))?);
    println!("Starting a new cluster in {}: {}.", cluster.directory.0.display(), cluster.manifest.layers()?);
    let run = async {
        cluster.start_all().await?;
        let result = cluster.unless_a_process_fails(work(cluster)).await?;
        if result.is_err() {
            // The cause may be a loop that its watchdog has yet to report.
            let _ = cluster.unless_a_process_fails(cluster.check_responses()).await?;
        }
        result
    };
    tokio::select! {
        result = run => return result,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hangup.recv() => {}
    }
    bail!("interrupted")
}
