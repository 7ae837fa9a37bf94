//! Three stores or three etcd members: loading them, and measuring their processes.

use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, process};

use super::workload::Connection;
use crate::common::data::DataSet;
use crate::common::etcd;
use crate::common::members::Members;
use crate::common::target::{connect, own_client};

const BOUND: Duration = Duration::from_secs(900);
/// Servers that together use less than this percentage of a core have no background work.
const IDLE_PERCENT: u64 = 15;
/// etcd's batches are an eighth of the size of ours, so it gets more of them at a time.
const ETCD_BATCHES_PER_JOB: usize = 8;

pub enum Servers {
    TinyKv(Box<Cluster>),
    Etcd(Members),
}

impl Servers {
    /// Starts the given etcd program, or else a cluster with the default settings.
    pub async fn start(etcd: Option<&Path>, parent: &Path) -> Self {
        let options = Options::default().parent(parent).scheduler_args(Vec::new());
        match etcd {
            Some(program) => Self::Etcd(Members::start(program, parent).await),
            None => Self::TinyKv(Box::new(Cluster::start_with(options).await)),
        }
    }

    pub async fn connect(&self) -> Connection {
        match self {
            Self::TinyKv(cluster) => Connection::TinyKv(own_client(cluster.scheduler_addrs()).await),
            Self::Etcd(members) => Connection::Etcd(connect(&members.leader().await).await),
        }
    }

    pub async fn load(&self, data: DataSet) {
        let channel = &match self.connect().await {
            Connection::TinyKv(client) => return data.batch_put(&client).await,
            Connection::Etcd(channel) => channel,
        };
        let batches = stream::iter(0..data.pairs).map(|number| data.pair(number)).chunks(etcd::MAX_OPERATIONS);
        let put = async |pairs| assert!(etcd::put_if(channel, Vec::new(), pairs).await.expect("put a batch"));
        batches.for_each_concurrent(data.jobs * ETCD_BATCHES_PER_JOB, put).await;
    }

    /// A figure of each server process.
    pub fn each(&self, figure: fn(u32) -> Option<u64>) -> impl Iterator<Item = u64> {
        let pids = match self {
            Self::TinyKv(cluster) => (0..cluster.store_count()).filter_map(|store| cluster.store_pid(store)).collect(),
            Self::Etcd(members) => members.pids(),
        };
        pids.into_iter().map(move |pid| figure(pid).expect("read a running server's figures from /proc"))
    }

    /// Waits for the end of compactions and split checks, which would slow the other clusters down too.
    pub async fn wait_idle(&self) {
        wait_until("background work to end", BOUND, || async {
            let before: u64 = self.each(process::cpu_ticks).sum();
            tokio::time::sleep(Duration::from_secs(1)).await;
            let percent = self.each(process::cpu_ticks).sum::<u64>() - before;
            if percent < IDLE_PERCENT { Ok(()) } else { Err(format!("{percent} % of a core")) }
        })
        .await;
    }

    pub async fn regions(&self) -> Option<usize> {
        let Self::TinyKv(cluster) = self else { return None };
        Some(cluster.regions().await.len())
    }

    /// The longest time for which any engine has stalled writes.
    pub async fn stall_seconds(&self) -> Option<f64> {
        let Self::TinyKv(cluster) = self else { return None };
        let mut longest = 0.0_f64;
        for store in 0..cluster.store_count() {
            for engine in ["kv", "raft"] {
                let name = format!("tinykv_engine_write_stall_seconds_total{{engine=\"{engine}\"}}");
                longest = longest.max(cluster.metric(store, &name).await?);
            }
        }
        Some(longest)
    }

    /// The time from killing a server until it is ready again.
    pub async fn restart(&mut self) -> Duration {
        let started = Instant::now();
        match self {
            Self::TinyKv(cluster) => {
                cluster.kill_store(0);
                cluster.start_store(0);
                wait_until("the store to be ready", BOUND, || http_get(cluster.status_addr(0), "/ready")).await;
            }
            Self::Etcd(members) => members.restart(0, BOUND).await,
        }
        started.elapsed()
    }
}
