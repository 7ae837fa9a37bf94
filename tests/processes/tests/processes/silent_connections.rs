//! Connections on which nobody speaks, more of them than a process may have files open: they cost nobody anything.

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

use std::net::TcpStream;
use std::time::Duration;

use proto::pdpb::{GetMembersRequest, pd_client::PdClient};
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options};
use tikv_client::RawClient;
use tonic::transport::Channel;

const FILES: u32 = 1024;
const CONNECTIONS: u32 = FILES + 100;
const SERVE_BOUND: Duration = Duration::from_secs(40);

fn connect_silently(address: &str) -> Vec<TcpStream> {
    let connect = |_| TcpStream::connect(address).unwrap_or_else(|error| panic!("connect to {address}: {error}"));
    (0..CONNECTIONS).map(connect).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn more_silent_connections_than_files_end_nobody() {
    listener::raise_file_limit().expect("the test itself needs a file for each connection");
    let mut cluster = Cluster::start_with(Options::default().open_files(FILES)).await;
    let client = cluster.raw_client_with_defaults().await;
    let leader = cluster.leader_store(b"silent/").await;
    let ports = [cluster.store_addr(leader), cluster.status_addr(leader), cluster.scheduler_addr()].map(str::to_owned);
    let silent = ports.clone().map(|port| tokio::task::spawn_blocking(move || connect_silently(&port)));
    let mut held = Vec::new();
    for connections in silent {
        held.extend(connections.await.expect("connect"));
    }
    let served = tokio::time::timeout(SERVE_BOUND, serves(&cluster, &client, &ports[1])).await;
    served.expect("clients are served beside silent connections");
    cluster.assert_running();
    assert!(!cluster.store_log(leader).contains("Too many open files"));
    drop(held);
}

async fn serves(cluster: &Cluster, client: &RawClient, status: &str) {
    for number in 0..300_u32 {
        client.put(format!("silent/{number}").into_bytes(), vec![1; 10_000]).await.expect("put");
    }
    // There is room for newcomers as well, on each of the ports.
    let newcomer = cluster.raw_client_with_defaults().await;
    newcomer.put(b"silent/new".to_vec(), b"1".to_vec()).await.expect("put");
    http_get(status, "/metrics").await.expect("the status port answers");
}

/// Opens idle connections that have made a call, until the port has had more than its limit and its reserve.
async fn connect_idle_clients(address: &str) -> Vec<PdClient<Channel>> {
    let mut clients = Vec::new();
    for _ in 0..FILES / 3 {
        let endpoint = Channel::from_shared(format!("http://{address}")).expect("an address");
        let mut client = PdClient::new(proto::client::connect(endpoint).await.expect("connect"));
        let _unimplemented_at_a_store = client.get_members(GetMembersRequest::default()).await;
        clients.push(client);
    }
    clients
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_rejoins_while_idle_clients_fill_the_ports() {
    listener::raise_file_limit().expect("the test itself needs a file for each connection");
    let mut cluster = Cluster::start_with(Options::default().open_files(FILES)).await;
    cluster.kill_store(1);
    let idle = async {
        tokio::join!(connect_idle_clients(cluster.store_addr(0)), connect_idle_clients(cluster.scheduler_addr()))
    };
    let _idle = tokio::time::timeout(SERVE_BOUND, idle).await.expect("no connection waits in the backlog");
    // A quorum now needs a new connection to the full store.
    cluster.start_store(1);
    cluster.kill_store(2);
    wait_until("a write", SERVE_BOUND, || async {
        let client = RawClient::new(cluster.scheduler_addrs()).await.map_err(|error| error.to_string())?;
        client.put(b"idle".to_vec(), b"1".to_vec()).await.map_err(|error| error.to_string())
    })
    .await;
    assert!(cluster.store_log(0).contains("closed a connection"));
}
