//! The data folder: whose it is, and whether it is whole.
//!
//! It holds `scheduler.toml`, which says what the folder is, and `db`, the database. The file is written first, as "creating", and
//! again as "ready" once the cluster's id is durable in the database. So a folder is recognised as
//! - empty: a new one;
//! - "creating": its creation was interrupted before anybody was served, and is simply done again;
//! - "recovering": somebody was about to put the state of a lost scheduler together here, and did not come to the end. A scheduler that began anew
//!   in its place would found another cluster;
//! - "ready" with a database of the same cluster: in order;
//! - anything else: not ours or not whole. It is refused, and nothing in it is changed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use storage::engine::durable;
use storage::engine::folder::{ACCEPT_LOSS, has_log};
use storage::engine::rocks::{LostValue, OpenMode, lost_value};
use storage::{Cf, Reader, RocksEngine, RocksOptions};

use super::error::{Error, Result};
use super::replica::CORRUPTION_REMEDY;
use crate::group;

const LABEL: &str = "scheduler.toml";
/// The next one, before it takes the other's place.
const NEW_LABEL: &str = "scheduler.toml.new";
const DATABASE: &str = "db";
const KIND: &str = "tinykv-scheduler";
const FORMAT: u32 = proto::format::CURRENT;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum State {
    Creating,
    Recovering,
    Ready,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Label {
    kind: String,
    format: u32,
    state: State,
    /// As text, because TOML's integers have 63 bits; empty while creating.
    cluster_id: String,
}

/// The part of a [`Label`] that every format keeps. It is read first, because a newer format may change the rest.
#[derive(Deserialize)]
struct Header {
    kind: String,
    format: u32,
}

/// An opened data folder. The engine's lock keeps other processes out until all clones of it are dropped.
pub struct DataDir {
    path: PathBuf,
    label: Label,
    /// The database.
    pub engine: RocksEngine,
}

impl DataDir {
    /// Opens the folder, creating it if it is missing or empty.
    ///
    /// # Errors
    /// [`Error::DataDir`] says what is wrong and what to do.
    pub fn open(path: &Path) -> Result<Self> {
        Self::open_or_create(path, State::Creating)
    }

    /// Opens an empty folder, for the state of a scheduler that is lost. Until it is [confirmed](Self::confirm) it is of no use to anybody else.
    ///
    /// # Errors
    /// See [`Self::open`].
    pub fn open_for_recovery(path: &Path) -> Result<Self> {
        Self::open_or_create(path, State::Recovering)
    }

    fn open_or_create(path: &Path, state: State) -> Result<Self> {
        let at = |reason: String| Error::DataDir { path: path.to_owned(), reason };
        let io = |error: io::Error| at(error.to_string());
        durable::create_dir_all(path).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => at("it is a file, or a link to a directory that does not exist".to_owned()),
            _ => io(error),
        })?;
        let label = match read_label(path)? {
            Some(Label { state: State::Recovering, .. }) if state != State::Recovering => {
                let reason = "`tinykv-ctl scheduler recover` did not finish in this directory; run it again";
                return Err(at(reason.into()));
            }
            // Nobody was served from what is there, and it may be half of a state.
            Some(label) if state == State::Recovering && label.state != State::Ready => {
                let database = path.join(DATABASE);
                // Other errors do not matter: a crash may have interrupted the deletion below.
                if let Err(error @ storage::Error::Busy { .. }) = RocksEngine::open(&database, options()) {
                    return Err(open_error(path, error));
                }
                let label = Label { state, ..label };
                write_label(path, &label).map_err(io)?;
                durable::remove_dir_all(&database).map_err(io)?;
                label
            }
            Some(label) => label,
            None if is_empty(path).map_err(io)? => {
                let label = Label { kind: KIND.into(), format: FORMAT, state, cluster_id: String::new() };
                write_label(path, &label).map_err(io)?;
                label
            }
            None => {
                let reason = "it is not empty and not a scheduler's data directory; choose another with --data-dir";
                return Err(at(reason.into()));
            }
        };
        let database = path.join(DATABASE);
        if label.state == State::Ready && !database.is_dir() {
            return Err(at(format!("the database is missing; check --data-dir. If it is lost: {CORRUPTION_REMEDY}")));
        }
        if database.join("CURRENT").is_file() && label.state == State::Ready && !has_log(&database).map_err(io)? {
            return Err(at(format!(
                "the database's write-ahead log (*.log) is missing or empty. It holds the latest writes: put the \
                 files back. If they are lost: {CORRUPTION_REMEDY}"
            )));
        }
        Ok(Self { path: path.to_owned(), label, engine: open_database(path)? })
    }

    /// May a new cluster be made in it?
    pub fn is_new(&self) -> bool {
        self.label.state != State::Ready
    }

    pub(super) fn database(&self) -> PathBuf {
        self.path.join(DATABASE)
    }

    /// Whether an operator lets this start continue on an outdated directory. [`Self::confirm`] uses that up.
    pub(super) fn accepts_loss(&self) -> bool {
        self.path.join(ACCEPT_LOSS).exists()
    }

    /// Notes that the folder holds this cluster, or checks that it does.
    ///
    /// # Errors
    /// [`Error::DataDir`] when label and database come from different clusters.
    pub fn confirm(&mut self, cluster_id: u64) -> Result<()> {
        let at = |reason: String| Error::DataDir { path: self.path.clone(), reason };
        if self.is_new() {
            let label = Label { state: State::Ready, cluster_id: cluster_id.to_string(), ..self.label.clone() };
            write_label(&self.path, &label).map_err(|error| at(error.to_string()))?;
            self.label = label;
        }
        if self.label.cluster_id != cluster_id.to_string() {
            let expected = &self.label.cluster_id;
            let reason = format!(
                "{LABEL} belongs to cluster {expected}, but the database belongs to cluster {cluster_id}: put \
                 the right one back. If it is lost: {CORRUPTION_REMEDY}"
            );
            return Err(at(reason));
        }
        durable::remove_file(&self.path.join(ACCEPT_LOSS)).map_err(|error| at(error.to_string()))?;
        // Older records need no conversion. The new number keeps older programs away from newer ones.
        if self.label.format < FORMAT {
            self.label.format = FORMAT;
            write_label(&self.path, &self.label).map_err(|error| at(error.to_string()))?;
        }
        Ok(())
    }
}

fn open_database(path: &Path) -> Result<RocksEngine> {
    let database = path.join(DATABASE);
    let consent = database.join(ACCEPT_LOSS);
    let accepts_loss = consent.exists();
    if accepts_loss && !is_sole_member(&database).map_err(|error| open_error(path, error))? {
        let reason = format!(
            "{ACCEPT_LOSS} is refused, because this scheduler may have peers, which could lose acknowledged writes \
             too. Nothing was changed. Delete {}, and start it again; consent for an outdated copy belongs one \
             directory higher. If it then reports corruption: \
             {CORRUPTION_REMEDY}",
            consent.display()
        );
        return Err(Error::DataDir { path: path.to_owned(), reason });
    }
    let mode = OpenMode::default().accept_loss(accepts_loss);
    RocksEngine::open_with(&database, &options(), mode).map_err(|error| open_error(path, error))
}

/// Whether the scheduler is alone both with and without its lost writes, which may have added peers. Changes no file.
fn is_sole_member(database: &Path) -> storage::Result<bool> {
    let intact = RocksEngine::open_with(database, &options(), OpenMode::default().read_only().accept_loss(true))?;
    let Some(applied) = intact.get(Cf::Raft, group::APPLIED)? else { return Ok(false) };
    let Some(identity) = group::identity(&intact)? else { return Ok(false) };
    let stays_alone = match lost_value(database, group::APPLIED)? {
        LostValue::Unchanged => true,
        LostValue::Put(applied) => identity.is_alone_in(&applied),
        _ => false,
    };
    Ok(identity.is_alone_in(&applied) && stays_alone)
}

fn open_error(path: &Path, error: storage::Error) -> Error {
    let reason = match error {
        storage::Error::Busy { .. } => {
            "it is in use by another process: stop that process or choose another with --data-dir".into()
        }
        storage::Error::Corrupted { .. } => format!("{error}. {CORRUPTION_REMEDY}"),
        error => error.to_string(),
    };
    Error::DataDir { path: path.to_owned(), reason }
}

/// The leader serves from memory, and most writes are small, so small caches and buffers are enough.
fn options() -> RocksOptions {
    RocksOptions {
        column_families: vec![Cf::Default, Cf::Raft],
        block_cache_bytes: 8 << 20,
        write_buffer_bytes: 4 << 20,
        total_write_buffer_bytes: 12 << 20,
        max_wal_bytes: 16 << 20,
        max_open_files: 64,
        // Every write is synced here, and nothing but writes comes in.
        recycled_wal_files: 4,
        primed_wal_files: 2,
        ..RocksOptions::kv()
    }
}

/// Is nothing of anybody's in the folder? A first start may have been interrupted before it had a label, and people may want its log file here.
fn is_empty(path: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // The root of a new ext4 volume has `lost+found`.
        let is_expected = entry.file_name() == NEW_LABEL || entry.file_name() == "lost+found";
        if !is_expected && entry.path().extension().is_none_or(|extension| extension != "log") {
            return Ok(false);
        }
    }
    Ok(true)
}

fn read_label(path: &Path) -> Result<Option<Label>> {
    let at = |reason: String| Error::DataDir { path: path.to_owned(), reason };
    let text = match fs::read_to_string(path.join(LABEL)) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(at(format!("{LABEL}: {error}"))),
    };
    let corrupted =
        |error: toml::de::Error| at(format!("{LABEL} is corrupted ({}). {CORRUPTION_REMEDY}", error.message()));
    let Header { kind, format } = toml::from_str(&text).map_err(corrupted)?;
    if kind != KIND {
        return Err(at(format!("it belongs to {kind:?}, not to a scheduler; choose another with --data-dir")));
    }
    if format > FORMAT {
        return Err(at(format!(
            "a newer release wrote it: its format is {format}, but this release supports only formats up to {FORMAT}; \
             use the release that wrote it"
        )));
    }
    if format < proto::format::FIRST {
        return Err(at(format!("{LABEL} is corrupted (there is no format {format}). {CORRUPTION_REMEDY}")));
    }
    toml::from_str(&text).map(Some).map_err(corrupted)
}

/// Replaces the label in one step: a crash leaves the old one or the new one.
fn write_label(path: &Path, label: &Label) -> io::Result<()> {
    let text = toml::to_string(label).map_err(io::Error::other)?;
    durable::replace_file(&path.join(LABEL), text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some_record() -> storage::WriteBatch {
        let mut batch = storage::WriteBatch::new();
        batch.put(Cf::Default, "k", "v");
        batch
    }

    #[test]
    fn a_first_start_that_was_interrupted_is_done_again() {
        let tmp = tempfile::tempdir().unwrap();
        fs::write(tmp.path().join(NEW_LABEL), "").unwrap();
        fs::create_dir(tmp.path().join("lost+found")).unwrap();
        fs::write(tmp.path().join("scheduler.log"), "it starts\n").unwrap();
        assert!(DataDir::open(tmp.path()).unwrap().is_new());
        let other = tempfile::tempdir().unwrap();
        fs::write(other.path().join("thesis.tex"), "x").unwrap();
        assert!(DataDir::open(other.path()).is_err());
    }

    #[test]
    fn a_label_of_a_newer_format_is_refused_as_newer_whatever_else_it_holds() {
        let tmp = tempfile::tempdir().unwrap();
        let refusal = |format: u32| {
            let label = format!("kind = {KIND:?}\nformat = {format}\nstate = 'migrating'\n[encryption]\nkey = 1\n");
            fs::write(tmp.path().join(LABEL), label).unwrap();
            DataDir::open(tmp.path()).err().expect("the label is refused").to_string()
        };
        let newer = refusal(FORMAT + 1);
        assert!(newer.contains("a newer release wrote it") && !newer.contains("corrupted"), "{newer}");
        assert!(refusal(FORMAT).contains("corrupted"));
        assert!(!tmp.path().join(DATABASE).exists());
    }

    #[test]
    fn a_database_whose_log_was_emptied_is_refused() {
        let tmp = tempfile::tempdir().unwrap();
        DataDir::open(tmp.path()).unwrap().confirm(7).unwrap();
        drop(DataDir::open(tmp.path()).unwrap());
        for file in fs::read_dir(tmp.path().join(DATABASE)).unwrap().map(|file| file.unwrap().path()) {
            if file.extension().is_some_and(|extension| extension == "log") {
                fs::write(file, "").unwrap();
            }
        }
        let refused = DataDir::open(tmp.path()).err().expect("it has forgotten something");
        assert!(refused.to_string().contains("missing or empty"), "{refused}");
    }

    #[test]
    fn a_corrupted_wal_is_named_and_kept() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(tmp.path()).unwrap();
        storage::Engine::write(&dir.engine, some_record(), storage::Durability::Sync).unwrap();
        drop(dir);
        let files = fs::read_dir(tmp.path().join(DATABASE)).unwrap().map(|file| file.unwrap().path());
        let wal = files.filter(|file| file.extension().is_some_and(|extension| extension == "log")).max().unwrap();
        let mut bytes = fs::read(&wal).unwrap();
        bytes[25] ^= 1;
        fs::write(&wal, &bytes).unwrap();
        let refusal = DataDir::open(tmp.path()).err().expect("a synced write is lost").to_string();
        assert!(refusal.contains(wal.to_str().unwrap()) && refusal.contains("--join"), "{refusal}");
        assert!(fs::read(&wal).unwrap() == bytes);
    }

    #[test]
    fn only_a_sole_member_accepts_a_loss() {
        use prost::encoding::message;
        use raft_core::eraftpb::ConfState;
        use storage::{Durability, Engine, WriteBatch};

        // The peers before the corrupted record, in it, and after it.
        for (before, within, after, is_accepted) in [
            (vec![], vec![], Some(vec![]), true),
            (vec![2, 3], vec![2, 3], Some(vec![2, 3]), false),
            (vec![], vec![], Some(vec![2]), false),
            (vec![], vec![2], None, false),
        ] {
            let tmp = tempfile::tempdir().unwrap();
            let (database, engine) = (tmp.path().join(DATABASE), DataDir::open(tmp.path()).unwrap().engine);
            group::join(&engine, group::Identity { cluster_id: 7, member_id: 1 }).unwrap();
            for (value, peers) in [("before", Some(before)), ("within", Some(within)), ("after", after)] {
                let (mut batch, mut applied) = (WriteBatch::new(), Vec::new());
                batch.put(Cf::Default, "k", value);
                if let Some(learners) = peers {
                    message::encode(2, &ConfState { voters: vec![1], learners, ..Default::default() }, &mut applied);
                    batch.put(Cf::Raft, group::APPLIED, applied);
                }
                engine.write(batch, Durability::Sync).unwrap();
            }
            drop(engine);
            let files = || fs::read_dir(&database).unwrap().map(|file| file.unwrap().path());
            let wal = files().filter(|file| file.extension().is_some_and(|end| end == "log")).max().unwrap();
            let mut bytes = fs::read(&wal).unwrap();
            let at = bytes.windows(6).position(|found| found == b"within").unwrap();
            bytes[at..at + 6].fill(0);
            fs::write(&wal, bytes).unwrap();
            fs::write(database.join(ACCEPT_LOSS), "").unwrap();
            let contents = || files().map(|file| (fs::read(&file).unwrap(), file)).collect::<Vec<_>>();
            let (unchanged, opened) = (contents(), DataDir::open(tmp.path()).map_err(|error| error.to_string()));
            assert_eq!(opened.is_ok(), is_accepted, "{:?}", opened.err());
            match opened {
                Ok(dir) => assert_eq!(dir.engine.get(Cf::Default, b"k").unwrap().unwrap(), "before"),
                Err(text) => assert!(text.contains("peers") && text.contains("--join") && contents() == unchanged),
            }
        }
    }

    #[test]
    fn a_recovery_that_was_interrupted_founds_no_other_cluster() {
        let tmp = tempfile::tempdir().unwrap();
        drop(DataDir::open_for_recovery(tmp.path()).unwrap());
        let refused = DataDir::open(tmp.path()).err().expect("nobody knows of which cluster it is");
        assert!(refused.to_string().contains("tinykv-ctl scheduler recover"), "{refused}");
        // It had come as far as to write the state.
        let mut dir = DataDir::open_for_recovery(tmp.path()).unwrap();
        storage::Engine::write(&dir.engine, some_record(), storage::Durability::Sync).unwrap();
        drop(dir);
        dir = DataDir::open_for_recovery(tmp.path()).unwrap();
        assert_eq!(storage::Reader::get(&dir.engine, Cf::Default, b"k").unwrap(), None);
        dir.confirm(7).unwrap();
        drop(dir);
        assert!(!DataDir::open(tmp.path()).unwrap().is_new());
    }
}
