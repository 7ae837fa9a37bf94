//! Sees to it that replicas of this store can be read without their leaders, where somebody does that ([`storage::txn::stale`]).
//!
//! Owner: the thread `resolve`. It looks through all locks of a region, which can take a while, and nobody who serves clients may wait for that.

use std::thread::JoinHandle;
use std::time::Duration;

use slog::{Logger, debug};
use storage::Storage;
use storage::txn::TxnStore;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::stop::StopSignal;

/// The shortest time between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// It rests so many times as long as it has worked.
const REST: u32 = 20;

/// Works until `stop`, on a thread of its own.
///
/// # Errors
/// The operating system gives no thread.
pub(super) fn start<S: Storage>(store: TxnStore<S>, stop: StopSignal, log: Logger) -> std::io::Result<JoinHandle<()>> {
    let runtime = Handle::current();
    let run = move || {
        runtime.block_on(async {
            tokio::select! {
                () = run(store, log) => {}
                () = stop.stopped() => {}
            }
        });
    };
    std::thread::Builder::new().name("resolve".to_owned()).spawn(run)
}

async fn run<S: Storage>(store: TxnStore<S>, log: Logger) {
    loop {
        let start = Instant::now();
        if let Err(error) = store.resolve().await {
            debug!(log, "cannot advance the resolved timestamp"; "error" => %error);
        }
        tokio::time::sleep(PAUSE.max(start.elapsed() * REST)).await;
    }
}
