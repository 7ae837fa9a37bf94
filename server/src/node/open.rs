//! From a configuration to a running store: ports, data folder, engines.

use std::sync::Arc;
use std::time::Duration;

use client::Endpoints;
use listener::FileBudget;
use raftstore::{Engines, keys};
use security::Security;
use slog::Logger;
use storage::engine::folder::ACCEPT_LOSS;
use storage::raw::WallClock;
use storage::{Cf, Engine, Reader, RocksEngine, RocksOptions};

use super::clearance::{Gate, is_loss_accepted};
use super::reclaimer::{Reclaimer, has_space};
use super::replicated::{self, EngineExtras, Membership};
use super::{Node, Ports, kept_engines, raft_log, repair, standalone};
use crate::clock::SystemClock;
use crate::config::Settings;
use crate::data_dir::{DataDir, Kind, Owner};
use crate::{Error, Result};

const OPENING: &str = "starting: opening the data directory";

/// Starts a store without replication over RocksDB.
///
/// # Errors
/// A busy port, a data folder that cannot be used, an engine that does not open.
pub async fn start_standalone(settings: &Settings, log: &Logger) -> Result<Node> {
    let config = &settings.config;
    let security = Security::open(&config.security, log)?;
    let mut ports = Ports::bind(&config.server).await?.secured(security);
    ports.serve_status(&config.server, log);
    ports.readiness().set_not_ready(OPENING);
    let mut dir = DataDir::open(&config.storage.data_dir, Kind::Standalone)?;
    let mut options = kv_options(settings);
    // Here the engine's own log is synced by every write, as the raft log is in a replicated store, and it takes in no tables.
    let raft_log = RocksOptions::raft_log();
    (options.recycled_wal_files, options.primed_wal_files) = (raft_log.recycled_wal_files, raft_log.primed_wal_files);
    // Only here: a replica that lags may still have to apply a compare-and-swap that was decided before a pair expired, and would
    // decide otherwise than the others if a compaction had dropped the pair. So a replicated store deletes expired
    // pairs through the log (`raftstore::ext::expiry`).
    options.expiry = Some(storage::engine::rocks::Expiry::new(Arc::new(|| SystemClock.unix_seconds())));
    let kv = open_engine(dir.kv(), options).await.map_err(|error| repair::kv_error(&dir, error))?;
    dir.mark_complete(None)?;
    let engine = kv.clone();
    let reclaimer = Reclaimer::start(vec![kv.clone()], config, log)?;
    standalone::start(ports, kv, settings, log, move || {
        drop(reclaimer);
        engine.sync()?;
        engine.flush()?;
        drop(dir);
        Ok(())
    })
    .await
}

/// Starts a member of a cluster over two RocksDB databases.
///
/// # Errors
/// A busy port, a data folder that cannot be used or belongs to another cluster, a scheduler that refuses this store.
pub async fn start_replicated(settings: &Settings, log: &Logger) -> Result<Node> {
    let config = &settings.config;
    let security = Security::open(&config.security, log)?;
    let mut ports = Ports::bind(&config.server).await?.secured(security.clone());
    ports.serve_status(&config.server, log);
    let dir = DataDir::open(&config.storage.data_dir, Kind::Replicated)?;
    let endpoints = Endpoints::new(config.scheduler.endpoints.clone(), security);
    ports.readiness().set_not_ready(replicated::UNREGISTERED);
    let (scheduler, scheduler_away) = replicated::find_scheduler(&dir, endpoints, log).await?;
    ports.readiness().set_not_ready(OPENING);
    let store_id = dir.owner().map_or(0, |owner| owner.store_id);
    let gate = Gate { store_id, config, scheduler: &scheduler, readiness: ports.readiness(), log };
    let (options, logger) = (kv_options(settings), log.clone());
    let mut dir = blocking(move || repair::repair_kv(&dir, options, &logger).map(|()| dir)).await?;
    let kv = open_engine(dir.kv(), kv_options(settings)).await.map_err(|error| repair::kv_error(&dir, error))?;
    let mut raft_options = RocksOptions::raft_log();
    raft_options.max_open_files = FileBudget::of_process().log_tables(raft_options.max_open_files);
    if dir.owner().is_some() && kv.get(Cf::Raft, keys::STORE_IDENT)?.is_none() {
        return Err(repair::beyond_repair(&dir, "the store's identity and its acknowledged writes are missing"));
    }
    let (data, engine, options, logger) = (dir.path().to_owned(), kv.clone(), kv_options(settings), log.clone());
    blocking(move || kept_engines::reinstate_replicas(&data, &engine, &options, &logger)).await?;
    let raft = raft_log::open(&dir, &kv, raft_options, &gate).await?;
    let engines = Engines { kv: kv.clone(), raft: raft.clone() };
    let ident = replicated::identity(&engines, &scheduler, log).await?;
    dir.mark_complete(Some(Owner { cluster_id: ident.cluster_id, store_id: ident.store_id }))?;
    let extras: Vec<(&'static str, Arc<dyn EngineExtras>)> =
        vec![("kv", Arc::new(kv.clone())), ("raft", Arc::new(raft.clone()))];
    let reclaimer = Reclaimer::start(vec![kv.clone(), raft.clone()], config, log)?;
    let membership = Membership { ident, scheduler, scheduler_away };
    if is_loss_accepted(dir.path()) {
        kept_engines::retire(dir.path())?;
    }
    let mut pruner = tokio::task::JoinSet::new();
    pruner.spawn(kept_engines::prune_all(dir.path().to_owned(), kv.clone(), log.clone()));
    let closing_log = log.clone();
    let node = replicated::start(ports, engines, membership, extras, settings, log, move || {
        drop((reclaimer, pruner));
        // Raft first: nothing that the data has seen may be missing from the log.
        raft.sync()?;
        kv.flush()?;
        if let Err(error) = raft.trim_wal() {
            slog::info!(closing_log, "the Raft engine's WAL is freed at once"; "reason" => %error);
        }
        raft.flush()?;
        drop(dir);
        Ok(())
    })
    .await?;
    // The consent must not cover a later corruption.
    repair::remove_marker(&config.storage.data_dir, ACCEPT_LOSS)?;
    Ok(node)
}

impl EngineExtras for RocksEngine {
    fn memory(&self) -> Vec<(&'static str, u64)> {
        // A number that cannot be read is left out; the next reading may succeed.
        self.memory_usage().map_or_else(
            |_| Vec::new(),
            |usage| {
                vec![
                    ("memtables", usage.memtables),
                    ("block_cache", usage.block_cache),
                    ("block_cache_pinned", usage.block_cache_pinned),
                    ("table_readers", usage.table_readers),
                ]
            },
        )
    }

    fn stall_time(&self) -> Option<Duration> {
        self.write_stall_time().ok()
    }

    fn reclaim(&self) -> storage::Result<()> {
        self.flush_deletions()
    }
}

/// Runs a check or a repair, which may take as long as copying the data.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Error::Raftstore(format!("repairing an engine failed: {error}")))?
}

/// Opening replays logs and makes files, which takes a while: not on a thread of the async runtime.
pub(super) async fn open_engine(path: std::path::PathBuf, options: RocksOptions) -> Result<RocksEngine> {
    let open = move || RocksEngine::open_within(&path, &options, &|bytes| has_space(&path, bytes));
    match tokio::task::spawn_blocking(open).await {
        Ok(opened) => Ok(opened?),
        Err(e) => Err(Error::Raftstore(format!("opening an engine failed: {e}"))),
    }
}

fn kv_options(Settings { config, rocksdb, .. }: &Settings) -> RocksOptions {
    let mut options = RocksOptions::kv();
    options.max_open_files = FileBudget::of_process().data_tables(rocksdb.max_open_files);
    options.max_background_jobs = rocksdb.max_background_jobs;
    options.block_cache_bytes = config.storage.block_cache.as_usize();
    options.write_buffer_bytes = config.storage.write_buffer.as_usize();
    options.total_write_buffer_bytes = options.write_buffer_bytes.saturating_mul(3);
    options
}
