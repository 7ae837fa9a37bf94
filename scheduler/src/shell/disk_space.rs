//! Watches the data directory: its free space goes into the member's status, and its disappearance ends the process.
//!
//! Owner: one task. Invariant: it reads the disk on a thread of its own, so a hung disk blocks nothing else.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use program::FreeSpace;
use storage::Engine;

use super::replica::Replica;

const INTERVAL: Duration = Duration::from_secs(1);
/// Below this, health warns. It is a store's default reserve, and holds the longest log that no follower holds back.
const SHORT_BELOW_BYTES: u64 = 256 << 20;

/// Runs until it is aborted.
pub(super) async fn keep_measuring<E: Engine>(replica: Arc<Replica<E>>, database: PathBuf) {
    loop {
        let path = database.clone();
        match tokio::task::spawn_blocking(move || FreeSpace::of(&path)).await {
            Ok(Ok(space)) => replica.with_member(|member| {
                member.process.is_short_of_space = space.available < SHORT_BELOW_BYTES;
                member.process.lacks_inodes = space.lacks_inodes;
            }),
            // Writes to its open files still succeed, but no restart would find them.
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::NotFound => {
                let message = format!("{} was removed or moved while the scheduler was running", database.display());
                return replica.report_error(&storage::Error::Io { message });
            }
            // The next write reports a disk that fails.
            Ok(Err(_)) | Err(_) => {}
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
