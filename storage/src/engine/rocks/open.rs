//! Opening a database: errors that name what to do, and nothing changed where it cannot be opened.
//!
//! RocksDB has a column family `default` that nobody can ever drop, damaged or not. Therefore [`Cf::Default`] is in one called `values`, and
//! RocksDB's own stays empty. Databases of earlier versions have it there; they go on as they are until nothing is left of it.

use std::path::Path;

use rocksdb::{Cache, ColumnFamilyDescriptor, DB, DEFAULT_COLUMN_FAMILY_NAME};

use super::error::from_open;
use super::{Inner, RocksOptions, prime, wal};
use crate::engine::folder::{ACCEPT_LOSS, mark_primed, remove_marker, unmark_primed};
use crate::{Cf, Error, Result};

/// RocksDB's name for [`Cf::Default`].
const VALUES: &str = "values";

/// With `is_paused`, automatic compactions are disabled.
pub(super) fn open(path: &Path, options: &RocksOptions, is_paused: bool) -> Result<Inner> {
    std::fs::create_dir_all(path)
        .map_err(|error| Error::Io { message: format!("cannot create directory {}: {error}", path.display()) })?;
    wal::check(path, false)?;
    let block_cache = options.block_cache();
    let descriptors = descriptors(options, &block_cache, is_paused);
    let database = options.database();
    let no_mark = |error| Error::Io { message: format!("cannot modify directory {}: {error}", path.display()) };
    let was_primed = unmark_primed(path).map_err(no_mark)?;
    let db = DB::open_cf_descriptors(&database, path, descriptors).map_err(|error| {
        // Nothing was changed there. If the mark is not put back, less is noticed.
        if was_primed {
            drop(mark_primed(path));
        }
        from_open(path, error)
    })?;
    remove_marker(path, ACCEPT_LOSS).map_err(no_mark)?;
    let inner = opened(db, path, block_cache, options);
    if prime::prime_recycled_files(&inner, options)? {
        mark_primed(path).map_err(no_mark)?;
    }
    Ok(inner)
}

/// Opens a database to look at it: nothing is written, not even what the log holds, and everything in the log can be read.
pub(super) fn open_read_only(path: &Path, options: &RocksOptions) -> Result<Inner> {
    wal::check(path, true)?;
    let block_cache = options.block_cache();
    let mut database = options.database();
    database.create_if_missing(false);
    let families = DB::list_cf(&database, path).map_err(|error| from_open(path, error))?;
    let descriptors = descriptors(options, &block_cache, false);
    let descriptors =
        descriptors.filter(|family| family.name() != VALUES || families.iter().any(|name| name == VALUES));
    let db = DB::open_cf_descriptors_read_only(&database, path, descriptors, false);
    let db = db.map_err(|error| from_open(path, error))?;
    Ok(opened(db, path, block_cache, options))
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
