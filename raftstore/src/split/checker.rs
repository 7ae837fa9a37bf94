//! Chooses split keys by scanning a region's key-value pairs, across all column families, in key order.
//!
//! Owner: a background worker. The scan reads one engine snapshot and changes nothing; the peer acts on its result.

use bytes::Bytes;
use proto::metapb::Region;
use storage::{Cf, Cursor, Reader};

use super::bound_between;
use crate::error::Result;

/// Limits on the size of regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SplitLimits {
    /// A region with more bytes is split...
    pub max_bytes: u64,
    /// ...into parts of this many.
    pub split_bytes: u64,
    /// A region with more keys is split...
    pub max_keys: u64,
    /// ...into parts of this many.
    pub split_keys: u64,
    /// The limit on split keys from one scan. A part that is still too large is scanned again.
    pub max_cuts: usize,
}

impl Default for SplitLimits {
    fn default() -> Self {
        SplitLimits {
            max_bytes: 144 << 20,
            split_bytes: 96 << 20,
            max_keys: 1_440_000,
            split_keys: 960_000,
            max_cuts: 10,
        }
    }
}

/// How a scan chooses split keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutPolicy {
    /// Split only a region that exceeds a limit.
    Limits,
    /// Split in the middle, whatever the size.
    Half,
}

/// The result of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// The bytes of the scanned keys and values.
    pub bytes: u64,
    /// The number of scanned pairs.
    pub keys: u64,
    /// The split keys in order; empty if the region is not to be split.
    pub cuts: Vec<Bytes>,
}

/// Scans a region for its size and its split keys.
///
/// # Errors
/// Those of the engine.
pub fn check_region<R: Reader>(
    reader: &R,
    region: &Region,
    limits: &SplitLimits,
    policy: CutPolicy,
) -> Result<Checked> {
    match policy {
        CutPolicy::Limits => find_split_keys(reader, region, limits),
        CutPolicy::Half => cut_in_half(reader, region),
    }
}

/// The size of the range between two split keys.
#[derive(Clone, Copy, Default)]
struct Part {
    bytes: u64,
    keys: u64,
}

impl Part {
    fn add(&mut self, bytes: u64, keys: u64) {
        self.bytes += bytes;
        self.keys += keys;
    }

    fn with(mut self, other: Part) -> Part {
        self.add(other.bytes, other.keys);
        self
    }

    fn is_over(self, limits: &SplitLimits) -> bool {
        self.bytes > limits.max_bytes || self.keys > limits.max_keys
    }
}

/// Divides an oversized region into parts of the split size, avoiding a needlessly small last part.
fn find_split_keys<R: Reader>(reader: &R, region: &Region, limits: &SplitLimits) -> Result<Checked> {
    // lab:begin 3B split::find_split_keys was=split::cut_by_limits  hint="counts the pairs; only a region over a maximum gets cuts, one after each full part and at most max_cuts; the last is omitted if the last two parts fit into one region"
    let mut found = Checked::default();
    let (mut part, mut part_before) = (Part::default(), Part::default());
    scan(reader, region, |before, key, bytes| {
        let is_full = part.bytes >= limits.split_bytes || part.keys >= limits.split_keys;
        if is_full
            && found.cuts.len() < limits.max_cuts
            && let Some(bound) = bound_between(before, key)
        {
            found.cuts.push(bound);
            (part_before, part) = (part, Part::default());
        }
        part.add(bytes, 1);
        found.bytes += bytes;
        found.keys += 1;
        // After the last cut, scan only until it is certain that this cut stays.
        found.cuts.len() < limits.max_cuts || !part_before.with(part).is_over(limits)
    })?;
    if !(Part { bytes: found.bytes, keys: found.keys }).is_over(limits) {
        found.cuts.clear();
    } else if !part_before.with(part).is_over(limits) {
        found.cuts.pop(); // the last two parts fit into one region
    }
    Ok(found)
    // lab:end
}

/// Chooses the split key that halves the bytes, or the nearest possible one before it.
fn cut_in_half<R: Reader>(reader: &R, region: &Region) -> Result<Checked> {
    let mut found = Checked::default();
    scan(reader, region, |_, _, bytes| {
        found.bytes += bytes;
        found.keys += 1;
        true
    })?;
    let (mut passed, mut cut) = (0, None);
    scan(reader, region, |before, key, bytes| {
        if passed > 0
            && let Some(bound) = bound_between(before, key)
        {
            cut = Some(bound);
        }
        let is_past_half = passed * 2 >= found.bytes && cut.is_some();
        passed += bytes;
        !is_past_half
    })?;
    found.cuts.extend(cut);
    Ok(found)
}

/// Calls `visit` for each pair of the region, in key order across all column families. The arguments are the previous
/// key (at first the region's start key), the key, and the pair's size. Stops when `visit` returns false.
pub(crate) fn scan<R: Reader>(
    reader: &R,
    region: &Region,
    mut visit: impl FnMut(&[u8], &[u8], u64) -> bool,
) -> Result<()> {
    let upper = (!region.end_key.is_empty()).then_some(&region.end_key[..]);
    let mut cursors = Vec::with_capacity(Cf::DATA.len());
    for cf in Cf::DATA {
        let mut cursor = reader.passing_cursor(cf, Some(&region.start_key), upper)?;
        cursor.seek_to_first();
        cursors.push(cursor);
    }
    let mut before = region.start_key.to_vec();
    while let Some(cursor) = cursors.iter_mut().filter(|c| c.valid()).min_by(|a, b| a.key().cmp(b.key())) {
        let bytes = (cursor.key().len() + cursor.value().len()) as u64;
        if !visit(&before, cursor.key(), bytes) {
            return Ok(());
        }
        before.clear();
        before.extend_from_slice(cursor.key());
        cursor.next();
    }
    for cursor in &cursors {
        cursor.status()?;
    }
    Ok(())
}
