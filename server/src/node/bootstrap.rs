//! Becoming a member of the cluster: identity, registration, first regions.
//!
//! Each step can be repeated, so a crash anywhere in between does no harm. The scheduler's record is the truth about the first
//! regions: whichever store proposes them first wins, and then every store makes its own peers of what the scheduler knows.

use std::time::Duration;

use client::{Error as SchedulerError, SchedulerClient};
use proto::metapb::{Region, Store, StoreState};
use proto::raft_serverpb::StoreIdent;
use raftstore::Engines;
use raftstore::store::bootstrap::{create_initial_peer, initial_id_count, initial_regions, read_ident, write_ident};
use slog::{Logger, info, warn};
use storage::Engine;

use crate::{Error, Result};

/// How often a store looks whether the others have come.
const POLL: Duration = Duration::from_millis(50);
/// How often it says so.
const POLLS_PER_LINE: u32 = 100;
/// The pause after a temporary error of the scheduler.
const RETRY: Duration = Duration::from_secs(1);
/// How long systemd waits for a new store to find the scheduler, which may reject the store.
const START_WAIT: Duration = Duration::from_secs(2);

/// Runs a step of the start-up that depends on other members. If it takes long, systemd stops waiting for the start.
pub(super) async fn waiting_for_others<T>(step: impl Future<Output = T>) -> T {
    tokio::pin!(step);
    if let Ok(result) = tokio::time::timeout(START_WAIT, &mut step).await {
        return result;
    }
    logging::supervisor::started();
    step.await
}

/// Whether the scheduler may recover from an error. It reports a failure of its own disk as `Internal`.
pub(super) fn is_temporary(error: &SchedulerError) -> bool {
    error.is_retryable() || matches!(error, SchedulerError::Status { code: tonic::Code::Internal, .. })
}

/// Repeats a step of the start-up until it succeeds or the scheduler rejects it.
pub(super) async fn retry<T, F: Future<Output = client::Result<T>>>(log: &Logger, step: impl Fn() -> F) -> Result<T> {
    loop {
        match step().await {
            Err(error) if is_temporary(&error) => warn!(log, "still waiting for the scheduler"; "error" => %error),
            result => return result.map_err(scheduler_error),
        }
        logging::supervisor::started();
        tokio::time::sleep(RETRY).await;
    }
}

/// The identity in the engines; a new store gets one from the scheduler and writes it, synced, before anything else.
///
/// # Errors
/// The engines belong to another cluster: nothing is changed. The scheduler refuses, or the engines fail.
pub(super) async fn identity<E: Engine>(
    engines: &Engines<E>,
    scheduler: &SchedulerClient,
    log: &Logger,
) -> Result<StoreIdent> {
    let cluster_id = scheduler.cluster_id();
    if let Some(ident) = read_ident(engines).map_err(raftstore_error)? {
        if ident.cluster_id != cluster_id {
            return Err(wrong_cluster(ident.store_id, ident.cluster_id, cluster_id));
        }
        return Ok(ident);
    }
    let store_id = retry(log, || scheduler.alloc_id()).await?;
    let ident = StoreIdent { cluster_id, store_id, ..Default::default() };
    write_ident(engines, &ident).map_err(raftstore_error)?;
    info!(log, "initialised a new store"; "store" => store_id, "cluster" => cluster_id);
    Ok(ident)
}

/// The data folder is of another cluster than the scheduler.
pub(super) fn wrong_cluster(store_id: u64, folder: u64, scheduler: u64) -> Error {
    Error::Raftstore(format!(
        "the data directory belongs to store {store_id} of cluster {folder}, but the scheduler belongs to cluster \
         {scheduler}; specify a scheduler of cluster {folder}, or start the scheduler on its earlier directory. If \
         the scheduler lost its data, keep this directory, and restart the scheduler on an empty one with --join, or \
         run `tinykv-ctl scheduler recover` if it was the only one. To join cluster {scheduler} as a new store, use \
         another, empty data directory"
    ))
}

/// Waits until the cluster has its first regions, proposing them once enough stores are there, and makes this store's peers.
///
/// # Errors
/// The scheduler refuses, or the engines fail.
pub(super) async fn first_regions<E: Engine>(
    engines: &Engines<E>,
    store: &Store,
    scheduler: &SchedulerClient,
    log: &Logger,
) -> Result<()> {
    let mut polls = 0_u32;
    while !retry(log, || scheduler.is_bootstrapped()).await? {
        match propose_regions(store, scheduler, log).await? {
            Proposed::Done => info!(log, "proposed the cluster's initial regions"),
            Proposed::Waiting { stores, needed } => {
                if polls.is_multiple_of(POLLS_PER_LINE) {
                    info!(log, "waiting for more stores to start the cluster"; "stores" => stores, "needed" => needed);
                }
                logging::supervisor::started();
                polls += 1;
                tokio::time::sleep(POLL).await;
            }
        }
    }
    let regions = retry(log, || scheduler.scan_regions(b"", b"", 0)).await?;
    for region in regions.into_iter().filter_map(|region| region.region) {
        if create_initial_peer(engines, store.id, &region).map_err(raftstore_error)? {
            info!(log, "created an initial peer"; "region" => region.id);
        }
    }
    Ok(())
}

enum Proposed {
    Done,
    Waiting { stores: usize, needed: usize },
}

async fn propose_regions(store: &Store, scheduler: &SchedulerClient, log: &Logger) -> Result<Proposed> {
    let needed = retry(log, || scheduler.get_cluster_config()).await?.max_peer_count.max(1) as usize;
    let stores = retry(log, || scheduler.get_all_stores()).await?;
    let mut ids: Vec<u64> = stores.iter().filter(|s| s.state == StoreState::Up as i32).map(|s| s.id).collect();
    if ids.len() < needed {
        return Ok(Proposed::Waiting { stores: ids.len(), needed });
    }
    ids.sort_unstable();
    ids.truncate(needed);
    let count = u32::try_from(initial_id_count(needed)).unwrap_or(u32::MAX);
    let mut new_ids = retry(log, || scheduler.alloc_ids(count)).await?;
    let regions: Vec<Region> = initial_regions(&ids, &mut new_ids)
        .ok_or_else(|| Error::Scheduler("allocated fewer ids than requested".to_owned()))?;
    let propose = || async {
        match scheduler.bootstrap(store.clone(), regions.clone()).await {
            Ok(()) | Err(SchedulerError::AlreadyBootstrapped { .. }) => Ok(Proposed::Done),
            Err(error) => Err(error),
        }
    };
    retry(log, propose).await
}

pub(crate) fn scheduler_error(error: SchedulerError) -> Error {
    Error::Scheduler(error.to_string())
}

pub(super) fn raftstore_error(error: raftstore::Error) -> Error {
    match error {
        raftstore::Error::Engine(error) => Error::Storage(error),
        raftstore::Error::LogLost(reason) => Error::RaftLog(reason),
        other => Error::Raftstore(other.to_string()),
    }
}
