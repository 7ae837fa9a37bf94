//! A scheduler and three stores in this process, over in-memory engines and real TLS connections.

mod clocks;
mod keyspaces;
mod limited;
mod recovered;
mod slow_disks;
mod start_up;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Endpoints, SchedulerClient};
use futures_util::future::join_all;
use proto::keyspace::Mode;
use proto::kvrpcpb::{ApiVersion, Context, SplitRegionRequest};
use proto::tikvpb::tikv_client::TikvClient;
use raftstore::Engines;
use scheduler::shell::clock::SystemClock;
use scheduler::shell::{Identity, ServeOptions};
use scheduler::state::{MANUAL, Options};
use security::{Security, Settings, make};
use slog::Logger;
use storage::MemEngine;
use storage::codec::encode_bytes;
use storage::engine::mem::MemFaults;
use tempfile::TempDir;
use tonic::transport::Channel;

use super::replicated::{self, Membership};
use super::{Node, Ports};
use crate::config::{ByteSize, Config};

/// The longest wait for anything.
const PATIENCE: Duration = Duration::from_secs(60);

fn log() -> Logger {
    Logger::root(slog::Discard, slog::o!())
}

fn security(directory: &Path, name: &str) -> Security {
    let file = |suffix| directory.join(format!("{name}{suffix}.pem"));
    let ca_path = directory.join("ca.pem");
    let settings = Settings { ca_path, cert_path: file(""), key_path: file("-key"), open_network: false };
    Security::open(&settings, &log()).unwrap()
}

fn prefixed(mode: Mode, id: u32, key: &str) -> Bytes {
    [&mode.prefix(id), key.as_bytes()].concat().into()
}

/// Repeats an attempt until it succeeds.
async fn eventually<T, E: std::fmt::Debug>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(tokio::time::Instant::now() < deadline, "{error:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

struct Cluster {
    directory: TempDir,
    scheduler: String,
    stores: Vec<Node>,
    kv_faults: Vec<MemFaults>,
    /// With the operator's certificate, in API V1.
    admin: Client,
}

impl Cluster {
    async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        make::make(path, &[], 1).unwrap();
        let listener = scheduler::shell::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let options = ServeOptions {
            identity: Identity { name: "test".into(), advertise_addr: address.clone() },
            state: Options { new_cluster_id: Some(7), max_peer_count: 3, schedule: MANUAL },
            clock: Arc::new(SystemClock),
            security: security(path, "scheduler"),
            join: Vec::new(),
        };
        let never = std::future::pending();
        tokio::spawn(scheduler::shell::serve(MemEngine::new(), options, listener, log(), |_| Ok(()), never));
        let started = join_all((0..3).map(|number| Self::start_store(path, number, &address))).await;
        let (stores, kv_faults) = started.into_iter().unzip();
        let endpoints = Endpoints::new(vec![address.clone()], security(path, "operator"));
        let admin = Client::connect_with(endpoints, PATIENCE, log()).await.unwrap();
        Self { directory, scheduler: address, stores, kv_faults, admin }
    }

    async fn start_store(directory: &Path, number: usize, scheduler: &str) -> (Node, MemFaults) {
        let mut config = Config::default();
        (config.server.addr, config.server.status_addr) = ("127.0.0.1:0".to_owned(), "127.0.0.1:0".to_owned());
        (config.storage.data_dir, config.storage.reserve_space) = (directory.join(number.to_string()), ByteSize(0));
        std::fs::create_dir(&config.storage.data_dir).unwrap();
        let security = security(directory, "store");
        let ports = Ports::bind(&config.server).await.unwrap().secured(security.clone());
        let endpoints = Endpoints::new(vec![scheduler.to_owned()], security);
        let scheduler = SchedulerClient::connect_within(endpoints, PATIENCE, log()).await.unwrap();
        let engines = Engines { kv: MemEngine::new(), raft: MemEngine::new() };
        let ident = replicated::identity(&engines, &scheduler, &log()).await.unwrap();
        let membership = Membership { ident, scheduler, scheduler_away: false };
        let kv_faults = engines.kv.faults();
        let node = replicated::start(ports, engines, membership, Vec::new(), &config.into(), &log(), || Ok(())).await;
        (node.unwrap(), kv_faults)
    }

    async fn stop(self) {
        join_all(self.stores.into_iter().map(Node::stop)).await.into_iter().for_each(Result::unwrap);
    }

    /// Creates a keyspace, as soon as the stores have reported their format.
    async fn create(&self, name: &str, config: &[(&str, &str)]) -> u32 {
        let config = || config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        eventually(async || self.admin.scheduler().create_keyspace(name, config(), None).await).await.id
    }

    async fn channel(&self, certificate: &str, address: &str) -> Channel {
        let endpoint = security(self.directory.path(), certificate).endpoint(address).unwrap();
        proto::client::connect(endpoint).await.unwrap()
    }

    async fn store(&self, certificate: &str, address: &str) -> TikvClient<Channel> {
        TikvClient::new(self.channel(certificate, address).await)
    }

    /// A V2 context for the region of a key with its prefix, and the address of the region's leader.
    async fn locate(&self, key: &[u8]) -> (Context, String) {
        let scheduler = self.admin.scheduler();
        let led =
            async || scheduler.get_region(&encode_bytes(key)).await.unwrap().filter(|found| found.leader.is_some());
        let found = eventually(async || led().await.ok_or("no leader")).await;
        let (region, peer) = (found.region.unwrap(), found.leader);
        let (region_id, region_epoch, api_version) = (region.id, region.region_epoch, ApiVersion::V2 as i32);
        let address = scheduler.get_store(peer.unwrap().store_id).await.unwrap().address;
        (Context { region_id, region_epoch, peer, api_version, ..Default::default() }, address)
    }

    /// Splits at a transactional key as it is on the wire.
    async fn split(&self, key: Bytes, keyspace: Option<u32>) {
        let (place, request) = (encode_bytes(&key), SplitRegionRequest { split_keys: vec![key], ..Default::default() });
        self.admin.in_keyspace_id(keyspace).split_region(&place, &request).await.unwrap();
    }

    /// The whole response to an HTTP request.
    async fn get(&self, certificate: &str, address: &str, path: &str) -> (u16, String) {
        use http_body_util::BodyExt;
        use tonic::codegen::{Service, http};

        let mut channel = self.channel(certificate, address).await;
        std::future::poll_fn(|cx| channel.poll_ready(cx)).await.unwrap();
        let response = channel.call(http::Request::get(path).body(tonic::body::Body::empty()).unwrap()).await.unwrap();
        let status = response.status().as_u16();
        (status, String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().to_vec()).unwrap())
    }
}

async fn commit(client: &Client, key: impl Into<Bytes>) {
    let mut txn = client.transactions().begin(client::Mode::PESSIMISTIC).await.unwrap();
    txn.put(key.into(), "v").await.unwrap();
    txn.commit().await.unwrap();
}

async fn txn_keys(client: &Client) -> Vec<Bytes> {
    let snapshot = client.transactions().snapshot().await.unwrap();
    futures_util::TryStreamExt::try_collect(snapshot.scan_keys(..)).await.unwrap()
}

/// The keys that a feed delivers until it is resolved up to now.
async fn changed_keys(client: &Client, feed: &mut client::ChangeFeed) -> Vec<Bytes> {
    let (now, mut keys) = (client.transactions().snapshot().await.unwrap().ts(), Vec::new());
    loop {
        let batch = tokio::time::timeout(PATIENCE, feed.next()).await.expect("the feed is resolved").unwrap();
        keys.extend(batch.changes.into_iter().map(|change| change.key));
        if batch.resolved_ts >= now {
            return keys;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_stops_redirects_clients_while_they_come_but_not_for_ever() {
    for (clients_come_ms, expected_ms) in [(0, 20), (90, 120), (u64::MAX, 500)] {
        let start = tokio::time::Instant::now();
        let elapsed_ms = || start.elapsed().as_millis() as u64;
        crate::node::replicated::redirect_clients(|| elapsed_ms().min(clients_come_ms)).await;
        assert_eq!(elapsed_ms(), expected_ms);
    }
}
