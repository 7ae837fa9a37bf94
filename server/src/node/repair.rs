//! Repairs a store with a corrupted engine. This module handles the files;
//! [`raftstore::ext::recovery::repair`] decides.
//!
//! **A table file of the kv engine.** Newer data may hide the damage for long, but when RocksDB comes upon it while it merges tables, it refuses all
//! writes from then on. The store cannot go on like that, and need not wait for anybody: it lets others lead, stops, and its process begins anew
//! ([`crate::process`]). The start finds a note of the damaged table, and renews the column family. What can be read stays. A region of which something
//! is lost is out of order on this store, and the scheduler has its replica replaced.
//!
//! **The raft engine.** Whatever is damaged there, the store may have forgotten votes, and entries that others count on. It stops in the same way, and
//! the start begins a new log, without the replicas that others can replace. The old one is moved aside, for whoever wants to look at it.
//!
//! **The KV engine's WAL.** The store may have forgotten which replicas it has, so it cannot give them up, and does not
//! start.
//!
//! The note goes last, so a crash at any place leads to the same work being done again, or the rest of it. If a start cannot get rid of the
//! damage, it ends with an error, and there is no other one by itself.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use proto::raft_serverpb::PeerState;
use raftstore::ext::recovery::repair::{check_lossless_reset, kept_ranges, reset_log};
use raftstore::ext::recovery::{check_new_log, mark_unavailable};
use raftstore::store::region_states;
use slog::{Logger, error, info, warn};
use storage::engine::folder::ACCEPT_LOSS;
use storage::engine::rocks::{RocksRenewal, damaged_table, is_wal_corruption};
use storage::hex::hex;
use storage::{Cf, RocksEngine, RocksOptions};

use super::addresses::was_only_store;
use super::bootstrap::raftstore_error;
use crate::data_dir::{DataDir, NOTE, RAFT_LOG, replace_file};
use crate::{Error, Result};

/// Did damage end the store that the next start can get rid of? Then it is noted.
///
/// # Errors
/// The note cannot be written.
pub fn note(data: &Path, error: &Error) -> Result<bool> {
    let text = error.to_string();
    let table_of = |engine: &str| {
        let engine = data.join(engine);
        damaged_table(&text).filter(|table| text.contains(&engine.join(table).display().to_string()))
    };
    let is_log = matches!(error, Error::RaftLog(_)) || table_of("raft").is_some();
    match if is_log { Some(RAFT_LOG) } else { table_of("kv") } {
        // The repair was refused.
        Some(_) if matches!(error, Error::DataDir { .. }) => Ok(false),
        // The last start has tried.
        Some(_) if data.join(NOTE).exists() => Ok(false),
        Some(damaged) => replace_file(data, NOTE, damaged).map(|()| true),
        None => Ok(false),
    }
}

/// Gets rid of what was noted, if there is a note.
///
/// # Errors
/// What is damaged cannot be renewed; the engine or the disk fails.
pub(super) fn repair(dir: &DataDir, options: RocksOptions, log: &Logger) -> Result<()> {
    check_consent(dir, &options, log)?;
    let note = dir.path().join(NOTE);
    let damaged = match fs::read_to_string(&note) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        text => text.map_err(Error::io("read", &note))?,
    };
    if damaged == RAFT_LOG {
        renew_log(dir, options, log)?;
    } else {
        renew_family(dir, &damaged, options, log)?;
    }
    fs::remove_file(&note).map_err(Error::io("remove", &note))
}

/// Refuses an [`ACCEPT_LOSS`] in an engine's directory that could let a replica vote with a shortened history.
fn check_consent(dir: &DataDir, options: &RocksOptions, log: &Logger) -> Result<()> {
    let (of_raft, of_kv) = (dir.raft().join(ACCEPT_LOSS), dir.kv().join(ACCEPT_LOSS));
    let reason = if of_raft.exists() {
        format!("a store never runs with a shortened Raft log; delete {}, and start it again", of_raft.display())
    } else if of_kv.exists() && !has_only_sole_replicas(dir, options).unwrap_or_else(|| was_only_store(dir.path(), log))
    {
        format!(
            "its regions may have replicas on other stores, which could lose writes too; delete {}, and replace the \
             store if it then does not start",
            of_kv.display()
        )
    } else {
        return Ok(());
    };
    Err(Error::DataDir { path: dir.path().to_path_buf(), reason })
}

/// Judges by the intact part of the KV engine, and changes no file. `None` if that shows no replica.
fn has_only_sole_replicas(dir: &DataDir, options: &RocksOptions) -> Option<bool> {
    let kv = RocksEngine::open_read_only(dir.kv(), options.clone()).ok()?;
    let states = region_states(&kv).ok()?.into_iter().filter(|state| state.state() != PeerState::Tombstone);
    states.filter_map(|state| state.region).map(|region| region.peers.len()).max().map(|peers| peers == 1)
}

/// Begins a new log, unless a region needs the old one.
fn renew_log(dir: &DataDir, options: RocksOptions, log: &Logger) -> Result<()> {
    let kv = RocksEngine::open(dir.kv(), options).map_err(|error| kv_error(dir, error.into()))?;
    check_reset(dir, &kv, &format!("{} is unreadable or incomplete", dir.raft().display()))?;
    reset_log(&kv, || replace_log(dir, log)).map_err(raftstore_error)
}

/// Refuses a new log if a region needs the old one, unless only sole replicas do and the operator accepts their loss.
pub(super) fn check_reset(dir: &DataDir, kv: &RocksEngine, damage: &str) -> Result<()> {
    let refuse = |error, remedy: String| {
        let raftstore::Error::Corrupted(cause) = error else { return raftstore_error(error) };
        let reason = format!(
            "its Raft log is corrupted and cannot be reset: {damage}, and {cause}. Nothing was changed. Keep this \
             directory: it may hold the only copy of some regions. {remedy}"
        );
        Error::DataDir { path: dir.path().to_path_buf(), reason }
    };
    check_new_log(kv).map_err(|error| {
        let store = dir.owner().map_or(0, |owner| owner.store_id);
        let command = format!("tinykv-ctl store remove {store} --force --accept-loss");
        refuse(error, format!("If other stores have the data of all its regions, remove the store ({command})"))
    })?;
    if is_log_loss_accepted(dir) {
        return Ok(());
    }
    check_lossless_reset(kv).map_err(|error| refuse(error, format!("To recover, {}", sole_copy_remedy(dir.path()))))
}

/// The consent is a file in the data directory, not in the engine's. There it would let the shortened log open, and its
/// replicas vote.
fn is_log_loss_accepted(dir: &DataDir) -> bool {
    dir.path().join(ACCEPT_LOSS).exists()
}

/// Removes the operator's consent, so that it does not cover a later corruption.
pub(super) fn withdraw_consent(dir: &DataDir) -> Result<()> {
    let consent = dir.path().join(ACCEPT_LOSS);
    match is_log_loss_accepted(dir) {
        true => fs::remove_file(&consent).map_err(Error::io("remove", &consent)),
        false => Ok(()),
    }
}

fn sole_copy_remedy(directory: &Path) -> String {
    let consent = directory.join(ACCEPT_LOSS);
    format!("restore a backup, or create the file {} to continue without the lost writes", consent.display())
}

/// Adds the remedy to an error of opening the KV engine.
pub(super) fn kv_error(dir: &DataDir, error: Error) -> Error {
    let Error::Storage(storage::Error::Corrupted { message }) = &error else { return error };
    let remedy = sole_copy_remedy(&dir.kv());
    match (is_wal_corruption(message), dir.owner()) {
        (true, Some(owner)) => {
            let reason = format!(
                "{message}; remove the store (tinykv-ctl store remove {} --force), and start with an empty directory \
                 to join as a new store. Only if the cluster has no other store, {remedy}",
                owner.store_id
            );
            Error::DataDir { path: dir.path().to_path_buf(), reason }
        }
        (true, None) => Error::DataDir { path: dir.path().to_path_buf(), reason: format!("{message}; {remedy}") },
        // The next start gets rid of a corrupted SST file.
        (false, Some(_)) if damaged_table(message).is_none() => beyond_repair(dir, message),
        (false, _) => error,
    }
}

/// Moves the Raft engine aside, and opens an empty one.
fn replace_log(dir: &DataDir, log: &Logger) -> storage::Result<RocksEngine> {
    if dir.raft().exists() {
        let aside = (1..).map(|number| dir.path().join(format!("raft.damaged-{number}"))).find(|path| !path.exists());
        let aside = aside.expect("invariant: an unused directory name exists");
        fs::rename(dir.raft(), &aside).map_err(|error| storage::Error::Io {
            message: format!("cannot move {}: {error}", dir.raft().display()),
        })?;
        error!(log, "the Raft log is corrupted, starting a new log"; "old_log" => %aside.display());
    }
    RocksEngine::open(dir.raft(), RocksOptions::raft_log())
}

/// Puts what can be read of a column family in the place of its tables, one of which is damaged.
fn renew_family(dir: &DataDir, table: &str, options: RocksOptions, log: &Logger) -> Result<()> {
    warn!(log, "the KV engine has a corrupted SST file, rebuilding its column family"; "file" => table);
    let mut renewal = RocksRenewal::open(&dir.kv(), options).map_err(|error| kv_error(dir, error.into()))?;
    let family = renewal.family_of(table)?;
    for cf in Cf::ALL.into_iter().filter(|cf| Some(*cf) == family || renewal.is_read(*cf)).collect::<Vec<_>>() {
        if cf == Cf::Raft || !renewal.is_replaceable(cf) {
            return Err(beyond_repair(dir, &format!("the SST file {table} of column family {cf} is corrupted")));
        }
        if !renewal.is_read(cf) {
            read(&renewal, cf, log)?;
        }
        renewal.replace(cf)?;
        info!(log, "rebuilt a column family"; "cf" => %cf);
    }
    Ok(())
}

/// The kv engine has lost what the store knows of itself.
pub(super) fn beyond_repair(dir: &DataDir, what: &str) -> Error {
    let store = dir.owner().map_or(0, |owner| owner.store_id);
    let reason = format!(
        "its KV engine cannot be repaired: {what}; remove the store (tinykv-ctl store remove {store} --force), and \
         start with an empty directory to join as a new store"
    );
    Error::DataDir { path: dir.path().to_path_buf(), reason }
}

/// Reads what can be read, and gives up the replicas of which that is not all.
fn read(renewal: &RocksRenewal, cf: Cf, log: &Logger) -> Result<()> {
    let states = region_states(renewal.engine()).map_err(raftstore_error)?;
    let parts = kept_ranges(states);
    let ranges: Vec<(Bytes, Bytes)> = parts.iter().map(|part| part.range.clone()).collect();
    let pairs = renewal.read(cf, &ranges)?;
    for part in pairs.damaged.iter().map(|position| &parts[*position]) {
        let region = part.state.as_ref().and_then(|state| state.region.as_ref()).map(|region| region.id);
        let region = region.map_or_else(|| "none".to_owned(), |id| id.to_string());
        error!(log, #logging::UNLIMITED, "data in a corrupted SST file is lost on this store"; "region" => region,
            "start_key" => hex(&part.range.0), "end_key" => hex(&part.range.1));
    }
    let lost = pairs.damaged.iter().filter_map(|position| parts[*position].state.clone());
    mark_unavailable(renewal.engine(), lost).map_err(raftstore_error)?;
    Ok(pairs.finish()?)
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::metapb::{Peer, Region};
    use proto::raft_serverpb::RegionLocalState;
    use storage::{Durability, Engine, WriteBatch};

    use super::*;
    use crate::data_dir::Kind;

    #[test]
    fn only_sole_replicas_may_accept_a_shortened_wal() {
        for (engine, peers, is_allowed) in [("kv", 1, true), ("kv", 3, false), ("raft", 1, false)] {
            let data = tempfile::tempdir().unwrap();
            let dir = DataDir::open(data.path(), Kind::Replicated).unwrap();
            let region = Region { id: 9, peers: vec![Peer::default(); peers], ..Default::default() };
            let state = RegionLocalState { region: Some(region), ..Default::default() };
            let mut batch = WriteBatch::new();
            batch.put(Cf::Raft, raftstore::keys::region_state(9), state.encode_to_vec());
            RocksEngine::open(dir.kv(), RocksOptions::kv()).unwrap().write(batch, Durability::Sync).unwrap();
            fs::create_dir_all(dir.raft()).unwrap();
            fs::write(data.path().join(engine).join(ACCEPT_LOSS), "").unwrap();
            let result = repair(&dir, RocksOptions::kv(), &Logger::root(slog::Discard, slog::o!()));
            assert_eq!(result.is_ok(), is_allowed, "{engine}, {peers} peers: {result:?}");
        }
    }

    #[test]
    fn damage_is_noted_once() {
        let data = tempfile::tempdir().unwrap();
        let damaged = |engine: &str| {
            let table = data.path().join(engine).join("000012.sst");
            let message =
                format!("Corruption: block checksum mismatch: type = 4  in {} offset 0 size 9", table.display());
            Error::Storage(storage::Error::Corrupted { message })
        };
        assert!(!note(data.path(), &Error::Raftstore("something else".to_owned())).unwrap());
        let lost = Error::RaftLog("it ends too early".to_owned());
        for (error, noted) in [(damaged("kv"), "000012.sst"), (damaged("raft"), RAFT_LOG), (lost, RAFT_LOG)] {
            assert!(note(data.path(), &error).unwrap());
            assert_eq!(fs::read_to_string(data.path().join(NOTE)).unwrap(), noted);
            assert!(!note(data.path(), &error).unwrap(), "one start has tried already");
            fs::remove_file(data.path().join(NOTE)).unwrap();
        }
    }
}
