//! Starts, watches, restarts and stops the members of a `tinykv up` cluster.
//!
//! Owner: the main thread. Invariant: a member stays in its position when it exits, and [`Cluster::stop`] reaches every
//! process, wherever another method was cancelled.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use client::Client;
use futures_util::FutureExt;
use futures_util::future::{join_all, select_all};

use super::control::Control;
use super::directory::Directory;
use super::member::{Member, find_program};
use super::ports::address;
use super::probes;
use super::report::{Report, StoreReport};
use crate::error::{Error, Result};

/// After this time, a start that has not finished prints where the logs are.
const SLOW_START: Duration = Duration::from_secs(15);
pub const RESTART_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Programs {
    scheduler: PathBuf,
    store: PathBuf,
}

impl Programs {
    pub fn find() -> Result<Self> {
        Ok(Self { scheduler: find_program("tinykv-scheduler")?, store: find_program("tinykv-server")? })
    }
}

pub struct Cluster<'a> {
    directory: &'a Directory,
    programs: Programs,
    /// The scheduler, and then the stores in the order of the layout.
    members: Vec<Member>,
    store_ids: Vec<u64>,
}

impl<'a> Cluster<'a> {
    pub fn new(directory: &'a Directory, programs: Programs) -> Self {
        Self { directory, programs, members: Vec::new(), store_ids: Vec::new() }
    }

    /// Starts the members, the scheduler first, and waits until they serve requests.
    pub async fn start(&mut self) -> Result<Client> {
        let (directory, layout) = (self.directory, self.directory.layout());
        let (scheduler, replicas) = (address(layout.port), directory.replicas().to_string());
        let flags = ["--name", "scheduler", "--addr", &scheduler, "--max-replicas", &replicas];
        self.members.push(Member::start("scheduler", &self.programs.scheduler, &flags, directory.path())?);
        let client = self.during_start(probes::connect(&scheduler)).await?;
        for (index, &ports) in layout.stores.iter().enumerate() {
            self.members.push(self.start_store(index)?);
            if directory.has_predictable_id(index) {
                self.during_start(probes::registered(&client, ports)).await?;
            }
        }
        self.store_ids = self.during_start(join_all(layout.stores.iter().copied().map(probes::started))).await?;
        self.during_start(probes::serving(&client)).await?;
        Ok(client)
    }

    /// Waits until all replicas are current, so that a test can kill any store.
    pub async fn catch_up(&mut self) -> Result<()> {
        let stores = self.directory.layout().stores.iter().copied();
        self.during_start(join_all(stores.map(probes::caught_up))).await.map(drop)
    }

    fn start_store(&self, index: usize) -> Result<Member> {
        let layout = self.directory.layout();
        let ports = layout.stores[index];
        let [grpc, status, scheduler] = [ports.grpc, ports.status, layout.port].map(address);
        let flags = ["--addr", &grpc, "--status-addr", &status, "--scheduler", &scheduler];
        Member::start(&format!("store-{}", index + 1), &self.programs.store, &flags, self.directory.path())
    }

    /// Waits for a step of the start, unless a member exits first.
    async fn during_start<T>(&mut self, step: impl Future<Output = T>) -> Result<T> {
        let mut reminder = tokio::time::interval_at((Instant::now() + SLOW_START).into(), SLOW_START);
        tokio::pin!(step);
        loop {
            tokio::select! {
                value = &mut step => return Ok(value),
                position = self.next_exit() => return Err(self.failure(position)),
                _ = reminder.tick() => eprintln!("still starting; the logs are in {}", self.logs().display()),
            }
        }
    }

    fn logs(&self) -> PathBuf {
        self.directory.path().join("logs")
    }

    /// Restarts stores on request, one at a time. Ends with the scheduler or, if `needs_store`, the last store.
    pub async fn supervise(&mut self, control: &Control<'_>, needs_store: bool) -> Result<()> {
        while self.members[0].is_running() {
            tokio::select! {
                position = self.next_exit() => {
                    if position == 0 || (needs_store && !self.members[1..].iter().any(Member::is_running)) {
                        return Err(self.failure(position));
                    }
                    self.announce_exit(position);
                }
                caller = control.accept() => {
                    let mut caller = caller?;
                    if let Some(id) = caller.store_id().await {
                        caller.respond(&self.restart(id).await.map_err(|error| error.to_string())).await;
                    }
                }
            }
        }
        Err(self.failure(0))
    }

    /// Says how to restart the store at this position of `members`.
    fn announce_exit(&self, position: usize) {
        let (id, path) = (self.store_ids[position - 1], self.directory.path().to_string_lossy().replace('\'', r"'\''"));
        let exit = self.members[position].exit();
        eprintln!("{exit}; to start it again: tinykv up --data-dir '{path}' --restart-store {id}");
    }

    /// Kills the store first, because a caller's own signal may not have taken effect yet.
    async fn restart(&mut self, id: u64) -> Result<Report> {
        let index = self.store_ids.iter().position(|&known| known == id).ok_or_else(|| {
            Error::Usage(format!("this cluster has no store with the id {id}; use one of {:?}", self.store_ids))
        })?;
        self.members[index + 1].kill().await;
        self.members[index + 1] = self.start_store(index)?;
        self.store_ids[index] =
            tokio::time::timeout(RESTART_TIMEOUT, self.await_store(index)).await.map_err(|_| {
                let (limit, logs) = (humantime::format_duration(RESTART_TIMEOUT), self.logs());
                Error::Usage(format!(
                    "store {id} runs, but is not ready after {limit}; the logs are in {}",
                    logs.display()
                ))
            })??;
        Ok(self.report())
    }

    /// Waits for a restarted store, and returns its id.
    async fn await_store(&mut self, index: usize) -> Result<u64> {
        let ports = self.directory.layout().stores[index];
        loop {
            // Otherwise its quorum may need a store that the caller restarts next.
            let can_catch_up = self.members.iter().all(Member::is_running);
            let ready = async {
                if can_catch_up {
                    probes::caught_up(ports).await;
                }
                probes::started(ports).await
            };
            let position = tokio::select! {
                id = ready => return Ok(id),
                position = self.next_exit() => position,
            };
            if position == 0 || position == index + 1 {
                return Err(self.failure(position));
            }
            self.announce_exit(position);
        }
    }

    /// The position of the next member that exits. At least one must be running.
    async fn next_exit(&mut self) -> usize {
        let running = self.members.iter_mut().enumerate().filter(|(_, member)| member.is_running());
        select_all(running.map(|(position, member)| Box::pin(member.wait().map(move |()| position)))).await.0
    }

    fn failure(&self, position: usize) -> Error {
        Error::Usage(self.members[position].failure())
    }

    /// Describes a cluster that has started.
    pub fn report(&self) -> Report {
        let layout = self.directory.layout();
        let stores = self.members[1..].iter().zip(&layout.stores).zip(&self.store_ids);
        let stores = stores.map(|((member, ports), &id)| StoreReport {
            id,
            pid: member.is_running().then(|| member.pid()),
            address: address(ports.grpc),
            status_address: address(ports.status),
            data_dir: self.directory.path().join(member.name()).display().to_string(),
        });
        Report { scheduler: address(layout.port), scheduler_pid: self.members[0].pid(), stores: stores.collect() }
    }

    /// Stops the stores, and then the scheduler, to which they report until the end.
    pub async fn stop(&mut self) -> Result<()> {
        let Some((scheduler, stores)) = self.members.split_first_mut() else { return Ok(()) };
        let mut results = join_all(stores.iter_mut().map(Member::stop)).await;
        results.push(scheduler.stop().await);
        results.into_iter().collect()
    }

    pub async fn kill(&mut self) {
        join_all(self.members.iter_mut().map(Member::kill)).await;
    }
}
