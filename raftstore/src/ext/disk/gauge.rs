//! Measures in ticks how long a stage waits for its disk, without a clock.
//!
//! Owner: the stage marks its progress, and a poller samples it at every tick. A long queue does not count as long as
//! the stage advances, and neither does time in which the store gets no ticks.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The progress of the log writer or of one apply worker.
#[derive(Debug, Default)]
pub(crate) struct Gauge {
    is_working: AtomicBool,
    /// Whether a step has ended since the last sample.
    has_advanced: AtomicBool,
    /// Whether the driver starts a round for a probe alone.
    pub(super) watches_probes: AtomicBool,
}

impl Gauge {
    /// The stage has taken a task from its queue.
    pub(crate) fn begin(&self) {
        self.is_working.store(true, Relaxed);
    }

    /// The stage has completed a part of its round.
    pub(crate) fn advance(&self) {
        self.has_advanced.store(true, Relaxed);
    }

    /// The stage has completed its round.
    pub(crate) fn end(&self) {
        self.advance();
        self.is_working.store(false, Relaxed);
    }

    /// At how many ticks in a row the stage has been at the same step, given the `previous` sample; 0 if it is idle.
    pub(super) fn sample(&self, previous: u32, has_queued_tasks: bool) -> u32 {
        let waited = if self.has_advanced.swap(false, Relaxed) { 0 } else { previous };
        if has_queued_tasks || self.is_working.load(Relaxed) { waited.saturating_add(1) } else { 0 }
    }
}

/// The progress of one of the driver's threads; see [`DiskMonitor::watch_reader`](super::DiskMonitor::watch_reader).
pub(super) struct ReaderGauge {
    progress: Box<dyn Fn() -> Option<u64> + Send>,
    last: Option<u64>,
    /// At how many ticks in a row the thread has been at the same step.
    pub(super) wait: u32,
}

impl ReaderGauge {
    pub(super) fn new(progress: Box<dyn Fn() -> Option<u64> + Send>) -> Self {
        Self { progress, last: None, wait: 0 }
    }

    pub(super) fn sample(&mut self) {
        let progress = (self.progress)();
        self.wait = if progress.is_some() && progress == self.last { self.wait.saturating_add(1) } else { 0 };
        self.last = progress;
    }
}

impl std::fmt::Debug for ReaderGauge {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ReaderGauge").field("wait", &self.wait).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_without_progress_counts() {
        let gauge = Gauge::default();
        assert_eq!((gauge.sample(0, false), gauge.sample(0, true)), (0, 1));
        gauge.begin();
        assert_eq!(gauge.sample(7, false), 8);
        gauge.advance();
        assert_eq!(gauge.sample(8, true), 1);
        gauge.end();
        assert_eq!(gauge.sample(1, false), 0);
    }
}
