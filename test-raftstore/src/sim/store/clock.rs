//! The clocks by which stores count their leases: they are fast or slow, stand still for a moment, and jump ahead.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use raftstore::Clock;

use crate::rng::SeededRng;

/// A clock stands still for so many microseconds at the most before it catches up. It is less than what ticks that come
/// late take off a lease.
const LONGEST_STOP: u64 = 20_000;

/// The clock of one store. It outlives its crashes.
pub struct StoreClock {
    /// True time in microseconds.
    true_time: Arc<AtomicU64>,
    course: Mutex<Course>,
}

/// How a clock runs for a while.
struct Leg {
    /// True time of its end.
    end: u64,
    /// Thousandths of a true microsecond that it shows for one.
    speed: u64,
    /// Microseconds by which it jumps at the end.
    jump: u64,
}

struct Course {
    rng: SeededRng,
    /// How far its speed may be off, in thousandths.
    drift: u64,
    /// True time for which `shown` holds.
    at: u64,
    /// Nanoseconds.
    shown: u64,
    leg: Leg,
}

impl Course {
    fn draw_leg(&mut self) {
        let still = self.rng.within(1..=LONGEST_STOP);
        let (length, speed, jump) = match self.rng.below(8) {
            0 => (still, 0, still),
            1 => (self.rng.within(1..=500_000), 1000, self.rng.within(1..=1_000_000)),
            2 | 3 => (self.rng.within(100_000..=2_000_000), 1000 + self.drift, 0),
            4 => (self.rng.within(100_000..=2_000_000), 1000, 0),
            _ => (self.rng.within(100_000..=2_000_000), 1000 - self.drift, 0),
        };
        self.leg = Leg { end: self.at + length, speed, jump };
    }

    fn run_to(&mut self, true_time: u64) {
        self.shown += (true_time - self.at) * self.leg.speed;
        self.at = true_time;
    }

    fn at(&mut self, true_time: u64) -> u64 {
        while self.leg.end <= true_time {
            self.run_to(self.leg.end);
            self.shown += self.leg.jump * 1000;
            self.draw_leg();
        }
        self.run_to(true_time);
        self.shown
    }
}

impl StoreClock {
    /// A clock whose speed is off by up to `drift` thousandths, over the true time of the run.
    pub fn new(true_time: Arc<AtomicU64>, rng: SeededRng, drift: u64) -> Self {
        let leg = Leg { end: 0, speed: 0, jump: 0 };
        Self { true_time, course: Mutex::new(Course { rng, drift, at: 0, shown: 1, leg }) }
    }
}

impl StoreClock {
    /// A clock that shows the true time.
    pub fn exact(true_time: Arc<AtomicU64>) -> Self {
        let (rng, leg) = (SeededRng::stream(0, "clock"), Leg { end: u64::MAX, speed: 1000, jump: 0 });
        Self { true_time, course: Mutex::new(Course { rng, drift: 0, at: 0, shown: 1, leg }) }
    }
}

impl Clock for StoreClock {
    fn now(&self) -> u64 {
        self.course.lock().unwrap_or_else(PoisonError::into_inner).at(self.true_time.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_are_slow_only_as_far_as_they_may() {
        const STEP: u64 = 400_000;
        for seed in 0..50 {
            let true_time = Arc::new(AtomicU64::new(0));
            let clock = StoreClock::new(true_time.clone(), SeededRng::stream(seed, "clock"), 100);
            let passed = (1..200).map(|step| {
                let before = clock.now();
                true_time.store(step * STEP, Ordering::Relaxed);
                (clock.now() - before) / 1000
            });
            let passed: Vec<u64> = passed.collect();
            assert!(passed.iter().all(|micros| *micros >= STEP * 9 / 10 - LONGEST_STOP), "{passed:?}");
            assert!(passed.iter().any(|micros| *micros < STEP) && passed.iter().any(|micros| *micros > 2 * STEP));
        }
    }
}
