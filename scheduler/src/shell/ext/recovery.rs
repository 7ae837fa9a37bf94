//! Writes a new scheduler data directory from what the stores reported (`tinykv-ctl scheduler recover`).
//!
//! Runs on the caller's thread. A scheduler refuses to start on the directory until the whole state is durable.

use std::path::Path;

use proto::Extended;
use proto::metapb::Region;
use proto::recoverypb::{GcState, RestoreRequest, RestoreResponse};

use crate::ext::recovery::rebuild;
use crate::shell::data_dir::DataDir;
use crate::state::Error;

/// Restores into `directory`, which must be empty.
pub fn restore_from(directory: &Path, request: Extended<RestoreRequest, GcState>) -> RestoreResponse {
    restore_into(directory, request.base, Some(request.extra))
}

pub(crate) fn restore_into(directory: &Path, request: RestoreRequest, gc: Option<GcState>) -> RestoreResponse {
    match write(directory, request, gc) {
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
    let regions = rebuild(dir.engine.clone(), base, gc).map_err(|error| match error {
        hole @ Error::RangeNotCovered { .. } => {
            format!("{hole}; add the missing stores to the command, or pass --allow-gaps if they are lost")
        }
        error => error.to_string(),
    })?;
    dir.confirm(cluster_id).map_err(|error| error.to_string())?;
    Ok(regions)
}
