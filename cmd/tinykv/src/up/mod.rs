//! `tinykv up`: runs a local cluster from the installed programs, in the foreground.
//!
//! Invariants: no member outlives this process, and nothing is started or written if the directory or the scheduler's
//! port is in use.

mod cluster;
mod control;
mod directory;
mod member;
mod ports;
mod probes;
mod report;

use std::path::PathBuf;

use clap::Args;
use futures_util::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};

use self::cluster::{Cluster, Programs};
use self::control::Control;
use self::directory::{Directory, MAX_STORES};
use crate::error::{Error, Result};
use crate::output::print;

const DEFAULT_PORT: u16 = 2379;

#[derive(Args, Debug)]
pub struct Up {
    /// The number of stores, up to 20 [default: 1, or as many as the directory has].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_STORES)))]
    stores: Option<u16>,
    /// The directory for the data and the logs; created if missing.
    #[arg(long, value_name = "DIR", default_value = "tinykv-data")]
    data_dir: PathBuf,
    /// The scheduler's port on 127.0.0.1, which clients connect to; 0 chooses a free one [default: 2379, or that of the
    /// last start].
    #[arg(long)]
    port: Option<u16>,
    /// The first store's port. The next stores get the next ones, and each status port is 20 higher [default: those of
    /// the last start, or free ones].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=i64::from(u16::MAX - 2 * MAX_STORES)))]
    store_port: Option<u16>,
    /// For tests: print only one line of JSON when the cluster is ready, and keep running if all stores are killed.
    #[arg(long)]
    json: bool,
    /// Restart this store of the cluster that runs in --data-dir, wait for it, and exit. A running store is killed
    /// first.
    #[arg(long, value_name = "ID", conflicts_with_all = ["stores", "port", "store_port"])]
    restart_store: Option<u64>,
}

/// Ctrl-C and SIGTERM.
struct StopSignals([Signal; 2]);

impl StopSignals {
    fn listen() -> Result<Self> {
        let listen = |kind| signal(kind).map_err(|error| Error::Usage(format!("cannot handle signals: {error}")));
        Ok(Self([listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?]))
    }

    async fn next(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

impl Up {
    pub async fn run(&self) -> Result<()> {
        let Some(id) = self.restart_store else { return self.run_cluster().await };
        let report = control::restart_store(&self.data_dir, id).await?;
        print(if self.json {
            report.to_json()
        } else {
            report.stores.iter().map(|store| store.to_text() + "\n").collect()
        })
    }

    /// Runs the cluster until a signal arrives, or until it fails.
    async fn run_cluster(&self) -> Result<()> {
        let mut signals = StopSignals::listen()?;
        let programs = Programs::find()?;
        let directory = Directory::open(&self.data_dir, self.stores, self.port, self.store_port)?;
        let mut cluster = Cluster::new(&directory, programs);
        let outcome = tokio::select! {
            error = self.serve(&directory, &mut cluster) => error,
            () = signals.next() => Ok(()),
        };
        let stopped = tokio::select! {
            stopped = cluster.stop() => stopped,
            () = signals.next() => Err(Error::Usage("interrupted again: killing the cluster, which loses no data".into())),
        };
        cluster.kill().await;
        outcome.and(stopped)?;
        if self.json {
            return Ok(());
        }
        print(format!("Stopped. The data stays in {}.\n", directory.path().display()))
    }

    /// Returns only with an error.
    async fn serve(&self, directory: &Directory, cluster: &mut Cluster<'_>) -> Result<()> {
        let client = cluster.start().await?;
        let report = if self.json {
            cluster.catch_up().await?;
            cluster.report().to_json()
        } else {
            cluster.report().summary(directory, client.scheduler().get_cluster_config().await?.max_peer_count)
        };
        drop(client);
        let control = Control::listen(directory);
        print(report)?;
        cluster.supervise(&control, !self.json).await
    }
}
