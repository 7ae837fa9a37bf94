//! Three etcd members on this machine, with etcd's default configuration.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use test_cluster::ports;
use test_cluster::process::Process;
use test_cluster::proxy::Proxy;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use tonic::transport::Channel;

use super::{servers, settings};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Room for the history of a long run; etcd's default stops writes at 2 GiB.
const QUOTA_BYTES: u64 = 8 << 30;
const MEMBERS: usize = 3;

/// Running members. Dropping it kills them; the folder goes as well.
pub struct Members {
    /// `host:port` of each member's client service.
    pub clients: Vec<String>,
    pub processes: Vec<Option<Process>>,
    binary: PathBuf,
    arguments: Vec<Vec<String>>,
    folder: tempfile::TempDir,
    _proxies: Vec<Proxy>,
}

/// The program `ETCD`, or `etcd` on the path. Its first use prints its version, or that it is missing.
pub static BINARY: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    let binary = settings::path("ETCD").unwrap_or_else(|| "etcd".into());
    let Ok(version) = Command::new(&binary).arg("--version").output() else {
        println!("etcd was not found, so its rows are missing; install it, or set ETCD to its path");
        return None;
    };
    println!("{}", String::from_utf8_lossy(&version.stdout).lines().next().unwrap_or_default());
    Some(binary)
});

impl Members {
    /// Starts three members with data folders below `parent` and waits for a leader. `delay` applies to each direction of
    /// the links between them.
    pub async fn start(binary: &Path, parent: &Path, delay: Option<Duration>) -> Self {
        let folder = tempfile::Builder::new().prefix("etcd-").tempdir_in(parent).expect("create a directory for etcd");
        let clients: Vec<String> = (0..MEMBERS).map(|_| ports::free_address()).collect();
        let peers: Vec<String> = (0..MEMBERS).map(|_| ports::free_address()).collect();
        let (mut advertised, mut proxies) = (peers.clone(), Vec::new());
        if let Some(delay) = delay {
            for address in &mut advertised {
                let proxy = Proxy::start(address.clone()).await;
                proxy.slow_down(u32::MAX, delay);
                *address = proxy.addr().to_owned();
                proxies.push(proxy);
            }
        }
        let all: Vec<String> =
            advertised.iter().enumerate().map(|(number, peer)| format!("member{number}=http://{peer}")).collect();
        let mut arguments = Vec::new();
        for number in 0..MEMBERS {
            let (client, peer) = (format!("http://{}", clients[number]), format!("http://{}", peers[number]));
            let args = [
                ("--name", format!("member{number}")),
                ("--data-dir", folder.path().join(format!("member{number}")).display().to_string()),
                ("--listen-client-urls", client.clone()),
                ("--advertise-client-urls", client),
                ("--listen-peer-urls", peer),
                ("--initial-advertise-peer-urls", format!("http://{}", advertised[number])),
                ("--initial-cluster", all.join(",")),
                ("--initial-cluster-state", "new".to_owned()),
                ("--quota-backend-bytes", QUOTA_BYTES.to_string()),
                ("--log-level", "error".to_owned()),
            ];
            arguments.push(args.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect());
        }
        let mut members =
            Members { clients, processes: Vec::new(), binary: binary.to_owned(), arguments, folder, _proxies: proxies };
        members.processes = (0..MEMBERS).map(|number| Some(members.spawn(number))).collect();
        members.leader().await;
        members
    }

    pub fn spawn(&self, number: usize) -> Process {
        let log = self.folder.path().join(format!("member{number}.log"));
        Process::spawn(&format!("etcd member {number}"), &self.binary, &self.arguments[number], &log)
    }

    /// The number of the leader.
    pub async fn leader(&self) -> usize {
        wait_until("an etcd member to lead", TIMEOUT, || async {
            for number in (0..MEMBERS).filter(|number| self.processes[*number].is_some()) {
                let metrics = http_get(&self.clients[number], "/metrics").await?;
                if metrics.lines().any(|line| line == "etcd_server_is_leader 1") {
                    return Ok(number);
                }
            }
            Err("no member is the leader".to_owned())
        })
        .await
    }

    /// A new connection to the leader.
    pub async fn connect(&self) -> Channel {
        servers::connect(&self.clients[self.leader().await]).await
    }
}
