//! Advances the resolved timestamps of the regions that serve [stale reads](storage::ext::stale_read).
//!
//! Owner: the thread `resolve`. It scans all locks of a region, which must not delay a thread that serves clients.

use std::thread::JoinHandle;
use std::time::Duration;

use slog::{Logger, debug};
use storage::kv::AnyStorage;
use storage::txn::TxnStore;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::stop::StopSignal;

/// The shortest time between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// It rests so many times as long as it has worked.
const REST: u32 = 20;
/// How long a round waits for its slowest region. The others have advanced by then.
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);

/// Works until `stop`, on a thread of its own.
///
/// # Errors
/// The operating system gives no thread.
pub(super) fn start<S: AnyStorage>(
    store: TxnStore<S>,
    stop: StopSignal,
    log: Logger,
) -> std::io::Result<JoinHandle<()>> {
    let runtime = Handle::current();
    let run = move || {
        runtime.block_on(async {
            tokio::select! {
                () = run(|| store.resolve(), log) => {}
                () = stop.stopped() => {}
            }
        });
    };
    std::thread::Builder::new().name("resolve".to_owned()).spawn(run)
}

async fn run<F: Future<Output = storage::Result<()>>>(resolve: impl Fn() -> F, log: Logger) {
    loop {
        // Waiting is not work: one slow region or an absent scheduler must not lengthen the rest.
        let (mut round, mut worked) = (Box::pin(resolve()), Duration::ZERO);
        let measured = std::future::poll_fn(|context| {
            let start = Instant::now();
            let poll = round.as_mut().poll(context);
            worked += start.elapsed();
            poll
        });
        match tokio::time::timeout(ROUND_TIMEOUT, measured).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => debug!(log, "cannot advance the resolved timestamp"; "error" => %error),
            Err(_) => debug!(log, "the resolved timestamp of some regions did not advance in time"),
        }
        drop(round);
        tokio::time::sleep(PAUSE.max(worked * REST)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_round_that_waits_or_hangs_does_not_postpone_the_next() {
        for (wait, expected) in [(3, 15), (3600, 10)] {
            let rounds = Cell::new(0);
            let resolve = || async {
                rounds.set(rounds.get() + 1);
                tokio::time::sleep(Duration::from_secs(wait)).await;
                Err(storage::Error::Stopped)
            };
            let resolver = run(resolve, Logger::root(slog::Discard, slog::o!()));
            tokio::time::timeout(Duration::from_secs(59), resolver).await.unwrap_err();
            assert_eq!(rounds.get(), expected);
        }
    }
}
