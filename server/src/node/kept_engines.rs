//! Keeps the KV engine's files from before a rebuild, until the replicas that it lost are replaced or reinstated.
//!
//! A copy is a directory `kv.damaged-N` of hard links. Its file `REGIONS` lists those replicas; a copy without it is
//! left to the operator.
//!
//! Owner: the start-up task, and then one that deletes the copies. Invariant: a listed replica has not run since the
//! copy was made, and still has its log.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use raftstore::ext::recovery::reinstate::{lacks_data, reinstate};
use slog::{Logger, error, info, warn};
use storage::engine::durable;
use storage::{RocksEngine, RocksOptions};

use super::bootstrap::raftstore_error;
use super::open::blocking;
use super::repair::remove_marker;
use crate::data_dir::replace_file;
use crate::{Error, Result};

const PREFIX: &str = "kv.damaged-";
const REGIONS: &str = "REGIONS";
const PRUNE_INTERVAL: Duration = Duration::from_secs(5);

fn entries(directory: &Path) -> Result<Vec<fs::DirEntry>> {
    fs::read_dir(directory).and_then(Iterator::collect).map_err(Error::io("read", directory))
}

fn copies(data: &Path) -> Result<Vec<PathBuf>> {
    let named = entries(data)?.into_iter().filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX));
    Ok(named.map(|entry| entry.path()).filter(|copy| copy.join(REGIONS).exists()).collect())
}

fn read_regions(copy: &Path) -> Result<Vec<u64>> {
    let text = fs::read_to_string(copy.join(REGIONS)).map_err(Error::io("read", copy))?;
    Ok(text.lines().filter_map(|line| line.parse().ok()).collect())
}

fn write_regions(copy: &Path, regions: &[u64]) -> Result<()> {
    replace_file(copy, REGIONS, &regions.iter().map(|id| id.to_string() + "\n").collect::<String>())
}

fn is_table(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "sst")
}

/// Only SST files are immutable, and not every file system has hard links.
fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    if !is_table(from) || fs::hard_link(from, to).is_err() {
        fs::copy(from, to)?;
    }
    fs::File::open(to)?.sync_all()
}

/// Frees the name under which copies are built and deleted, so that a crash leaves no partial one.
fn clear_scratch(data: &Path) -> Result<PathBuf> {
    let scratch = data.join("kv.scratch");
    if scratch.exists() {
        durable::remove_dir_all(&scratch).map_err(Error::io("remove", &scratch))?;
    }
    Ok(scratch)
}

/// Copies the closed KV engine, which is about to lose its replicas of `regions`.
pub(super) fn keep(data: &Path, regions: &[u64]) -> Result<()> {
    let copy = clear_scratch(data)?;
    durable::create_dir_all(&copy).map_err(Error::io("create", &copy))?;
    for file in entries(&data.join("kv"))?.into_iter().filter(|entry| entry.path().is_file()) {
        link_or_copy(&file.path(), &copy.join(file.file_name())).map_err(Error::io("copy", &file.path()))?;
    }
    durable::sync_dir(&copy).map_err(Error::io("sync", &copy))?;
    write_regions(&copy, regions)?;
    let name = (1..).map(|number| data.join(format!("{PREFIX}{number}"))).find(|path| !path.exists());
    durable::rename(&copy, &name.expect("invariant: an unused directory name exists")).map_err(Error::io("move", &copy))
}

/// Takes over the SST files that were restored to their old place, where opening the engine would delete them.
pub(super) fn adopt_restored_files(data: &Path) -> Result<()> {
    let inode = |file: &Path| file.metadata().ok().map(|metadata| metadata.ino());
    for copy in copies(data)? {
        for entry in entries(&copy)? {
            let (kept, restored, new) = (entry.path(), data.join("kv").join(entry.file_name()), copy.join("new"));
            if is_table(&kept) && restored.exists() && inode(&restored) != inode(&kept) {
                remove_marker(&copy, "new")?;
                let adopted = link_or_copy(&restored, &new).and_then(|()| durable::rename(&new, &kept));
                adopted.map_err(Error::io("copy", &restored))?;
            }
        }
    }
    Ok(())
}

/// Reinstates the replicas that have become readable. An unusable copy does not keep the other regions from serving.
pub(super) fn reinstate_replicas(data: &Path, kv: &RocksEngine, options: &RocksOptions, log: &Logger) -> Result<()> {
    for copy in copies(data)? {
        let old = RocksEngine::open_read_only(&copy, RocksOptions { damaged: true, ..options.clone() });
        for region in read_regions(&copy)? {
            let old = old.as_ref().map_err(ToString::to_string);
            match old.and_then(|old| reinstate(kv, old, region).map_err(|error| error.to_string())) {
                Ok(true) => info!(log, "reinstated a replica from restored files"; "region" => region),
                Ok(false) => {}
                Err(error) => warn!(log, "cannot reinstate a replica"; "region" => region, "error" => error),
            }
        }
    }
    for copy in prune(data, kv)? {
        error!(log, "some replicas are unavailable until they are replaced; if no intact replica is left, stop the \
            store, restore the corrupted SST file in this directory, and start it"; "directory" => %copy.display());
    }
    Ok(())
}

/// Leaves all copies to the operator, because their replicas must not return.
pub(super) fn retire(data: &Path) -> Result<()> {
    copies(data)?.iter().try_for_each(|copy| remove_marker(copy, REGIONS))
}

/// Updates the lists, and deletes the copies that no replica needs. Returns the others.
pub(super) fn prune(data: &Path, kv: &RocksEngine) -> Result<Vec<PathBuf>> {
    let scratch = clear_scratch(data)?;
    for copy in copies(data)? {
        let (listed, mut needed) = (read_regions(&copy)?, Vec::new());
        for region in &listed {
            needed.extend(lacks_data(kv, *region).map_err(raftstore_error)?.then_some(*region));
        }
        if needed.is_empty() {
            durable::rename(&copy, &scratch).map_err(Error::io("move", &copy))?;
            clear_scratch(data)?;
        } else if needed != listed {
            write_regions(&copy, &needed)?;
        }
    }
    copies(data)
}

/// Frees the space of each copy once its replicas are replaced. Ends when none is left.
pub(super) async fn prune_all(data: PathBuf, kv: RocksEngine, log: Logger) {
    loop {
        let (data, kv) = (data.clone(), kv.clone());
        match blocking(move || prune(&data, &kv)).await {
            Ok(left) if left.is_empty() => return,
            Ok(_) => tokio::time::sleep(PRUNE_INTERVAL).await,
            Err(error) => return warn!(log, "cannot delete the old files of the KV engine"; "error" => %error),
        }
    }
}
