//! Opening a database: errors that name what to do, and nothing changed where it cannot be opened.
//!
//! RocksDB has a column family `default` that nobody can ever drop, damaged or not. Therefore [`Cf::Default`] is in one called `values`, and
//! RocksDB's own stays empty. Databases of earlier versions have it there; they go on as they are until nothing is left of it.

use std::path::Path;
use std::sync::Arc;

use rocksdb::{Cache, ColumnFamilyDescriptor, DB, DEFAULT_COLUMN_FAMILY_NAME};

use super::error::{from_io, from_open};
use super::lock::OpenLock;
use super::low_space::MayWrite;
use super::wal_space::OldFiles;
use super::{Inner, RocksEngine, RocksOptions, prime, tables, wal};
use crate::engine::durable;
use crate::engine::folder::{ACCEPT_LOSS, mark_primed, unmark_primed};
use crate::{Cf, Error, Result};

/// RocksDB's name for [`Cf::Default`].
const VALUES: &str = "values";

/// How [`RocksEngine::open_with`] opens a database. The default is for writing, and refuses any loss.
#[derive(Clone, Copy, Default)]
pub struct OpenMode<'a> {
    accepts_loss: bool,
    is_read_only: bool,
    may_write: Option<MayWrite<'a>>,
}

impl<'a> OpenMode<'a> {
    /// Whether to continue without the synced writes that a corrupted write-ahead log has lost. A member of a Raft
    /// group must not consent if it has peers: its votes could make them lose these writes too.
    pub fn accept_loss(self, accepts_loss: bool) -> Self {
        Self { accepts_loss, ..self }
    }

    /// See [`RocksEngine::open_read_only`].
    pub fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    /// See [`RocksEngine::open_within`].
    pub fn within(self, may_write: &'a dyn Fn(u64) -> bool) -> Self {
        Self { may_write: Some(may_write), ..self }
    }

    /// Takes the file [`ACCEPT_LOSS`] as consent.
    pub(super) fn unreplicated(path: &Path) -> Self {
        Self::default().accept_loss(path.join(ACCEPT_LOSS).exists())
    }
}

impl RocksEngine {
    /// Like [`RocksEngine::open`], but only `mode` can consent to a loss, not the file [`ACCEPT_LOSS`].
    ///
    /// # Errors
    /// Those of [`RocksEngine::open`].
    pub fn open_with(path: &Path, options: &RocksOptions, mode: OpenMode) -> Result<Self> {
        if mode.is_read_only {
            return Ok(Self { inner: Arc::new(open_read_only(path, options, mode)?) });
        }
        let inner = open(path, options, mode)?;
        match mode.may_write {
            Some(may_write) => Self::resume_within(inner, may_write),
            None => Ok(Self { inner: Arc::new(inner) }),
        }
    }

    /// Discards the unsynced writes that a power loss has torn, so that a read-only open needs no temporary view.
    /// Unlike an open for writing, it flushes nothing and starts no new WAL or MANIFEST.
    ///
    /// # Errors
    /// Those of [`RocksEngine::open`]. A corrupted write-ahead log is left unchanged.
    pub fn discard_torn_writes(path: &Path) -> Result<()> {
        let _lock = OpenLock::acquire(path)?;
        let plan = wal::check(path, false)?;
        if plan.is_empty() {
            return Ok(());
        }
        // The plan may empty WAL files.
        unmark_primed(path).and_then(|_| plan.apply(path)).map_err(from_io("modify directory", path))
    }
}

fn open(path: &Path, options: &RocksOptions, mode: OpenMode) -> Result<Inner> {
    durable::create_dir_all(path).map_err(from_io("create directory", path))?;
    let _lock = OpenLock::acquire(path)?;
    let plan = wal::check(path, mode.accepts_loss)?;
    tables::sync_directory(path)?;
    let block_cache = options.block_cache();
    let descriptors = descriptors(options, &block_cache, mode.may_write.is_some());
    let database = options.database();
    let cannot_modify = || from_io("modify directory", path);
    let was_primed = unmark_primed(path).map_err(cannot_modify())?;
    plan.apply(path).map_err(cannot_modify())?;
    let old_wals = OldFiles::hold(path);
    let db = DB::open_cf_descriptors(&database, path, descriptors).map_err(|error| {
        // The plan may have emptied WAL files.
        if was_primed && plan.is_empty() {
            drop(mark_primed(path));
        }
        from_open(path, error)
    })?;
    durable::remove_file(&path.join(ACCEPT_LOSS)).map_err(cannot_modify())?;
    old_wals.free(path, options).map_err(cannot_modify())?;
    let inner = opened(db, path, block_cache, options);
    if prime::prime_recycled_files(&inner, options)? {
        mark_primed(path).map_err(cannot_modify())?;
    }
    Ok(inner)
}

/// Opens a database to look at it: nothing is written, not even what the log holds, and everything in the log can be read.
fn open_read_only(path: &Path, options: &RocksOptions, mode: OpenMode) -> Result<Inner> {
    // Another process may be writing, which can disturb one reading.
    let plan = wal::check(path, mode.accepts_loss).or_else(|_| wal::check(path, mode.accepts_loss))?;
    let view = (!plan.is_empty()).then(|| plan.preview(path)).transpose();
    let view = view.map_err(from_io("create a temporary view (set TMPDIR to a writable directory) of", path))?;
    let files = view.as_ref().map_or(path, |view| view.path());
    let failed = |error| match from_open(path, error) {
        Error::Corrupted { message } => {
            Error::Corrupted { message: message.replace(&*files.to_string_lossy(), &path.to_string_lossy()) }
        }
        other => other,
    };
    let block_cache = options.block_cache();
    let mut database = options.database();
    database.create_if_missing(false);
    let families = DB::list_cf(&database, files).map_err(failed)?;
    let descriptors = descriptors(options, &block_cache, false);
    let descriptors =
        descriptors.filter(|family| family.name() != VALUES || families.iter().any(|name| name == VALUES));
    let db = DB::open_cf_descriptors_read_only(&database, files, descriptors, false);
    let db = db.map_err(failed)?;
    Ok(Inner { _view: view, ..opened(db, path, block_cache, options) })
}

fn opened(db: DB, path: &Path, block_cache: Cache, options: &RocksOptions) -> Inner {
    let mut of_rocks = db.raw_iterator();
    of_rocks.seek_to_first();
    // What cannot be read is something, too.
    let is_empty = !of_rocks.valid() && of_rocks.status().is_ok();
    drop(of_rocks);
    let default = if is_empty && db.cf_handle(VALUES).is_some() { VALUES } else { DEFAULT_COLUMN_FAMILY_NAME };
    Inner {
        db,
        path: path.to_owned(),
        block_cache,
        options: options.clone(),
        default,
        reclaim: Default::default(),
        marks: wal::Marks::of(path),
        _view: None,
    }
}

fn descriptors<'a>(
    options: &'a RocksOptions,
    block_cache: &'a Cache,
    is_paused: bool,
) -> impl Iterator<Item = ColumnFamilyDescriptor> + 'a {
    let family = move |name: &str, cf| {
        let mut family = options.column_family(cf, block_cache);
        if is_paused {
            family.set_disable_auto_compactions(true);
        }
        ColumnFamilyDescriptor::new(name, family)
    };
    let families = options.column_families.iter().map(move |cf| family(cf.name(), *cf));
    families.chain([family(VALUES, Cf::Default)])
}
