//! A line on a terminal that tells how far a long step is. Elsewhere, a new line appears from time to time.

use std::{
    io::{IsTerminal, Write, stderr},
    time::{Duration, Instant},
};

/// The least time between two lines, without a terminal.
const INTERVAL: Duration = Duration::from_secs(15);

/// Goes away with its owner.
pub struct Progress {
    before: &'static str,
    after: &'static str,
    done: usize,
    shown: bool,
    last_line: Instant,
}

impl Progress {
    /// A line with the number between these words.
    pub fn new(before: &'static str, after: &'static str) -> Self {
        Self { before, after, done: 0, shown: stderr().is_terminal(), last_line: Instant::now() }
    }

    /// One more is done.
    pub fn advance(&mut self) {
        self.done += 1;
        let line = format!("    {}{}{}", self.before, self.done, self.after);
        self.print(&format!("\r\x1b[K{line}"));
        if !self.shown && self.last_line.elapsed() >= INTERVAL {
            self.last_line = Instant::now();
            eprintln!("{line}");
        }
    }

    /// Removes the line, so that other output starts in the first column.
    pub fn clear(&self) {
        self.print("\r\x1b[K");
    }

    /// Whoever cannot read the line misses nothing.
    fn print(&self, text: &str) {
        if self.shown {
            let _ = stderr().write_all(text.as_bytes());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}
