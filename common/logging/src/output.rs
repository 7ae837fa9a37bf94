//! Where lines go. Invariant: a line that a full disk has cut short is completed before the next one is written.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Standard error, or a file that can be reopened.
pub(crate) struct Output {
    /// Empty for standard error.
    path: PathBuf,
    writer: Mutex<LineWriter<Box<dyn Write + Send>>>,
}

impl Output {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let target: Box<dyn Write + Send> =
            if path.as_os_str().is_empty() { Box::new(io::stderr()) } else { Box::new(append_to(path)?) };
        Ok(Self { path: path.to_owned(), writer: Mutex::new(LineWriter::new(target)) })
    }

    /// Continues in the file that now has the path. Returns false for standard error.
    pub(crate) fn reopen(&self) -> io::Result<bool> {
        if self.path.as_os_str().is_empty() {
            return Ok(false);
        }
        // Locked first: once the new file exists, no line goes to the old one.
        let mut writer = self.writer();
        let file = append_to(&self.path)?;
        if !writer.flush() {
            writer.unwritten.clear();
            writer.lost += 1;
        }
        writer.target = Box::new(file);
        Ok(true)
    }

    /// See [`LineWriter::write`].
    pub(crate) fn write(&self, line: &str, describe_loss: impl FnOnce(u64) -> String) {
        self.writer().write(line, describe_loss);
    }

    fn writer(&self) -> MutexGuard<'_, LineWriter<Box<dyn Write + Send>>> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    File::options().create(true).append(true).open(path)
}

struct LineWriter<W> {
    target: W,
    /// The rest of the write that failed last.
    unwritten: Vec<u8>,
    /// Lines that were dropped since then.
    lost: u64,
}

impl<W: Write> LineWriter<W> {
    fn new(target: W) -> Self {
        Self { target, unwritten: Vec::new(), lost: 0 }
    }

    /// Writes `line`, after a line from `describe_loss` if earlier ones were dropped.
    fn write(&mut self, line: &str, describe_loss: impl FnOnce(u64) -> String) {
        if !self.flush() {
            self.lost += 1;
            return;
        }
        if self.lost > 0 {
            self.unwritten.extend(describe_loss(std::mem::take(&mut self.lost)).as_bytes());
        }
        self.unwritten.extend(line.as_bytes());
        self.flush();
    }

    /// Returns whether everything is written.
    fn flush(&mut self) -> bool {
        while !self.unwritten.is_empty() {
            match self.target.write(&self.unwritten) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => return false,
                Ok(written) => drop(self.unwritten.drain(..written)),
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Disk {
        data: Vec<u8>,
        capacity: usize,
    }

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            match self.capacity - self.data.len() {
                0 => Err(ErrorKind::StorageFull.into()),
                free => self.data.write(&bytes[..bytes.len().min(free)]),
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn after_a_full_disk_all_lines_are_whole_and_the_lost_ones_are_counted() {
        let mut writer = LineWriter::new(Disk { data: Vec::new(), capacity: 6 });
        let describe = |lost| format!("lost {lost}\n");
        ["one\n", "two\n", "three\n", "four\n"].into_iter().for_each(|line| writer.write(line, describe));
        writer.target.capacity = 100;
        ["five\n", "six\n"].into_iter().for_each(|line| writer.write(line, describe));
        assert_eq!(String::from_utf8(writer.target.data).unwrap(), "one\ntwo\nlost 2\nfive\nsix\n");
    }
}
