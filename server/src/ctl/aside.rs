//! The data that a store has [quarantined](quarantine) at a start, because it belonged to no region.
//!
//! The store may be running: the tables are never changed, and are read from copies.

use std::path::Path;

use raftstore::ext::recovery::quarantine;
use storage::raw::value;
use storage::{Cf, Cursor, Reader, RocksEngine, RocksOptions};

use super::{Cell, Output};
use crate::{Error, Result};

/// The sets in a data folder, or the pairs of one of them.
///
/// # Errors
/// There is no such set, or the disk fails.
pub fn show_aside(data: &Path, name: Option<&str>) -> Result<Output> {
    let kv = data.join("kv");
    if !kv.is_dir() {
        let reason = "not a store's data directory; give a path such as .cluster/store-1".to_owned();
        return Err(Error::DataDir { path: data.to_path_buf(), reason });
    }
    let Some(name) = name else {
        let names = quarantine::sorted(RocksEngine::table_names_beside(&kv)?);
        return Ok(Output::list(["name"], names.into_iter().map(|name| [name.into()])));
    };
    if !RocksEngine::table_names_beside(&kv)?.iter().any(|known| known.as_str() == name) {
        let reason = format!("it has no quarantined data named `{name}`; `tinykv-ctl quarantine list` lists the sets");
        return Err(Error::DataDir { path: data.to_path_buf(), reason });
    }
    let scratch = tempfile::tempdir().map_err(Error::io("create a directory in", &std::env::temp_dir()))?;
    let engine = RocksEngine::open(scratch.path(), RocksOptions::kv())?;
    engine.ingest_copies(&kv, name)?;
    let mut rows = Vec::new();
    for cf in Cf::DATA {
        let mut cursor = engine.cursor(cf, None, None)?;
        cursor.seek_to_first();
        while cursor.valid() {
            let stored = cursor.value();
            let shown = if cf == Cf::Raw { value::decode(stored)?.0 } else { stored };
            rows.push([cf.to_string().into(), Cell::bytes(cursor.key()), Cell::bytes(shown)]);
            cursor.next();
        }
        cursor.status()?;
    }
    Ok(Output::list(["column family", "key", "value"], rows))
}
