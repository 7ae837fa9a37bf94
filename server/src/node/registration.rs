//! This process as the store that its data folder says: registered at the scheduler, with a number that only this start has.
//!
//! Two processes can work on copies of one folder. The scheduler lets one of them be the store; the other one learns that here, before it has
//! done anything if it can, and stops. While the scheduler is away nobody can tell, so a store that starts then registers later. Until then it leads
//! no region in which it has the only vote.
//!
//! A folder that is older than the store's last start is refused as well, whether the store runs or not: see [`super::starts`].

use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use client::{Error as SchedulerError, SchedulerClient};
use proto::featurepb::StoreReport;
use proto::metapb::{Store, StoreLabel};
use proto::pdpb::{ErrorType, StoreStats};
use proto::raft_serverpb::StoreIdent;
use raftstore::{Engines, keys};
use slog::{Logger, info, warn};
use storage::mvcc::timestamp;
use storage::raw::WallClock as _;
use storage::{Cf, Durability, Engine, WriteBatch};

use super::rivals::{Conflict, Rivals};
use super::starts::{Starts, first_step};
use crate::Error;
use crate::clock::SystemClock;
use crate::config::Config;

/// The version that a store registers with: the TiKV whose protocol it speaks, because tools compare it with what they need.
const PROTOCOL_VERSION: &str = "7.5.0";
const PAUSE: Duration = Duration::from_millis(500);
/// How long a report waits for a timestamp. Without one it is complete, too.
const TIMESTAMP_PATIENCE: Duration = Duration::from_secs(2);
/// How long the end of the process may be held up by its farewell.
const FAREWELL: Duration = Duration::from_millis(500);

/// How a start is noted in the engines.
type Note = Arc<dyn Fn(u64) -> storage::Result<()> + Send + Sync>;

/// See the module.
#[derive(Clone)]
pub(super) struct Registration {
    store: Store,
    /// The scheduler must know the store's format before it admits the store.
    first_report: StoreReport,
    /// Which start of the store this is, and how far it has come: see [`super::starts`].
    incarnation: Arc<AtomicU64>,
    starts: Starts,
    directory: Arc<program::OpenDirectory>,
    /// Notes a start in the engines.
    note: Note,
    /// The scheduler has let this start in.
    is_admitted: Arc<AtomicBool>,
    scheduler: SchedulerClient,
    log: Logger,
}

/// A number that nobody can guess.
pub(super) fn random() -> u64 {
    // Its keys are random, so what it makes of nothing is, too.
    RandomState::new().build_hasher().finish()
}

fn label((key, value): (&String, &String)) -> StoreLabel {
    StoreLabel { key: key.clone(), value: value.clone() }
}

impl Registration {
    /// A start that nobody has heard of yet.
    ///
    /// # Errors
    /// [`Error::DataDir`] if the engines are older than the folder that they are in, [`Error::RaftLog`] if only the raft engine is; what they say.
    pub(super) fn new<E: Engine>(
        ident: &StoreIdent,
        config: &Config,
        engines: &Engines<E>,
        scheduler: &SchedulerClient,
        log: &Logger,
    ) -> Result<Self, Error> {
        let incarnation = first_step(random());
        let store = Store {
            id: ident.store_id,
            address: config.server.public_addr().to_owned(),
            status_address: config.server.public_status_addr(),
            labels: config.server.labels.iter().map(label).collect(),
            version: PROTOCOL_VERSION.to_owned(),
            git_hash: program::version().to_owned(),
            start_timestamp: i64::try_from(SystemClock.unix_seconds()).unwrap_or(0),
            deploy_path: config.storage.data_dir.display().to_string(),
            incarnation,
            report_every_ms: config.raftstore.store_heartbeat.0,
            ..Default::default()
        };
        let starts = Starts::of(&config.storage.data_dir);
        check_age_of(engines, &starts, ident.store_id)?;
        let first_report = super::features::first_report(ident.store_id, &engines.kv);
        let path = &config.storage.data_dir;
        let directory = program::OpenDirectory::open(path, engines.clone())
            .map_err(|error| Error::DataDir { path: path.clone(), reason: error.to_string() })?
            .into();
        let engines = engines.clone();
        let note = Arc::new(move |start: u64| {
            let record = |cf| {
                let mut batch = WriteBatch::new();
                batch.put(cf, keys::STORE_START, start.to_be_bytes().to_vec());
                batch
            };
            engines.kv.write(record(Cf::Raft), Durability::Buffered)?;
            engines.raft.write(record(Cf::Default), Durability::Sync)
        });
        let incarnation = Arc::new(AtomicU64::new(incarnation));
        let (is_admitted, scheduler, log) = (Arc::default(), scheduler.clone(), log.clone());
        Ok(Self { store, first_report, incarnation, starts, directory, note, is_admitted, scheduler, log })
    }

    /// What the scheduler is told.
    pub(super) fn store(&self) -> Store {
        Store { incarnation: self.incarnation.load(Ordering::Relaxed), ..self.store.clone() }
    }

    /// Registers the store at its present address. If another process had its id or its address a moment ago, waits to
    /// see whether that one is still running.
    ///
    /// # Errors
    /// [`SchedulerError::StoreRunsElsewhere`] if it is, or has run since this folder was copied: this process must not go on. The scheduler's
    /// other refusals and failures.
    pub(super) async fn register(&self) -> Result<(), SchedulerError> {
        // Later on nobody else's word makes this folder an old one.
        if !self.is_admitted.load(Ordering::Relaxed) {
            self.check_age().await?;
        }
        self.scheduler.report_store(self.first_report.clone()).await?;
        let (start, mut rivals, mut logged) = (Instant::now(), Rivals::default(), None);
        loop {
            let (conflict, refusal) = match self.scheduler.put_store(self.store()).await {
                Err(refusal @ SchedulerError::StoreRunsElsewhere { .. }) => (Conflict::OldProcess, refusal),
                Err(refusal @ SchedulerError::Refused { kind: ErrorType::DuplicatedEntry, .. }) => {
                    (Conflict::Address, refusal)
                }
                other => {
                    self.is_admitted.fetch_or(other.is_ok(), Ordering::Relaxed);
                    return other;
                }
            };
            if logged.replace(conflict) != Some(conflict) {
                info!(
                    self.log,
                    "another process recently used this store id or address, checking whether it still runs"
                );
            }
            if !rivals.may_yield(&self.store, conflict, self.scheduler.get_all_stores().await?, start.elapsed()) {
                return Err(refusal);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Refuses a folder that is older than the last start of the store. Notes this start otherwise.
    async fn check_age(&self) -> Result<(), SchedulerError> {
        let last = match self.scheduler.get_store(self.store.id).await {
            Ok(last) => last,
            Err(SchedulerError::StoreNotFound { .. }) => Store::default(),
            Err(error) => return Err(error),
        };
        let (this, own, before) = (self.clone(), self.store().incarnation, last.incarnation);
        let check = move || {
            let is_new_enough = before == 0 || before == own || this.starts.have(before)?;
            if is_new_enough { this.note(own, this.starts.newest_timestamp()?).map(|()| true) } else { Ok(false) }
        };
        let checked = tokio::task::spawn_blocking(check).await.map_err(|e| unnoted(&e))?;
        if checked.map_err(|e| unnoted(&e))? {
            return Ok(());
        }
        let (id, address, folder) = (self.store.id, &last.address, &self.store.deploy_path);
        let message = format!(
            "store {id} runs at {address}, or has run there since the data directory {folder} was copied: writes that \
             it has acknowledged since then are missing from this copy. {} If you are restoring all stores from one \
             backup, restore the scheduler's data directory too",
            remedy(id)
        );
        Err(SchedulerError::StoreRunsElsewhere { message })
    }

    /// Notes a start, or its next step. The engines have it first: those that are put back alone are behind then.
    fn note(&self, start: u64, newest: u64) -> Result<(), Error> {
        (self.note)(start)?;
        self.starts.add(start, newest)
    }

    /// Registers a store that has joined before. If the scheduler is away, the store is needed all the same, and its reports register it later.
    ///
    /// # Errors
    /// As [`register`](Self::register), if the scheduler refuses.
    pub(super) async fn renew(&self, scheduler_away: bool) -> Result<(), SchedulerError> {
        if scheduler_away {
            return Ok(());
        }
        match self.register().await {
            Err(error) if super::bootstrap::is_temporary(&error) => {
                warn!(self.log, "the scheduler became unreachable during start-up"; "error" => %error);
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Becomes true when the scheduler has let this start in.
    pub(super) fn admission(&self) -> Arc<AtomicBool> {
        self.is_admitted.clone()
    }

    /// Reports the store's condition in the name of this start.
    pub(super) async fn report(&self, stats: StoreStats) -> Result<(), SchedulerError> {
        let stats = StoreStats { store_id: self.store.id, incarnation: self.store().incarnation, ..stats };
        self.scheduler.store_heartbeat(stats).await?;
        // It may have been let in without having heard of it.
        self.is_admitted.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// A timestamp, if the scheduler has one to give.
    pub(super) async fn timestamp(&self) -> Option<u64> {
        let taken = tokio::time::timeout(TIMESTAMP_PATIENCE, self.scheduler.tso(1)).await.ok()?.ok()?;
        Some(timestamp(taken.physical as u64, taken.logical as u64))
    }

    /// Takes the next step, first in the data folder, together with the `newest` timestamp that the store has taken. Copies of it that were made before are
    /// older than the store from then on.
    ///
    /// # Errors
    /// [`SchedulerError::StoreRunsElsewhere`] if the folder is gone: what the store has acknowledged is not there any more. The scheduler's refusals and
    /// failures; the step may be taken then or not, and the next report finds out.
    pub(super) async fn step(&self, newest: u64) -> Result<(), SchedulerError> {
        let (this, next) = (self.clone(), self.store().incarnation + 1);
        let note = move || match this.starts.are_there() && !this.directory.is_gone() {
            true => this.note(next, newest).map(|()| true),
            false => Ok(false),
        };
        let noted = tokio::task::spawn_blocking(note).await.map_err(|e| unnoted(&e))?;
        if !noted.map_err(|e| unnoted(&e))? {
            let (id, folder) = (self.store.id, &self.store.deploy_path);
            let message = format!(
                "the data directory {folder} was removed or replaced while store {id} was running. If it was moved, \
                 move it back. If it is lost, remove the store (tinykv-ctl store remove {id} --force), and start with \
                 an empty directory to join as a new store"
            );
            return Err(SchedulerError::StoreRunsElsewhere { message });
        }
        self.incarnation.store(next, Ordering::Relaxed);
        match self.scheduler.put_store(self.store()).await {
            // Whether that other process still runs is found out with the next report.
            Err(SchedulerError::StoreRunsElsewhere { .. }) => Ok(()),
            other => other,
        }
    }

    /// Says that the process ends, so that the store may start anywhere at once. If it is not heard, the scheduler finds out by itself.
    pub(super) async fn say_goodbye(&self) {
        let stats = StoreStats { is_stopping: true, ..Default::default() };
        let _ = tokio::time::timeout(FAREWELL, self.report(stats)).await;
    }
}

/// Refuses engines that know only of starts or steps before the folder's last one: somebody has put them back without it. If the folder's notes are
/// gone, the engines say how old it is.
pub(super) fn check_age_of<E: Engine>(engines: &Engines<E>, starts: &Starts, store_id: u64) -> Result<(), Error> {
    let noted = |engine: &E, cf| -> Result<Option<u64>, Error> {
        let noted = engine.get(cf, keys::STORE_START)?;
        Ok(noted.and_then(|noted| noted[..].try_into().ok()).map(u64::from_be_bytes))
    };
    let (raft, kv) = (noted(&engines.raft, Cf::Default)?, noted(&engines.kv, Cf::Raft)?);
    if let Some(last) = raft.filter(|_| !starts.are_there()) {
        starts.add(last, 0)?;
    }
    let is_old = |noted: Option<u64>| noted.map_or(Ok(false), |noted| starts.are_ahead_of(noted));
    match (is_old(raft)?, is_old(kv)?) {
        (true, true) => {
            let reason = format!(
                "its engines are older than its STARTS file, so writes that the store has acknowledged are missing. {}",
                remedy(store_id)
            );
            Err(Error::DataDir { path: starts.folder().to_path_buf(), reason })
        }
        // It is renewed, as a damaged one.
        (true, false) => Err(Error::RaftLog(
            "it is older than the KV engine, so votes and acknowledged entries may be missing".to_owned(),
        )),
        // Entries that the data lacks are in the log, or their absence is noticed.
        (false, _) => Ok(()),
    }
}

/// What to do about data that is too old.
fn remedy(store_id: u64) -> String {
    format!(
        "Start the store with its newest data directory. If that is lost, remove the store (tinykv-ctl store remove \
         {store_id} --force), and start with an empty directory to join as a new store. If most stores have only such \
         copies, create the file ACCEPT_LOSS in each data directory instead, to continue without the newer writes."
    )
}

/// The start cannot be noted in the data folder, so the scheduler must not hear of it.
fn unnoted(error: &dyn std::fmt::Display) -> SchedulerError {
    SchedulerError::Status { method: "PutStore", code: tonic::Code::FailedPrecondition, message: error.to_string() }
}
