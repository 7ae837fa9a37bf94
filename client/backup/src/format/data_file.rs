//! Data files: one zstd frame of records in ascending key order, which age may then encrypt.
//!
//! A record is three varints (key length; value length plus one, or 0 for a deletion; expiry), the key and the value.

use std::ops::Range;

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};

use super::{DataFile, checksum};
use crate::keys::Keys;
use crate::model::{Dataset, Entry};

/// The fastest regular level: a backup competes with the cluster for CPU time.
const ZSTD_LEVEL: i32 = 1;
/// Above any file that is written, since a store accepts no value of more than 32 MiB. It bounds a reader's allocation.
const MAX_UNCOMPRESSED_SIZE: u64 = 128 << 20;
const MAX_VARINTS_SIZE: usize = 30;

/// A put, or without a value a deletion.
pub(crate) struct Record {
    pub(crate) key: Bytes,
    pub(crate) value: Option<Bytes>,
    pub(crate) expires_at: u64,
}

impl Record {
    pub(crate) fn into_entry(self) -> Option<Entry> {
        Some(Entry { key: self.key, value: self.value?, expires_at: self.expires_at })
    }
}

/// Collects the records of one file.
pub(crate) struct Builder {
    limit: usize,
    buffer: Vec<u8>,
    first: Range<usize>,
    last: Range<usize>,
    puts: u64,
    deletions: u64,
}

impl Builder {
    pub(crate) fn new(limit: u64) -> Self {
        Self { limit: limit as usize, buffer: Vec::new(), first: 0..0, last: 0..0, puts: 0, deletions: 0 }
    }

    pub(crate) fn size(&self) -> u64 {
        self.buffer.len() as u64
    }

    /// Whether a record fits. One that exceeds the limit gets a file to itself, which a merge can then skip unread.
    pub(crate) fn has_room(&self, key: &[u8], value: Option<&[u8]>) -> bool {
        self.buffer.is_empty() || self.buffer.len() + record_size(key, value) <= self.limit
    }

    pub(crate) fn push(&mut self, key: &[u8], value: Option<&[u8]>, expires_at: u64) {
        if self.buffer.is_empty() {
            self.buffer.reserve_exact(self.limit.max(record_size(key, value)));
        }
        for number in [key.len() as u64, value.map_or(0, |value| value.len() as u64 + 1), expires_at] {
            encode_varint(number, &mut self.buffer);
        }
        self.last = self.buffer.len()..self.buffer.len() + key.len();
        if self.puts + self.deletions == 0 {
            self.first = self.last.clone();
        }
        self.buffer.extend_from_slice(key);
        self.buffer.extend_from_slice(value.unwrap_or_default());
        *if value.is_some() { &mut self.puts } else { &mut self.deletions } += 1;
    }

    /// Compresses the records, and returns the file's description and contents.
    pub(crate) fn finish(self, path: String, dataset: Dataset, keys: Option<&Keys>) -> (DataFile, Bytes) {
        let mut stored = zstd::bulk::compress(&self.buffer, ZSTD_LEVEL).expect("invariant: zstd sizes its own output");
        if let Some(keys) = keys {
            stored = keys.encrypt(&stored);
        }
        let file = DataFile {
            path,
            dataset,
            first: Bytes::copy_from_slice(&self.buffer[self.first]),
            last: Bytes::copy_from_slice(&self.buffer[self.last]),
            puts: self.puts,
            deletions: self.deletions,
            size: stored.len() as u64,
            uncompressed_size: self.buffer.len() as u64,
            checksum: checksum(&stored),
        };
        (file, stored.into())
    }
}

fn record_size(key: &[u8], value: Option<&[u8]>) -> usize {
    MAX_VARINTS_SIZE + key.len() + value.map_or(0, <[u8]>::len)
}

/// Compares a file with its description. The error completes a sentence that starts with the file's name.
pub(crate) fn check(file: &DataFile, stored: &[u8]) -> Result<(), String> {
    match stored.len() as u64 {
        size if size < file.size => Err(format!("is truncated ({size} of {} bytes)", file.size)),
        size if size > file.size => Err(format!("is corrupted ({size} instead of {} bytes)", file.size)),
        _ if checksum(stored) != file.checksum => Err("is corrupted (its checksum does not match)".to_owned()),
        _ => Ok(()),
    }
}

/// The records of a valid file. They share its buffer.
pub(crate) struct Records {
    buffer: Bytes,
    position: usize,
}

/// Where one record's parts are in a buffer.
struct Parts {
    key: Range<usize>,
    value: Option<Range<usize>>,
    expires_at: u64,
    end: usize,
}

impl Parts {
    fn at(buffer: &[u8], position: usize) -> Option<Self> {
        let mut rest = &buffer[position..];
        let mut number = || decode_varint(&mut rest).ok();
        let (key_size, tag, expires_at) =
            (usize::try_from(number()?).ok()?, usize::try_from(number()?).ok()?, number()?);
        let start = buffer.len() - rest.len();
        let key_end = start.checked_add(key_size)?;
        let end = key_end.checked_add(tag.saturating_sub(1)).filter(|end| *end <= buffer.len())?;
        Some(Self { key: start..key_end, value: (tag != 0).then_some(key_end..end), expires_at, end })
    }
}

impl Records {
    /// Decompresses and validates a file's zstd frame. The error is like that of [`check`].
    pub(crate) fn open(file: &DataFile, frame: &[u8]) -> Result<Self, String> {
        let buffer = zstd::bulk::decompress(frame, file.uncompressed_size.min(MAX_UNCOMPRESSED_SIZE) as usize)
            .map_err(|error| format!("is corrupted (zstd: {error})"))?;
        Self::validate(file, &buffer).ok_or("is corrupted (its records do not match the manifest)")?;
        Ok(Self { buffer: buffer.into(), position: 0 })
    }

    fn validate(file: &DataFile, buffer: &[u8]) -> Option<()> {
        let (mut position, mut puts, mut deletions, mut last) = (0, 0, 0, None);
        while position < buffer.len() {
            let parts = Parts::at(buffer, position)?;
            let key = &buffer[parts.key];
            last.replace(key).map_or(key == file.first, |previous| previous < key).then_some(())?;
            *if parts.value.is_some() { &mut puts } else { &mut deletions } += 1;
            position = parts.end;
        }
        (last? == file.last && (puts, deletions) == (file.puts, file.deletions)).then_some(())
    }
}

impl Iterator for Records {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        let Parts { key, value, expires_at, end } = Parts::at(&self.buffer, self.position)?;
        self.position = end;
        Some(Record { key: self.buffer.slice(key), value: value.map(|value| self.buffer.slice(value)), expires_at })
    }
}
