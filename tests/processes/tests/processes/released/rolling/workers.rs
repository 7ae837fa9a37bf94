//! Workers that write a new raw or etcd key with each request, and read it back.

use bytes::Bytes;
use client::{CallError, Client, Pair, RawClient};
use futures_util::TryStreamExt;
use proto::etcdserverpb::{PutRequest, RangeRequest, kv_client::KvClient};
use test_cluster::wait::wait_until;
use tonic::transport::Endpoint;

use super::BOUND;
use super::load::Worker;

fn pair(prefix: &str, number: u64) -> Pair {
    (format!("{prefix}/{number:08}").into(), format!("value {number}").into())
}

pub fn range(prefix: &str) -> std::ops::Range<Bytes> {
    format!("{prefix}/").into()..format!("{prefix}0").into()
}

fn assert_all_present(prefix: &str, found: &[Pair], count: u64) {
    for number in 0..count {
        assert_eq!(found.get(number as usize), Some(&pair(prefix, number)), "an acknowledged write is lost");
    }
    assert_eq!(found.len() as u64, count, "{prefix} has keys that nobody wrote");
}

/// The crate `client` retries by itself. It leaves only a write with a lost response to its caller.
pub fn only_undetermined(error: CallError) -> String {
    assert!(matches!(error, CallError::Undetermined(_)), "a request failed: {error}");
    error.to_string()
}

/// Raw writes through the crate `client`.
pub struct Raw(pub RawClient);

impl Worker for Raw {
    async fn attempt(&mut self, number: u64) -> Result<(), String> {
        let (key, value) = pair("raw", number);
        self.0.put(key.clone(), value.clone()).await.map_err(only_undetermined)?;
        assert_eq!(self.0.get(key).await.expect("raw get"), Some(value), "a stale read");
        Ok(())
    }

    async fn verify(&mut self, count: u64) {
        let found: Vec<Pair> = self.0.scan(range("raw")).try_collect().await.expect("raw scan");
        assert_all_present("raw", &found, count);
    }
}

/// Raw writes through `tikv-client`. It connects again after an error, because it keeps a stopped store in its cache.
pub struct OfficialRaw {
    schedulers: Vec<String>,
    client: Option<tikv_client::RawClient>,
    checker: RawClient,
}

impl OfficialRaw {
    pub fn new(checker: &Client, schedulers: Vec<String>) -> Self {
        Self { schedulers, client: None, checker: checker.raw() }
    }

    async fn write(&mut self, (key, value): Pair) -> tikv_client::Result<()> {
        let client = match self.client.take() {
            Some(client) => client,
            None => tikv_client::RawClient::new(self.schedulers.clone()).await?,
        };
        client.put(key.to_vec(), value.to_vec()).await?;
        assert_eq!(client.get(key.to_vec()).await?, Some(value.to_vec()), "a stale read");
        self.client = Some(client);
        Ok(())
    }
}

impl Worker for OfficialRaw {
    async fn attempt(&mut self, number: u64) -> Result<(), String> {
        self.write(pair("official-raw", number)).await.map_err(|error| error.to_string())
    }

    async fn verify(&mut self, count: u64) {
        let found: Vec<Pair> = self.checker.scan(range("official-raw")).try_collect().await.expect("raw scan");
        assert_all_present("official-raw", &found, count);
    }
}

/// Writes etcd keys at each scheduler in turn, so that followers of either version forward to the leader.
pub struct Etcd(std::iter::Cycle<std::vec::IntoIter<KvClient<tonic::transport::Channel>>>);

impl Etcd {
    pub fn new(schedulers: Vec<String>) -> Self {
        let endpoint = |address| Endpoint::from_shared(format!("http://{address}")).expect("an address").timeout(BOUND);
        let clients = schedulers.into_iter().map(|address| KvClient::new(endpoint(address).connect_lazy()));
        Self(clients.collect::<Vec<_>>().into_iter().cycle())
    }

    fn next(&mut self) -> KvClient<tonic::transport::Channel> {
        self.0.next().expect("a scheduler")
    }
}

async fn read(
    mut client: KvClient<tonic::transport::Channel>,
    key: Bytes,
    range_end: Bytes,
) -> Result<Vec<Pair>, String> {
    let response = client.range(RangeRequest { key, range_end, ..Default::default() }).await;
    let pairs = response.map_err(|status| status.to_string())?.into_inner().kvs;
    Ok(pairs.into_iter().map(|pair| (pair.key, pair.value)).collect())
}

impl Worker for Etcd {
    async fn attempt(&mut self, number: u64) -> Result<(), String> {
        let (key, value) = pair("etcd", number);
        let put = PutRequest { key: key.clone(), value: value.clone(), ..Default::default() };
        self.next().put(put).await.map_err(|status| status.to_string())?;
        assert_eq!(read(self.next(), key.clone(), Bytes::new()).await?, [(key, value)], "a stale read");
        Ok(())
    }

    async fn verify(&mut self, count: u64) {
        let found =
            wait_until("the etcd keys", BOUND, || read(self.next(), range("etcd").start, range("etcd").end)).await;
        assert_all_present("etcd", &found, count);
    }
}
