//! What a node and the gateway have in common: the lock, the port, and the report of a fatal error.
//!
//! Invariant: a process holds its lock file for as long as it lives. The kernel names the holder, so there is no pid
//! file that could be stale. A process has no orderly shutdown: every start is a crash recovery.

use std::backtrace::Backtrace;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::panic::PanicHookInfo;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, anyhow};
use design_stack::CORRUPT_JOURNAL;
use file_engine::FileEngine;
use rustix::fs::{FlockOperation, fcntl_lock};

use crate::directory::Directory;
use crate::member::Member;
use crate::{gateway, node};

/// Runs a member in this process, until it fails or is killed.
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
    let (for_hook, given) = (directory.clone(), manifest.given.clone());
    std::panic::set_hook(Box::new(move |panic| {
        eprintln!("{}", Backtrace::force_capture());
        fail(&for_hook, member, &describe_panic(panic, member, &given));
    }));

    let serve = async {
        let address = manifest.address(member);
        let listener = listen(address)?;
        listener.set_nonblocking(true)?;
        eprintln!("{member} starts on {address}, as process {}", std::process::id());
        match member {
            Member::GATEWAY => gateway::run(&directory, manifest, listener.try_into()?).await,
            _ => node::run(directory.clone(), manifest, member, listener.try_into()?).await,
        }
    };
    serve.await.map_err(|error| fail(&directory, member, &format!("{error:#}")))
}

/// Ends the process, and leaves the reason where the commands look for it.
fn fail(directory: &Directory, member: Member, reason: &str) -> ! {
    eprintln!("{reason}");
    if let Err(error) = fs::write(directory.file(member, "failure"), reason) {
        eprintln!("cannot record the failure: {error}");
    }
    std::process::exit(1)
}

fn describe_panic(panic: &PanicHookInfo, member: Member, given: &str) -> String {
    let file = panic.location().map_or("", |location| location.file());
    // The gateway also panics when it finds that the stores have misbehaved.
    let blames_store = panic.to_string().contains(CORRUPT_JOURNAL);
    let mut suspects = if member == Member::GATEWAY && !blames_store { vec!["txn"] } else { vec!["raft", "store"] };
    suspects.retain(|layer| !given.contains(layer));
    if let Some(layer) = suspects.iter().find(|layer| file.contains(&format!("{layer}/solution/"))) {
        suspects = vec![layer];
    }
    // The store on the student's Raft is compiled from another crate's directory.
    let panic = panic.to_string().replace("stack/store/../../", "");
    // No other layer would cure a disk error.
    if suspects.is_empty() || file.contains("cluster/engine/") {
        return panic;
    }
    let layers = format!("{given},{}", suspects.join(","));
    format!("{panic}\nFix it, or use the given code instead with GIVEN={}", layers.trim_start_matches(','))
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
