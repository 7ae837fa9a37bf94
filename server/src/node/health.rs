//! Sends the store's health report to the scheduler every second.
//!
//! Owner: one task per store. Invariant: it never waits for the disk, so that a hung disk can be reported.

use std::time::Duration;

use client::SchedulerClient;
use raftstore::Router;
use raftstore::ext::health::HealthReporter;
use slog::{Logger, debug};
use storage::Engine;
use tokio::time::timeout;

use crate::stop::StopSignal;

const INTERVAL: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(2);

/// Reports until `stop`.
pub(super) async fn run<E: Engine>(
    store_id: u64,
    router: Router<E>,
    scheduler: SchedulerClient,
    stop: StopSignal,
    log: Logger,
) {
    let report_forever = async {
        let mut reporter = HealthReporter::new(store_id);
        loop {
            let health = reporter.report(&router);
            // A report that is retried for long would pass for a recent one.
            let replicas = timeout(MAX_DELAY, scheduler.report_replicas(reporter.replicas(&router, &health)));
            let (health, replicas) = tokio::join!(scheduler.report_health(health), replicas);
            if let Err(error) = health.and(replicas.unwrap_or(Ok(()))) {
                debug!(log, "cannot send the health report"; "error" => %error);
            }
            tokio::time::sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        () = report_forever => {}
        () = stop.stopped() => {}
    }
}
