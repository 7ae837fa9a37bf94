//! Starts, signals and stops the processes of a cluster.
//!
//! Invariants: all running processes have the same program and manifest. A signal goes only to the current holder of
//! a member's lock file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use design_stack::Layers;
use futures_util::future::join_all;
use rustix::io::Errno;
use rustix::process::{FlockType, Pid, Signal, fcntl_getlk, kill_process};
use tokio::time::{Instant, sleep, timeout};

use crate::client::Client;
use crate::directory::{Directory, Manifest};
use crate::member::Member;
use crate::net::inbox;
use crate::process::{listen, random, unix_time};

const DEFAULT_PORT: u16 = 2479;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a process may take to start or to exit, and a cluster to serve.
const WAIT_LIMIT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct Cluster {
    pub directory: Directory,
    pub manifest: Manifest,
}

impl Cluster {
    pub fn open(directory: Directory) -> Result<Self> {
        Ok(Self { manifest: directory.manifest()?, directory })
    }

    /// Creates a cluster, or prepares an existing one to run this program with these settings. Port 0 means any.
    pub fn install(directory: Directory, given: &str, port: Option<u16>) -> Result<Self> {
        let layers = Layers::from_given(given).map_err(anyhow::Error::msg)?;
        let data_format = layers.data_format();
        let name = directory.0.display();
        fs::create_dir_all(&directory.0).with_context(|| format!("cannot create {name}"))?;
        let _lock = directory.lock()?;
        let old = directory.has_cluster()?.then(|| directory.manifest()).transpose()?;
        if let Some(old) = old.as_ref().filter(|old| old.data_format != data_format) {
            ensure!(
                !Member::all().any(|member| directory.is_created(member)),
                "the data in {name} was written with GIVEN={:?}, and these layers cannot read it; use that value, or \
                 delete the data with `make my-clean`",
                old.given
            );
        }
        let port = match port.or(old.as_ref().map(|old| old.port)) {
            Some(0) => free_ports()?,
            port => port.unwrap_or(DEFAULT_PORT),
        };
        let id = old.as_ref().map_or(unix_time().as_micros() as u64, |old| old.id);
        let manifest = Manifest { id, port, given: layers.given(), data_format };
        // Checked first, so that a mistaken port leaves a running cluster alone.
        if old.as_ref().is_none_or(|old| old.port != port) {
            directory.members().into_iter().try_for_each(|member| listen(manifest.address(member)).map(drop))?;
        }

        let program = std::env::current_exe()?;
        if old.as_ref() != Some(&manifest) || fs::read(directory.program()).ok() != Some(fs::read(&program)?) {
            if stop(&directory)? > 0 {
                println!("The program or its settings have changed: restarting all processes.");
            }
            directory.save(&manifest)?;
            // An open shell may still run the old file.
            let new = directory.program().with_extension("new");
            fs::copy(program, &new).with_context(|| format!("cannot write {}", new.display()))?;
            fs::rename(new, directory.program())?;
        }
        Ok(Self { directory, manifest })
    }

    /// Starts the processes that are not running, and waits until the cluster serves reads and all respond.
    pub async fn start_all(&self) -> Result<()> {
        let members = self.directory.members();
        let nodes = self.start(&members[1..]).await;
        // If no node got through its bootstrap, the directory stays free of data, and so accepts other layers.
        if members.iter().any(|member| self.directory.is_created(*member)) {
            self.start(&[Member::GATEWAY]).await?;
        }
        nodes?;
        let client = Client::new(&self.manifest);
        let serves = async {
            while client.probe().await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
        };
        self.unless_a_process_fails(timeout(WAIT_LIMIT, serves)).await?.map_err(|_| {
            anyhow!(
                "the processes run, but have served no read in {WAIT_LIMIT:?}. Their logs are in {}. Run `make \
                 test-design-stack`, or replace a layer with GIVEN=raft, GIVEN=store or GIVEN=txn",
                self.directory.0.display()
            )
        })?;
        self.unless_a_process_fails(self.check_responses()).await?
    }

    /// Waits until each process has completed a step. One that loops is ended by its watchdog meanwhile.
    pub async fn check_responses(&self) -> Result<()> {
        let check = async |member| {
            timeout(WAIT_LIMIT, self.await_step(member)).await.map_err(|_| {
                anyhow!(
                    "{member} runs, but has completed no step in {WAIT_LIMIT:?}: it is paused or deadlocked, or waits \
                     for its disk or a CPU. Its log is {}",
                    self.directory.file(member, "log").display()
                )
            })?
        };
        join_all(self.directory.members().into_iter().map(check)).await.into_iter().collect()
    }

    async fn await_step(&self, member: Member) -> Result<()> {
        let mut first = None;
        while self.pid(member)?.is_some() {
            // The gateway responds between its steps, but a node on another thread.
            if let Ok(counters) = inbox::counters(&self.manifest, member).await
                && (member == Member::GATEWAY || *first.get_or_insert(counters.step_micros) != counters.step_micros)
            {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        bail!(self.explain_exit(member))
    }

    /// Starts those of the members that are not running, and waits until they have recovered their engines.
    pub async fn start(&self, members: &[Member]) -> Result<()> {
        let _lock = self.directory.lock()?;
        join_all(members.iter().map(|member| self.start_one(*member))).await.into_iter().collect()
    }

    async fn start_one(&self, member: Member) -> Result<()> {
        if self.pid(member)?.is_some() {
            return Ok(());
        }
        let (log_path, failure_path) = (self.directory.file(member, "log"), self.directory.file(member, "failure"));
        fs::write(&failure_path, "")?;
        let log = File::options().create(true).append(true).open(&log_path)?;
        let mut command = Command::new(self.directory.program());
        command.arg("--data").arg(&self.directory.0).args(["serve", &member.argument()]);
        // In a process group of its own, it does not get the terminal's Ctrl-C.
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let mut child = command.spawn().with_context(|| format!("cannot start {member}"))?;
        let reaper = std::thread::spawn(move || child.wait());

        let deadline = Instant::now() + WAIT_LIMIT;
        while inbox::counters(&self.manifest, member).await.is_err() {
            if reaper.is_finished() {
                bail!(self.explain_exit(member));
            }
            ensure!(
                Instant::now() < deadline,
                "{member} has not started in {WAIT_LIMIT:?}; see {}",
                log_path.display()
            );
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    pub fn pid(&self, member: Member) -> Result<Option<Pid>> {
        pid(&self.directory, member)
    }

    fn explain_exit(&self, member: Member) -> String {
        let log = self.directory.file(member, "log");
        self.failure(member).unwrap_or_else(|| format!("{member} has exited; see {}", log.display()))
    }

    /// The panics, loops and fatal errors that have ended members since their last start.
    pub fn failures(&self) -> BTreeMap<Member, String> {
        Member::all().filter_map(|member| Some((member, self.failure(member)?))).collect()
    }

    fn failure(&self, member: Member) -> Option<String> {
        // A process that still runs may add to its reason.
        if self.pid(member).is_ok_and(|pid| pid.is_some()) {
            return None;
        }
        let reason = fs::read_to_string(self.directory.file(member, "failure")).ok().filter(|text| !text.is_empty())?;
        Some(format!("{member} failed: {reason}\nIts log is {}", self.directory.file(member, "log").display()))
    }

    /// Runs `work`, but returns a member's failure as soon as there is one.
    pub async fn unless_a_process_fails<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            let result = timeout(5 * POLL_INTERVAL, &mut work).await;
            if let Some((_, failure)) = self.failures().pop_first() {
                bail!(failure);
            }
            if let Ok(output) = result {
                return Ok(output);
            }
        }
    }
}

fn pid(directory: &Directory, member: Member) -> Result<Option<Pid>> {
    match File::open(directory.file(member, "lock")) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => Ok(fcntl_getlk(file?, &FlockType::WriteLock.into())?.and_then(|lock| lock.pid)),
    }
}

/// Sends a signal, and returns whether the member was running.
pub fn signal(directory: &Directory, member: Member, signal: Signal) -> Result<bool> {
    match pid(directory, member)?.map(|pid| kill_process(pid, signal)) {
        None | Some(Err(Errno::SRCH)) => Ok(false),
        Some(result) => result.map(|()| true).with_context(|| format!("cannot signal {member}")),
    }
}

/// Sends SIGKILL to the members, waits for their exits, and returns how many were running.
#[allow(clippy::disallowed_methods, reason = "it waits in real time")]
pub fn kill(directory: &Directory, members: &[Member]) -> Result<usize> {
    let mut killed = 0;
    for member in members {
        killed += usize::from(signal(directory, *member, Signal::KILL)?);
    }
    let deadline = Instant::now() + WAIT_LIMIT;
    for member in members {
        while pid(directory, *member)?.is_some() {
            ensure!(Instant::now() < deadline, "{member} still runs {WAIT_LIMIT:?} after SIGKILL");
            std::thread::sleep(Duration::from_millis(2));
        }
    }
    Ok(killed)
}

/// Kills all processes, and returns how many were running.
pub fn stop(directory: &Directory) -> Result<usize> {
    kill(directory, &Vec::from_iter(Member::all()))
}

/// Stops the cluster in a directory, if there is one, and deletes it.
pub fn delete(directory: &Directory) -> Result<()> {
    if directory.has_cluster()? {
        let _lock = directory.lock()?;
        stop(directory)?;
        fs::remove_dir_all(&directory.0).with_context(|| format!("cannot delete {}", directory.0.display()))?;
    }
    Ok(())
}

/// The first of enough free ports for a cluster, below those of `make cluster` and of outgoing connections.
fn free_ports() -> Result<u16> {
    let count = Member::all().count() as u16;
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let mut candidates = (0..100).map(|_| 10_000 + (random() % 1000) as u16 * count);
    candidates.find(|&first| (first..first + count).all(is_free)).context("found no free ports from 10000 to 20000")
}
