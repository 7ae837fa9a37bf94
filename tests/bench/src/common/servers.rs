//! The systems under test, three stores or three etcd members: starting, loading, stopping and measuring them.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Pair};
use futures_util::{StreamExt, stream};
use proto::kvrpcpb::SplitRegionRequest;
use test_cluster::process::{self, Process};
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Member, Options, rpc};
use tonic::transport::{Channel, Endpoint};

use super::connection::{Connection, PRELOADED_KEYS, VALUE, key};
use super::data::{DataSet, Kind};
use super::members::{self, Members};
use super::{etcd, settings};

/// Ends a benchmark that hangs.
pub const BOUND: Duration = Duration::from_secs(900);
/// As in the examples of etcd's own benchmark tool.
pub const CLIENTS_PER_CONNECTION: usize = 10;
/// Servers that together use less than this percentage of a core have no background work.
const IDLE_PERCENT: f64 = 15.0;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum System {
    TinyKv,
    /// The programs in the directory `BASELINE`.
    Baseline,
    /// Its leaders confirm every read with a quorum.
    WithoutLeases,
    Etcd,
}

impl System {
    pub fn name(self) -> &'static str {
        match self {
            Self::TinyKv => "tinykv",
            Self::Baseline => "baseline",
            Self::WithoutLeases => "without leases",
            Self::Etcd => "etcd",
        }
    }

    /// Returns `None` if the system's programs are not available.
    pub async fn start(self, options: Options) -> Option<Servers> {
        let cluster = match self {
            Self::TinyKv => Cluster::start_with(options).await,
            Self::Baseline => Cluster::start_from(&settings::path("BASELINE")?, options).await,
            Self::WithoutLeases => {
                Cluster::start_with(options.store_config("[raftstore]\nmax-clock-drift = 100")).await
            }
            Self::Etcd => return Some(Servers::Etcd(Members::start(members::BINARY.as_ref()?, &parent(), None).await)),
        };
        Some(Servers::TinyKv(Box::new(cluster)))
    }
}

/// The directory for the data while a benchmark runs.
pub fn parent() -> PathBuf {
    settings::data_folder(settings::out_folder().as_deref())
}

/// A cluster whose scheduler moves no leader or replica by itself.
pub fn manual_options() -> Options {
    Options::default().parent(parent())
}

/// A cluster with the default settings.
pub fn default_options() -> Options {
    manual_options().scheduler_args(Vec::new())
}

pub enum Servers {
    TinyKv(Box<Cluster>),
    Etcd(Members),
}

impl Servers {
    pub fn cluster(&self) -> Option<&Cluster> {
        if let Self::TinyKv(cluster) = self { Some(cluster) } else { None }
    }

    /// The project's client, or a connection to etcd's leader.
    pub async fn connect(&self) -> Connection {
        match self {
            Self::TinyKv(cluster) => Connection::Own(own_client(cluster).await),
            Self::Etcd(members) => Connection::Etcd(members.connect().await),
        }
    }

    /// Writes the [`PRELOADED_KEYS`].
    pub async fn preload(&self, kind: Kind) {
        let pairs = (0..PRELOADED_KEYS).map(|number| (key(number), VALUE.into()));
        match self {
            Self::TinyKv(cluster) => kind.put(&own_client(cluster).await, pairs.collect()).await.expect("preload"),
            Self::Etcd(members) => load_etcd(members, pairs, 1).await,
        }
    }

    pub async fn load(&self, data: DataSet) {
        match self {
            Self::TinyKv(cluster) => data.batch_put(&own_client(cluster).await).await,
            Self::Etcd(members) => {
                // Where etcd's batches are smaller than ours, it gets more of them at a time.
                let jobs = data.jobs * (data.batch_pairs() / etcd::MAX_OPERATIONS).max(1);
                load_etcd(members, (0..data.pairs).map(|number| data.pair(number)), jobs).await;
            }
        }
    }

    /// The process ids of the running servers.
    pub fn pids(&self) -> Vec<u32> {
        match self {
            Self::TinyKv(cluster) => store_pids(cluster),
            Self::Etcd(members) => members.processes.iter().flatten().map(Process::pid).collect(),
        }
    }

    /// The number of the server that leads the keys of [`key`].
    pub async fn leader(&self) -> usize {
        match self {
            Self::TinyKv(cluster) => cluster.leader_store(&key(0)).await,
            Self::Etcd(members) => members.leader().await,
        }
    }

    /// Takes a server's process, to stop or kill it.
    pub fn take(&mut self, number: usize) -> Process {
        let process = match self {
            Self::TinyKv(cluster) => cluster.process_of(Member::Store(number)),
            Self::Etcd(members) => &mut members.processes[number],
        };
        process.take().expect("the server is running")
    }

    /// Starts a server again, and waits until it has caught up. etcd's probe is a linearizable read.
    pub async fn restart(&mut self, number: usize) {
        let (address, probe) = match self {
            Self::TinyKv(cluster) => {
                cluster.start_store(number);
                (cluster.status_addr(number), "/ready")
            }
            Self::Etcd(members) => {
                members.processes[number] = Some(members.spawn(number));
                (members.clients[number].as_str(), "/health")
            }
        };
        wait_until("a server to be ready", BOUND, || http_get(address, probe)).await;
    }
}

async fn load_etcd(members: &Members, pairs: impl Iterator<Item = Pair>, jobs: usize) {
    let channel = members.connect().await;
    let put = async |pairs| assert!(etcd::put_if(&channel, Vec::new(), pairs).await.expect("put a batch"));
    stream::iter(pairs).chunks(etcd::MAX_OPERATIONS).for_each_concurrent(jobs, put).await;
}

/// A new HTTP/2 connection.
pub async fn connect(address: &str) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a valid address").tcp_nodelay(true);
    proto::client::connect(endpoint).await.unwrap_or_else(|error| panic!("cannot connect to {address}: {error}"))
}

/// The project's client, with its default timeouts.
pub async fn own_client(cluster: &Cluster) -> Client {
    let log = slog::Logger::root(slog::Discard, slog::o!());
    Client::connect(cluster.scheduler_addrs(), log).await.expect("connect the project's client")
}

/// Splits one region at these raw keys, which must ascend and differ in their first eight bytes.
pub async fn split(cluster: &Cluster, keys: &[Bytes]) {
    wait_until("a split", BOUND, || async {
        let located = cluster.locate(&keys[0]).await;
        let context = Some(located.context());
        let split_keys = keys.iter().filter_map(|key| raftstore::split::bound_for_raw(key)).collect();
        let request = SplitRegionRequest { context, split_keys, is_raw_kv: true, ..Default::default() };
        let mut store = rpc::store_client(&located.address).await?;
        let response = store.split_region(request).await.map_err(|status| status.to_string())?.into_inner();
        response.region_error.map_or(Ok(()), |error| Err(format!("{error:?}")))
    })
    .await;
}

pub fn store_pids(cluster: &Cluster) -> Vec<u32> {
    (0..cluster.store_count()).filter_map(|store| cluster.store_pid(store)).collect()
}

/// A figure of each process.
pub fn each(pids: &[u32], figure: fn(u32) -> Option<u64>) -> impl Iterator<Item = f64> {
    pids.iter().map(move |pid| figure(*pid).expect("read a running process's figures from /proc") as f64)
}

/// The CPU time that these processes have used. The kernel counts it in hundredths of a second.
pub fn cpu_micros(pids: &[u32]) -> f64 {
    each(pids, process::cpu_ticks).sum::<f64>() * 10_000.0
}

/// The percentage of a core that these processes together use over the next `time`.
pub async fn cpu_percent(pids: &[u32], time: Duration) -> f64 {
    let before = cpu_micros(pids);
    tokio::time::sleep(time).await;
    100.0 * (cpu_micros(pids) - before) / time.as_micros() as f64
}

/// Waits for the end of compactions and split checks.
pub async fn wait_idle(pids: &[u32]) {
    wait_until("background work to end", BOUND, || async {
        let written = || each(pids, process::written_bytes).sum::<f64>() / f64::from(1 << 20);
        let (before, percent) = (written(), cpu_percent(pids, Duration::from_secs(2)).await);
        let mib = written() - before;
        if percent < IDLE_PERCENT && mib < 1.0 {
            Ok(())
        } else {
            Err(format!("{percent} % of a core, {mib} MiB written"))
        }
    })
    .await;
}
