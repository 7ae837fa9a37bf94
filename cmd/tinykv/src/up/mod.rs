//! `tinykv up`: runs a local cluster from the installed programs, in the foreground.
//!
//! Invariants: no member outlives this process, and nothing is started or written if the directory or the scheduler's
//! port is in use.

mod directory;
mod member;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use client::Client;
use futures_util::future::{join_all, select_all};
use tokio::signal::unix::{Signal, SignalKind, signal};

use self::directory::{Directory, MAX_STORES};
use self::member::{Member, find_program};
use crate::error::{Error, Result};
use crate::output::print;

const POLL: Duration = Duration::from_millis(20);
/// After this time, a start that has not finished prints where the logs are.
const SLOW_START: Duration = Duration::from_secs(15);
const DEFAULT_PORT: u16 = 2379;

#[derive(Args, Debug)]
pub struct Up {
    /// The number of stores, up to 20 [default: 1, or as many as the directory has].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_STORES)))]
    stores: Option<u16>,
    /// The directory for the data and the logs; created if missing.
    #[arg(long, value_name = "DIR", default_value = "tinykv-data")]
    data_dir: PathBuf,
    /// The scheduler's port on 127.0.0.1, which clients connect to [default: 2379, or that of the last start].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
}

/// Ctrl-C and SIGTERM.
struct StopSignals([Signal; 2]);

impl StopSignals {
    fn listen() -> Result<Self> {
        let listen = |kind| signal(kind).map_err(|error| Error::Usage(format!("cannot handle signals: {error}")));
        Ok(Self([listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?]))
    }

    async fn next(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

impl Up {
    /// Runs the cluster until a signal arrives, or until it has lost its scheduler or all its stores.
    pub async fn run(&self) -> Result<()> {
        let mut signals = StopSignals::listen()?;
        let programs = (find_program("tinykv-scheduler")?, find_program("tinykv-server")?);
        let directory = Directory::open(&self.data_dir, self.stores, self.port)?;
        let mut members = Vec::new();
        let outcome = tokio::select! {
            error = supervise(&directory, &programs, &mut members) => error,
            () = signals.next() => Ok(()),
        };
        let stopped = tokio::select! {
            stopped = stop(&mut members) => stopped,
            () = signals.next() => Err(Error::Usage("interrupted again: killing the cluster, which loses no data".into())),
        };
        join_all(members.iter_mut().map(Member::kill)).await;
        outcome.and(stopped)?;
        print(format!("Stopped. The data stays in {}.\n", directory.path().display()))
    }
}

/// Starts the members, the scheduler first, and watches them. Returns only with an error.
async fn supervise(directory: &Directory, programs: &(PathBuf, PathBuf), members: &mut Vec<Member>) -> Result<()> {
    let (layout, scheduler) = (directory.layout(), address(directory.layout().port));
    let replicas = layout.stores.len().min(3).to_string();
    let flags = ["--name", "scheduler", "--addr", &scheduler, "--max-replicas", &replicas];
    members.push(Member::start("scheduler", &programs.0, &flags, directory.path())?);
    let client = during_start(members, directory, connect(&scheduler)).await?;
    for (number, ports) in (1..).zip(&layout.stores) {
        let (grpc, status) = (address(ports.grpc), address(ports.status));
        let flags = ["--addr", &grpc, "--status-addr", &status, "--scheduler", &scheduler];
        members.push(Member::start(&format!("store-{number}"), &programs.1, &flags, directory.path())?);
    }
    during_start(members, directory, async {
        while !is_serving(&client, directory).await {
            tokio::time::sleep(POLL).await;
        }
    })
    .await?;
    let replicas = client.scheduler().get_cluster_config().await?.max_peer_count;
    let ids = client.scheduler().get_all_stores().await?.into_iter().map(|store| (store.address, store.id)).collect();
    print(summary(directory, members, &ids, replicas))?;
    drop(client);

    loop {
        let index = next_exit(members).await;
        let member = members.remove(index);
        if index == 0 || members.len() == 1 {
            return Err(Error::Usage(member.failure()));
        }
        // Users kill a store to see the others take over.
        eprintln!("{}; the other stores go on, and the next `tinykv up` starts it again", member.exit());
    }
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Waits for a step of the start, unless a member exits first.
async fn during_start<T>(members: &mut Vec<Member>, directory: &Directory, step: impl Future<Output = T>) -> Result<T> {
    let mut reminder = tokio::time::interval_at((Instant::now() + SLOW_START).into(), SLOW_START);
    tokio::pin!(step);
    loop {
        tokio::select! {
            value = &mut step => return Ok(value),
            index = next_exit(members) => return Err(Error::Usage(members.remove(index).failure())),
            _ = reminder.tick() => eprintln!("still starting; the logs are in {}", directory.path().join("logs").display()),
        }
    }
}

async fn next_exit(members: &mut [Member]) -> usize {
    select_all(members.iter_mut().map(|member| Box::pin(member.wait()))).await.1
}

async fn connect(scheduler: &str) -> Client {
    loop {
        // The client backs off after a refused connection, which would delay the start.
        if tokio::net::TcpStream::connect(scheduler).await.is_ok()
            && let Ok(client) =
                Client::connect(vec![scheduler.to_owned()], slog::Logger::root(slog::Discard, slog::o!())).await
        {
            return client;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Whether every store listens, and every region has a leader that the scheduler knows: official clients fail without.
async fn is_serving(client: &Client, directory: &Directory) -> bool {
    for ports in &directory.layout().stores {
        if tokio::net::TcpStream::connect(address(ports.grpc)).await.is_err() {
            return false;
        }
    }
    let Ok(regions) = client.scheduler().scan_regions(b"", b"", 0).await else { return false };
    !regions.is_empty()
        && regions.iter().all(|region| region.leader.is_some_and(|leader| leader.store_id != 0))
        && client.raw().get("tinykv up").await.is_ok()
}

fn summary(directory: &Directory, members: &[Member], store_ids: &BTreeMap<String, u64>, replicas: u32) -> String {
    let (layout, scheduler) = (directory.layout(), address(directory.layout().port));
    let variables = program::Target::variables_in_effect();
    let is_default = layout.port == DEFAULT_PORT && variables.is_empty();
    let flag = if is_default { String::new() } else { format!(" --scheduler {scheduler}") };
    let mut lines = vec![format!("  scheduler  {scheduler}  pid {}", members[0].pid())];
    for (member, ports) in members[1..].iter().zip(&layout.stores) {
        let (grpc, status) = (address(ports.grpc), address(ports.status));
        // The scheduler numbers the stores in the order in which they register.
        let id = store_ids.get(&grpc).map(|id| format!("  store id {id}")).unwrap_or_default();
        lines.push(format!("  {:<9}  {grpc}  pid {}{id}  status http://{status}/", member.name(), member.pid()));
    }
    lines.push(format!("  dashboard  http://{scheduler}/"));
    lines.push(format!("  data       {}", directory.path().display()));
    let wanted = layout.stores.len().min(3);
    if (replicas as usize) < wanted {
        lines.push(format!(
            "For {wanted} replicas of each region: tinykv-ctl{flag} scheduler set max-replicas {wanted}"
        ));
    }
    if !variables.is_empty() {
        lines.push(format!("This cluster ignores {}, but tinykv and tinykv-ctl do not.", variables.join(", ")));
    }
    lines.push(format!("The cluster is ready. Clients connect to {scheduler}; try: tinykv{flag} put hello world"));
    lines.join("\n") + "\nPress Ctrl-C to stop it.\n"
}

/// Stops the stores, and then the scheduler, to which they report until the end.
async fn stop(members: &mut [Member]) -> Result<()> {
    let (schedulers, stores) =
        members.split_at_mut(members.iter().take_while(|member| member.name() == "scheduler").count());
    let mut results = join_all(stores.iter_mut().map(Member::stop)).await;
    results.extend(join_all(schedulers.iter_mut().map(Member::stop)).await);
    results.into_iter().collect()
}
