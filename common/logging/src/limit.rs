//! Limits the rate of warnings and errors, so that a lasting fault neither fills the disk nor buries other lines.
//!
//! Owner: the [`Log`](crate::Log); callers pass it before the queue. Invariants: one statement never
//! suppresses another, its next line counts the suppressed ones, and memory is bounded for each statement.

use std::collections::HashMap;
use std::fmt::{self, Write};
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use slog::{BorrowedKV, Drain, KV, Key, Level, OwnedKVList, Record, RecordStatic, Serializer, SingleKV};

/// The tag of a statement whose lines are all written: `warn!(log, #logging::UNLIMITED, "...")`.
pub const UNLIMITED: &str = "unlimited";

/// For repetitions of the same line.
const PER_LINE: Rate = Rate { burst: 3, interval: Duration::from_secs(10) };
/// For all lines of a statement. The burst leaves room for a fault that affects many regions.
const PER_STATEMENT: Rate = Rate { burst: 500, interval: Duration::from_secs(1) };

/// A token bucket, whose state is the time at which it is full again.
struct Rate {
    burst: u32,
    interval: Duration,
}

impl Rate {
    /// The state after one more line, or `None` if the bucket is empty.
    fn take(&self, full_at: Duration, now: Duration) -> Option<Duration> {
        Some(full_at.max(now) + self.interval).filter(|full_at| *full_at <= now + self.interval * self.burst)
    }
}

#[derive(Default)]
struct Statement {
    full_at: Duration,
    /// The buckets of the recent lines, by fingerprint.
    lines: HashMap<u64, Duration>,
    suppressed: u64,
}

impl Statement {
    /// If the line may be written: the number of lines that were suppressed before it.
    fn admit(&mut self, line: u64, now: Duration) -> Option<u64> {
        let of_line = PER_LINE.take(self.lines.get(&line).copied().unwrap_or_default(), now);
        let Some((of_line, full_at)) = of_line.zip(PER_STATEMENT.take(self.full_at, now)) else {
            self.suppressed += 1;
            return None;
        };
        self.full_at = full_at;
        self.lines.retain(|_, full_at| *full_at > now);
        self.lines.insert(line, of_line);
        Some(std::mem::take(&mut self.suppressed))
    }
}

/// A drain that applies the limits.
pub(crate) struct RateLimited<D> {
    drain: D,
    start: Instant,
    /// By source file and line.
    statements: Mutex<HashMap<(&'static str, u32), Statement>>,
}

impl<D> RateLimited<D> {
    pub(crate) fn new(drain: D) -> Self {
        Self { drain, start: Instant::now(), statements: Mutex::default() }
    }
}

impl<D: Drain<Ok = ()>> Drain for RateLimited<D> {
    type Ok = ();
    type Err = D::Err;

    fn log(&self, record: &Record<'_>, context: &OwnedKVList) -> Result<(), D::Err> {
        if !matches!(record.level(), Level::Warning | Level::Error) || record.tag() == UNLIMITED {
            return self.drain.log(record, context);
        }
        let line = Fingerprint::of(record, context);
        let mut statements = self.statements.lock().unwrap_or_else(PoisonError::into_inner);
        let admitted = statements.entry((record.file(), record.line())).or_default().admit(line, self.start.elapsed());
        drop(statements);
        match admitted {
            None => Ok(()),
            Some(0) => self.drain.log(record, context),
            Some(count) => {
                let origin = RecordStatic { location: record.location(), tag: record.tag(), level: record.level() };
                let fields = (SingleKV::from(("suppressed", count)), record.kv());
                self.drain.log(&Record::new(&origin, record.msg(), BorrowedKV(&fields)), context)
            }
        }
    }
}

/// A hash of a line, without the numbers that change with each retry, such as a file number in an error.
#[derive(Default)]
struct Fingerprint {
    hasher: DefaultHasher,
    skips_digits: bool,
}

impl Fingerprint {
    fn of(record: &Record<'_>, context: &OwnedKVList) -> u64 {
        let mut this = Self::default();
        // A value that cannot be formatted only makes lines look more alike.
        let _ = this.write_fmt(*record.msg());
        let _ = (record.kv(), context).serialize(record, &mut this);
        this.hasher.finish()
    }
}

impl Write for Fingerprint {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let kept = text.bytes().filter(|byte| !(self.skips_digits && byte.is_ascii_digit()));
        kept.for_each(|byte| self.hasher.write_u8(byte));
        Ok(())
    }
}

impl Serializer for Fingerprint {
    fn emit_arguments(&mut self, key: Key, value: &fmt::Arguments<'_>) -> slog::Result {
        self.skips_digits = key == "error" || key == "attempt";
        Ok(write!(self, ",{value}")?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Logs 50 lines per second for 100 s. Returns how many are written.
    fn written(line: impl Fn(u64) -> u64) -> u64 {
        let mut statement = Statement::default();
        let admit = |number| statement.admit(line(number), Duration::from_millis(20 * number));
        let counts: Vec<u64> = (0..5_000).filter_map(admit).collect();
        assert_eq!(counts.iter().map(|suppressed| suppressed + 1).sum::<u64>() + statement.suppressed, 5_000);
        assert!(statement.lines.len() <= 10, "old lines are forgotten");
        counts.len() as u64
    }

    #[test]
    fn a_flood_is_thinned_out_and_every_line_is_counted() {
        assert_eq!(written(|_| 0), 3 + 9);
        assert_eq!(written(|number| number % 2), 2 * (3 + 9));
        assert_eq!(written(|number| number), 500 + 99);
    }
}
