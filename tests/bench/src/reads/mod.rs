//! What a read costs: `make bench-reads`.
//!
//! The measure is an empty unary call to the same server (a health check): less than that no read can cost. Beside it stand gets, batch gets and scans
//! of 100 pairs, gets of a cluster whose leaders have no lease and ask a quorum every time, gets while 64 other clients put, and etcd's gets. All systems run side by side, three
//! servers each, on the same disk; the kinds of work take turns, and the median of the repeats counts. Every client is a thin one with one request at
//! a time; each ten share a connection, all of them to the leader.
//!
//! Environment: `SECONDS` of one phase (3), `REPEATS` (3), `CLIENTS` ("1,64"), `WORK` (only kinds with this in their names), `OUT` (folder for the data while it runs), `ETCD` (the binary).
//! Without etcd its row is missing.

mod batched;
mod report;
mod work;

use std::time::{Duration, Instant};

use crate::common::load::{self, CLIENTS_PER_CONNECTION, Operation, Phase};
use crate::common::members::{self, Members};
use crate::common::settings;
use crate::common::target::{Target, connect};
use batched::Batched;
use proto::etcdserverpb::kv_client::KvClient;
use proto::tikvpb::tikv_client::TikvClient;
use report::Report;
use test_cluster::{Cluster, Options, process};
use tonic_health::pb::health_client::HealthClient;
use work::{Reader, Work};

const WARM_UP: Duration = Duration::from_millis(700);
/// Clients that put beside the readers. They have connections of their own, and what the servers do for them counts for the reads.
const WRITERS: usize = 64;
/// The kernel counts processor time in hundredths of a second.
const MICROS_PER_TICK: f64 = 10_000.0;

/// One phase, and the processor time that all servers of the system used for one operation.
pub struct Measured {
    phase: Phase,
    server_micros: f64,
}

struct Bench {
    leases: Cluster,
    rounds: Cluster,
    members: Option<Members>,
}

pub async fn run() {
    let phase = Duration::from_secs_f64(settings::variable("SECONDS", 3.0));
    let repeats: usize = settings::variable("REPEATS", 3).max(1);
    let data = settings::data_folder(settings::out_folder().as_deref());
    let binary = members::find_binary();
    if binary.is_none() {
        println!("etcd is not installed (Debian and Ubuntu: apt-get install etcd-server); its row is missing");
    }
    println!("load average {}", settings::load_average());
    let start = |config: &str| Cluster::start_with(Options::default().parent(&data).store_config(config));
    let members = match &binary {
        Some(binary) => Some(Members::start(binary, &data).await),
        None => None,
    };
    let bench = Bench { leases: start("").await, rounds: start("[raftstore]\nmax-clock-drift = 100").await, members };
    bench.preload().await;
    let mut report = Report::default();
    let only: String = settings::variable("WORK", String::new());
    let wanted: Vec<Work> =
        Work::ALL.into_iter().filter(|work| *work == Work::Empty || work.name().contains(&only)).collect();
    for clients in settings::list("CLIENTS", &[1, 64]) {
        for _ in 0..repeats {
            for work in wanted.iter().copied().filter(|work| !work.is_of_etcd() || bench.members.is_some()) {
                let measured = bench.measure(work, clients, phase).await;
                if let Some(error) = &measured.phase.first_error {
                    eprintln!("{}: errors: {}, first error: {error}", work.name(), measured.phase.errors);
                }
                report.push(clients, work, measured);
            }
        }
    }
    println!("{}\nload average {}", report.table(), settings::load_average());
}

impl Bench {
    fn cluster(&self, work: Work) -> &Cluster {
        if work == Work::GetAfterARound { &self.rounds } else { &self.leases }
    }

    async fn preload(&self) {
        for work in [Work::Get, Work::GetAfterARound, Work::Etcd] {
            if let Some(Reader::Key(target)) = self.reader(work).await {
                load::preload(&[target]).await;
            }
        }
    }

    /// A connection for one kind of work.
    async fn reader(&self, work: Work) -> Option<Reader> {
        if work.is_of_etcd() {
            let client = KvClient::new(connect(&self.members.as_ref()?.leader().await).await);
            return Some(match work {
                Work::EtcdSerializable => Reader::Serializable(client),
                _ => Reader::Key(Target::Etcd(client)),
            });
        }
        let located = self.cluster(work).locate(&load::key(0)).await;
        let (channel, context) = (connect(&located.address).await, Box::new(located.context()));
        Some(match work {
            Work::Empty => Reader::Empty(HealthClient::new(channel)),
            Work::GetTogether => Reader::Together(Batched::open(TikvClient::new(channel), context).await),
            Work::BatchGet => Reader::Keys(TikvClient::new(channel), context),
            Work::Scan => Reader::Range(TikvClient::new(channel), context),
            _ => Reader::Key(Target::Thin { client: TikvClient::new(channel), context }),
        })
    }

    /// So many clients, on new connections.
    async fn readers(&self, work: Work, clients: usize) -> Vec<Reader> {
        let mut connections = Vec::new();
        for _ in 0..clients.div_ceil(CLIENTS_PER_CONNECTION) {
            connections.extend(self.reader(work).await);
        }
        connections.into_iter().cycle().take(clients).collect()
    }

    async fn measure(&self, work: Work, clients: usize, phase: Duration) -> Measured {
        let readers = self.readers(work, clients).await;
        let writers = self.readers(work, if work.is_beside_puts() { WRITERS } else { 0 }).await;
        let writers = writers.into_iter().filter_map(|reader| match reader {
            Reader::Key(target) => Some((target, Operation::Put)),
            _ => None,
        });
        let (before, started) = (self.server_ticks(work), Instant::now());
        let puts = load::run_clients(writers.collect(), WARM_UP, phase);
        let (phase, puts) = tokio::join!(load::run_clients(readers, WARM_UP, phase), puts);
        assert_eq!(puts.first_error, None, "a concurrent writer failed");
        let ticks = self.server_ticks(work).saturating_sub(before) as f64;
        // The ticks cover the warm-up as well, so the operations must too.
        let operations = phase.operations_per_second * started.elapsed().as_secs_f64();
        Measured { phase, server_micros: ticks * MICROS_PER_TICK / operations.max(1.0) }
    }

    fn server_ticks(&self, work: Work) -> u64 {
        let cluster = self.cluster(work);
        let pids = match &self.members {
            Some(members) if work.is_of_etcd() => members.pids(),
            _ => (0..cluster.store_count()).filter_map(|store| cluster.store_pid(store)).collect(),
        };
        pids.into_iter().filter_map(process::cpu_ticks).sum()
    }
}
