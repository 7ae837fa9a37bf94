//! What hostile clients can make a store hold, with certificates and without, and that nobody beside them notices it.
//!
//! Each client has a connection, or some, of its own for every attack. What the store holds is its resident memory at the highest, less what it had
//! before the first attack. By default ten clients make all attacks together; with `TINYKV_HOSTILE_CLIENTS=100` there are so many, and the attacks come
//! one by one before: without a certificate first, then with that of a client.

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

mod attacks;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use proto::kvrpcpb::Context;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetMembersRequest, GetRegionRequest, GetStoreRequest};
use security::Security;
use slog::{Discard, Logger, o};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, TIMEOUT, rpc};
use tikv_client::RawClient;

use self::attacks::{Attack, Attackers, Target};
use crate::certificates::{Secured, certificate};
use crate::crash::number_from;

/// What all of them together may add to a store's memory.
const BOUND_MIB: u64 = 512;
/// The same where nobody needs a certificate. Then they may also speak as stores do, which have memory of their own.
const OPEN_BOUND_MIB: u64 = 768;
const ROWS: usize = 400;
const VALUE: usize = 60 << 10;
/// Attackers that have got nowhere between so many looks get no further.
const QUIET_LOOKS: u32 = 40;
const LOOK: Duration = Duration::from_millis(50);
const ATTACK_BOUND: Duration = Duration::from_secs(240);
/// Writes that a good client must get done while an attack stands.
const GOOD_WRITES: u64 = 20;

/// How many clients there are, and what they do, one after the other.
fn plan() -> (usize, Vec<(String, Vec<Attack>)>) {
    let mut attacks = attacks::all();
    match number_from("TINYKV_HOSTILE_CLIENTS", 0) {
        0 => (10, attacks.split_off(attacks.len() - 1)),
        clients => (clients, attacks),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_holds_little_for_hostile_clients_and_serves_others() {
    listener::raise_file_limit().expect("the test itself needs a file for each connection");
    let cluster = Secured::start();
    let client = wait_until("the official client to write", TIMEOUT, || async {
        let client = RawClient::new_with_config(vec![&cluster.scheduler], Secured::config(&cluster.certificates))
            .await
            .map_err(|error| error.to_string())?;
        client.put(b"hostile/good".to_vec(), b"0".to_vec()).await.map_err(|error| error.to_string())?;
        Ok(client)
    })
    .await;
    let log = Logger::root(Discard, o!());
    let security = Security::open(&certificate(&cluster.certificates, "client"), &log).expect("certificates");
    let process = |address: &str| {
        let store = cluster.stores.iter().position(|(addr, _)| addr == address).expect("a store of this cluster");
        cluster.processes[1 + store].pid()
    };
    attack(client, &cluster.scheduler, security, process, BOUND_MIB).await;
}

/// Whoever reaches the port may speak as a store there.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_without_certificates_holds_little_more() {
    listener::raise_file_limit().expect("the test itself needs a file for each connection");
    let cluster = Cluster::start().await;
    let process = |address: &str| cluster.store_pid(cluster.number_of(address)).expect("it runs");
    attack(
        cluster.raw_client_with_defaults().await,
        cluster.scheduler_addr(),
        Security::default(),
        process,
        OPEN_BOUND_MIB,
    )
    .await;
}

/// Has the leader of some rows attacked, whose process `process` tells by its address. It may hold `bound` MiB more than before.
async fn attack(client: RawClient, scheduler: &str, security: Security, process: impl Fn(&str) -> u32, bound: u64) {
    fill(&client).await;
    let target = Arc::new(target(scheduler, security).await);
    let memory = Memory::of(process(&target.address), bound);
    let good = GoodClient::start(client);

    let (clients, plan) = plan();
    let mut worst = 0;
    for (name, attacks) in plan {
        memory.forget_peak();
        let before = memory.peak_above_idle();
        let attackers = Attackers::start(&target, &attacks, clients);
        let held = stand(&name, &attackers, &memory).await;
        good.must_get_on(&name).await;
        eprintln!("{name}: {held} MiB above idle, {before} before it; {} MiB were sent", attackers.sent() >> 20);
        worst = held.max(worst);
        attackers.stop().await;
    }
    eprintln!("{clients} hostile clients: {worst} MiB at the worst, idle {} MiB", memory.idle >> 10);
    good.end().await;
}

/// Rows of which a few hundred fit into a scan, so that answers are large.
async fn fill(client: &RawClient) {
    for number in 0..ROWS {
        let key = format!("hostile/rows/{number:04}").into_bytes();
        client.put(key, vec![number as u8; VALUE]).await.expect("put");
    }
    let rows = client.batch_get((0..ROWS / 10).map(|n| format!("hostile/rows/{n:04}").into_bytes())).await;
    assert_eq!(rows.expect("batch get").len(), ROWS / 10);
}

/// The leader of the rows, as a client finds it.
async fn target(scheduler: &str, security: Security) -> Target {
    let endpoint = security.endpoint(scheduler).expect("an address");
    let mut scheduler = PdClient::new(proto::client::connect(endpoint).await.expect("connect to the scheduler"));
    let members = scheduler.get_members(GetMembersRequest::default()).await.expect("members").into_inner();
    let cluster_id = members.header.expect("a header").cluster_id;
    let header = rpc::header(cluster_id);
    let request = GetRegionRequest { header: header.clone(), region_key: "hostile/rows".into(), ..Default::default() };
    let found = scheduler.get_region(request).await.expect("a region").into_inner();
    let (region, leader) = (found.region.expect("a region"), found.leader.expect("a leader"));
    let request = GetStoreRequest { header, store_id: leader.store_id };
    let store = scheduler.get_store(request).await.expect("a store").into_inner().store.expect("a store");
    let context =
        Context { region_id: region.id, region_epoch: region.region_epoch, peer: Some(leader), ..Default::default() };
    Target { address: store.address, security, context, cluster_id }
}

/// Waits until the attackers get no further. Returns the MiB that the store holds for them at the most.
async fn stand(name: &str, attackers: &Attackers, memory: &Memory) -> u64 {
    let (mut sent, mut quiet) = (0, 0);
    wait_until(&format!("{name} to come to a stand"), ATTACK_BOUND, || {
        let held = memory.peak_above_idle();
        assert!(held < memory.bound, "{name}: {held} MiB above idle, {} are the bound", memory.bound);
        let now = attackers.sent();
        quiet = if now == sent { quiet + 1 } else { 0 };
        sent = now;
        async move {
            tokio::time::sleep(LOOK).await;
            if quiet >= QUIET_LOOKS { Ok(()) } else { Err(format!("{} MiB were sent", now >> 20)) }
        }
    })
    .await;
    memory.peak_above_idle()
}

/// The resident memory of a process.
struct Memory {
    pid: u32,
    /// KiB before the first attack.
    idle: u64,
    /// MiB above that are too much.
    bound: u64,
}

impl Memory {
    fn of(pid: u32, bound: u64) -> Self {
        Self { pid, idle: kib(pid, "VmRSS:"), bound }
    }

    /// Makes the kernel count the peak from now on.
    fn forget_peak(&self) {
        std::fs::write(format!("/proc/{}/clear_refs", self.pid), "5").expect("forget the peak");
    }

    fn peak_above_idle(&self) -> u64 {
        kib(self.pid, "VmHWM:").saturating_sub(self.idle) >> 10
    }
}

fn kib(pid: u32, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the store runs");
    let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("a line of the kernel");
    line.split_whitespace().next().expect("a number").parse().expect("a number")
}

/// Somebody who writes and reads all the time, and must not notice anything.
struct GoodClient {
    written: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<()>,
}

impl GoodClient {
    fn start(client: RawClient) -> Self {
        let (written, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let (count, ended) = (written.clone(), stop.clone());
        let task = tokio::spawn(async move {
            while !ended.load(Ordering::SeqCst) {
                let value = (count.load(Ordering::SeqCst) + 1).to_string().into_bytes();
                client.put(b"hostile/good".to_vec(), value.clone()).await.expect("a good client writes");
                let found = client.get(b"hostile/good".to_vec()).await.expect("a good client reads");
                assert_eq!(found, Some(value));
                count.fetch_add(1, Ordering::SeqCst);
            }
        });
        Self { written, stop, task }
    }

    async fn must_get_on(&self, attack: &str) {
        let goal = self.written.load(Ordering::SeqCst) + GOOD_WRITES;
        wait_until(&format!("a good client to get on beside {attack}"), TIMEOUT, || async {
            assert!(!self.task.is_finished(), "a good client was refused: see its panic above");
            let now = self.written.load(Ordering::SeqCst);
            if now >= goal { Ok(()) } else { Err(format!("{} writes are missing", goal - now)) }
        })
        .await;
    }

    async fn end(self) {
        self.stop.store(true, Ordering::SeqCst);
        self.task.await.expect("a good client was served all the time");
    }
}
