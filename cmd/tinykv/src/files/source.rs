//! The input of an import as lines of text, which can be read any number of times.
//!
//! Decoding never substitutes a character: a malformed byte is an error with its line.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

use super::{at, is_standard_stream, truncation};
use crate::error::{Error, Result};

const CHUNK_BYTES: usize = 64 << 10;
/// The longest row: a 32 MiB pair, the most that a store can accept, at five characters for each byte.
pub const MAX_ROW_BYTES: usize = 161 << 20;

const SAVE_AS_CSV: &str = "a spreadsheet workbook or ZIP archive; save the sheet as \"CSV UTF-8\" and import that file";
const DECOMPRESS: &str = "compressed; decompress it into a pipe to `tinykv import -`";
const UTF_32: &str = "encoded as UTF-32; save it as UTF-8";
/// The first bytes of files that users mistake for text, and what to tell them.
const SIGNATURES: [(&[u8], &str); 7] = [
    (b"PK\x03\x04", SAVE_AS_CSV),
    (b"\xd0\xcf\x11\xe0", SAVE_AS_CSV),
    (b"\x1f\x8b", DECOMPRESS),
    (b"\x28\xb5\x2f\xfd", DECOMPRESS),
    (b"\xfd7zXZ", DECOMPRESS),
    (b"\xff\xfe\0\0", UTF_32),
    (b"\0\0\xfe\xff", UTF_32),
];

/// An open input.
pub struct Source {
    /// The name in messages.
    pub name: PathBuf,
    file: File,
    encoding: &'static Encoding,
    /// The length of the byte order mark.
    start: u64,
    /// The length and modification time when it was opened.
    version: (u64, SystemTime),
    /// Whether its lines are the pairs of the user's file, and not the lines of that file.
    pub is_derived: bool,
}

impl Source {
    /// Opens `path`. Standard input and other pipes are copied to a temporary file first.
    pub fn open(path: &Path, encoding: Option<&'static Encoding>) -> Result<Self> {
        if is_standard_stream(path) {
            return Self::spool(Path::new("standard input"), io::stdin().lock(), encoding);
        }
        let file = File::open(path).map_err(at(path))?;
        match file.metadata().map_err(at(path))?.file_type() {
            kind if kind.is_file() => Self::new(path, file, encoding),
            kind if kind.is_dir() => Err(at(path)(io::ErrorKind::IsADirectory.into())),
            _ => Self::spool(path, file, encoding),
        }
    }

    /// Copies `input` to a temporary file without a name.
    pub fn spool(name: &Path, mut input: impl Read, encoding: Option<&'static Encoding>) -> Result<Self> {
        Self::new(name, temporary_copy(name, |file| io::copy(&mut input, file).map(drop))?, encoding)
    }

    /// A temporary source of the same name, into which `fill` writes one line for each pair.
    pub fn derive(&self, fill: impl FnOnce(&mut File) -> io::Result<()>) -> Result<Self> {
        Ok(Self { is_derived: true, ..Self::new(&self.name, temporary_copy(&self.name, fill)?, None)? })
    }

    fn new(name: &Path, file: File, encoding: Option<&'static Encoding>) -> Result<Self> {
        let mut head = [0; 8];
        let length = file.read_at(&mut head, 0).map_err(at(name))?;
        let head = &head[..length];
        if let Some((_, what)) = SIGNATURES.iter().find(|(signature, _)| head.starts_with(signature)) {
            return Err(Error::Usage(format!("{} is {what}", name.display())));
        }
        let unmarked = match head {
            [1..=255, 0, 1..=255, 0, ..] => UTF_16LE,
            [0, 1..=255, 0, 1..=255, ..] => UTF_16BE,
            _ => UTF_8,
        };
        let (encoding, start) = Encoding::for_bom(head).unwrap_or((encoding.unwrap_or(unmarked), 0));
        let version = version(&file).map_err(at(name))?;
        Ok(Self { name: name.to_owned(), file, encoding, start: start as u64, version, is_derived: false })
    }

    /// The length of the content in bytes, without a byte order mark.
    pub fn length(&self) -> u64 {
        self.version.0.saturating_sub(self.start)
    }

    pub fn has_byte_order_mark(&self) -> bool {
        self.start > 0
    }

    /// Fails if a program has written to the file since it was opened.
    pub fn check_unchanged(&self) -> Result<()> {
        if version(&self.file).map_err(at(&self.name))? == self.version {
            return Ok(());
        }
        Err(Error::Usage(format!("{} changed during the import; import it again", self.name.display())))
    }

    /// What a message calls a line.
    pub fn position(&self, line: u64) -> String {
        format!("{} {line}", if self.is_derived { "pair" } else { "line" })
    }

    /// Whether the input ends within `line`. This reads all lines up to that one.
    pub fn ends_within(&self, line: u64) -> bool {
        matches!(self.lines(line.saturating_sub(1)).read(), Ok(Some((_, text))) if !text.ends_with(['\r', '\n']))
    }

    pub fn error(&self, line: u64, reason: impl Into<String>) -> Error {
        if self.is_derived {
            return Error::Usage(format!("{} {}: {}", self.name.display(), self.position(line), reason.into()));
        }
        Error::Line { path: self.name.clone(), line, reason: reason.into() }
    }

    /// The text after the first `skipped` lines as UTF-8, however long its lines are.
    pub fn text(&self, skipped: u64) -> Result<impl Read + '_> {
        let mut lines = self.lines(0);
        while lines.number < skipped && lines.read()?.is_some() {}
        Ok(Text(lines))
    }

    /// The lines after the first `skipped` ones.
    pub fn lines(&self, skipped: u64) -> Lines<'_> {
        Lines {
            source: self,
            decoder: self.encoding.new_decoder_without_bom_handling(),
            offset: self.start,
            text: String::new(),
            taken: 0,
            state: State::Reading,
            skipped,
            number: 0,
            has_bare_returns: false,
            unterminated: None,
        }
    }
}

fn temporary_copy(name: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> Result<File> {
    tempfile::tempfile().and_then(|mut file| fill(&mut file).map(|()| file)).map_err(|error| {
        let (name, directory) = (name.display(), std::env::temp_dir());
        Error::Usage(format!("cannot copy {name} to {}: {error}; TMPDIR sets the directory", directory.display()))
    })
}

fn version(file: &File) -> io::Result<(u64, SystemTime)> {
    let metadata = file.metadata()?;
    Ok((metadata.len(), metadata.modified()?))
}

#[derive(PartialEq)]
enum State {
    Reading,
    Ended,
    /// A malformed byte follows the decoded text.
    Malformed,
    /// The input ends within a character.
    Incomplete,
}

struct Text<'a>(Lines<'a>);

impl Read for Text<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Self(lines) = self;
        while lines.taken == lines.text.len() {
            match lines.state {
                State::Reading => lines.decode_chunk().map_err(|error| io::Error::other(error.to_string()))?,
                State::Ended => break,
                State::Malformed | State::Incomplete => return Err(io::Error::other(lines.decoding_failure())),
            }
        }
        let length = (&lines.text.as_bytes()[lines.taken..]).read(buffer)?;
        lines.taken += length;
        Ok(length)
    }
}

/// One pass over a [`Source`]. A line ends with LF, CR LF or CR.
pub struct Lines<'a> {
    pub source: &'a Source,
    decoder: Decoder,
    offset: u64,
    /// Decoded text, of which the first `taken` bytes have been returned.
    text: String,
    taken: usize,
    state: State,
    skipped: u64,
    number: u64,
    /// Whether the first line ends with CR alone. Otherwise a final CR may be half of a line end.
    has_bare_returns: bool,
    /// The number of the latest line, if it lacks a whole line end.
    pub unterminated: Option<u64>,
}

impl Lines<'_> {
    /// The next line's number, and its text with its terminator.
    pub fn read(&mut self) -> Result<Option<(u64, &str)>> {
        loop {
            let length = self.next_length()?;
            if length == 0 {
                return Ok(None);
            }
            self.number += 1;
            self.taken += length;
            let last = self.text.as_bytes()[self.taken - 1];
            let is_terminated = last == b'\n' || (last == b'\r' && self.has_bare_returns);
            self.has_bare_returns |= self.number == 1 && last == b'\r';
            self.unterminated = (!is_terminated).then_some(self.number);
            if self.number > self.skipped {
                return Ok(Some((self.number, &self.text[self.taken - length..self.taken])));
            }
        }
    }

    fn next_length(&mut self) -> Result<usize> {
        let mut searched = 0;
        loop {
            let rest = &self.text.as_bytes()[self.taken..];
            match memchr::memchr2(b'\n', b'\r', &rest[searched..]).map(|end| searched + end) {
                // The LF of a CR LF may be in the next chunk.
                Some(end) if &rest[end..] == b"\r" && self.state == State::Reading => searched = end,
                Some(end) => return Ok(end + if rest[end..].starts_with(b"\r\n") { 2 } else { 1 }),
                None => searched = rest.len(),
            }
            let reason = match self.state {
                State::Ended => return Ok(rest.len()),
                State::Malformed | State::Incomplete => self.decoding_failure(),
                State::Reading if rest.len() > MAX_ROW_BYTES => {
                    format!("the line is longer than the limit of {} MiB", MAX_ROW_BYTES >> 20)
                }
                State::Reading => {
                    self.decode_chunk()?;
                    continue;
                }
            };
            return Err(self.source.error(self.number + 1, reason));
        }
    }

    fn decoding_failure(&self) -> String {
        let reason = format!(
            "the text is not valid {}; name its encoding, such as --encoding windows-1252 (Western European), \
             windows-1251 (Cyrillic), shift_jis or gbk, or save the file as UTF-8",
            self.source.encoding.name()
        );
        if self.state == State::Incomplete {
            return format!("the last character is incomplete: {}. Otherwise {reason}", truncation::REMEDY);
        }
        reason
    }

    fn decode_chunk(&mut self) -> Result<()> {
        self.text.drain(..std::mem::take(&mut self.taken));
        let mut chunk = vec![0; CHUNK_BYTES];
        let length = self.source.file.read_at(&mut chunk, self.offset).map_err(at(&self.source.name))?;
        self.offset += length as u64;
        let room = self.decoder.max_utf8_buffer_length_without_replacement(length);
        let mut decoded = String::with_capacity(room.expect("invariant: a chunk's length does not overflow"));
        let (result, _) =
            self.decoder.decode_to_string_without_replacement(&chunk[..length], &mut decoded, length == 0);
        self.text.push_str(&decoded);
        self.state = match result {
            DecoderResult::InputEmpty if length == 0 => State::Ended,
            DecoderResult::InputEmpty => State::Reading,
            DecoderResult::Malformed(..) if length == 0 => State::Incomplete,
            DecoderResult::Malformed(..) => State::Malformed,
            DecoderResult::OutputFull => unreachable!("invariant: the buffer has room for any chunk"),
        };
        Ok(())
    }
}
