//! Logs slow requests with the time of each stage.
//!
//! Owner: the store's [`Metrics`](crate::metrics::Metrics); any request thread may log.
//!
//! Invariants: a line holds no key or value, and at most [`LINES_PER_SECOND`] are written in a second. The next line
//! counts those that were left out.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use slog::{KV, Logger, Record, Serializer, warn};
use storage::ext::stages::StageTimes;

use crate::config::SlowLogConfig;
use crate::metrics::Command;

const LINES_PER_SECOND: u32 = 10;

/// The slow-request log of a store.
pub(crate) struct SlowLog {
    threshold: Duration,
    log: Logger,
    limit: Mutex<RateLimit>,
}

/// A request that has ended.
pub(crate) struct Finished<'a> {
    pub command: Command,
    pub region_id: u64,
    pub failed: bool,
    pub ended: Instant,
    pub total: Duration,
    pub times: &'a StageTimes,
    /// The part of `total` that is in no stage.
    pub other: Duration,
}

#[derive(Default)]
struct RateLimit {
    /// The start of the current second, and its lines.
    window: Option<(Instant, u32)>,
    suppressed: u64,
}

impl SlowLog {
    pub fn new(config: &SlowLogConfig, log: Logger) -> Self {
        Self { threshold: config.threshold.duration(), log, limit: Mutex::default() }
    }

    /// Logs the request if it was slow and the rate limit allows. Returns whether it was slow.
    pub fn record(&self, request: &Finished<'_>) -> bool {
        if request.total < self.threshold {
            return false;
        }
        let admitted = self.limit.lock().unwrap_or_else(PoisonError::into_inner).admit(request.ended);
        if let Some(suppressed) = admitted {
            warn!(self.log, #logging::UNLIMITED, "slow request";
                "command" => request.command.name(), "region" => request.region_id,
                "failed" => request.failed, "total_ms" => millis(request.total), Stages(request),
                "suppressed" => suppressed);
        }
        true
    }
}

impl RateLimit {
    /// If a line may be written `now`, returns how many were suppressed since the last.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        self.window.take_if(|(start, _)| now.saturating_duration_since(*start) >= Duration::from_secs(1));
        let (_, lines) = self.window.get_or_insert((now, 0));
        if *lines == LINES_PER_SECOND {
            self.suppressed += 1;
            return None;
        }
        *lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

/// A field for each stage that a request has passed, and one for the rest of its time.
struct Stages<'a>(&'a Finished<'a>);

impl KV for Stages<'_> {
    fn serialize(&self, _: &Record<'_>, serializer: &mut dyn Serializer) -> slog::Result {
        let Finished { times, other, .. } = *self.0;
        let fields: Vec<_> =
            times.passed().map(|(stage, time)| (stage.name(), time)).chain([("other", other)]).collect();
        // slog serialises the fields of a line from the last to the first.
        fields.into_iter().rev().try_for_each(|(name, time)| serializer.emit_f64(name, millis(time)))
    }
}

fn millis(time: Duration) -> f64 {
    time.as_micros() as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_limit_are_counted_in_the_next_one() {
        let (mut limit, start) = (RateLimit::default(), Instant::now());
        let admitted: Vec<_> =
            (0..25).filter_map(|millis| limit.admit(start + Duration::from_millis(millis))).collect();
        assert_eq!(admitted, [0; 10]);
        assert_eq!(limit.admit(start + Duration::from_millis(999)), None);
        assert_eq!(limit.admit(start + Duration::from_secs(1)), Some(16));
        assert_eq!(limit.admit(start + Duration::from_secs(1)), Some(0));
    }
}
