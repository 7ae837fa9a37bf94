//! Finds where the replay of the WAL must end, and searches the rest for proof that it was synced.
//!
//! Owner: [`super::check`]. Invariant: only a complete, valid record with a mark counts as proof.

use std::io::{self, Read};

use super::fragment::{self, BLOCK, Fragment};
use super::{MARK_BYTES, Marks};

/// A file's number, and an offset in it.
type Position = (u64, u64);

/// The state of one pass over all live files.
pub(super) struct Replay {
    marks: Marks,
    /// The sequence number of the first write that is not replayed, or an upper bound.
    next: Option<u64>,
    /// The end of the last replayed record.
    replayed: Position,
    /// Where the replay has ended.
    end: Option<Position>,
    /// The last end that RocksDB would not notice.
    silent_end: Option<Position>,
    /// Such an end, if a complete record with a mark follows it.
    pub(super) hole: Option<Position>,
    /// Whether a single changed byte has ended it.
    is_flipped: bool,
    /// Whether nothing of the current file has been replayed or skipped.
    is_at_file_start: bool,
    /// Whether the current file began with a fragment that is not recyclable.
    is_appended: bool,
    /// RocksDB loops forever at a recyclable header in such a file. No power loss leaves one.
    pub(super) hangs_rocksdb: bool,
    /// The fragments of the current record so far.
    partial: Option<Vec<u8>>,
}

impl Replay {
    pub(super) fn new(marks: Marks) -> Self {
        Self {
            marks,
            next: None,
            replayed: (0, 0),
            end: None,
            silent_end: None,
            hole: None,
            is_flipped: false,
            is_at_file_start: true,
            is_appended: false,
            hangs_rocksdb: false,
            partial: None,
        }
    }

    /// Reads the next file. Returns the end of the replay if synced writes follow it.
    pub(super) fn read_file(&mut self, number: u64, mut file: impl Read) -> io::Result<Option<Position>> {
        (self.is_at_file_start, self.is_appended) = (true, false);
        let (mut block, mut offset) = (Vec::with_capacity(BLOCK), 0);
        while file.by_ref().take(BLOCK as u64).read_to_end(&mut block)? > 0 {
            if self.read_block(&mut block, (number, offset)) {
                return Ok(self.end);
            }
            offset += BLOCK as u64;
            block.clear();
        }
        if self.partial.is_some() {
            self.skip((number, offset));
        }
        Ok(None)
    }

    /// Returns whether the block proves corruption.
    fn read_block(&mut self, block: &mut [u8], (file, offset): Position) -> bool {
        let mut at = 0;
        while at < block.len() && !(block.len() == BLOCK && fragment::is_padding(&block[at..])) {
            let position = (file, offset + at as u64);
            let is_header = self.end.is_none() || at == 0;
            if is_header && self.is_appended && fragment::has_recyclable_type(&block[at..]) {
                self.skip(position);
                self.hangs_rocksdb = true;
                return true;
            }
            if let Some(fragment) = fragment::parse(&block[at..], file) {
                self.is_appended |= position.1 == 0 && !fragment.is_recyclable;
                at += fragment.len;
                if self.read_fragment(&fragment, position) {
                    return true;
                }
            } else if (self.end.is_none() || self.is_at_file_start) && fragment::undo_flip(block, at, file) {
                (self.end, self.is_flipped, self.is_at_file_start) = (Some(position), true, false);
            } else {
                if self.end.is_none() && self.partial.is_none() && fragment::is_blank(&block[at..]) {
                    self.silent_end = Some(position);
                }
                self.skip(position);
                // Searching byte by byte is slow, and a recycled file has megabytes of stale blocks. Far from the
                // invalid record it suffices that every block begins with a fragment.
                let start = self.end.filter(|end| end.0 == file).map_or(0, |end| end.1);
                if offset > start + 2 * BLOCK as u64 {
                    break;
                }
                at += 1;
            }
        }
        false
    }

    /// Drops the current record, because the bytes at this position do not continue it.
    fn skip(&mut self, position: Position) {
        self.end.get_or_insert(position);
        (self.partial, self.is_at_file_start) = (None, false);
    }

    /// Returns whether the fragment completes a record that proves corruption.
    fn read_fragment(&mut self, fragment: &Fragment<'_>, (file, offset): Position) -> bool {
        if fragment.is_first == self.partial.is_some() {
            self.skip((file, offset));
        }
        if fragment.is_first {
            self.partial = Some(Vec::new());
        }
        if let Some(record) = &mut self.partial {
            record.extend_from_slice(fragment.payload);
        }
        let Some(record) = self.partial.take_if(|_| fragment.is_last) else { return false };
        let Some((sequence, count)) = batch_header(&record) else { return false };
        if std::mem::take(&mut self.is_at_file_start) {
            if self.next == Some(sequence) && self.replayed.1 > 0 {
                // Whatever ended the previous file was stale.
                (self.end, self.hole, self.is_flipped) = (None, None, false);
            } else if self.end.is_none() && self.next.is_some() && fragment.is_recyclable {
                // A database that recycles files ingests none, so only lost records leave a gap.
                (self.end, self.silent_end) = (Some(self.replayed), Some(self.replayed));
            }
        }
        if self.end.is_none() {
            self.next = Some(sequence.saturating_add(count.into()));
            self.replayed = (file, offset + fragment.len as u64);
            return false;
        }
        // Without a mark, nothing shows that the hole was never synced.
        let Some(mark) = self.marks.decode(&record) else { return false };
        if self.end == self.silent_end {
            self.hole = self.end;
        }
        // Group commit joins concurrent writes into one record, and any of them may be the synced one.
        let mut marks = record.windows(MARK_BYTES).filter_map(|bytes| self.marks.decode(bytes));
        let is_flip_synced = self.is_flipped && marks.any(|mark| mark.is_sync);
        is_flip_synced || mark.synced >= *self.next.get_or_insert(sequence)
    }
}

/// A write batch's first sequence number, and how many it takes.
fn batch_header(record: &[u8]) -> Option<(u64, u32)> {
    let (sequence, rest) = record.split_first_chunk()?;
    Some((u64::from_le_bytes(*sequence), u32::from_le_bytes(*rest.first_chunk()?)))
}
