//! A cluster whose connections are all TLS: what each certificate is good for, and how certificates are replaced while it runs.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use proto::raft_serverpb::RaftMessage;
use proto::tikvpb::tikv_client::TikvClient;
use security::{Security, Settings};
use slog::{Discard, Logger, o};
use tempfile::TempDir;
use test_cluster::process::{Process, scheduler_binary, server_binary};
use test_cluster::wait::wait_until;
use test_cluster::{TIMEOUT, clients, ports};
use tikv_client::{Config, RawClient};
use tonic::Code;

const STORES: usize = 3;

/// Where the certificate `name` of a folder is.
pub(crate) fn certificate(folder: &Path, name: &str) -> Settings {
    Settings {
        ca_path: folder.join("ca.pem"),
        cert_path: folder.join(format!("{name}.pem")),
        key_path: folder.join(format!("{name}-key.pem")),
        open_network: false,
    }
}

fn flags(certificate: &Settings) -> Vec<String> {
    let Settings { ca_path, cert_path, key_path, .. } = certificate;
    let files = [("--ca-path", ca_path), ("--cert-path", cert_path), ("--key-path", key_path)];
    files.into_iter().flat_map(|(flag, path)| [flag.to_owned(), path.display().to_string()]).collect()
}

fn ctl(args: &[&str], flags: &[String]) -> Output {
    test_cluster::ctl::tool().args(args).args(flags).output().expect("run tinykv-ctl")
}

fn make_certificates(folder: &Path) {
    let made = ctl(&["certificates", &folder.display().to_string()], &[]);
    assert!(made.status.success(), "{made:?}");
}

/// A scheduler and three stores with certificates.
pub(crate) struct Secured {
    pub scheduler: String,
    /// Addresses and status addresses.
    pub stores: Vec<(String, String)>,
    pub certificates: PathBuf,
    /// That of the scheduler, then those of the stores.
    pub processes: Vec<Process>,
    folder: TempDir,
}

impl Secured {
    pub(crate) fn start() -> Self {
        let parent = test_cluster::default_parent();
        let folder = tempfile::Builder::new().prefix("secured-").tempdir_in(parent).expect("make a folder");
        let certificates = folder.path().join("certificates");
        make_certificates(&certificates);
        let scheduler = ports::free_address();
        let spawn = |name: &str, program: PathBuf, role: &str, addresses: &[&str]| {
            let data = folder.path().join(name).display().to_string();
            let args = addresses.iter().copied().chain(["--data-dir", &data]).map(str::to_owned);
            let args: Vec<String> = args.chain(flags(&certificate(&certificates, role))).collect();
            Process::spawn(name, &program, &args, &folder.path().join(format!("{name}.log")))
        };
        let mut processes = vec![spawn("scheduler", scheduler_binary(), "scheduler", &["--addr", &scheduler])];
        let mut stores = Vec::new();
        for number in 0..STORES {
            let (addr, status) = (ports::free_address(), ports::free_address());
            let addresses = ["--addr", &addr, "--status-addr", &status, "--scheduler", &scheduler];
            processes.push(spawn(&format!("store-{number}"), server_binary(), "store", &addresses));
            stores.push((addr, status));
        }
        Self { scheduler, stores, certificates, processes, folder }
    }

    /// Waits until a process has logged `text`. A background thread writes its log.
    async fn wait_logged(&self, process: &Process, text: &str) {
        let path = self.folder.path().join(format!("{}.log", process.name()));
        wait_until(&format!("{} to log {text:?}", process.name()), TIMEOUT, || async {
            let log = std::fs::read_to_string(&path).expect("read a log");
            if log.contains(text) { Ok(()) } else { Err(log) }
        })
        .await;
    }

    pub(crate) fn ctl(&self, args: &[&str], folder: &Path, role: &str) -> Output {
        ctl(&[&["--scheduler", &self.scheduler], args].concat(), &flags(&certificate(folder, role)))
    }

    /// Runs `tinykv` with the certificate of a role.
    pub(crate) fn tinykv(&self, role: &str, args: &[&str]) -> crate::command_line::Run {
        let flags = flags(&certificate(&self.certificates, role));
        let args: Vec<&str> = flags.iter().map(String::as_str).chain(args.iter().copied()).collect();
        crate::command_line::tinykv(&self.scheduler, &args, "")
    }

    /// The official client's configuration, with a client's certificate.
    pub(crate) fn config(folder: &Path) -> Config {
        let Settings { ca_path, cert_path, key_path, .. } = certificate(folder, "client");
        Config::default().with_security(ca_path, cert_path, key_path)
    }

    async fn client(&self, folder: &Path) -> Result<RawClient, String> {
        clients::raw(vec![self.scheduler.clone()], Self::config(folder)).await.map_err(|error| error.to_string())
    }

    /// How a store answers a raft stream that names no cluster.
    async fn raft_stream(&self, role: &str) -> Code {
        let log = Logger::root(Discard, o!());
        let security = Security::open(&certificate(&self.certificates, role), &log).expect("certificates");
        let endpoint = security.endpoint(&self.stores[0].0).expect("an address");
        let mut store = TikvClient::new(proto::client::connect(endpoint).await.expect("connect to a store"));
        store.raft(tokio_stream::once(RaftMessage::default())).await.expect_err("it names no cluster").code()
    }

    fn status_page(&self, scheme: &str, certificate: Option<&Settings>) -> Output {
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--max-time", &TIMEOUT.as_secs().to_string(), "--noproxy", "*", "--cacert"])
            .arg(self.certificates.join("ca.pem"));
        if let Some(Settings { cert_path, key_path, .. }) = certificate {
            curl.arg("--cert").arg(cert_path).arg("--key").arg(key_path);
        }
        curl.arg(format!("{scheme}://{}/status", self.stores[0].1)).output().expect("run curl")
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn each_certificate_is_good_for_its_role_and_can_be_replaced() {
    let cluster = Secured::start();
    let folder = cluster.certificates.clone();
    let client = wait_until("the official client to write", TIMEOUT, || async {
        let client = cluster.client(&folder).await?;
        client.put(b"key".to_vec(), b"value".to_vec()).await.map_err(|error| error.to_string())?;
        Ok(client)
    })
    .await;
    assert_eq!(client.get(b"key".to_vec()).await.expect("get"), Some(b"value".to_vec()));

    let found = cluster.ctl(&["raw", "get", "key"], &folder, "client");
    assert_eq!(String::from_utf8_lossy(&found.stdout), "value\n", "{found:?}");
    for order in [
        ["region", "split", "middle-of-all"].as_slice(),
        &["region", "transfer-leader", "1", "1"],
        &["region", "check"],
    ] {
        let refused = cluster.ctl(order, &folder, "client");
        assert!(!refused.status.success(), "{refused:?}");
        assert!(String::from_utf8_lossy(&refused.stderr).contains("tinykv-operator"), "{refused:?}");
    }
    let split = cluster.ctl(&["region", "split", "middle-of-all"], &folder, "operator");
    assert!(split.status.success(), "{split:?}");
    // The new region may not have a leader and all its replicas yet.
    wait_until("a check of all replicas", TIMEOUT, || async {
        let checked = cluster.ctl(&["region", "check"], &folder, "operator");
        assert!(!String::from_utf8_lossy(&checked.stderr).contains(" differ\n"), "{checked:?}");
        if checked.status.success() { Ok(()) } else { Err(format!("{checked:?}")) }
    })
    .await;
    assert_eq!(cluster.raft_stream("client").await, Code::PermissionDenied);
    assert_eq!(cluster.raft_stream("operator").await, Code::PermissionDenied);
    assert_eq!(cluster.raft_stream("store").await, Code::FailedPrecondition, "it is heard, and says nothing sensible");

    let own = certificate(&folder, "client");
    let page = cluster.status_page("https", Some(&own));
    assert!(String::from_utf8_lossy(&page.stdout).contains("store_id"), "{page:?}");
    assert!(!cluster.status_page("https", None).status.success());
    assert!(!cluster.status_page("http", None).status.success());

    // Another authority: whoever comes now needs its certificates, who is connected stays.
    let old = tempfile::tempdir().expect("make a folder");
    for file in ["ca.pem", "client.pem", "client-key.pem"] {
        std::fs::copy(folder.join(file), old.path().join(file)).expect("copy a certificate");
    }
    for file in ["ca.pem", "ca-key.pem"] {
        std::fs::remove_file(folder.join(file)).expect("remove the CA");
    }
    make_certificates(&folder);
    assert!(cluster.client(old.path()).await.is_err());
    let newcomer = cluster.client(&folder).await.expect("connect with a new certificate");
    assert_eq!(newcomer.get(b"key".to_vec()).await.expect("get"), Some(b"value".to_vec()));
    client.put(b"key".to_vec(), b"other".to_vec()).await.expect("put through connections that are open");
    assert_eq!(newcomer.get(b"key".to_vec()).await.expect("get"), Some(b"other".to_vec()));
}

/// The same authority's certificates, good for so many days.
fn make_for(folder: &Path, days: &str) {
    let made = ctl(&["certificates", &folder.display().to_string(), "--days", days], &[]);
    assert!(made.status.success(), "{made:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn everybody_says_that_certificates_run_out_and_who_is_too_late_is_told_so() {
    let cluster = Secured::start();
    let folder = cluster.certificates.clone();
    let status = || cluster.ctl(&["status"], &folder, "operator");
    let all_is_well = wait_until("three stores", TIMEOUT, || async {
        let status = status();
        let text = String::from_utf8_lossy(&status.stdout).into_owned();
        if text.matches("Up").count() == STORES { Ok(status) } else { Err(format!("{status:?}")) }
    })
    .await;
    assert!(all_is_well.stderr.is_empty(), "{all_is_well:?}");
    assert!(!String::from_utf8_lossy(&all_is_well.stdout).contains("certificates"), "{all_is_well:?}");

    // The processes read the files when the next connection comes.
    make_for(&folder, "13");
    let status = status();
    let (page, notice) = (String::from_utf8_lossy(&status.stdout), String::from_utf8_lossy(&status.stderr));
    assert!(notice.contains("of this program expires in 12 days"), "{status:?}");
    assert_eq!(page.matches("expires in 12 days").count(), 1 + STORES, "the scheduler and the stores: {page}");
    let page = cluster.status_page("https", Some(&certificate(&folder, "client")));
    let page: serde_json::Value = serde_json::from_slice(&page.stdout).expect("the status page");
    assert_eq!(page["certificate_seconds_left"].as_i64().map(|left| left / 24 / 3600), Some(12), "{page}");
    for process in &cluster.processes {
        cluster.wait_logged(process, "the certificate expires soon").await;
    }

    let late = tempfile::tempdir().expect("make a folder");
    for file in ["ca.pem", "ca-key.pem"] {
        std::fs::copy(folder.join(file), late.path().join(file)).expect("copy the authority");
    }
    security::make::make(late.path(), &[], 0).expect("make certificates that are too old");
    let refused = cluster.ctl(&["status"], late.path(), "operator");
    let told = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && told.contains("expired on") && told.contains("certificates DIR"), "{told}");
    assert!(cluster.client(late.path()).await.is_err(), "the official client does not look at its own certificate");
    for text in ["rejected a connection", "certificate expired"] {
        cluster.wait_logged(&cluster.processes[0], text).await;
    }
}
