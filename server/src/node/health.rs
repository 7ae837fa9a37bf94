//! Sends the store's health report to the scheduler every second.
//!
//! Owner: one task per store. Invariant: it never waits for the disk, so that a hung disk can be reported.

use std::sync::Arc;
use std::time::Duration;

use client::SchedulerClient;
use raftstore::Router;
use raftstore::ext::health::HealthReporter;
use slog::{Logger, debug};
use storage::Engine;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::disk_space::DiskSpace;
use crate::stop::StopSignal;

const INTERVAL: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(2);

/// Reports until `stop`, and at once whenever `report_now` is notified.
pub(super) async fn run<E: Engine>(
    store_id: u64,
    router: Router<E>,
    space: DiskSpace,
    scheduler: SchedulerClient,
    report_now: Arc<Notify>,
    stop: StopSignal,
    log: Logger,
) {
    let report_forever = async {
        let mut reporter = HealthReporter::new(store_id);
        loop {
            let health = reporter.report(&router);
            let mut replicas = reporter.replicas(&router, &health);
            replicas.lacks_inodes = space.lacks_inodes();
            // A report that is retried for long would pass for a recent one.
            let replicas = timeout(MAX_DELAY, scheduler.report_replicas(replicas));
            let (health, replicas) = tokio::join!(scheduler.report_health(health), replicas);
            if let Err(error) = health.and(replicas.unwrap_or(Ok(()))) {
                debug!(log, "cannot send the health report"; "error" => %error);
            }
            let _is_due = timeout(INTERVAL, report_now.notified()).await;
        }
    };
    tokio::select! {
        () = report_forever => {}
        () = stop.stopped() => {}
    }
}
