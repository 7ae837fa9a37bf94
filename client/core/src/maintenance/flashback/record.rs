//! The record of a flashback attempt: a service safe point that keeps the version readable, and whose name describes
//! the attempt. A closed region stores only the attempt's start timestamp.
//!
//! An attempt writes one record before it closes a region, and another with its commit timestamp before it rewrites
//! one. Invariant: names are unique, so no attempt moves another's safe point.

use bytes::Bytes;
use kv_types::text::escape;
use proto::pdpb::GcBarrierInfo;

use super::regions::{Closed, list_ids};
use crate::error::Error;
use crate::scan::Range;

const PREFIX: &str = "tinykv_flashback ";
/// The remedy for closed regions that no record attributes to a range.
pub(super) const OPEN_ALL: &str =
    "stop the writers, and open all regions with a flashback of all keys to the present (`0s`)";
/// Characters of each bound in a name, whose length the scheduler limits.
const BOUND_CHARS: usize = 60;
/// The same in the names of earlier releases, which consist of the range alone.
const RELEASED_BOUND_CHARS: usize = 100;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Record {
    pub(super) name: String,
    /// The range as shown to operators, which may be abbreviated. Empty if it is unknown.
    keys: String,
    /// Identifies the exact range; 0 if it is unknown.
    range_hash: u64,
    pub(super) version: u64,
    /// The timestamp at which a parsed record holds GC. It is above the version if a GC run had begun.
    pub(super) held_ts: u64,
    /// 0 in the record of an earlier release.
    pub(super) start_ts: u64,
    /// 0 until it is chosen.
    pub(super) commit_ts: u64,
}

impl Record {
    pub(super) fn new(range: &Range, version: u64, start_ts: u64) -> Self {
        let (keys, range_hash) = (abbreviate(range, BOUND_CHARS), hash(range));
        Self { keys, range_hash, version, start_ts, ..Self::default() }.committed_at(0)
    }

    pub(super) fn committed_at(&self, commit_ts: u64) -> Self {
        let Self { keys, range_hash, version, start_ts, .. } = self;
        let name = format!("{PREFIX}{keys} (to {version}, start {start_ts}, commit {commit_ts}, range {range_hash:x})");
        Self { name, commit_ts, ..self.clone() }
    }

    /// Stands in for a record that has expired or was lost, or that another tool never wrote. Its version is
    /// unknown, so any version may replace it.
    pub(super) fn missing(start_ts: u64, same_range: Option<&Self>) -> Self {
        let range_hash = same_range.map_or(0, |record| record.range_hash);
        Self { range_hash, version: u64::MAX, start_ts, ..Self::default() }
    }

    /// `None` for another service. The record of an earlier release is compared with `own_range` by its name.
    pub(super) fn parse(barrier: &GcBarrierInfo, own_range: &Range) -> Option<Self> {
        let text = barrier.barrier_id.strip_prefix(PREFIX)?;
        let record = Self::parse_fields(text).unwrap_or_else(|| {
            let range_hash = if text == abbreviate(own_range, RELEASED_BOUND_CHARS) { hash(own_range) } else { 0 };
            Self { keys: text.to_owned(), range_hash, version: barrier.barrier_ts, ..Self::default() }
        });
        Some(Self { name: barrier.barrier_id.clone(), held_ts: barrier.barrier_ts, ..record })
    }

    fn parse_fields(text: &str) -> Option<Self> {
        let (keys, rest) = text.strip_suffix(')')?.rsplit_once(" (to ")?;
        let (version, rest) = rest.split_once(", start ")?;
        let (start_ts, rest) = rest.split_once(", commit ")?;
        let (commit_ts, range_hash) = rest.split_once(", range ")?;
        Some(Self {
            keys: keys.to_owned(),
            range_hash: u64::from_str_radix(range_hash, 16).ok()?,
            version: version.parse().ok()?,
            start_ts: start_ts.parse().ok()?,
            commit_ts: commit_ts.parse().ok()?,
            ..Self::default()
        })
    }

    /// The record of the attempt `start_ts`, or else one of an earlier release, preferably for the range of `own`.
    pub(super) fn find(records: &[Self], start_ts: u64, own: &Self) -> Option<Self> {
        let candidates = records.iter().filter(|record| [start_ts, 0].contains(&record.start_ts));
        candidates.max_by_key(|record| (record.start_ts, record.range_hash == own.range_hash)).cloned()
    }

    /// Whether this attempt does all the work of an earlier one. Once GC has passed that one's version, any version
    /// may replace it, or its regions would stay closed.
    pub(super) fn replaces(&self, other: &Self, safe_point: u64) -> bool {
        self.range_hash == other.range_hash
            && self.start_ts > other.start_ts
            && (self.version <= other.version || other.version < safe_point)
    }

    /// The error for a flashback that this attempt blocks.
    pub(super) fn conflict(&self, closed: &[Closed]) -> Error {
        let ids = list_ids(closed);
        let remedy = match self.keys.as_str() {
            "" => format!("with its own range; its record is lost. If that is rejected too, {OPEN_ALL}"),
            keys => format!(
                "with the timestamp {} or an earlier one, for the same keys (START..END, where an empty bound is left \
                 out): {keys}",
                self.version
            ),
        };
        Error::Refused(format!(
            "another flashback is incomplete, and these regions are closed: {ids}. Wait for it if it is still running. \
             Otherwise repeat it first, {remedy}"
        ))
    }
}

fn abbreviate(range: &Range, chars: usize) -> String {
    let bound = |key: &Bytes| escape(key).chars().take(chars).collect::<String>();
    format!("{}..{}", bound(&range.start), bound(&range.end))
}

/// FNV-1a, because the value must be the same in every release.
fn hash(Range { start, end }: &Range) -> u64 {
    let bytes = (start.len() as u64).to_be_bytes().into_iter().chain(start.iter().chain(end).copied());
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_short_and_identifies_the_exact_range() {
        let range = |last: &str| Range { start: "ä (to 1".repeat(40).into(), end: ("ü".repeat(200) + last).into() };
        let record = Record::new(&range("a"), u64::MAX - 3, u64::MAX - 2).committed_at(u64::MAX);
        assert!(record.name.len() <= 256, "{}", record.name);
        let barrier = GcBarrierInfo { barrier_id: record.name.clone(), ..Default::default() };
        assert_eq!(Record::parse(&barrier, &Range::ALL).as_ref(), Some(&record));
        let replaces = |last| Record::new(&range(last), 1, u64::MAX).replaces(&record, 0);
        assert_eq!([replaces("a"), replaces("b")], [true, false]);
    }
}
