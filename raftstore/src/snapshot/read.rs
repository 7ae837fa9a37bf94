//! Reading what a snapshot consists of: the bytes of its files, to be sent; the pairs in such bytes, as they come in.

use std::{collections::VecDeque, io::Read, sync::Arc};

use bytes::Bytes;

use super::{SnapshotId, SnapshotStore, store::Made};
use crate::error::{Error, Result};

/// The bytes of all files of an offered snapshot, one after the other. Once something was read, the offer ends with this value.
pub struct SnapshotSource {
    store: SnapshotStore,
    id: SnapshotId,
    /// Keeps the files; there until the value is dropped.
    made: Option<Arc<Made>>,
    /// Names of the files that were not opened yet.
    files: VecDeque<String>,
    current: Option<Box<dyn Read + Send>>,
    is_begun: bool,
}

impl SnapshotSource {
    pub(super) fn new(store: SnapshotStore, id: SnapshotId, made: Arc<Made>) -> Self {
        let files = made.meta.cf_files.iter().map(|file| made.files.data_file(&file.cf)).collect();
        SnapshotSource { store, id, made: Some(made), files, current: None, is_begun: false }
    }

    /// The next bytes, at most `limit` and at least one; `None` at the end.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`](crate::Error::SnapshotIo).
    pub fn next_chunk(&mut self, limit: usize) -> Result<Option<Bytes>> {
        self.is_begun = true;
        loop {
            if self.current.is_none() {
                let Some(file) = self.files.pop_front() else { return Ok(None) };
                self.current = Some(self.store.open(&file)?);
            }
            let Some(file) = &mut self.current else { continue };
            let mut chunk = Vec::with_capacity(limit);
            file.take(limit as u64).read_to_end(&mut chunk)?;
            if !chunk.is_empty() {
                return Ok(Some(chunk.into()));
            }
            self.current = None;
        }
    }

    /// The receiver has turned the transfer away and taken nothing: the offer stands as if nothing had been read.
    pub fn put_back(mut self) {
        self.is_begun = false;
    }
}

impl Drop for SnapshotSource {
    fn drop(&mut self) {
        self.current = None;
        if let Some(made) = self.made.take().filter(|_| self.is_begun) {
            self.store.withdraw(self.id, made);
        }
    }
}

/// Bytes of the two lengths before each pair.
const HEAD: usize = 8;

/// The longest pair that is believed, twice the largest entry that any configuration allows; anything longer means that the bytes are no pairs.
const MAX_PAIR: usize = 64 << 20;

/// Cuts the bytes of a file into pairs, wherever the pieces end in which they come.
#[derive(Default)]
pub(super) struct PairCutter {
    /// The beginning of a pair whose end has not come yet.
    rest: Vec<u8>,
}

impl PairCutter {
    /// Takes the next bytes and hands on the pairs that are complete.
    pub(super) fn feed(&mut self, bytes: &[u8], mut each: impl FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        self.rest.extend_from_slice(bytes);
        let mut done = 0;
        while let Some((key, value)) = first_pair(&self.rest[done..]) {
            each(key, value)?;
            done += HEAD + key.len() + value.len();
        }
        self.rest.drain(..done);
        // Before its bytes are collected.
        match announced(&self.rest) {
            Some(length) if length > MAX_PAIR => {
                Err(Error::Snapshot(format!("key-value pair too large: {length} bytes")))
            }
            _ => Ok(()),
        }
    }

    /// Whether the last pair has come to its end.
    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }
}

/// How long the pair at the beginning of `bytes` is said to be.
fn announced(bytes: &[u8]) -> Option<usize> {
    let (key_length, bytes) = bytes.split_first_chunk::<4>()?;
    let value_length = bytes.first_chunk::<4>()?;
    Some((u32::from_le_bytes(*key_length) as usize).saturating_add(u32::from_le_bytes(*value_length) as usize))
}

/// The pair at the beginning of `bytes`, if all of it is there.
fn first_pair(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (key_length, bytes) = bytes.split_first_chunk::<4>()?;
    let (value_length, bytes) = bytes.split_first_chunk::<4>()?;
    let (key, bytes) = bytes.split_at_checked(u32::from_le_bytes(*key_length) as usize)?;
    Some((key, bytes.get(..u32::from_le_bytes(*value_length) as usize)?))
}
