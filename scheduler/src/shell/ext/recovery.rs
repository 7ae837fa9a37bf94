//! Writes a new scheduler data directory from what the stores reported (`tinykv-ctl scheduler recover`).
//!
//! Runs on the caller's thread. A scheduler refuses to start on the directory until the whole state is durable.

use std::path::Path;

use proto::Extended;
use proto::metapb::Region;
use proto::recoverypb::{GcState, RestoreRequest, RestoreResponse};

use super::data_dir::DataDir;
use crate::state::{Error, Recovered, recover, recover_from};

/// [`restore_from`] without the stores' GC state. The barriers are lost, and the safe points are 0 until stores of
/// format 4 republish them.
pub fn restore(directory: &Path, request: RestoreRequest) -> RestoreResponse {
    respond(write(directory, request, None))
}

/// Restores into `directory`, which must be empty.
pub fn restore_from(directory: &Path, request: Extended<RestoreRequest, GcState>) -> RestoreResponse {
    respond(write(directory, request.base, Some(request.extra)))
}

fn respond(written: Result<Vec<Region>, String>) -> RestoreResponse {
    match written {
        Ok(regions) => RestoreResponse { regions, error: String::new() },
        Err(error) => RestoreResponse { regions: Vec::new(), error },
    }
}

fn write(directory: &Path, base: RestoreRequest, gc: Option<GcState>) -> Result<Vec<Region>, String> {
    let cluster_id = base.cluster_id;
    let mut dir = DataDir::open_for_recovery(directory).map_err(|error| error.to_string())?;
    if !dir.is_new() {
        return Err(format!("{} already holds a scheduler's state; use an empty directory", directory.display()));
    }
    let written = match gc {
        Some(extra) => recover_from(dir.engine.clone(), Extended { base, extra }),
        None => {
            let RestoreRequest { cluster_id, largest_id, stores, regions, timestamp_ms, with_holes } = base;
            recover(dir.engine.clone(), Recovered { cluster_id, largest_id, stores, regions, timestamp_ms }, with_holes)
        }
    };
    let regions = written.map_err(|error| match error {
        hole @ Error::RangeNotCovered { .. } => {
            format!("{hole}; add the missing stores to the command, or pass --allow-gaps if they are lost")
        }
        error => error.to_string(),
    })?;
    dir.confirm(cluster_id).map_err(|error| error.to_string())?;
    Ok(regions)
}
