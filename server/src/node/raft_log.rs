//! Opens a store's Raft engine, and replaces it if it has lost votes or entries.
//!
//! Owner: the start-up task. Invariants: nothing is added to a log that fails its checks, so restoring its files is
//! enough until the [`Gate`] opens. From then on the old log is outdated, and no replica runs on it again.

use std::path::Path;

use proto::metapb::Region;
use raftstore::ext::recovery::clearance::{Clearance, check_log};
use raftstore::ext::recovery::repair::{discard_log, fence_unknown_peers, log_error};
use raftstore::store::bootstrap::read_ident;
use raftstore::{Engines, keys};
use slog::{Logger, error};
use storage::engine::durable;
use storage::engine::folder::has_log;
use storage::{Cf, Durability, Engine, Reader, RocksEngine, RocksOptions, WriteBatch};

use super::bootstrap::{raftstore_error, retry};
use super::clearance::{Gate, is_loss_accepted};
use super::open::{blocking, open_engine};
use super::registration::{check_age_of, random};
use super::repair::{REPORTED, read_note, remove_marker};
use super::starts::{Starts, first_step};
use crate::data_dir::{DataDir, NOTE, RAFT_LOG, raise_format_for_repair, replace_file};
use crate::{Error, Result};

/// Opens the Raft engine. If its log is lost, waits until it may be replaced.
pub(super) async fn open(
    dir: &DataDir,
    kv: &RocksEngine,
    options: RocksOptions,
    gate: &Gate<'_>,
) -> Result<RocksEngine> {
    let data = dir.path().to_owned();
    let last_start = missed_start(&data, gate).await?;
    let opened = async {
        if last_start.is_some() {
            return Err(Error::RaftLog("the data directory is older than the store's last heartbeat".to_owned()));
        }
        let (data, kv, read_options, store_id) = (data.clone(), kv.clone(), options.clone(), gate.store_id);
        blocking(move || verify(&data, kv, read_options, store_id)).await?;
        open_engine(dir.raft(), options.clone()).await.map_err(as_log_error)
    };
    let raft = match opened.await {
        Err(Error::RaftLog(damage)) => {
            let regions = regions_if_outdated(&data, kv, last_start.is_some(), gate).await?;
            let mut clearance = Clearance::for_log(kv).map_err(raftstore_error)?;
            clearance.add_unknown_peers(kv, &regions).map_err(raftstore_error)?;
            gate.wait(clearance, &format!("its Raft log is corrupted: {damage}")).await?;
            raise_format_for_repair(&data)?;
            fence_unknown_peers(kv, gate.store_id, regions.into_iter()).map_err(raftstore_error)?;
            let (data, kv, log) = (data.clone(), kv.clone(), gate.log.clone());
            blocking(move || reset(&data, kv, options, last_start, &log)).await?
        }
        opened => opened?,
    };
    remove_marker(&data, NOTE)?;
    Ok(raft)
}

fn as_log_error(error: Error) -> Error {
    if let Error::Storage(error) = error { raftstore_error(log_error(error)) } else { error }
}

/// Fails with [`Error::RaftLog`] if the log is lost.
fn verify(data: &Path, kv: RocksEngine, options: RocksOptions, store_id: u64) -> Result<()> {
    if kv.get(Cf::Raft, keys::STORE_IDENT)?.is_none() {
        return Ok(());
    }
    let (path, note) = (data.join(RAFT_LOG), read_note(data)?);
    let lost = |what: &str| Err(Error::RaftLog(format!("{} {what}", path.display())));
    if !path.join("CURRENT").exists() || !has_log(&path).map_err(Error::io("read", &path))? {
        return lost("is incomplete");
    }
    let raft = match RocksEngine::open_read_only(&path, options.clone()) {
        // Reading a torn WAL may need a temporary directory, which a start must not depend on.
        Err(storage::Error::Io { .. } | storage::Error::DiskFull { .. }) => {
            RocksEngine::discard_torn_writes(&path).and_then(|()| RocksEngine::open_read_only(&path, options))
        }
        opened => opened,
    };
    let raft = raft.map_err(|error| as_log_error(error.into()))?;
    let read = |key| raft.get(Cf::Default, key).map_err(|error| as_log_error(error.into()));
    read(keys::STORE_START)?;
    if read(keys::STORE_IDENT)?.is_none() && (note.is_some() || is_loss_accepted(data)) {
        return lost("is empty");
    }
    let engines = Engines { kv, raft };
    read_ident(&engines).map_err(raftstore_error)?;
    match check_age_of(&engines, &Starts::of(data), store_id) {
        Err(Error::DataDir { .. }) if is_loss_accepted(data) => return lost("is outdated"),
        checked => checked?,
    }
    check_log(&engines).map_err(raftstore_error)?;
    // These checks do not read every block. The next start tries the log again, in case the file was restored: an
    // unreadable block is reported whenever it is needed, so nothing is forgotten silently.
    if note.is_some_and(|note| note == RAFT_LOG || is_loss_accepted(data)) {
        raise_format_for_repair(data)?;
        replace_file(data, NOTE, REPORTED)?;
        return lost("had unreadable data in the last run");
    }
    Ok(())
}

/// The store's last start, if the directory is older and the operator accepts that. Otherwise it fails to register.
async fn missed_start(data: &Path, gate: &Gate<'_>) -> Result<Option<u64>> {
    if gate.store_id == 0 || !is_loss_accepted(data) {
        return Ok(None);
    }
    let (starts, last) = (Starts::of(data), retry(gate.log, || gate.last_incarnation()).await?);
    Ok((last != 0 && starts.are_there() && !starts.have(last)?).then_some(last))
}

/// The scheduler's regions if the KV engine is older than the store's last heartbeat, and may not know all its peers.
async fn regions_if_outdated(
    data: &Path,
    kv: &RocksEngine,
    is_directory_old: bool,
    gate: &Gate<'_>,
) -> Result<Vec<Region>> {
    let start = kv.get(Cf::Raft, keys::STORE_START)?.and_then(|start| start[..].try_into().ok());
    let is_engine_old = start.map_or(Ok(false), |start| Starts::of(data).are_ahead_of(u64::from_be_bytes(start)))?;
    if !is_directory_old && !is_engine_old {
        return Ok(Vec::new());
    }
    let regions = retry(gate.log, || gate.scheduler.scan_regions(b"", b"", 0)).await?;
    Ok(regions.into_iter().filter_map(|it| it.region).collect())
}

/// Moves the Raft engine aside, and begins a new log. The note makes the next start repeat an interrupted reset.
fn reset(
    data: &Path,
    kv: RocksEngine,
    options: RocksOptions,
    last_start: Option<u64>,
    log: &Logger,
) -> Result<RocksEngine> {
    super::kept_engines::retire(data)?;
    replace_file(data, NOTE, RAFT_LOG)?;
    let path = data.join(RAFT_LOG);
    let aside = (1..).map(|number| data.join(format!("raft.damaged-{number}"))).find(|path| !path.exists());
    let aside = aside.expect("invariant: an unused directory name exists");
    if path.exists() {
        durable::rename(&path, &aside).map_err(Error::io("move", &path))?;
    }
    error!(log, "the Raft log is corrupted, starting a new log"; "old_log" => %aside.display());
    let engines = Engines { kv, raft: RocksEngine::open(path, options)? };
    discard_log(&engines).map_err(raftstore_error)?;
    // A start of its own outdates the old log, even if the store then runs without a scheduler.
    let (starts, start) = (Starts::of(data), first_step(random()));
    for (engine, cf) in [(&engines.kv, Cf::Raft), (&engines.raft, Cf::Default)] {
        let mut batch = WriteBatch::new();
        batch.put(cf, keys::STORE_START, start.to_be_bytes().to_vec());
        engine.write(batch, Durability::Sync)?;
    }
    let newest = starts.newest_timestamp()?;
    last_start.into_iter().chain([start]).try_for_each(|start| starts.add(start, newest))?;
    Ok(engines.raft)
}
