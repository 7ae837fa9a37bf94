//! Watches the data directory: its free space goes into the member's status, and its removal ends the process.
//!
//! Owner: one task. Invariant: it reads the disk on a thread of its own, so a hung disk blocks nothing else.

use std::sync::Arc;
use std::time::Duration;

use program::{FreeSpace, OpenDirectory};
use storage::Engine;

use super::replica::Replica;

const INTERVAL: Duration = Duration::from_secs(1);
/// Below this, health warns. It is a store's default reserve, and holds the longest log that no follower holds back.
const SHORT_BELOW_BYTES: u64 = 256 << 20;

/// Runs until it is aborted.
pub(super) async fn keep_measuring<E: Engine>(replica: Arc<Replica<E>>, database: Arc<OpenDirectory>) {
    loop {
        let held = database.clone();
        match tokio::task::spawn_blocking(move || (held.is_gone(), FreeSpace::of(held.path()))).await {
            Ok((true, _)) => {
                let path = database.path().display();
                let message = format!("{path} was removed or replaced while the scheduler was running");
                return replica.report_error(&storage::Error::Io { message });
            }
            Ok((_, Ok(space))) => replica.with_member(|member| {
                member.process.is_short_of_space = space.available < SHORT_BELOW_BYTES;
                member.process.lacks_inodes = space.lacks_inodes;
            }),
            // The next write reports a disk that fails.
            _ => {}
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
