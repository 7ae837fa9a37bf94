//! Finds where the replay of the WAL must end, and searches the rest for proof that it was synced.
//!
//! Valid records after the end prove nothing by themselves. The WAL is corrupted if
//!
//! - a later mark says that a write which is not replayed had been synced,
//! - a later mark belongs to a synced write, and the replay ended at a single changed byte. A power loss takes whole
//!   sectors. This covers the last synced write, for which no later mark can vouch; or
//! - the replay ends in a part that a flush has synced.
//!
//! Owner: [`super::check`]. Invariant: only the MANIFEST and complete, valid records count as proof.

use std::io::{self, Read};

use super::encoding::Batch;
use super::fragment::{self, BLOCK, Fragment};
use super::manifest::Manifest;
use super::{MARK_BYTES, Marks};

/// A file's number, and an offset in it.
type Position = (u64, u64);

/// Receives the batches after the end of the replay, in order, and `None` in place of unreadable ones.
pub(super) type Observer<'a> = &'a mut dyn FnMut(Option<&Batch>);

pub(super) struct Outcome {
    /// Where files must be truncated, oldest first.
    pub(super) cuts: Vec<Position>,
    /// The end of the replay, if synced writes follow it.
    pub(super) corrupted_at: Option<Position>,
    /// The end of the last replayed record.
    pub(super) replayed: Option<Position>,
}

/// The state of one pass over all live files.
pub(super) struct Replay<'a> {
    marks: Marks,
    manifest: &'a Manifest,
    observer: Observer<'a>,
    /// The sequence number of the first write that is not replayed. Before the first record, it is an upper bound.
    next: u64,
    /// The same for the first write that is not read.
    next_unread: u64,
    /// The end of the last replayed record, or the start of the first file.
    replayed: Option<Position>,
    /// Where the replay has ended.
    end: Option<Position>,
    /// Whether a single changed byte has ended it.
    is_flipped: bool,
    /// Whether invalid bytes have ended it, in a file that is not recycled. A last record that is only cut short does
    /// not count: a full disk leaves one, and RocksDB then flushes the file's column families one at a time.
    is_end_appended: bool,
    is_corrupted: bool,
    cuts: Vec<Position>,
    file: FileState,
}

#[derive(Default)]
struct FileState {
    number: u64,
    /// Whether any of it has been replayed or skipped.
    is_begun: bool,
    /// Whether it began with a fragment that is not recyclable.
    is_appended: bool,
    /// Whether it has complete records after the end of the replay.
    has_dropped_records: bool,
    /// The fragments of the current record so far.
    partial: Option<Vec<u8>>,
}

impl<'a> Replay<'a> {
    pub(super) fn new(marks: Marks, manifest: &'a Manifest, observer: Observer<'a>) -> Self {
        let next = manifest.next_logged(manifest.last_obsolete + 1);
        Self {
            marks,
            manifest,
            observer,
            next,
            next_unread: next,
            replayed: None,
            end: None,
            is_flipped: false,
            is_end_appended: false,
            is_corrupted: false,
            cuts: Vec::new(),
            file: FileState::default(),
        }
    }

    /// Reads the next file.
    pub(super) fn read_file(&mut self, number: u64, mut file: impl Read) -> io::Result<()> {
        self.file = FileState { number, ..FileState::default() };
        // If the oldest file is missing, no later one continues the replay.
        let Manifest { first_live, number: manifest, .. } = *self.manifest;
        if self.replayed.is_none() && first_live > manifest && first_live < number.min(self.manifest.first_unsynced()) {
            (self.end, self.is_corrupted) = (Some((first_live, 0)), true);
        }
        self.replayed.get_or_insert((number, 0));
        let (mut block, mut len) = (Vec::with_capacity(BLOCK), 0);
        while file.by_ref().take(BLOCK as u64).read_to_end(&mut block)? > 0 {
            self.read_block(&mut block, len);
            len += block.len() as u64;
            block.clear();
        }
        let kept = self.replayed.filter(|(file, _)| *file == number).map_or(0, |(_, offset)| offset);
        // RocksDB never switches away from an empty file.
        if self.file.partial.is_some() || self.replayed == Some((number, 0)) {
            self.end.get_or_insert((number, kept));
            self.is_corrupted |= kept == 0 && self.is_synced(number);
        }
        self.cuts.extend((kept < len).then_some((number, kept)));
        Ok(())
    }

    pub(super) fn finish(mut self) -> Outcome {
        // Only a recycled file may end in invalid bytes although it is complete.
        let is_invalid = self.is_flipped || self.is_end_appended;
        self.is_corrupted |= is_invalid && self.end.is_some_and(|(file, _)| self.is_synced(file));
        self.is_corrupted |= self.next <= self.manifest.last_flushed;
        if self.is_corrupted && (self.next_unread == self.next || self.next_unread <= self.manifest.last_flushed) {
            (self.observer)(None);
        }
        if !self.is_corrupted && !self.file.has_dropped_records && !self.is_synced(self.file.number) {
            // RocksDB ignores invalid bytes at the very end, so the usual crash needs no change.
            self.cuts.pop_if(|(file, _)| *file == self.file.number);
        }
        let end = self.end.or(self.replayed).unwrap_or((self.manifest.first_live, 0));
        Outcome { cuts: self.cuts, corrupted_at: self.is_corrupted.then_some(end), replayed: self.replayed }
    }

    fn is_synced(&self, file: u64) -> bool {
        file < self.manifest.first_unsynced()
    }

    fn read_block(&mut self, block: &mut [u8], block_offset: u64) {
        let (file, mut at) = (self.file.number, 0);
        while at < block.len() && !(block.len() == BLOCK && fragment::is_padding(&block[at..])) {
            let offset = block_offset + at as u64;
            let is_header = self.end.is_none() || at == 0;
            if is_header && self.file.is_appended && fragment::has_recyclable_type(&block[at..]) {
                // RocksDB would loop forever here. No power loss leaves such a header.
                self.skip(offset);
                self.is_corrupted = true;
            }
            let may_continue = !self.is_corrupted && (self.end.is_none() || !self.file.is_begun);
            if let Some(fragment) = fragment::parse(&block[at..], file) {
                self.file.is_appended |= offset == 0 && !fragment.is_recyclable;
                at += fragment.len;
                self.read_fragment(&fragment, offset);
            } else if may_continue && fragment::undo_flip(block, at, file) {
                (self.end, self.is_flipped, self.file.is_begun) = (Some((file, offset)), true, true);
            } else {
                if fragment::is_cut_short(block, at) {
                    self.end.get_or_insert((file, offset));
                }
                self.skip(offset);
                // Searching byte by byte is slow, and a recycled file has megabytes of stale blocks. Far from the
                // invalid record it suffices that every block begins with a fragment.
                let start = self.end.filter(|end| end.0 == file).map_or(0, |end| end.1);
                if block_offset > start + 2 * BLOCK as u64 {
                    break;
                }
                at += 1;
            }
        }
    }

    /// Drops the current record, because the bytes at this offset do not continue it.
    fn skip(&mut self, offset: u64) {
        if self.end.is_none() {
            (self.end, self.is_end_appended) = (Some((self.file.number, offset)), self.file.is_appended);
        }
        (self.file.partial, self.file.is_begun) = (None, true);
    }

    fn read_fragment(&mut self, fragment: &Fragment<'_>, offset: u64) {
        if fragment.is_first == self.file.partial.is_some() {
            self.skip(offset);
        }
        if fragment.is_first {
            self.file.partial = Some(Vec::new());
        }
        if let Some(record) = &mut self.file.partial {
            record.extend_from_slice(fragment.payload);
        }
        if let Some(record) = self.file.partial.take_if(|_| fragment.is_last) {
            self.read_record(&record, offset + fragment.len as u64);
        }
    }

    fn read_record(&mut self, record: &[u8], end_offset: u64) {
        let Some(batch) = Batch::decode(record) else { return self.skip(end_offset) };
        let (file, begins_file) = (self.file.number, !std::mem::replace(&mut self.file.is_begun, true));
        // An open creates its first WAL file before its MANIFEST.
        let is_oldest_file = file == self.manifest.first_live || file < self.manifest.number;
        let begins_wal = begins_file && is_oldest_file && self.replayed == Some((file, 0));
        if batch.start > self.next && !begins_wal {
            self.end = self.end.or(self.replayed);
            self.is_corrupted |= begins_file && self.is_synced(file - 1);
        } else if begins_file && !self.is_corrupted {
            // Whatever ended the previous file was stale.
            (self.end, self.is_flipped, self.is_end_appended) = (None, false, false);
        }
        let follows_gap = batch.start > self.next_unread;
        self.next_unread = self.manifest.next_logged(batch.end);
        if self.end.is_none() {
            (self.next, self.replayed) = (self.next_unread, Some((file, end_offset)));
            return;
        }
        self.file.has_dropped_records = true;
        if follows_gap {
            (self.observer)(None);
        }
        (self.observer)(Some(&batch));
        self.is_corrupted = self.is_corrupted || self.proves_sync(record);
    }

    fn proves_sync(&self, record: &[u8]) -> bool {
        // Group commit joins concurrent writes into one record, and any of them may be the synced one.
        let mut marks = record.windows(MARK_BYTES).filter_map(|bytes| self.marks.decode(bytes));
        self.marks.decode(record).is_some_and(|mark| mark.synced >= self.next)
            || (self.is_flipped && marks.any(|mark| mark.is_sync))
    }
}
