//! Counts the keys that a leader reads and writes, so that the scheduler can spread hot regions over the stores.

use proto::pdpb::TimeInterval;

use crate::peer::ticks::Ticks;

/// What was counted in some ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Count {
    read: u64,
    written: u64,
    interval: TimeInterval,
}

/// The traffic of a region since its last regular report.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    now: Count,
    /// The last full interval: reports in between repeat it, as a moment says little.
    reported: Count,
    /// The keys of scans and batch reads in the current interval and in the last full one. Only the smaller count is
    /// reported: after a single scan, a split would come when the reader has left.
    scanned: u64,
    scanned_before: u64,
}

impl Traffic {
    pub(crate) fn write(&mut self, keys: u64) {
        self.now.written += keys;
    }

    pub(crate) fn read(&mut self, reads: u64) {
        self.now.read += reads;
    }

    pub(crate) fn scan(&mut self, keys: u64) {
        self.scanned += keys;
    }

    /// Keeps one part's share after a split. With the whole load, that part would be split again and again.
    pub(crate) fn divide(&mut self, parts: u64) {
        for count in [&mut self.now, &mut self.reported] {
            (count.read, count.written) = (count.read / parts, count.written / parts);
        }
        (self.scanned, self.scanned_before) = (self.scanned / parts, self.scanned_before / parts);
    }

    /// Nothing that was counted in another role counts.
    pub(crate) fn restart(&mut self, ticks: &Ticks) {
        let interval = TimeInterval { start_timestamp: ticks.now(), end_timestamp: ticks.now() };
        *self = Self { now: Count { interval, ..Count::default() }, ..Self::default() };
    }

    /// Keys read and written, and in which ticks. Counts anew if at least `shortest` have passed.
    pub(crate) fn report(&mut self, ticks: &Ticks, shortest: u64) -> (u64, u64, TimeInterval) {
        self.now.interval.end_timestamp = ticks.now();
        if self.now.interval.end_timestamp - self.now.interval.start_timestamp >= shortest {
            self.now.read += self.scanned.min(self.scanned_before);
            self.scanned_before = std::mem::take(&mut self.scanned);
            self.reported = self.now;
            let interval = TimeInterval { start_timestamp: ticks.now(), end_timestamp: ticks.now() };
            self.now = Count { interval, ..Count::default() };
        }
        (self.reported.read, self.reported.written, self.reported.interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn a_report_tells_of_a_full_interval_and_one_in_between_repeats_it() {
        let (mut ticks, mut traffic) = (Ticks::new(1), Traffic::default());
        let pass = |ticks: &mut Ticks, count: u64| (0..count).for_each(|_| drop(ticks.advance(0, &Config::default())));
        pass(&mut ticks, 5);
        traffic.restart(&ticks);
        traffic.write(3);
        pass(&mut ticks, 4);
        let nothing = TimeInterval::default();
        assert_eq!(traffic.report(&ticks, 10), (0, 0, nothing), "too early to say");
        traffic.read(7);
        pass(&mut ticks, 6);
        let full = TimeInterval { start_timestamp: 5, end_timestamp: 15 };
        assert_eq!(traffic.report(&ticks, 10), (7, 3, full));
        traffic.write(100);
        pass(&mut ticks, 2);
        assert_eq!(traffic.report(&ticks, 10), (7, 3, full));
    }
}
