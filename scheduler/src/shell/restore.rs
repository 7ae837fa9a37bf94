//! Writes a new scheduler data directory from what the stores reported (`tinykv-ctl scheduler recover`).
//!
//! Runs on the caller's thread. A scheduler refuses to start on the directory until the whole state is durable.

use std::path::Path;

use proto::metapb::Region;
use proto::recoverypb::{RestoreRequest, RestoreResponse};

use super::data_dir::DataDir;
use crate::state::{Error, Recovered, recover};

/// Restores into `directory`, which must be empty.
pub fn restore(directory: &Path, request: RestoreRequest) -> RestoreResponse {
    match write(directory, request) {
        Ok(regions) => RestoreResponse { regions, error: String::new() },
        Err(error) => RestoreResponse { regions: Vec::new(), error },
    }
}

fn write(directory: &Path, request: RestoreRequest) -> Result<Vec<Region>, String> {
    let RestoreRequest { cluster_id, largest_id, stores, regions, timestamp_ms, with_holes } = request;
    let mut dir = DataDir::open_for_recovery(directory).map_err(|error| error.to_string())?;
    if !dir.is_new() {
        return Err(format!("{} already holds a scheduler's state; use an empty directory", directory.display()));
    }
    let found = Recovered { cluster_id, largest_id, stores, regions, timestamp_ms };
    let regions = recover(dir.engine.clone(), found, with_holes).map_err(|error| match error {
        hole @ Error::RangeNotCovered { .. } => {
            format!("{hole}; add the missing stores to the command, or pass --allow-gaps if they are lost")
        }
        error => error.to_string(),
    })?;
    dir.confirm(cluster_id).map_err(|error| error.to_string())?;
    Ok(regions)
}
