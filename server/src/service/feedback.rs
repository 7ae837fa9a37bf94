//! Health feedback: the slow score by which client-go steers replica reads away from a struggling store.
//!
//! The score runs from 1 to 100, in proportion to the share of recent writes that took longer than a second. A store
//! without writes scores 1. Owner: the service; all its streams share one sequence of reports.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use proto::kvrpcpb::HealthFeedback;

/// The shortest time that a score covers, and the time between two reports on one stream.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// The share is taken of at least this many writes, so that one slow write does not condemn an idle store.
const FEWEST_WRITES: u64 = 10;

/// Writes since the store started: all of them, and the slow ones.
pub(super) type Writes = (u64, u64);

/// The reports of one store.
pub(super) struct Feedback {
    store_id: u64,
    last: Mutex<Last>,
}

struct Last {
    sequence: u64,
    score: i32,
    scored_at: Instant,
    writes: Writes,
}

impl Feedback {
    /// `store_id` is 0 for a standalone server. The sequence starts at the Unix time in milliseconds, as in TiKV.
    pub fn new(store_id: u64) -> Self {
        let sequence = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64);
        Self { store_id, last: Mutex::new(Last { sequence, score: 1, scored_at: Instant::now(), writes: (0, 0) }) }
    }

    /// The next report.
    pub fn report(&self, now: Instant, writes: impl FnOnce() -> Writes) -> HealthFeedback {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if now.duration_since(last.scored_at) >= INTERVAL {
            let writes = writes();
            let (all, slow) = (writes.0 - last.writes.0, writes.1 - last.writes.1);
            let score = 1 + 99 * slow / all.max(slow).max(FEWEST_WRITES);
            *last = Last { score: score as i32, scored_at: now, writes, ..*last };
        }
        last.sequence += 1;
        HealthFeedback { store_id: self.store_id, feedback_seq_no: last.sequence, slow_score: last.score }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_score_follows_the_share_of_slow_writes() {
        let (feedback, start) = (Feedback::new(7), Instant::now());
        let report = |millis, writes| feedback.report(start + Duration::from_millis(millis), || writes);
        let reports = [
            report(1000, (100, 0)),
            report(2000, (200, 50)),
            report(2500, (300, 50)),
            report(3500, (220, 70)),
            report(4500, (221, 71)),
            report(5500, (221, 71)),
        ];
        assert_eq!(reports.map(|report| report.slow_score), [1, 50, 50, 100, 10, 1]);
        assert!(reports.is_sorted_by(|one, next| one.feedback_seq_no < next.feedback_seq_no && next.store_id == 7));
    }
}
