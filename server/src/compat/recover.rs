//! Restores a scheduler's data directory by running `tinykv-scheduler`, so that this crate need not link the scheduler.
//!
//! Blocks the calling thread until the program exits.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use prost::Message;
use proto::recoverypb::RestoreResponse;
use raftstore::records::recovery::Request;

const PROGRAM: &str = "tinykv-scheduler";

pub(super) fn restore_by_program(directory: &Path, request: Request) -> RestoreResponse {
    run(directory, &request).unwrap_or_else(|error| RestoreResponse {
        regions: Vec::new(),
        error: format!("cannot run {PROGRAM}: {error}; put this release's {PROGRAM} on the PATH, or use `tinykv-ctl scheduler recover`"),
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
    let mut nearby = current.ancestors().skip(1).take(2).map(|directory| directory.join(PROGRAM));
    Ok(nearby.find(|path| path.is_file()).unwrap_or_else(|| PROGRAM.into()))
}
