//! YCSB's workloads A, C and E, with ordered inserts and a scrambled Zipfian distribution.
//!
//! Invariant: a read that returns the wrong number of records is an error, and never counts as throughput.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use client::CallError;
use futures_util::TryStreamExt;
use rand::RngExt;
use rand_distr::{Distribution, Zipf};
use tonic::transport::Channel;

use crate::common::data::{DataSet, Kind};
use crate::common::etcd;
use crate::common::load::{Client, Random};

/// YCSB's Zipfian constant.
const SKEW: f64 = 0.99;
const LONGEST_SCAN: u64 = 100;
/// A prime that spreads the popular records over the whole key range.
const SCRAMBLE: u64 = 2_654_435_761;

#[derive(Clone, Copy, Debug)]
pub enum Workload {
    /// Half reads, half updates.
    A,
    /// Only reads.
    C,
    /// 95 % short scans, 5 % inserts.
    E,
}

#[derive(Clone)]
pub enum Connection {
    TinyKv(client::Client),
    Etcd(Channel),
}

/// One closed-loop client.
pub struct Worker {
    pub connection: Connection,
    pub data: DataSet,
    pub workload: Workload,
    /// The number of records that all workers have inserted.
    pub inserted: Arc<AtomicU64>,
}

impl Client for Worker {
    /// Ignores the load's generator, which would request the same records in every phase.
    async fn work(&mut self, _: &mut Random) -> Result<(), String> {
        let records = self.data.pairs;
        let rank = Zipf::new(records as f64, SKEW).expect("there is a record").sample(&mut rand::rng()) as u64;
        let (record, percent) = (rank.wrapping_mul(SCRAMBLE) % records, rand::rng().random_range(0..100));
        match self.workload {
            Workload::A if percent < 50 => self.put(record).await,
            Workload::A | Workload::C => expect_records(1, self.get(DataSet::key(record)).await?),
            Workload::E if percent < 5 => self.put(records + self.inserted.fetch_add(1, Ordering::Relaxed)).await,
            Workload::E => {
                let end = records.min(record + rand::rng().random_range(1..=LONGEST_SCAN));
                expect_records(end - record, self.scan(DataSet::key(record), DataSet::key(end)).await?)
            }
        }
    }
}

impl Worker {
    async fn put(&self, record: u64) -> Result<(), String> {
        let (key, value) = self.data.pair(record);
        match (&self.connection, self.data.kind) {
            (Connection::Etcd(channel), _) => etcd::put(channel, key, value).await,
            (Connection::TinyKv(client), Kind::Raw) => client.raw().put(key, value).await.map_err(text),
            (Connection::TinyKv(client), _) => self.data.put(client, vec![(key, value)]).await.map_err(text),
        }
    }

    async fn get(&self, key: Bytes) -> Result<usize, String> {
        Ok(match &self.connection {
            Connection::Etcd(channel) => etcd::read(channel, key, Bytes::new()).await?.len(),
            Connection::TinyKv(client) => self.data.get(client, key).await.map_err(text)?.iter().len(),
        })
    }

    async fn scan(&self, start: Bytes, end: Bytes) -> Result<usize, String> {
        let pairs: Result<Vec<_>, _> = match (&self.connection, self.data.kind) {
            (Connection::Etcd(channel), _) => return Ok(etcd::read(channel, start, end).await?.len()),
            (Connection::TinyKv(client), Kind::Raw) => client.raw().scan(start..end).try_collect().await,
            (Connection::TinyKv(client), _) => {
                client.transactions().snapshot().await.map_err(text)?.scan(start..end).try_collect().await
            }
        };
        Ok(pairs.map_err(text)?.len())
    }
}

fn expect_records(expected: u64, found: usize) -> Result<(), String> {
    if found as u64 == expected { Ok(()) } else { Err(format!("read {found} records instead of {expected}")) }
}

fn text(error: CallError) -> String {
    error.to_string()
}
