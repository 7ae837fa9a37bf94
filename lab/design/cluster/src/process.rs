//! What a node and the gateway have in common: the lock, the port, and the report of a fatal error.
//!
//! Invariant: a process holds its lock file for as long as it lives. The kernel names the holder, so there is no pid
//! file that could be stale. A process has no orderly shutdown: every start is a crash recovery.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, anyhow};
use file_engine::FileEngine;
use rustix::fs::{FlockOperation, fcntl_lock};

use crate::directory::Directory;
use crate::failure::Reporter;
use crate::member::Member;
use crate::{gateway, node};

/// Runs a member in this process, until it fails or is killed.
#[allow(clippy::disallowed_methods, reason = "it waits in real time")]
pub async fn run(directory: Directory, member: Member) -> Result<()> {
    let manifest = directory.manifest()?;
    let lock = File::create(directory.file(member, "lock"))?;
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive).with_context(|| format!("{member} already runs"))?;
    std::thread::spawn(move || {
        // Once the directory is deleted, no command can find this process to stop it.
        while lock.metadata().is_ok_and(|metadata| metadata.nlink() > 0) {
            std::thread::sleep(Duration::from_millis(200));
        }
        std::process::exit(1);
    });
    let reporter = Reporter { directory, member, layers: manifest.layers()? };
    let for_hook = reporter.clone();
    std::panic::set_hook(Box::new(move |panic| for_hook.exit_on_panic(panic)));

    let serve = async {
        let address = manifest.address(member);
        let listener = listen(address)?;
        listener.set_nonblocking(true)?;
        eprintln!("{member} starts on {address}, as process {}", std::process::id());
        match member {
            Member::GATEWAY => gateway::run(reporter.clone(), manifest, listener.try_into()?).await,
            _ => node::run(reporter.clone(), manifest, listener.try_into()?).await,
        }
    };
    serve.await.map_err(|error| reporter.exit(&format!("{error:#}")))
}

pub fn listen(address: SocketAddr) -> Result<TcpListener> {
    with_retries(|| TcpListener::bind(address)).map_err(|error| {
        anyhow!("cannot listen on {address}: {error}; choose other ports with `make my-cluster PORT=number`")
    })
}

/// Opens an engine that the member has created earlier.
pub fn open_engine(path: &Path) -> Result<FileEngine> {
    with_retries(|| FileEngine::open(path)).map_err(|error| {
        anyhow!(
            "cannot open {}: {error}\nA process that has lost its data must not rejoin, because the others rely on \
             what it promised.\n`make my-clean` deletes the cluster, so that you can start a new one.",
            path.display()
        )
    })
}

/// A killed predecessor may release its port and its files a moment after its lock.
#[allow(clippy::disallowed_methods, reason = "it waits in real time")]
fn with_retries<T, E>(attempt: impl Fn() -> Result<T, E>) -> Result<T, E> {
    let deadline = Instant::now() + Duration::from_millis(500);
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(20)),
            result => return result,
        }
    }
}

pub fn random() -> u64 {
    RandomState::new().hash_one(())
}

pub fn unix_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}
