//! `FILE.part`, which an export fills, and `FILE.part.json`, which says what is in it.
//!
//! An export continues a part only if the record names the same job and the part's content matches the record's
//! checksum. Neither file therefore needs to be synced before the end.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use crc64fast::Digest;
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use super::progress::{self, Dataset};
use super::spelling::{Lines, Spelling};
use super::{Entry, Format, at};
use crate::error::{Error, Result};

/// What an export was asked to write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub dataset: Dataset,
    pub format: Format,
    pub from: Vec<u8>,
    pub to: Option<Vec<u8>>,
    #[serde(default = "as_in_earlier_releases")]
    pub is_for_spreadsheet: bool,
}

fn as_in_earlier_releases() -> bool {
    true
}

impl Job {
    pub fn spelling(&self) -> Spelling {
        Spelling { format: self.format, has_expiry: self.dataset.is_raw, is_for_spreadsheet: self.is_for_spreadsheet }
    }
}

/// The content of a part, which has no header.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Content {
    /// The snapshot that transactional pairs come from.
    pub timestamp: Option<u64>,
    pub pairs: u64,
    pub last_key: Option<Vec<u8>>,
    length: u64,
    checksum: u64,
    has_expiry: bool,
    has_unicode: bool,
    /// Whether an import could not tell that the backslashes of some row are escapes.
    #[serde(default)]
    needs_mark: bool,
    #[serde(default)]
    pub escaped_cells: u64,
}

/// An open and locked part.
pub struct Part {
    pub path: PathBuf,
    record_path: PathBuf,
    file: File,
    job: Job,
    digest: Digest,
    pub content: Content,
}

impl Part {
    /// Opens the part of `target`, and keeps what an interrupted run of the same job has written.
    pub fn open(target: &Path, job: Job) -> Result<Self> {
        let [path, record_path] = [".part", ".part.json"].map(|suffix| {
            let mut name = target.as_os_str().to_owned();
            name.push(suffix);
            PathBuf::from(name)
        });
        let file = OpenOptions::new().read(true).append(true).create(true).open(&path).map_err(at(&path))?;
        // Any other error means a file system without locks, where the export must still work.
        if flock(&file, FlockOperation::NonBlockingLockExclusive) == Err(rustix::io::Errno::WOULDBLOCK) {
            return Err(Error::Usage(format!("another export is writing {}", path.display())));
        }
        let mut part = Self { path, record_path, file, job, digest: Digest::new(), content: Content::default() };
        if !part.recover().map_err(at(&part.path))? {
            if part.file.metadata().map_err(at(&part.path))?.len() > 0 {
                eprintln!("note: {} is from another export or damaged; starting over", part.path.display());
            }
            part.clear()?;
        }
        Ok(part)
    }

    fn recover(&mut self) -> io::Result<bool> {
        let Some((job, content)) = progress::load::<(Job, Content)>(&self.record_path) else { return Ok(false) };
        if job != self.job || self.file.metadata()?.len() < content.length {
            return Ok(false);
        }
        let mut reader = BufReader::new((&self.file).take(content.length));
        while let chunk @ [_, ..] = reader.fill_buf()? {
            self.digest.write(chunk);
            let length = chunk.len();
            reader.consume(length);
        }
        if self.digest.sum64() != content.checksum {
            return Ok(false);
        }
        self.file.set_len(content.length)?;
        self.content = content;
        Ok(true)
    }

    /// Discards all pairs.
    pub fn clear(&mut self) -> Result<()> {
        (self.digest, self.content) = (Digest::new(), Content::default());
        self.file.set_len(0).map_err(at(&self.path))
    }

    /// Appends pairs, and records the progress.
    pub fn append(&mut self, entries: &[Entry]) -> Result<()> {
        let Some(last) = entries.last() else { return Ok(()) };
        let Lines { text, needs_mark, escaped_cells } = self.job.spelling().lines(entries);
        self.file.write_all(text.as_bytes()).map_err(at(&self.path))?;
        self.digest.write(text.as_bytes());
        let content = &mut self.content;
        content.pairs += entries.len() as u64;
        content.last_key = Some(last.key.to_vec());
        content.length += text.len() as u64;
        content.checksum = self.digest.sum64();
        content.has_expiry |= entries.iter().any(|entry| entry.expires_at.is_some());
        content.needs_mark |= needs_mark;
        content.escaped_cells += escaped_cells;
        content.has_unicode |= !text.is_ascii();
        progress::save(&self.record_path, &(&self.job, &self.content)).map_err(at(&self.record_path))
    }

    /// Removes the part, so that the next export starts from the beginning.
    pub fn discard(self) -> Result<()> {
        progress::remove(&self.record_path).map_err(at(&self.record_path))?;
        fs::remove_file(&self.path).map_err(at(&self.path))
    }

    /// Creates `target` atomically, and removes the part.
    pub fn finish(self, target: &Path) -> Result<()> {
        if self.job.format == Format::Jsonl {
            self.file.sync_all().map_err(at(&self.path))?;
            check_absent(target)?;
            fs::rename(&self.path, target).map_err(at(target))?;
        } else {
            let table = tempfile::NamedTempFile::new_in(progress::directory_of(target)).map_err(at(target))?;
            self.write_table(table.as_file()).map_err(at(target))?;
            check_absent(target)?;
            table.persist(target).map_err(|error| at(target)(error.error))?;
            fs::remove_file(&self.path).map_err(at(&self.path))?;
        }
        progress::remove(&self.record_path).map_err(at(&self.record_path))
    }

    /// Copies the rows under a header that depends on all of them. A table has a byte order mark, without which Excel
    /// misreads UTF-8, and a column for the expiry only if it needs them, so that plain data gives a plain file.
    fn write_table(&self, table: &File) -> io::Result<()> {
        let spelling = Spelling::new(self.job.format, self.content.has_expiry);
        let (mut rows, mut out) = (BufReader::new(&self.file), BufWriter::new(table));
        let header = if self.content.needs_mark { spelling.marked_header() } else { spelling.header() };
        write!(out, "{}{header}", if self.content.has_unicode { "\u{feff}" } else { "" })?;
        rows.seek(SeekFrom::Start(0))?;
        if spelling.has_expiry == self.job.spelling().has_expiry {
            io::copy(&mut rows, &mut out)?;
        } else {
            for line in rows.lines() {
                let line = line?;
                writeln!(out, "{}", line.strip_suffix(spelling.delimiter()).unwrap_or(&line))?;
            }
        }
        out.flush()?;
        table.set_permissions(self.file.metadata()?.permissions())?;
        table.sync_all()
    }
}

/// An export never replaces a file.
pub fn check_absent(target: &Path) -> Result<()> {
    if target.exists() { Err(Error::Usage(format!("{} already exists", target.display()))) } else { Ok(()) }
}
