//! Drives the deletion of expired raw keys ([`raftstore::expiry`]): one round every `gc.interval`, at `gc.rate`.
//!
//! Owner: the thread `gc`.

use client::SchedulerClient;
use raftstore::expiry::{Expirer, Sweep};
use slog::{Logger, debug};
use storage::raw::WallClock as _;
use storage::{Engine, Result, Storage};

use crate::clock::SystemClock;
use crate::config::GcConfig;
use crate::metrics::Metrics;
use crate::snapshots::Throttle;

/// Runs until it is dropped.
pub(super) async fn keep_expiring<E: Engine, S: Storage>(
    mut expirer: Expirer<E, S>,
    scheduler: &SchedulerClient,
    config: &GcConfig,
    metrics: &Metrics,
    log: &Logger,
) {
    let throttle = Throttle::new(config.rate.0);
    loop {
        tokio::time::sleep(config.interval.duration()).await;
        // A deletion is final, so one clock that is far ahead must not be enough to cause it.
        let now = match scheduler.tso(1).await {
            Ok(timestamp) => SystemClock.unix_seconds().min(u64::try_from(timestamp.physical / 1000).unwrap_or(0)),
            Err(error) => {
                debug!(log, "cannot delete expired keys without the scheduler's time"; "error" => %error);
                continue;
            }
        };
        for sweep in expirer.due(now) {
            let region_id = sweep.region_id();
            match finish(&mut expirer, sweep, &throttle, metrics).await {
                Ok(true) => tokio::time::sleep(config.region_pause.duration()).await,
                Ok(false) => {}
                Err(error) => debug!(log, "cannot delete expired keys"; "region" => region_id, "error" => %error),
            }
        }
    }
}

/// Runs a sweep to its end. Returns whether it wrote, which wakes the region.
async fn finish<E: Engine, S: Storage>(
    expirer: &mut Expirer<E, S>,
    sweep: Sweep,
    throttle: &Throttle,
    metrics: &Metrics,
) -> Result<bool> {
    let (mut rest, mut has_written) = (Some(sweep), false);
    while let Some(sweep) = rest {
        let progress = expirer.step(sweep).await?;
        metrics.raw_expired.inc_by(progress.expired as u64);
        has_written |= progress.expired > 0;
        rest = progress.rest;
        if progress.bytes > 0 {
            throttle.take(progress.bytes).await;
        }
        tokio::task::yield_now().await;
    }
    Ok(has_written)
}
