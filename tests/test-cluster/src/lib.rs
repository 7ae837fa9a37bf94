//! A cluster of real processes for the integration tests and benchmarks: schedulers and stores on free local ports.
//!
//! Everything lives in one temporary folder under the build's target folder (a real disk, not a shared temp folder): a data
//! folder and a log file per process. Dropping the [`Cluster`] kills every process it started and, when the test is
//! failing, prints the end of every log first. `TINYKV_KEEP=1` keeps the folder. Waiting is always polling with a bound,
//! and a wait that runs out says what it waited for and what it saw last.
//!
//! Store numbers in this crate count from 0 in the order of starting; they are not the ids that the scheduler gives out.

pub mod clients;
pub mod ctl;
pub mod limits;
mod link;
mod members;
mod options;
mod partitions;
pub mod ports;
pub mod process;
pub mod proxy;
mod regions;
pub mod rpc;
pub mod status;
mod versions;
pub mod wait;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

pub use link::Link;
pub use members::Member;
pub use options::Options;
use process::Process;
use proxy::Proxy;
use tempfile::TempDir;
pub use wait::TIMEOUT;
use wait::wait_until;

/// Lines of each log that a failing test prints.
const LOG_TAIL_LINES: usize = 40;

/// A store's place on this machine and, while it runs, its process.
struct Store {
    /// Where others reach it.
    addr: String,
    /// The proxy at that address, if there is one, and the address behind it.
    proxy: Option<(Proxy, String)>,
    status_addr: String,
    data_dir: PathBuf,
    log: PathBuf,
    /// The program to start instead of today's.
    program: Option<PathBuf>,
    process: Option<Process>,
}

/// A scheduler's address and, while it runs, its process.
struct Scheduler {
    /// Where others reach it.
    addr: String,
    /// The proxy at that address, if there is one, and the address behind it.
    proxy: Option<(Proxy, String)>,
    /// The program to start instead of today's.
    program: Option<PathBuf>,
    process: Option<Process>,
}

/// Schedulers and stores, all of them processes of their own.
pub struct Cluster {
    folder: TempDir,
    schedulers: Vec<Scheduler>,
    scheduler_args: Vec<String>,
    configured_schedulers: usize,
    stores: Vec<Store>,
    config_file: Option<PathBuf>,
    open_files: Option<u32>,
    /// Extra variables, by the name of the member.
    environments: BTreeMap<String, Vec<(&'static str, PathBuf)>>,
}

impl Cluster {
    /// Starts a cluster of three stores and waits until it serves.
    pub async fn start() -> Self {
        Self::start_with(Options::default()).await
    }

    /// Like [`Cluster::start`], with [`Options::stable_leaders`]. Also waits until every follower knows its leader.
    pub async fn start_with_stable_leaders() -> Self {
        let cluster = Self::start_with(Options::default().stable_leaders()).await;
        cluster.wait_equal_applied(TIMEOUT).await;
        cluster
    }

    /// Starts a cluster and waits until every region has a leader that answers.
    pub async fn start_with(options: Options) -> Self {
        Self::prepare(options).start_all().await
    }

    async fn start_all(mut self) -> Self {
        self.start_members().await;
        self
    }

    /// Starts a prepared cluster, and waits until it serves.
    pub async fn start_members(&mut self) {
        for number in 0..self.schedulers.len() {
            self.start_scheduler_number(number).await;
        }
        for store in 0..self.stores.len() {
            self.start_store(store);
        }
        self.wait_serving(TIMEOUT).await;
    }

    /// Chooses folders and ports, starts nothing.
    pub fn prepare(options: Options) -> Self {
        let parent = options.parent.clone().unwrap_or_else(default_parent);
        std::fs::create_dir_all(&parent).expect("create the parent folder of the cluster");
        let folder =
            tempfile::Builder::new().prefix("cluster-").tempdir_in(parent).expect("create the cluster's folder");
        let config_file = options.store_toml().map(|text| {
            let path = folder.path().join("store.toml");
            std::fs::write(&path, text).expect("write the stores' configuration file");
            path
        });
        let stores = (0..options.stores)
            .map(|number| Store {
                addr: ports::free_address(),
                proxy: None,
                status_addr: ports::free_address(),
                data_dir: folder.path().join(format!("store-{number}")),
                log: folder.path().join(format!("store-{number}.log")),
                program: None,
                process: None,
            })
            .collect();
        let scheduler = |_| Scheduler { addr: ports::free_address(), proxy: None, program: None, process: None };
        let schedulers = (0..options.schedulers).map(scheduler).collect();
        let (scheduler_args, open_files) = (options.scheduler_args, options.open_files);
        Cluster {
            folder,
            schedulers,
            scheduler_args,
            configured_schedulers: options.configured_schedulers,
            stores,
            config_file,
            open_files,
            environments: BTreeMap::new(),
        }
    }

    fn spawn(&self, name: &str, program: &Path, args: &[String], log: &Path) -> Process {
        let environment = self.environments.get(name).map_or(&[][..], Vec::as_slice);
        match self.open_files {
            Some(files) => Process::spawn_with_few_files(name, program, args, log, files),
            None => Process::spawn_with_env(name, program, args, log, environment),
        }
    }

    /// Gives store `number`, which was not started yet, the addresses of a store of another cluster that is down.
    pub fn take_addresses(&mut self, number: usize, other: &Cluster, other_number: usize) {
        assert!(!other.is_started(other_number), "the addresses are taken");
        let (from, to) = (&other.stores[other_number], &mut self.stores[number]);
        (to.addr, to.status_addr) = (from.addr.clone(), from.status_addr.clone());
    }

    /// What a store has written to its log so far.
    pub fn store_log(&self, number: usize) -> String {
        std::fs::read_to_string(&self.stores[number].log).expect("read a store's log")
    }

    /// Starts the (first) scheduler (again) and waits until it answers.
    pub async fn start_scheduler(&mut self) {
        self.start_scheduler_number(0).await;
    }

    /// The same for any of them. All but the first join the others.
    pub async fn start_scheduler_number(&mut self, number: usize) {
        self.spawn_scheduler(number, &self.scheduler_args(number));
        let addr = &self.schedulers[number].addr;
        wait_until("the scheduler to answer GetMembers", TIMEOUT, || rpc::cluster_id(addr)).await;
    }

    fn spawn_scheduler(&mut self, number: usize, args: &[String]) {
        assert!(self.schedulers[number].process.is_none(), "the scheduler is running already");
        let name = scheduler_name(number);
        let log = self.folder.path().join(format!("{name}.log"));
        let program = self.schedulers[number].program.clone().unwrap_or_else(process::scheduler_binary);
        self.schedulers[number].process = Some(self.spawn(&name, &program, args, &log));
    }

    /// A scheduler's data directory.
    pub fn scheduler_dir(&self, number: usize) -> PathBuf {
        self.folder.path().join(scheduler_name(number))
    }

    /// The command line of scheduler `number`.
    pub fn scheduler_args(&self, number: usize) -> Vec<String> {
        let addr = self.schedulers[number].addr.clone();
        let data_dir = self.scheduler_dir(number).display().to_string();
        let mut args = vec!["--data-dir".to_owned(), data_dir, "--addr".to_owned()];
        match &self.schedulers[number].proxy {
            Some((_, behind)) => args.extend([behind.clone(), "--advertise-addr".to_owned(), addr.clone()]),
            None => args.push(addr.clone()),
        }
        if self.schedulers[number].proxy.is_some() {
            // Health identifies a faulty scheduler by its name.
            args.extend(["--name".to_owned(), scheduler_name(number)]);
        }
        args.extend(self.scheduler_args.clone());
        if number > 0 {
            args.extend(["--join".to_owned(), self.schedulers[0].addr.clone()]);
        }
        args
    }

    /// Starts store `number` (again) on its own ports and data folder. Does not wait.
    pub fn start_store(&mut self, number: usize) {
        let args = self.store_args(number);
        let store = &self.stores[number];
        assert!(store.process.is_none(), "store {number} is running already");
        let program = store.program.clone().unwrap_or_else(process::server_binary);
        let process = self.spawn(&format!("store-{number}"), &program, &args, &store.log);
        self.stores[number].process = Some(process);
    }

    /// The command line of store `number`.
    pub fn store_args(&self, number: usize) -> Vec<String> {
        let store = &self.stores[number];
        let mut args: Vec<String> = vec![
            "--addr".into(),
            store.proxy.as_ref().map_or(&store.addr, |(_, behind)| behind).clone(),
            "--status-addr".into(),
            store.status_addr.clone(),
            "--scheduler".into(),
            self.scheduler_addrs()[..self.configured_schedulers.min(self.schedulers.len())].join(","),
            "--data-dir".into(),
            store.data_dir.display().to_string(),
        ];
        if store.proxy.is_some() {
            args.extend(["--advertise-addr".to_owned(), store.addr.clone()]);
        }
        if let Some(path) = &self.config_file {
            args.extend(["--config".to_owned(), path.display().to_string()]);
        }
        args
    }

    /// Kills store `number` with SIGKILL and waits until the process is gone.
    pub fn kill_store(&mut self, number: usize) {
        let mut process = self.stores[number].process.take().expect("a store to kill must be running");
        process.kill();
    }

    /// Kills the (first) scheduler with SIGKILL and waits until the process is gone.
    pub fn kill_scheduler(&mut self) {
        self.kill_scheduler_number(0);
    }

    /// The same for any of them.
    pub fn kill_scheduler_number(&mut self, number: usize) {
        self.schedulers[number].process.take().expect("a scheduler to kill must be running").kill();
    }

    /// The number of the scheduler that leads.
    pub async fn leading_scheduler(&self) -> usize {
        let addrs = self.scheduler_addrs();
        let leader = wait_until("a scheduler to lead", TIMEOUT, || rpc::leading(addrs.clone())).await;
        addrs.iter().position(|addr| *addr == leader).expect("an address of this cluster's schedulers")
    }

    /// Stops store `number` with SIGTERM and returns how it ended.
    pub async fn stop_store(&mut self, number: usize) -> ExitStatus {
        let mut process = self.stores[number].process.take().expect("a store to stop must be running");
        process.terminate(limits::strict_bound(20)).await
    }

    /// Waits until store `number` has ended by itself.
    pub async fn wait_store_end(&mut self, number: usize) -> ExitStatus {
        let mut process = self.stores[number].process.take().expect("the store is running");
        process.wait_end(limits::strict_bound(20)).await
    }

    /// Stops the scheduler with SIGTERM and returns how it ended.
    pub async fn stop_scheduler(&mut self) -> ExitStatus {
        self.stop_scheduler_number(0).await
    }

    /// The same for any of them.
    pub async fn stop_scheduler_number(&mut self, number: usize) -> ExitStatus {
        let mut process = self.schedulers[number].process.take().expect("a scheduler to stop must be running");
        process.terminate(limits::strict_bound(20)).await
    }

    /// Panics when a process that should be running has ended by itself.
    pub fn assert_running(&mut self) {
        let stores = self.stores.iter_mut().filter_map(|store| store.process.as_mut());
        let schedulers = self.schedulers.iter_mut().filter_map(|scheduler| scheduler.process.as_mut());
        for process in schedulers.chain(stores) {
            if let Some(status) = process.exit_status() {
                panic!("{} ended by itself: {status}", process.name());
            }
        }
    }

    /// Number of stores, running or not.
    pub fn store_count(&self) -> usize {
        self.stores.len()
    }

    /// `host:port` of the (first) scheduler.
    pub fn scheduler_addr(&self) -> &str {
        &self.schedulers[0].addr
    }

    /// `host:port` of each.
    pub fn scheduler_addrs(&self) -> Vec<String> {
        self.schedulers.iter().map(|scheduler| scheduler.addr.clone()).collect()
    }

    /// `host:port` of a store's gRPC service.
    pub fn store_addr(&self, number: usize) -> &str {
        &self.stores[number].addr
    }

    /// `host:port` of a store's status port.
    pub fn status_addr(&self, number: usize) -> &str {
        &self.stores[number].status_addr
    }

    /// A store's data folder.
    pub fn data_dir(&self, number: usize) -> &Path {
        &self.stores[number].data_dir
    }

    /// The folder that holds everything of this cluster.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Process id of a running store.
    pub fn store_pid(&self, number: usize) -> Option<u32> {
        self.stores[number].process.as_ref().map(Process::pid)
    }

    /// Process id of the running scheduler.
    pub fn scheduler_pid(&self) -> Option<u32> {
        self.schedulers[0].process.as_ref().map(Process::pid)
    }

    /// Whether the store's process was started and not stopped or killed since.
    pub fn is_started(&self, number: usize) -> bool {
        self.stores[number].process.is_some()
    }

    /// Number of the store that listens on `address`.
    pub fn number_of(&self, address: &str) -> usize {
        self.stores.iter().position(|store| store.addr == address).expect("an address of this cluster's stores")
    }

    fn print_logs(&self) {
        let mut logs: Vec<PathBuf> =
            (2..=self.schedulers.len()).map(|n| self.folder.path().join(format!("scheduler-{n}.log"))).collect();
        logs.push(self.folder.path().join("scheduler.log"));
        logs.extend(self.stores.iter().map(|store| store.log.clone()));
        for log in logs {
            eprintln!("---- the end of {} ----\n{}", log.display(), process::tail(&log, LOG_TAIL_LINES));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Processes die with their handles; the logs must be read before the folder goes.
        self.stores.iter_mut().for_each(|store| drop(store.process.take()));
        self.schedulers.iter_mut().for_each(|scheduler| drop(scheduler.process.take()));
        if std::thread::panicking() {
            self.print_logs();
        }
        if std::env::var_os("TINYKV_KEEP").is_some() {
            self.folder.disable_cleanup(true);
            eprintln!("kept {}", self.folder.path().display());
        }
    }
}

fn scheduler_name(number: usize) -> String {
    if number == 0 { "scheduler".to_owned() } else { format!("scheduler-{}", number + 1) }
}

/// Where clusters are put by default: in the target folder.
pub fn default_parent() -> PathBuf {
    process::profile_directory().with_file_name("tmp")
}
