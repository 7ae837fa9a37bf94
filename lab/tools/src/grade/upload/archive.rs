//! Reads zip files and tarballs, which are recognised by their contents.
//!
//! Invariants: no entry is written to disk under its name, and a damaged archive contributes no file at all.

use std::{
    cell::Cell,
    fs::File,
    io::{self, BufReader, ErrorKind, Read, Seek},
    process::{Command, Stdio},
};

use zip::{ZipArchive, result::ZipError};

use super::files::{Files, host_error, is_host_error, too_large};

/// The limits that docs/lab/grading.md states.
const MOST_BYTES: u64 = 4 << 30;
const DEEPEST: usize = 3;

/// The bytes of headers before one entry of a tarball. The `tar` crate holds them in memory.
const LARGEST_HEADER: u64 = 1 << 20;

/// How much of the limits an upload has used.
#[derive(Default)]
pub struct Usage {
    bytes: u64,
    depth: usize,
}

impl Files<'_> {
    /// Adds the files of the archive at `path`, or records why it cannot be read.
    pub(super) fn add_archive(&mut self, path: &str, file: File) -> io::Result<()> {
        self.unpacked.depth += 1;
        let result = self.unpack(path, file);
        self.unpacked.depth -= 1;
        match result {
            Err(error) if error.kind() != ErrorKind::FileTooLarge && !is_host_error(&error) => {
                let inside = format!("{path}/");
                self.texts.retain(|name, _| !name.starts_with(&inside));
                let remedy = "upload a complete .zip or .tar.gz file without a password";
                self.problems.push(format!("{path} cannot be unpacked: {error}; {remedy}"));
                Ok(())
            }
            result => result,
        }
    }

    fn unpack(&mut self, path: &str, mut file: File) -> io::Result<()> {
        if self.unpacked.depth > DEEPEST {
            return Err(io::Error::other(format!("it is inside {DEEPEST} other archives")));
        }
        if file.metadata()?.len() > MOST_BYTES {
            return Err(too_many_bytes());
        }
        let mut start = Vec::new();
        file.rewind()?;
        (&file).take(512).read_to_end(&mut start)?;
        file.rewind()?;
        match start[..] {
            [b'P', b'K', 3 | 5 | 7, ..] => self.add_zip(path, file),
            [0x1f, 0x8b, ..] => self.add_compressed(path, file, "gzip", &[]),
            [b'B', b'Z', b'h', ..] => self.add_compressed(path, file, "bzip2", &[]),
            [0xfd, b'7', b'z', b'X', b'Z', ..] => self.add_compressed(path, file, "xz", &["--memlimit=256MiB"]),
            _ if start.get(257..262) == Some(b"ustar") => self.add_tar(path, file),
            [] => Err(io::Error::other("it is empty")),
            _ => Err(io::Error::other("its format is not supported")),
        }
    }

    fn add_zip(&mut self, parent: &str, file: File) -> io::Result<()> {
        let mut zip = ZipArchive::new(BufReader::new(file)).map_err(of_zip).map_err(or_damaged)?;
        for index in 0..zip.len() {
            let entry = zip.by_index_raw(index).map_err(of_zip)?;
            let Some(path) = self.admit(parent, &String::from_utf8_lossy(entry.name_raw()))? else { continue };
            if entry.is_symlink() {
                self.skip_link(&path);
            } else if !entry.is_dir() && (self.is_source(&path) || self.is_archive(&path)) {
                if entry.encrypted() {
                    return Err(io::Error::other("it is encrypted"));
                }
                let size = entry.size();
                drop(entry);
                self.charge(size)?;
                // Reading past the declared size makes the crate verify the checksum.
                self.add_entry(&path, zip.by_index(index).map_err(of_zip)?.take(size + 1))?;
            }
        }
        Ok(())
    }

    /// Decompresses with the system's program, as tar does. This crate is not optimised, and a tarball may hold a build.
    fn add_compressed(&mut self, path: &str, file: File, program: &str, options: &[&str]) -> io::Result<()> {
        let mut command = Command::new(program);
        command.arg("-dc").args(options).stdin(file).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().map_err(host_error(&format!("cannot run {program}; install it")))?;
        let result = self.add_tar(path, child.stdout.take().expect("invariant: stdout is piped"));
        if result.is_err() {
            child.kill()?;
        }
        result.and(if child.wait()?.success() { Ok(()) } else { Err(damaged()) })
    }

    fn add_tar(&mut self, parent: &str, stream: impl Read) -> io::Result<()> {
        let allowance = Cell::new(LARGEST_HEADER);
        let mut tar = tar::Archive::new(Limited { stream: BufReader::new(stream), allowance: &allowance });
        for entry in tar.entries()? {
            let mut entry = entry.map_err(or_damaged)?;
            self.charge(entry.size().saturating_add(LARGEST_HEADER - allowance.get()))?;
            allowance.set(entry.size());
            let kind = entry.header().entry_type();
            match self.admit(parent, &String::from_utf8_lossy(&entry.path_bytes()))? {
                Some(path) if kind.is_file() => self.add_entry(&path, &mut entry)?,
                Some(path) if kind.is_symlink() || kind.is_hard_link() => self.skip_link(&path),
                _ => {}
            }
            io::copy(&mut entry, &mut io::sink())?;
            allowance.set(LARGEST_HEADER);
        }
        // A tarball ends with two empty blocks, of which the crate has read one. It does not notice a cut between entries.
        match io::copy(&mut tar.into_inner(), &mut io::sink())? {
            0 => Err(damaged()),
            _ => Ok(()),
        }
    }

    fn add_entry(&mut self, path: &str, mut contents: impl Read) -> io::Result<()> {
        if self.is_source(path) {
            self.add_source(path, contents)?;
        } else if self.is_archive(path) {
            let mut file = tempfile::tempfile().map_err(host_error("cannot create a temporary file"))?;
            io::copy(&mut contents, &mut file)?;
            self.add_archive(path, file)?;
        }
        Ok(())
    }

    fn charge(&mut self, bytes: u64) -> io::Result<()> {
        self.unpacked.bytes = self.unpacked.bytes.saturating_add(bytes);
        if self.unpacked.bytes > MOST_BYTES { Err(too_many_bytes()) } else { Ok(()) }
    }
}

fn too_many_bytes() -> io::Error {
    too_large(&format!("{} GiB in archives", MOST_BYTES >> 30))
}

/// Unlike `From`, this keeps the number of a system error.
fn of_zip(error: ZipError) -> io::Error {
    match error {
        ZipError::Io(error) => error,
        other => other.into(),
    }
}

fn or_damaged(error: io::Error) -> io::Error {
    if is_host_error(&error) { error } else { damaged() }
}

fn damaged() -> io::Error {
    io::Error::other("it is truncated or damaged")
}

/// Like [`io::Take`], with a limit that can be changed while a parser owns the stream.
struct Limited<'a, R> {
    stream: R,
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = (&mut self.stream).take(self.allowance.get()).read(buffer)?;
        self.allowance.set(self.allowance.get() - length as u64);
        Ok(length)
    }
}
