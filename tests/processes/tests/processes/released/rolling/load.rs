//! Runs the workers during an upgrade, and counts their requests, retries and stalls.
//!
//! Invariant: a worker repeats a request until it is acknowledged, so all its requests but the current one took effect.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use client::Mode;
use test_cluster::Cluster;
use test_cluster::wait::wait_until;
use tokio::task::JoinHandle;

use super::bank::{Auditor, Feed, OfficialTeller, Teller};
use super::workers::{Etcd, OfficialRaw, Raw};
use super::{BOUND, connect};

/// Between two attempts of a worker. It limits the load, so that the test also runs on two cores.
const PACE: Duration = Duration::from_millis(40);

/// One client's sequence of requests.
pub trait Worker: Send + 'static {
    /// Tries request `number`, which must be idempotent. Returns an error that a retry may cure, and panics on others.
    fn attempt(&mut self, number: u64) -> impl Future<Output = Result<(), String>> + Send;

    /// Checks that the cluster holds the result of exactly the first `count` requests.
    fn verify(&mut self, count: u64) -> impl Future<Output = ()> + Send;
}

struct Running {
    name: &'static str,
    acknowledged: Arc<AtomicU64>,
    /// Returns the worker's line of the report.
    task: JoinHandle<String>,
}

/// The running workers.
#[derive(Default)]
pub struct Load {
    workers: Vec<Running>,
    stop: Arc<AtomicBool>,
}

impl Load {
    pub async fn start(cluster: &Cluster) -> Self {
        let (mut load, client, addresses) = (Self::default(), connect(cluster).await, cluster.scheduler_addrs());
        load.spawn("change feed", Feed::new(&client).await);
        load.spawn("optimistic, async commit", Teller::new(&client, 0, Mode::OPTIMISTIC));
        load.spawn("pessimistic, async commit", Teller::new(&client, 1, Mode::PESSIMISTIC));
        load.spawn("optimistic, 2PC", Teller::new(&client, 2, Mode { may_promise: false, ..Mode::OPTIMISTIC }));
        load.spawn("bank audit", Auditor(client.transactions()));
        load.spawn("raw", Raw(client.raw()));
        load.spawn("tikv-client raw", OfficialRaw::new(&client, addresses.clone()));
        load.spawn("tikv-client transactions", OfficialTeller::new(&client, addresses.clone()));
        load.spawn("etcd", Etcd::new(addresses));
        load
    }

    fn spawn(&mut self, name: &'static str, mut worker: impl Worker) {
        let acknowledged = Arc::new(AtomicU64::new(0));
        let (count, stop) = (acknowledged.clone(), self.stop.clone());
        let task = tokio::spawn(async move {
            let (mut requests, mut retries, mut longest) = (0, 0, Duration::ZERO);
            while !stop.load(Ordering::SeqCst) {
                let started = Instant::now();
                while let Err(error) = worker.attempt(requests).await {
                    assert!(started.elapsed() < BOUND, "{name}: request {requests} keeps failing: {error}");
                    retries += 1;
                    tokio::time::sleep(PACE).await;
                }
                longest = longest.max(started.elapsed());
                requests += 1;
                count.store(requests, Ordering::SeqCst);
                tokio::time::sleep(PACE).await;
            }
            worker.verify(requests).await;
            format!("{name:<26} {requests:>6} requests {retries:>4} retries, longest {longest:.1?}")
        });
        self.workers.push(Running { name, acknowledged, task });
    }

    /// Waits until every worker has completed a request that began after this call.
    pub async fn wait_for_progress(&self) {
        let goals: Vec<u64> =
            self.workers.iter().map(|worker| worker.acknowledged.load(Ordering::SeqCst) + 2).collect();
        for (Running { name, acknowledged, task }, goal) in self.workers.iter().zip(goals) {
            wait_until(&format!("the worker `{name}`"), BOUND, || async {
                assert!(!task.is_finished(), "the worker `{name}` has panicked: see above");
                (acknowledged.load(Ordering::SeqCst) >= goal).then_some(()).ok_or("no progress".to_owned())
            })
            .await;
        }
    }

    /// Stops the workers, has each verify its data, and prints their figures.
    pub async fn finish(self) {
        self.stop.store(true, Ordering::SeqCst);
        for Running { name, task, .. } in self.workers {
            eprintln!("{}", task.await.unwrap_or_else(|_| panic!("the worker `{name}` has panicked: see above")));
        }
    }
}
