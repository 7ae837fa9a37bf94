//! Raw scans, forward and reverse.
//!
//! A range is clamped to the reader's region instead of being rejected; the service rejects only a reverse scan that
//! starts above the region. Limits count only unexpired pairs. A response that exceeds its memory quota is an error,
//! and is never truncated (see [`super::quota`]).

use bytes::Bytes;
use proto::kvrpcpb;

use super::copies::Copies;
use super::limits::check_range;
use super::{MemoryQuota, Pair, RawStore, raw_cf, value};
use crate::kv::{AnyStorage, ReadFrom};
use crate::{Cf, Cursor, Reader, RegionReader, Result};

/// One range to scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scan {
    /// Forward: the inclusive lower bound. Reverse: the *exclusive upper* bound, "" for the end of all keys.
    pub start_key: Bytes,
    /// Forward: the exclusive upper bound, "" for the end of all keys. Reverse: the *inclusive lower* bound.
    pub end_key: Bytes,
    /// The maximum number of pairs to return.
    pub limit: usize,
    /// Whether to return empty values.
    pub key_only: bool,
    /// Whether to scan in descending order.
    pub reverse: bool,
}

impl Scan {
    /// The range as `[lower, upper)`, "" for an unbounded side.
    fn bounds(&self) -> (&[u8], &[u8]) {
        if self.reverse { (&self.end_key, &self.start_key) } else { (&self.start_key, &self.end_key) }
    }
}

impl<S: AnyStorage> RawStore<S> {
    /// Returns the first `limit` unexpired pairs that are in both the range and the region, in scan order. An empty
    /// range or a limit of 0 gives no pairs, and a reversed range is an error.
    pub async fn scan(&self, ctx: &kvrpcpb::Context, cf: &str, scan: &Scan) -> Result<Vec<Pair>> {
        // lab:begin 1 raw::scan  hint="the result of scan_region on one snapshot; an invalid column family, limit or range is an error"
        let cf = raw_cf(cf)?;
        self.check_scan(scan)?;
        if scan.limit == 0 {
            return Ok(Vec::new());
        }
        let region = self.storage.reader(ctx, ReadFrom::Leader).await?;
        scan_region(&region, cf, scan, self.now(), &*self.quota)
        // lab:end
    }

    pub(super) fn check_scan(&self, scan: &Scan) -> Result<()> {
        self.limits.check_scan_limit(scan.limit)?;
        let (lower, upper) = scan.bounds();
        check_range(lower, upper)
    }
}

/// Scans the part of the range that is in the region. `quota` is charged for each returned pair.
pub(super) fn scan_region<R: Reader>(
    region: &RegionReader<R>,
    cf: Cf,
    scan: &Scan,
    now: u64,
    quota: &dyn MemoryQuota,
) -> Result<Vec<Pair>> {
    // lab:begin 1 raw::scan_region  hint="the first scan.limit unexpired pairs in both the range and the region, in scan order, each charged to quota; a cursor or quota error fails the whole scan"
    let (mut pairs, mut copies) = (Vec::new(), Copies::default());
    let (lower, upper) = scan.bounds();
    let Some((lower, upper)) = region.clamp(lower, upper) else { return Ok(pairs) };
    let mut cursor = region.reader.cursor(cf, Some(lower), (!upper.is_empty()).then_some(upper))?;
    if scan.reverse {
        cursor.seek_to_last();
    } else {
        cursor.seek_to_first();
    }
    while cursor.valid() && pairs.len() < scan.limit {
        let (value, expiry) = value::decode(cursor.value())?;
        if !value::is_expired(expiry, now) {
            let value = if scan.key_only { &[] } else { value };
            quota.take(cursor.key().len() + value.len())?;
            pairs.push((copies.of(cursor.key()), copies.of(value)));
        }
        if pairs.len() == scan.limit {
            break; // one more step could skip any number of deleted keys
        } else if scan.reverse {
            cursor.prev();
        } else {
            cursor.next();
        }
    }
    cursor.status()?;
    Ok(pairs)
    // lab:end
}
