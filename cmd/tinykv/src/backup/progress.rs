//! Progress on stderr: a bar on a terminal, and otherwise a plain line every few seconds.

use std::io::Write;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ::backup::Observer;
use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressStyle};

const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The bar disappears when this is dropped.
pub struct Progress {
    bar: ProgressBar,
    phase: Mutex<Phase>,
    notes: Mutex<Vec<String>>,
}

struct Phase {
    name: String,
    steps: u64,
    total_steps: u64,
    bytes: u64,
    total_bytes: Option<u64>,
    started: Instant,
    last_line: Instant,
}

impl Phase {
    fn new(name: &str, total_steps: u64, total_bytes: Option<u64>) -> Self {
        let now = Instant::now();
        Self { name: name.to_owned(), steps: 0, total_steps, bytes: 0, total_bytes, started: now, last_line: now }
    }

    fn status(&self) -> String {
        let done = match self.total_bytes {
            Some(total) => format!("{} of {}", HumanBytes(self.bytes), HumanBytes(total)),
            None => {
                let (steps, total) = (HumanCount(self.steps), HumanCount(self.total_steps));
                format!("{steps} of {total} ranges, {}", HumanBytes(self.bytes))
            }
        };
        let rate = self.bytes as f64 / self.started.elapsed().as_secs_f64().max(0.001);
        format!("{done}, {}/s", HumanBytes(rate as u64))
    }
}

impl Progress {
    pub fn new() -> Self {
        let style = ProgressStyle::with_template("{prefix} [{bar:24}] {wide_msg}");
        let bar =
            ProgressBar::new(0).with_style(style.expect("invariant: the template is valid").progress_chars("=> "));
        Self { bar, phase: Mutex::new(Phase::new("", 0, None)), notes: Mutex::default() }
    }

    /// Removes the bar, and returns the notes.
    pub fn finish(&self) -> Vec<String> {
        self.bar.finish_and_clear();
        std::mem::take(&mut self.notes.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn print(&self, text: &str) {
        // A closed stderr must not end a backup.
        let _ = self.bar.suspend(|| writeln!(std::io::stderr(), "{text}"));
    }

    fn current(&self) -> MutexGuard<'_, Phase> {
        self.phase.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Observer for Progress {
    fn note(&self, text: &str) {
        self.print(text);
        self.notes.lock().unwrap_or_else(PoisonError::into_inner).push(text.to_owned());
    }

    fn phase(&self, name: &str, steps: u64, bytes: Option<u64>) {
        *self.current() = Phase::new(name, steps, bytes);
        self.bar.set_prefix(name.to_owned());
        self.bar.set_length(bytes.unwrap_or(steps));
        self.advance(0, 0);
    }

    fn advance(&self, steps: u64, bytes: u64) {
        let mut phase = self.current();
        phase.steps += steps;
        phase.bytes += bytes;
        if !self.bar.is_hidden() {
            self.bar.set_position(if phase.total_bytes.is_some() { phase.bytes } else { phase.steps });
            self.bar.set_message(phase.status());
        } else if phase.last_line.elapsed() >= LINE_INTERVAL {
            phase.last_line = Instant::now();
            self.print(&format!("{}: {}", phase.name, phase.status()));
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
