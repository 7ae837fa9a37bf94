//! The data folder: who may use it, and whether it is whole.
//!
//! ```text
//! DATA/LOCK     locked (flock) while a process works here
//! DATA/KIND     one line: format version, kind of store, `creating` or `complete`, and whose it is once that is known
//! DATA/kv       key-value engine
//! DATA/raft     raft logs and raft state (not in a standalone store)
//! DATA/snap     files of snapshots (not in a standalone store); it may be missing
//! DATA/DAMAGED  a damaged table of the kv engine, or `raft`: what the next start gets rid of; missing as a rule
//! DATA/STARTS   which starts of the store this folder has seen (not in a standalone store)
//! DATA/STORES   where the other stores of the cluster are (not in a standalone store); written once this one has joined
//! ```
//!
//! `KIND` is written before the engines are made (`creating`) and again once all of them exist (`complete`), each time as a
//! new file that is synced and renamed into place. A crash while creating can therefore be repeated, and an engine that is
//! missing from a complete folder is damage: the store refuses to start instead of making an empty engine that would have
//! forgotten its votes and log. The same goes for an engine whose `*.log` files are gone or emptied
//! ([`storage::engine::folder`]). A folder that is refused is left as it was.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use storage::engine::durable;
use storage::engine::folder::{ACCEPT_LOSS, has_log};

use crate::{Error, Result};

/// What precedes the format number in `KIND`.
const PREFIX: &str = "tinykv-data ";
/// The records of earlier formats need no conversion, so only the number changes, in [`DataDir::mark_complete`].
const FORMAT: u64 = proto::format::CURRENT as u64;
/// The least format of a repaired directory. A repair may run before [`DataDir::mark_complete`].
#[cfg(any(feature = "rocksdb", test))]
const REPAIR_FORMAT: u64 = 5;
/// The highest format that this release reads.
const NEWEST_FORMAT: u64 = FORMAT;

/// The file that names what is damaged: a table of the kv engine, or [`RAFT_LOG`].
pub(crate) const NOTE: &str = "DAMAGED";
/// All of the raft engine.
pub(crate) const RAFT_LOG: &str = "raft";

const WITHOUT_RAFT_LOG: &str = ". But if most stores have lost their Raft logs, keep their data directories, and \
    create the file ACCEPT_LOSS in each to continue from the highest applied state";

/// What kind of store a folder belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// One node without replication: only `kv`.
    Standalone,
    /// A member of a cluster: `kv` and `raft`.
    Replicated,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Replicated => "replicated",
        }
    }

    fn engines(self) -> &'static [&'static str] {
        match self {
            Self::Standalone => &["kv"],
            Self::Replicated => &["kv", "raft"],
        }
    }
}

/// The member of a cluster that a folder belongs to. The engines' own records decide; this one lets a start in the wrong cluster
/// be refused before an engine is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// Id of the cluster.
    pub cluster_id: u64,
    /// Id of the store.
    pub store_id: u64,
}

/// A data folder that this process has locked. The lock goes with the value (and with the process, however it ends).
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    kind: Kind,
    state: State,
    has_current_format: bool,
    _lock: File,
}

impl DataDir {
    /// Locks `path` for a store of `kind`, creating the folder if it is missing or empty.
    ///
    /// # Errors
    /// [`Error::InUse`] if another process has it, [`Error::DataDir`] if it belongs to another kind of store, is not a data
    /// folder at all or lacks an engine, [`Error::Io`] if the file system refuses. The folder is unchanged in all cases.
    pub fn open(path: &Path, kind: Kind) -> Result<Self> {
        check(path, kind)?;
        durable::create_dir_all(path).map_err(Error::io("create the data directory", path))?;
        let lock_path = path.join("LOCK");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&lock_path)
            .map_err(Error::io("open", &lock_path))?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(Error::InUse { path: path.to_path_buf() }),
            Err(errno) => return Err(Error::Io { action: "lock", path: lock_path, source: errno.into() }),
        }
        // Looked at again under the lock: another process may have made the folder in the meantime.
        let state = check(path, kind)?;
        let has_current_format = stored_format(path) >= Some(FORMAT);
        let dir = Self { path: path.to_path_buf(), kind, state, has_current_format, _lock: lock };
        if !matches!(state, State::Complete(_)) {
            dir.write_kind("creating")?;
        }
        Ok(dir)
    }

    /// Folder of the key-value engine.
    pub fn kv(&self) -> PathBuf {
        self.path.join("kv")
    }

    /// Folder of the raft engine.
    pub fn raft(&self) -> PathBuf {
        self.path.join("raft")
    }

    /// The folder itself.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whose folder it is, if that was recorded.
    pub fn owner(&self) -> Option<Owner> {
        match self.state {
            State::Complete(owner) => owner,
            State::New | State::Creating => None,
        }
    }

    /// Records that every engine has been made, and for whom; to be called once all of them are open. From then on
    /// the directory has the current format, and older programs refuse it.
    ///
    /// # Errors
    /// [`Error::Io`] if the record cannot be written.
    pub fn mark_complete(&mut self, owner: Option<Owner>) -> Result<()> {
        if self.state != State::Complete(owner) || !self.has_current_format {
            match owner {
                Some(Owner { cluster_id, store_id }) => {
                    self.write_kind(&format!("complete cluster {cluster_id} store {store_id}"))?;
                }
                None => self.write_kind("complete")?,
            }
            (self.state, self.has_current_format) = (State::Complete(owner), true);
        }
        Ok(())
    }

    fn write_kind(&self, state: &str) -> Result<()> {
        let format = stored_format(&self.path).unwrap_or_default().max(FORMAT);
        replace_file(&self.path, "KIND", &format!("{PREFIX}{format} {} {state}\n", self.kind.name()))
    }
}

/// Raises the format of a locked directory, before a repair writes what earlier releases would not maintain.
#[cfg(any(feature = "rocksdb", test))]
pub(crate) fn raise_format_for_repair(data: &Path) -> Result<()> {
    let text = fs::read_to_string(data.join("KIND")).map_err(Error::io("read", &data.join("KIND")))?;
    let earlier = format_of(&text).filter(|(format, _)| *format < REPAIR_FORMAT);
    earlier.map_or(Ok(()), |(_, rest)| replace_file(data, "KIND", &format!("{PREFIX}{REPAIR_FORMAT} {rest}")))
}

/// Puts a file into a folder, in place of an older one: a crash leaves the one or the other, whole.
///
/// # Errors
/// [`Error::Io`] if the file system refuses.
pub(crate) fn replace_file(folder: &Path, name: &str, text: &str) -> Result<()> {
    let path = folder.join(name);
    durable::replace_file(&path, text).map_err(Error::io("write", &path))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Missing or empty.
    New,
    /// A first start was interrupted.
    Creating,
    Complete(Option<Owner>),
}

/// Looks at the folder without changing it.
fn check(path: &Path, kind: Kind) -> Result<State> {
    let refuse = |reason: String| Err(Error::DataDir { path: path.to_path_buf(), reason });
    let text = match fs::read(path.join("KIND")) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => return check_new(path),
        Err(e) => return Err(Error::io("read", &path.join("KIND"))(e)),
    };
    if text.is_empty() {
        return refuse(
            "its KIND file is empty; restore the file, or start with an empty directory to join as a new store"
                .to_owned(),
        );
    }
    // Checked first, because a later format may have any other fields.
    if let Some((found, _)) = format_of(&text).filter(|(found, _)| *found > NEWEST_FORMAT) {
        return refuse(format!(
            "a newer version of tinykv-server wrote it in data format {found}, and this version reads formats up to \
             {NEWEST_FORMAT}; run the newer version, or restore a backup from before the upgrade"
        ));
    }
    let unknown = || {
        refuse(format!(
            "its KIND file contains `{}`, which this version does not recognise; use the version that wrote it, or an \
             empty directory",
            text.trim_end()
        ))
    };
    // Without its final newline the record was cut short, and what is left of it may mean something else.
    let line = text.strip_suffix('\n').unwrap_or("");
    let record = format_of(line).map_or("", |(_, record)| record);
    let words: Vec<&str> = record.split_whitespace().collect();
    let (found, state) = match words[..] {
        [found, "creating"] => (found, State::Creating),
        [found, "complete"] => (found, State::Complete(None)),
        [found, "complete", "cluster", cluster, "store", store] => match (cluster.parse(), store.parse()) {
            (Ok(cluster_id), Ok(store_id)) => (found, State::Complete(Some(Owner { cluster_id, store_id }))),
            _ => return unknown(),
        },
        _ => return unknown(),
    };
    if found != kind.name() {
        let remedy = match kind {
            Kind::Standalone => "start without --standalone",
            Kind::Replicated => "start with --standalone",
        };
        return refuse(format!(
            "it belongs to a {found} store and cannot be used as a {} one; {remedy}, or use another directory",
            kind.name()
        ));
    }
    if matches!(state, State::Complete(_)) {
        // A start that was about to replace a damaged engine may not have come to that.
        let damaged = fs::read_to_string(path.join(NOTE)).unwrap_or_default();
        let is_log_given_up = damaged == RAFT_LOG || path.join(storage::engine::folder::ACCEPT_LOSS).exists();
        for engine in kind.engines().iter().filter(|engine| **engine != RAFT_LOG || !is_log_given_up) {
            let refuse = |reason: String| refuse(reason + if *engine == RAFT_LOG { WITHOUT_RAFT_LOG } else { "" });
            let current = path.join(engine).join("CURRENT");
            if !current.try_exists().map_err(Error::io("read", &current))? {
                return refuse(format!(
                    "it is incomplete: the engine `{engine}` is missing. Restore that subdirectory. If it is lost, \
                     start with an empty directory to join as a new store"
                ));
            }
            let is_loss_accepted = kind == Kind::Standalone && path.join(engine).join(ACCEPT_LOSS).exists();
            if !is_loss_accepted && !has_log(&path.join(engine)).map_err(Error::io("read", path))? {
                return refuse(format!(
                    "the `*.log` files of the engine `{engine}` are missing or empty. They are write-ahead logs and \
                     hold the latest writes: restore them. If they are lost, so are writes that this store has \
                     acknowledged: {}",
                    without_log(state)
                ));
            }
        }
    }
    Ok(state)
}

/// The format number at the start of a `KIND` file, and the rest of the text.
fn format_of(text: &str) -> Option<(u64, &str)> {
    let text = text.strip_prefix(PREFIX).filter(|text| !text.starts_with(['0', '+']))?;
    let (number, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    Some((number.parse().ok()?, rest))
}

/// The format of a directory, if its `KIND` file is readable.
fn stored_format(data: &Path) -> Option<u64> {
    let text = fs::read_to_string(data.join("KIND")).ok()?;
    format_of(&text).map(|(format, _)| format)
}

/// What is left to do when the end of an engine's log is lost.
fn without_log(state: State) -> String {
    match state {
        State::Complete(Some(Owner { store_id, .. })) => format!(
            "remove the store (tinykv-ctl store remove {store_id} --force), and start with an empty directory to join \
             as a new store"
        ),
        // Nobody else has a copy.
        _ => format!("to continue without them, create the file kv/{ACCEPT_LOSS}"),
    }
}

/// A folder without `KIND` must be missing or empty, so that nothing of anybody else's is mixed up with our data.
fn check_new(path: &Path) -> Result<State> {
    let refuse = |reason: String| Err(Error::DataDir { path: path.to_path_buf(), reason });
    let entries = match fs::read_dir(path) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound && path.is_symlink() => {
            return refuse("it is a symbolic link to a missing directory; check that the disk is mounted".to_owned());
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(State::New),
        Err(e) if e.kind() == io::ErrorKind::NotADirectory => {
            return refuse("it is a file; specify a directory".to_owned());
        }
        Err(e) => return Err(Error::io("read the data directory", path)(e)),
    };
    for entry in entries {
        let name = entry.map_err(Error::io("read the data directory", path))?.file_name();
        // Left over from a process that was stopped between locking and its first record, or its log file.
        let is_ours =
            name == "LOCK" || name == "KIND.new" || Path::new(&name).extension().is_some_and(|end| end == "log");
        // The root of a new ext4 volume has `lost+found`.
        if !is_ours && name != "lost+found" {
            return refuse(format!(
                "it has no KIND file but contains `{}`: it is not a data directory, or only part of one; specify an \
                 empty directory",
                name.to_string_lossy()
            ));
        }
    }
    Ok(State::New)
}

#[cfg(test)]
mod tests {
    use fuzz::{bytes_like, proptest::prelude::*};

    use super::*;

    fn complete(path: &Path, kind: Kind) {
        let mut dir = DataDir::open(path, kind).unwrap();
        for engine in kind.engines() {
            fs::create_dir_all(path.join(engine)).unwrap();
            fs::write(path.join(engine).join("CURRENT"), "x").unwrap();
            fs::write(path.join(engine).join("000004.log"), "x").unwrap();
        }
        let owner = (kind == Kind::Replicated).then_some(Owner { cluster_id: 7, store_id: 3 });
        dir.mark_complete(owner).unwrap();
    }

    fn listing(path: &Path) -> Vec<String> {
        let mut names: Vec<String> =
            fs::read_dir(path).unwrap().map(|e| e.unwrap().file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    #[test]
    fn a_directory_of_format_1_gets_the_current_number_only_when_a_store_starts_on_it() {
        let tmp = tempfile::tempdir().unwrap();
        let kind = || fs::read_to_string(tmp.path().join("KIND")).unwrap();
        fs::write(tmp.path().join("KIND"), "tinykv-data 1 standalone complete\n").unwrap();
        fs::create_dir(tmp.path().join("kv")).unwrap();
        fs::write(tmp.path().join("kv/CURRENT"), "").unwrap();
        fs::write(tmp.path().join("kv/000004.log"), "log").unwrap();
        let mut dir = DataDir::open(tmp.path(), Kind::Standalone).unwrap();
        assert_eq!(kind(), "tinykv-data 1 standalone complete\n");
        dir.mark_complete(None).unwrap();
        assert_eq!(kind(), format!("tinykv-data {} standalone complete\n", proto::format::CURRENT));
    }

    #[test]
    fn a_repair_raises_an_earlier_format() {
        let tmp = tempfile::tempdir().unwrap();
        complete(tmp.path(), Kind::Replicated);
        fs::write(tmp.path().join("KIND"), "tinykv-data 4 replicated complete\n").unwrap();
        raise_format_for_repair(tmp.path()).unwrap();
        assert_eq!(fs::read_to_string(tmp.path().join("KIND")).unwrap(), "tinykv-data 5 replicated complete\n");
    }

    #[test]
    fn a_folder_is_used_by_one_process_at_a_time() {
        let tmp = tempfile::tempdir().unwrap();
        let path = tmp.path().join("a/b");
        let first = DataDir::open(&path, Kind::Standalone).unwrap();
        assert!(matches!(DataDir::open(&path, Kind::Standalone), Err(Error::InUse { .. })));
        drop(first);
        DataDir::open(&path, Kind::Standalone).unwrap();
    }

    #[test]
    fn kinds_are_not_mixed_up_and_a_refusal_changes_nothing() {
        let tmp = tempfile::tempdir().unwrap();
        complete(tmp.path(), Kind::Standalone);
        let before = listing(tmp.path());
        let error = DataDir::open(tmp.path(), Kind::Replicated).unwrap_err().to_string();
        assert!(error.contains("standalone"), "{error}");
        assert_eq!(listing(tmp.path()), before);
        DataDir::open(tmp.path(), Kind::Standalone).unwrap();
    }

    #[test]
    fn the_root_of_a_new_volume_counts_as_empty() {
        let tmp = tempfile::tempdir().unwrap();
        fs::create_dir(tmp.path().join("lost+found")).unwrap();
        DataDir::open(tmp.path(), Kind::Replicated).unwrap();
        assert_eq!(listing(tmp.path()), ["KIND", "LOCK", "lost+found"]);
    }

    #[test]
    fn a_folder_of_something_else_is_refused() {
        let tmp = tempfile::tempdir().unwrap();
        fs::write(tmp.path().join("thesis.tex"), "x").unwrap();
        let error = DataDir::open(tmp.path(), Kind::Replicated).unwrap_err().to_string();
        assert!(error.contains("thesis.tex"), "{error}");
        assert_eq!(listing(tmp.path()), ["thesis.tex"]);
        let file = tmp.path().join("thesis.tex");
        let error = DataDir::open(&file, Kind::Replicated).unwrap_err().to_string();
        assert!(error.contains("it is a file"), "{error}");
    }

    #[test]
    fn a_missing_engine_is_damage_once_the_folder_was_complete() {
        let tmp = tempfile::tempdir().unwrap();
        // Interrupted first start: may be repeated.
        drop(DataDir::open(tmp.path(), Kind::Replicated).unwrap());
        fs::create_dir_all(tmp.path().join("kv")).unwrap();
        drop(DataDir::open(tmp.path(), Kind::Replicated).unwrap());
        complete(tmp.path(), Kind::Replicated);
        let dir = DataDir::open(tmp.path(), Kind::Replicated).unwrap();
        assert_eq!(dir.owner(), Some(Owner { cluster_id: 7, store_id: 3 }));
        drop(dir);
        fs::remove_file(tmp.path().join("raft/000004.log")).unwrap();
        let error = DataDir::open(tmp.path(), Kind::Replicated).unwrap_err().to_string();
        assert!(error.contains("the engine `raft` are missing") && error.contains("restore them"), "{error}");
        fs::remove_dir_all(tmp.path().join("raft")).unwrap();
        let error = DataDir::open(tmp.path(), Kind::Replicated).unwrap_err().to_string();
        assert!(error.contains("`raft` is missing"), "{error}");
        fs::write(tmp.path().join("KIND"), "tinykv-data 2 replicated finished\n").unwrap();
        let error = DataDir::open(tmp.path(), Kind::Replicated).unwrap_err().to_string();
        assert!(error.contains("does not recognise"), "{error}");
    }

    #[test]
    fn a_directory_of_a_future_format_is_refused_as_newer_and_left_unchanged() {
        for (format, rest) in
            [(FORMAT + 1, &b" replicated complete\n"[..]), (41, b" tiered zone a\nkey \xff"), (FORMAT + 2, b"\n")]
        {
            let tmp = tempfile::tempdir().unwrap();
            let kind = [format!("tinykv-data {format}").as_bytes(), rest].concat();
            fs::write(tmp.path().join("KIND"), &kind).unwrap();
            let error = DataDir::open(tmp.path(), Kind::Replicated).unwrap_err().to_string();
            assert!(
                error.contains(&format!("newer version of tinykv-server wrote it in data format {format},")),
                "{error}"
            );
            assert_eq!(listing(tmp.path()), ["KIND"]);
            assert_eq!(fs::read(tmp.path().join("KIND")).unwrap(), kind);
        }
    }

    proptest! {
        #![proptest_config(fuzz::cases(200))]

        #[test]
        fn a_damaged_record_is_named_or_says_the_same(
            kind in bytes_like(format!("{PREFIX}{FORMAT} replicated complete cluster 7 store 3\n").into_bytes()),
        ) {
            let tmp = tempfile::tempdir().unwrap();
            complete(tmp.path(), Kind::Replicated);
            fs::write(tmp.path().join("KIND"), &kind).unwrap();
            match DataDir::open(tmp.path(), Kind::Replicated) {
                Ok(_) => {
                    let is_known = (1..=NEWEST_FORMAT).any(|it| kind.starts_with(format!("{PREFIX}{it}").as_bytes()));
                    prop_assert!(is_known);
                }
                Err(error) => prop_assert!(error.to_string().contains(&tmp.path().display().to_string()), "{}", error),
            }
        }
    }
}
