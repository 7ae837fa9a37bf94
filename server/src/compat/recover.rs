//! The released ways to rebuild a scheduler's data directory. They block the calling thread.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use prost::Message;
use proto::recoverypb::{RestoreRequest, RestoreResponse};
use raftstore::ext::recovery::scheduler::Request;

use crate::ctl::recover::{gather, write};
use crate::ctl::{Output, Result, rebuild_scheduler};

const PROGRAM: &str = "tinykv-scheduler";

/// [`rebuild_scheduler`], for callers that do not link the `scheduler` crate. It runs `tinykv-scheduler`, which must be
/// next to the current executable, one directory up, among the programs of a test's cargo profile, or on the `PATH`.
///
/// # Errors
/// Those of [`rebuild_scheduler`], or that the program cannot be run.
#[deprecated(note = "use `rebuild_scheduler`")]
pub async fn recover_scheduler(folder: &Path, stores: &[String], margin: Duration, with_holes: bool) -> Result<Output> {
    rebuild_scheduler(folder, stores, margin, with_holes, restore_by_program).await
}

/// [`rebuild_scheduler`] with `scheduler::shell::restore`, which cannot take the stores' GC state. The barriers are
/// lost, and reads of history that only an earlier release has swept are not rejected. Prefer [`rebuild_scheduler`].
///
/// # Errors
/// Those of [`rebuild_scheduler`].
#[deprecated(note = "use `rebuild_scheduler`")]
pub async fn recover_scheduler_with(
    folder: &Path,
    stores: &[String],
    margin: Duration,
    with_holes: bool,
    restore: fn(&Path, RestoreRequest) -> RestoreResponse,
) -> Result<Output> {
    let request = gather(stores, margin, with_holes).await?;
    let gc_note = "GC barriers and safe points are lost. Set the barriers again, and do not read or flash back to a \
                   timestamp before the recovery.";
    write(folder, stores.len(), request, gc_note, |folder, request| restore(folder, request.base))
}

fn restore_by_program(directory: &Path, request: Request) -> RestoreResponse {
    run(directory, &request).unwrap_or_else(|error| RestoreResponse {
        regions: Vec::new(),
        error: format!(
            "cannot run {PROGRAM}: {error}; put this release's {PROGRAM} on the PATH, or use \
             `tinykv-ctl scheduler recover`"
        ),
    })
}

fn run(directory: &Path, request: &Request) -> io::Result<RestoreResponse> {
    let mut command = Command::new(locate()?);
    command.arg("--restore-into").arg(directory).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let sent = child.stdin.take().expect("invariant: stdin is piped").write_all(&request.encode_to_vec());
    let output = child.wait_with_output()?;
    // The program's own message explains a broken pipe, so it goes first.
    if !output.status.success() {
        return Err(io::Error::other(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim())));
    }
    sent?;
    Ok(RestoreResponse::decode(output.stdout.as_slice())?)
}

fn locate() -> io::Result<PathBuf> {
    let current = std::env::current_exe()?;
    // Cargo puts tests into PROFILE/build/PACKAGE/HASH/out.
    let profile = current.ancestors().nth(4).filter(|it| it.ends_with("build")).and_then(Path::parent);
    let mut nearby = current.ancestors().skip(1).take(2).chain(profile).map(|directory| directory.join(PROGRAM));
    Ok(nearby.find(|path| path.is_file()).unwrap_or_else(|| PROGRAM.into()))
}
