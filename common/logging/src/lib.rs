//! The log of a store or scheduler: text or JSON, to standard error or to a file that SIGHUP reopens.
//!
//! A process builds one [`Log`] and hands its logger down; there is no global logger. The thread `log` formats and
//! writes the records, which wait for it in a bounded queue. Invariants: a record is one line, and logging neither
//! blocks nor panics. Records that find the queue or the disk full are dropped, and the log says later how many.
//! The same goes for warnings and errors that repeat too often (`limit.rs`). A blocked log never prevents an exit
//! (`bounded.rs`, [`supervisor`]).

mod bounded;
mod format;
mod hangup;
mod limit;
mod output;
mod stderr;
pub mod supervisor;
#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use slog::{Drain, Level, LevelFilter, Logger, Never, OwnedKVList, Record, b, o, record};
use slog_async::{Async, AsyncGuard};

pub use self::format::Format;
pub use self::hangup::block_sighup;
use self::limit::RateLimited;
pub use self::limit::UNLIMITED;
use self::output::Output;

/// Records that may wait for the log thread.
const QUEUE: usize = 4096;

/// The table `[log]` of a configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Section {
    /// The lowest level that is logged: `trace`, `debug`, `info`, `warning`, `error` or `critical`.
    pub level: String,
    /// The file that lines are appended to; empty means standard error.
    pub file: PathBuf,
    /// `text`, or `json` for one object per line.
    pub format: Format,
}

impl Section {
    /// A table with these values.
    pub fn new(level: &str, file: &Path, format: Format) -> Self {
        Self { level: level.to_owned(), file: file.to_owned(), format }
    }
}

impl Default for Section {
    fn default() -> Self {
        Self::new("info", Path::new(""), Format::Text)
    }
}

/// An open log. Dropping it writes the waiting records, for up to two seconds; later ones are discarded.
pub struct Log {
    logger: Logger,
    output: Arc<Output>,
    thread: Option<AsyncGuard>,
}

impl Drop for Log {
    fn drop(&mut self) {
        let thread = self.thread.take();
        bounded::run(move || drop(thread));
    }
}

impl Log {
    /// Opens a log that appends to `file`, or writes to standard error if `file` is empty.
    ///
    /// # Errors
    /// The file or its directory cannot be created or opened.
    pub fn open(level: Level, file: &Path, format: Format) -> io::Result<Self> {
        let output = Arc::new(Output::open(file)?);
        let has_colours = file.as_os_str().is_empty()
            && io::stderr().is_terminal()
            && std::env::var_os("NO_COLOR").is_none()
            && std::env::var_os("TERM").is_some_and(|terminal| terminal != "dumb");
        let is_journal = file.as_os_str().is_empty() && stderr::is_journal();
        let lines = Lines { output: output.clone(), format, has_colours, is_journal };
        let (queue, thread) = Async::new(lines).chan_size(QUEUE).thread_name("log".to_owned()).build_with_guard();
        // The filter comes before the queue, so that a record below the level costs one comparison.
        let logger = Logger::root(LevelFilter::new(RateLimited::new(queue), level).ignore_res(), o!());
        Ok(Self { logger, output, thread: Some(thread) })
    }

    /// The root logger.
    pub fn logger(&self) -> Logger {
        self.logger.clone()
    }

    /// A logger that keeps the log open until its last clone is dropped.
    pub fn into_logger(self) -> Logger {
        Logger::root(Owner { logger: self.logger(), _log: Mutex::new(self) }, o!())
    }

    /// Starts the thread that reopens the file at each SIGHUP. The process must have called [`block_sighup`].
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn reopen_on_sighup(&self) -> io::Result<()> {
        let (output, logger) = (Arc::downgrade(&self.output), self.logger());
        hangup::on_each(move || {
            if let Some(output) = output.upgrade() {
                reopen(&output, &logger);
            }
        })
    }
}

fn reopen(output: &Output, logger: &Logger) {
    match output.reopen() {
        Ok(true) => slog::info!(logger, "reopened the log file"),
        Ok(false) => slog::info!(logger, "ignoring SIGHUP: the log goes to standard error"),
        Err(error) => slog::error!(logger, "cannot reopen the log file; continuing in the old one"; "error" => %error),
    }
}

/// Prints a warning or a fatal error on standard error, wherever the log goes: `program: message`, or a JSON record.
/// Waits for up to two seconds.
pub fn report(program: &str, format: Format, level: Level, message: &str) {
    let line = match format {
        Format::Text if level == Level::Warning => format!("{program}: warning: {message}\n"),
        Format::Text => format!("{program}: {message}\n"),
        Format::Json => format::json(level, message, vec![("program", program.into())]),
    };
    stderr::print(level, line);
}

/// Like [`report`], for a fatal error that is already formatted as whole lines.
pub fn report_verbatim(text: String) {
    stderr::print(Level::Critical, text);
}

/// Formats and writes records, on the log thread.
struct Lines {
    output: Arc<Output>,
    format: Format,
    has_colours: bool,
    is_journal: bool,
}

impl Drain for Lines {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, context: &OwnedKVList) -> Result<(), Never> {
        let line = |record: &Record<'_>, context: &OwnedKVList| {
            let line = self.format.line(record, context, self.has_colours);
            if self.is_journal { stderr::with_priority(record.level(), &line) } else { line }
        };
        self.output.write(&line(record, context), |lost| {
            line(
                &record!(Level::Error, "", &format_args!("could not write log lines"), b!("lost" => lost)),
                &o!().into(),
            )
        });
        Ok(())
    }
}

/// See [`Log::into_logger`].
struct Owner {
    logger: Logger,
    /// The mutex makes it unwind safe, as slog requires.
    _log: Mutex<Log>,
}

impl Drain for Owner {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, context: &OwnedKVList) -> Result<(), Never> {
        Drain::log(&self.logger, record, context)
    }
}
