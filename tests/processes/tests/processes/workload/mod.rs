//! The workloads of the crate `chaos`, as the process tests run them. A test adds only its schedule of faults.
//!
//! Invariant: a test passes only if [`Traffic::finish`] accepts the whole histories.

mod etcd;
mod official;

use std::time::Duration;

use chaos::Load;
use chaos_driver::Database;
use test_cluster::Cluster;

use self::official::{OfficialRaw, OfficialTransactions};

/// The key of an account in the bank of `tikv-client`.
pub fn official_account(number: usize) -> String {
    let keys = chaos::bank::keys();
    format!("{}{}", official::PREFIX, keys[number % keys.len()].escape_ascii())
}

/// Running workloads. Each has a load of its own, because a load has at most one bank.
pub struct Traffic {
    loads: Vec<(&'static str, Load)>,
    longest_pause: Duration,
    longest_outage: Duration,
}

impl Traffic {
    /// Its workers will pause for at most `longest_pause`, and must succeed within `longest_outage`.
    pub fn new(longest_pause: Duration, longest_outage: Duration) -> Self {
        Self { loads: Vec::new(), longest_pause, longest_outage }
    }

    fn add_load(&mut self, name: &'static str) -> &mut Load {
        let load = Load::new(self.loads.len() as u64).with_limits(self.longest_pause, self.longest_outage);
        self.loads.push((name, load));
        &mut self.loads.last_mut().expect("the new load").1
    }

    /// Registers with many writers, through the crate `client`.
    pub fn start_registers(&mut self, database: &Database) {
        self.add_load("registers").start_registers(database);
    }

    /// Keys with one writer, through the crate `client`.
    pub fn start_own_keys(&mut self, database: &Database) {
        self.add_load("keys with one writer").start_own_keys("raw", database);
    }

    /// A bank and its change feed, through the crate `client`.
    pub async fn start_bank(&mut self, database: &Database) {
        let (feed, load) = (database.feed().await.expect("a change feed"), self.add_load("bank and feed"));
        load.start_feed(feed);
        load.start_bank(database);
    }

    /// Keys with one writer, through `tikv-client`.
    pub fn start_official_keys(&mut self, cluster: &Cluster) {
        self.add_load("keys through tikv-client")
            .start_own_keys("official", &OfficialRaw::new(cluster.scheduler_addrs()));
    }

    /// A bank through `tikv-client`.
    pub fn start_official_bank(&mut self, cluster: &Cluster) {
        self.add_load("bank through tikv-client").start_bank(&OfficialTransactions::new(cluster.scheduler_addrs()));
    }

    /// Keys with one writer, through the schedulers' etcd API.
    pub fn start_etcd_keys(&mut self, cluster: &Cluster) {
        let client = etcd::Etcd::new(cluster.scheduler_addrs(), self.longest_outage);
        self.add_load("keys through the etcd API").start_own_keys("etcd", &client);
    }

    /// Waits until every workload has `count` more successes.
    pub async fn wait_for_progress(&self, count: usize) {
        let waits = self.loads.iter().map(|(_, load)| load.wait_for_progress(count));
        futures_util::future::try_join_all(waits).await.unwrap_or_else(|error| panic!("{error}"));
    }

    /// Stops the workloads, and checks their histories.
    pub async fn finish(self) {
        let (names, loads): (Vec<_>, Vec<_>) = self.loads.into_iter().unzip();
        let reports = futures_util::future::join_all(loads.into_iter().map(Load::finish)).await;
        for (name, report) in names.iter().zip(&reports) {
            // The last line counts the faults that a load has recorded, but here the test injects them.
            let summary = report.to_string();
            let (checks, _) = summary.rsplit_once('\n').expect("checks, and then a verdict");
            eprintln!("== {name}\n{checks}");
        }
        assert!(reports.iter().all(chaos::Report::has_passed), "a workload has failed: see above");
    }
}
