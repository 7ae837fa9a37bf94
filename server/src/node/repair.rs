//! Repairs a store with a corrupted engine. This module handles the files;
//! [`raftstore::ext::recovery::repair`] decides.
//!
//! **An SST file of the KV engine.** A compaction that reaches it makes RocksDB read-only. The store notes the file and
//! restarts ([`crate::process`]). The start rebuilds the column family from its readable part. Replicas that lose
//! data become unavailable, which `kept_engines.rs` can undo.
//!
//! **The Raft engine.** The store restarts in the same way, and `raft_log.rs` takes over.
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
use proto::raft_serverpb::{PeerState, RegionLocalState};
use raftstore::ext::recovery::mark_unavailable;
use raftstore::ext::recovery::reinstate::lost_in_rebuild;
use raftstore::ext::recovery::repair::kept_ranges;
use raftstore::store::region_states;
use slog::{Logger, error, info, warn};
use storage::engine::durable;
use storage::engine::folder::ACCEPT_LOSS;
use storage::engine::rocks::{LostValue, RocksRenewal, damaged_table, is_wal_corruption, lost_value};
use storage::hex::hex;
use storage::{Cf, RocksEngine, RocksOptions};

use super::addresses::was_only_store;
use super::bootstrap::raftstore_error;
use super::kept_engines;
use crate::data_dir::{DataDir, NOTE, RAFT_LOG, raise_format_for_repair, replace_file};
use crate::{Error, Result};

/// The note of a corrupted Raft log, after a start has reported it.
pub(super) const REPORTED: &str = "raft-reported";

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
        Some(_) if read_note(data)?.is_some_and(|note| note != REPORTED) => Ok(false),
        Some(damaged) => replace_file(data, NOTE, damaged).map(|()| true),
        None => Ok(false),
    }
}

/// What the note says, if there is one.
pub(super) fn read_note(data: &Path) -> Result<Option<String>> {
    let note = data.join(NOTE);
    match fs::read_to_string(&note) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some).map_err(Error::io("read", &note)),
    }
}

/// Durably removes a file of the data directory, if it exists.
pub(super) fn remove_marker(data: &Path, name: &str) -> Result<()> {
    let path = data.join(name);
    durable::remove_file(&path).map(drop).map_err(Error::io("remove", &path))
}

/// Gets rid of the corrupted SST file that the note names, if it names one.
///
/// # Errors
/// Its column family cannot be rebuilt; the engine or the disk fails.
pub(super) fn repair_kv(dir: &DataDir, options: RocksOptions, log: &Logger) -> Result<()> {
    check_consent(dir, &options, log)?;
    kept_engines::adopt_restored_files(dir.path())?;
    let Some(table) = read_note(dir.path())?.filter(|note| note != RAFT_LOG && note != REPORTED) else { return Ok(()) };
    let lost = survey(dir, &table, options.clone())?;
    if !lost.is_empty() {
        raise_format_for_repair(dir.path())?;
        kept_engines::keep(dir.path(), &Vec::from_iter(lost.iter().flat_map(|it| &it.region).map(|region| region.id)))?;
    }
    renew_family(dir, &table, &lost, options, log)?;
    remove_marker(dir.path(), NOTE)
}

/// The replicas that a rebuild has yet to give up.
fn survey(dir: &DataDir, table: &str, options: RocksOptions) -> Result<Vec<RegionLocalState>> {
    let renewal = RocksRenewal::open(&dir.kv(), options).map_err(|error| kv_error(dir, error.into()))?;
    // A failed attempt has left a copy that no replica needs.
    kept_engines::prune(dir.path(), renewal.engine())?;
    let family = renewal.family_of(table)?;
    let family = family.filter(|cf| *cf != Cf::Raft && renewal.is_replaceable(*cf) && !renewal.is_read(*cf));
    family.map_or(Ok(Vec::new()), |cf| lost_in_rebuild(renewal.engine(), cf)).map_err(raftstore_error)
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

/// Judges by the intact part of the KV engine, and changes no file. `None` if that shows no replica, or if the lost
/// writes may have added peers.
fn has_only_sole_replicas(dir: &DataDir, options: &RocksOptions) -> Option<bool> {
    let kv = RocksEngine::open_read_only(dir.kv(), options.clone()).ok()?;
    let states = region_states(&kv).ok()?.into_iter().filter(|state| state.state() != PeerState::Tombstone);
    if states.filter_map(|state| state.region).map(|region| region.peers.len()).max()? != 1 {
        return Some(false);
    }
    let (prefix, _) = raftstore::keys::region_state_range();
    (lost_value(&dir.kv(), &prefix).ok()? == LostValue::Unchanged).then_some(true)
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

/// Puts what can be read of a column family in the place of its tables, one of which is damaged.
fn renew_family(
    dir: &DataDir,
    table: &str,
    surveyed: &[RegionLocalState],
    options: RocksOptions,
    log: &Logger,
) -> Result<()> {
    warn!(log, "the KV engine has a corrupted SST file, rebuilding its column family"; "file" => table);
    let mut renewal = RocksRenewal::open(&dir.kv(), options).map_err(|error| kv_error(dir, error.into()))?;
    let family = renewal.family_of(table)?;
    for cf in Cf::ALL.into_iter().filter(|cf| Some(*cf) == family || renewal.is_read(*cf)).collect::<Vec<_>>() {
        if cf == Cf::Raft || !renewal.is_replaceable(cf) {
            return Err(beyond_repair(dir, &format!("the SST file {table} of column family {cf} is corrupted")));
        }
        if !renewal.is_read(cf) {
            read(&renewal, cf, surveyed, log)?;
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
        "its KV engine cannot be repaired: {what}; restore the files. If they are gone and other stores have the data, \
         remove the store (tinykv-ctl store remove {store} --force), and start with \
         an empty directory to join as a new store"
    );
    Error::DataDir { path: dir.path().to_path_buf(), reason }
}

/// Reads what can be read, and gives up the `surveyed` replicas.
fn read(renewal: &RocksRenewal, cf: Cf, surveyed: &[RegionLocalState], log: &Logger) -> Result<()> {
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
    let mut lost = pairs.damaged.iter().filter_map(|position| parts[*position].state.as_ref());
    if lost.any(|lost| surveyed.iter().all(|record| record.region != lost.region)) {
        return Err(Error::Raftstore(
            "more data became unreadable during the repair; start the store again".to_owned(),
        ));
    }
    mark_unavailable(renewal.engine(), surveyed.iter().cloned()).map_err(raftstore_error)?;
    Ok(pairs.finish()?)
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::metapb::{Peer, Region};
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
            let result = check_consent(&dir, &RocksOptions::kv(), &Logger::root(slog::Discard, slog::o!()));
            assert_eq!(result.is_ok(), is_allowed, "{engine}, {peers} peers: {result:?}");
        }
    }

    #[test]
    fn peers_that_joined_after_the_corrupted_record_count() {
        let data = tempfile::tempdir().unwrap();
        let dir = DataDir::open(data.path(), Kind::Replicated).unwrap();
        let kv = RocksEngine::open(dir.kv(), RocksOptions::kv()).unwrap();
        for peers in [1, 3] {
            let region = Region { id: 9, peers: vec![Peer::default(); peers], ..Default::default() };
            let state = RegionLocalState { region: Some(region), ..Default::default() };
            let mut batch = WriteBatch::new();
            batch.put(Cf::Raft, raftstore::keys::region_state(9), state.encode_to_vec());
            kv.write(batch, Durability::Sync).unwrap();
        }
        drop(kv);
        let wal = dir.kv().join("000004.log");
        let mut bytes = fs::read(&wal).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(wal, bytes).unwrap();
        fs::write(dir.kv().join(ACCEPT_LOSS), "").unwrap();
        let result = check_consent(&dir, &RocksOptions::kv(), &Logger::root(slog::Discard, slog::o!()));
        assert!(result.is_err_and(|error| error.to_string().contains("other stores")));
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
