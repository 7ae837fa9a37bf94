//! A keyspace's bounded record of range deletions, and its two etcd values.
//!
//! - The *entries* give each deletion's keys and timestamps. Merging and shortening only ever widen them.
//! - The *summary* is one decimal timestamp, before which all deletions take effect. Commit a00e504a knows only this.
//!
//! A summary that is written together with the entries starts with `+`. Readers of a00e504a parse that as a sign. Its
//! stores replace any value that sorts before theirs, and so always remove the mark. An unmarked summary, or one
//! without readable entries, stands for a deletion of everything.
//!
//! Such a replacement can lower the summary by as long as its request was delayed, until the next announcement. Only a
//! reader that lacks the entries is affected.

#[cfg(test)]
mod tests;

use bytes::{Buf, BufMut, Bytes};

use crate::KeyRange;

const MAX_ENTRIES: usize = 64;
/// The newest entries, which are never merged.
const EXACT_ENTRIES: usize = 32;
const MAX_KEY_LEN: usize = 128;
const FORMAT: u8 = 1;
/// The id of a merged entry. No deletion has it, so none can end the others' announcements.
const MERGED: u64 = 0;

/// What a deletion may remove.
#[derive(Clone)]
pub(super) struct Deletion {
    id: u64,
    range: KeyRange,
    oldest_ts: u64,
}

impl Deletion {
    /// `id` must be unique, and not 0.
    pub(super) fn new(id: u64, range: &KeyRange, oldest_ts: u64) -> Self {
        let shortened = |key: &[u8]| key[..key.len().min(MAX_KEY_LEN)].to_vec();
        let mut end = shortened(&range.end);
        if end.len() < range.end.len() {
            // Round up, if need be to the unbounded end.
            while end.pop_if(|last| *last == u8::MAX).is_some() {}
            if let Some(last) = end.last_mut() {
                *last += 1;
            }
        }
        Self { id, range: KeyRange { start: shortened(&range.start).into(), end: end.into() }, oldest_ts }
    }

    fn overlaps(&self, range: &KeyRange) -> bool {
        let starts_in_time = |one: &KeyRange, other: &KeyRange| other.end.is_empty() || one.start < other.end;
        starts_in_time(&self.range, range) && starts_in_time(range, &self.range)
    }
}

struct Entry {
    deletion: Deletion,
    /// The deletion takes effect before this timestamp.
    until: u64,
    /// Increases with every update of the record.
    serial: u64,
}

impl Entry {
    fn merged(&self, other: &Self) -> Self {
        let (one, two) = (&self.deletion.range, &other.deletion.range);
        let is_unbounded = one.end.is_empty() || two.end.is_empty();
        let end = if is_unbounded { Bytes::new() } else { (&one.end).max(&two.end).clone() };
        let range = KeyRange { start: (&one.start).min(&two.start).clone(), end };
        let deletion = Deletion { id: MERGED, range, oldest_ts: self.deletion.oldest_ts.min(other.deletion.oldest_ts) };
        Self { deletion, until: self.until.max(other.until), serial: self.serial.max(other.serial) }
    }

    /// The length of the prefix that all its keys share.
    fn narrowness(&self) -> usize {
        let KeyRange { start, end } = &self.deletion.range;
        start.iter().zip(end).take_while(|(one, other)| one == other).count()
    }
}

#[derive(Default)]
pub(super) struct Record {
    summary: u64,
    /// Anything may have been deleted before this timestamp.
    floor: u64,
    /// Ordered by their serials.
    entries: Vec<Entry>,
}

impl Record {
    /// The value of a missing key is empty.
    pub(super) fn decode(summary: &[u8], entries: Bytes) -> Self {
        let is_marked = summary.starts_with(b"+");
        let summary = str::from_utf8(summary).ok().and_then(|text| text.parse().ok()).unwrap_or(0);
        let (floor, entries) = decode_entries(entries).unwrap_or((summary, Vec::new()));
        Self { summary, floor: if is_marked { floor } else { floor.max(summary) }, entries }
    }

    /// Returns the summary and the entries, which must be written atomically.
    pub(super) fn encode(&self) -> (Bytes, Bytes) {
        let mut encoded = vec![FORMAT];
        encoded.put_u64(self.floor);
        for Entry { deletion, until, serial } in &self.entries {
            for number in [deletion.id, deletion.oldest_ts, *until, *serial] {
                encoded.put_u64(number);
            }
            for key in [&deletion.range.start, &deletion.range.end] {
                encoded.put_u8(key.len() as u8);
                encoded.put_slice(key);
            }
        }
        (format!("+{}", self.summary()).into(), encoded.into())
    }

    /// The end of the last window that was announced, even if its deletion ended earlier.
    pub(super) fn summary(&self) -> u64 {
        self.entries.iter().map(|entry| entry.until).fold(self.summary.max(self.floor), u64::max)
    }

    /// When `pause` has passed since the last deletion in `range`; 0 if there is none. It only tells a reader when to
    /// start, and so ignores merged entries, which may be unrelated.
    pub(super) fn quiet_from(&self, range: &KeyRange, pause: u64) -> u64 {
        let related = self.entries.iter().filter(|entry| entry.deletion.id != MERGED && entry.deletion.overlaps(range));
        related.map(|entry| entry.until.saturating_add(pause)).fold(self.floor, u64::max)
    }

    /// Records that a deletion takes effect before `until`, in place of its earlier entry.
    pub(super) fn put(&mut self, deletion: Deletion, now: u64, until: u64) {
        // The timestamp keeps the serials increasing if the entries are lost.
        let serial = now.max(self.serial().saturating_add(1));
        self.entries.retain(|entry| entry.deletion.id != deletion.id);
        self.entries.push(Entry { deletion, until, serial });
        if self.entries.len() > MAX_ENTRIES {
            self.merge_closest();
        }
    }

    fn serial(&self) -> u64 {
        self.entries.last().map_or(0, |entry| entry.serial)
    }

    /// Merges the two older entries that give the narrowest range, and among those the earliest.
    fn merge_closest(&mut self) {
        let count = self.entries.len() - EXACT_ENTRIES;
        let older = &mut self.entries[..count];
        older.sort_by(|one, other| one.deletion.range.start.cmp(&other.deletion.range.start));
        let candidates = older.windows(2).map(|pair| pair[0].merged(&pair[1])).enumerate();
        if let Some((index, merged)) =
            candidates.max_by_key(|(_, merged)| (merged.narrowness(), std::cmp::Reverse(merged.until)))
        {
            self.entries[index] = merged;
            self.entries.remove(index + 1);
        }
        self.entries.sort_by_key(|entry| entry.serial);
    }
}

fn decode_entries(mut encoded: Bytes) -> Option<(u64, Vec<Entry>)> {
    encoded.try_get_u8().ok().filter(|format| *format == FORMAT)?;
    let (floor, mut entries) = (encoded.try_get_u64().ok()?, Vec::new());
    while !encoded.is_empty() {
        let mut number = || encoded.try_get_u64().ok();
        let (id, oldest_ts, until, serial) = (number()?, number()?, number()?, number()?);
        let mut key = || {
            let len = usize::from(encoded.try_get_u8().ok()?);
            (len <= encoded.len()).then(|| encoded.split_to(len))
        };
        let range = KeyRange { start: key()?, end: key()? };
        entries.push(Entry { deletion: Deletion { id, range, oldest_ts }, until, serial });
    }
    Some((floor, entries))
}

/// Whether the records seen so far tear a snapshot of a range.
pub(super) struct Verdict {
    range: KeyRange,
    ts: u64,
    /// The entries up to this serial have been judged, and are ignored when a merge widens them.
    judged: u64,
    is_torn: bool,
}

impl Verdict {
    pub(super) fn new(range: KeyRange, ts: u64) -> Self {
        Self { range, ts, judged: 0, is_torn: false }
    }

    /// Returns whether the snapshot may be torn.
    pub(super) fn update(&mut self, record: &Record) -> bool {
        let tears = |Entry { deletion, until, serial }: &Entry| {
            *serial > self.judged && (deletion.oldest_ts..=*until).contains(&self.ts) && deletion.overlaps(&self.range)
        };
        self.is_torn |= (1..=record.floor).contains(&self.ts) || record.entries.iter().any(tears);
        self.judged = self.judged.max(record.serial());
        self.is_torn
    }
}
