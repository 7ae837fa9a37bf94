//! The programs of `client/examples`, with concurrent clients while stores and the scheduler are killed.

#[path = "../../../../../client/examples/cache.rs"]
#[expect(dead_code, reason = "its `main`")]
mod cache;
#[path = "../../../../../client/examples/job_queue.rs"]
#[expect(dead_code, reason = "its `main`")]
mod job_queue;
#[path = "../../../../../client/examples/transfer.rs"]
#[expect(dead_code, reason = "its `main`")]
mod transfer;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use client::{Bytes, Database, Mode};
use futures_util::future::join_all;
use test_cluster::wait::{retry, wait_true};
use test_cluster::{Cluster, TIMEOUT, ctl};

use super::one_store;

const ACCOUNTS: [&str; 4] = ["a", "b", "y", "z"];

async fn values(db: &Database, prefix: &str) -> Vec<Bytes> {
    let pairs = db.snapshot().await.unwrap().scan_prefix(prefix).collect().await.unwrap();
    pairs.into_iter().map(|(_, value)| value).collect()
}

#[test]
fn the_page_quotes_the_examples() {
    let read = |path: &str| std::fs::read_to_string(format!("../../{path}")).expect(path);
    let sources = ["transfer", "job_queue", "cache"].map(|name| read(&format!("client/examples/{name}.rs"))).concat();
    let page = read("docs/use/applications.md");
    let blocks = Vec::from_iter(page.split("```rust\n").skip(1).map(|rest| rest.split_once("```").unwrap().0));
    assert!(blocks.len() >= 3);
    for item in blocks.iter().flat_map(|block| block.split("\n\n")) {
        assert!(sources.contains(item), "no example contains:\n{item}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_demos_can_be_repeated() {
    let cluster = Cluster::start_with(one_store()).await;
    let db = Database::from(cluster.client().await);
    for _ in 0..2 {
        transfer::demo(&db).await.unwrap();
        job_queue::demo(&db).await.unwrap();
        assert_eq!(values(&db, "account/").await, ["70", "130"]);
        assert_eq!(values(&db, "queue/state/").await, ["done"; 6]);
    }
    cache::demo(&db).await.unwrap();
}

/// What the clients were told.
#[derive(Default)]
struct Ledger {
    is_ending: Cell<bool>,
    transfers: Cell<usize>,
    gains: [Cell<i64>; ACCOUNTS.len()],
    enqueued: RefCell<Vec<Bytes>>,
    claimed: RefCell<Vec<Bytes>>,
}

impl Ledger {
    fn rounds(&self) -> impl Iterator<Item = usize> {
        (0..).take_while(|_| !self.is_ending.get())
    }

    async fn pay(&self, db: &Database, client: usize) {
        for round in self.rounds() {
            let (from, to, id) = ((client + round) % 4, (2 * client + round + 1) % 4, format!("{client}.{round}"));
            match transfer::settle(db, &id, ACCOUNTS[from], ACCOUNTS[to], 60).await {
                Err(transfer::Error::Overdrawn(_)) => continue,
                result => result.unwrap(),
            }
            self.gains[from].update(|gain| gain - 60);
            self.gains[to].update(|gain| gain + 60);
            self.transfers.update(|count| count + 1);
        }
    }

    async fn produce(&self, db: &Database, client: usize) {
        for round in self.rounds() {
            let job = format!("{client}.{round}");
            retry("enqueue", || job_queue::enqueue(db, &job)).await;
            self.enqueued.borrow_mut().push(job.into());
        }
    }

    /// Returns whether there was a job.
    async fn run_job(&self, db: &Database, worker: &str) -> bool {
        let Some(job) = retry("claim", || job_queue::claim(db, worker)).await else { return false };
        assert_eq!(retry("claim", || job_queue::claim(db, worker)).await.unwrap(), job, "a restarted worker resumes");
        self.claimed.borrow_mut().push(job);
        retry("finish", || job_queue::finish(db, worker)).await;
        true
    }

    async fn run_client(&self, db: &Database, client: usize) {
        let (locking, worker) = (db.with_mode(Mode::PESSIMISTIC), client.to_string());
        let consume = async { while self.run_job(&locking, &worker).await || !self.is_ending.get() {} };
        tokio::join!(
            self.pay(if client == 0 { db } else { &locking }, client),
            self.produce(&locking, client),
            consume
        );
    }

    async fn wait_for_progress(&self) {
        let (transfers, jobs) = (self.transfers.get(), self.claimed.borrow().len());
        let has_progress = || self.transfers.get() > transfers + 10 && self.claimed.borrow().len() > jobs + 10;
        wait_true("transfers and jobs", TIMEOUT, has_progress).await;
    }

    async fn follow(&self, db: &Database) {
        let (mut cache, mut end) = (cache::Cache::load(db, "").await.unwrap(), u64::MAX);
        while cache.ts < end {
            cache.advance().await.unwrap();
            let view = client::View::from(db.client().transactions().snapshot_at(cache.ts));
            assert_eq!(cache.pairs, BTreeMap::from_iter(view.scan(..).collect().await.unwrap()));
            if self.is_ending.get() {
                end = end.min(db.snapshot().await.unwrap().ts());
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn money_jobs_and_the_cache_stay_right_through_kills() {
    let mut cluster = Cluster::start().await;
    for key in ["account/m", "queue/i"] {
        ctl::run(&cluster, &["region", "split", key]);
    }
    let databases = join_all((0..3).map(|_| async { Database::from(cluster.client().await) })).await;
    let (db, ledger) = (&databases[0], Ledger::default());
    for name in ACCOUNTS {
        transfer::open_account(db, name).await.unwrap();
    }
    let kills = async {
        ledger.wait_for_progress().await;
        for key in [b"a", b"z"] {
            let leader = cluster.leader_store(key).await;
            cluster.kill_store(leader);
            ledger.wait_for_progress().await;
            cluster.start_store(leader);
        }
        cluster.kill_scheduler();
        cluster.start_scheduler().await;
        ledger.wait_for_progress().await;
        ledger.is_ending.set(true);
    };
    let clients = join_all(databases.iter().enumerate().map(|(client, db)| ledger.run_client(db, client)));
    tokio::join!(kills, clients, ledger.follow(db));
    while ledger.run_job(db, "last").await {}

    assert_eq!(values(db, "account/").await, ledger.gains.map(|gain| (100 + gain.get()).to_string()));
    assert_eq!(values(db, "receipt/").await.len(), ledger.transfers.get());
    let (mut enqueued, mut claimed) = (ledger.enqueued.take(), ledger.claimed.take());
    enqueued.sort();
    claimed.sort();
    assert_eq!(enqueued, claimed);
    assert_eq!(values(db, "queue/state/").await, vec!["done"; enqueued.len()]);
    assert!(db.client().counters().store_unreachable_retries > 0);
}
