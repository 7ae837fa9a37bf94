//! The invariants of region boundaries and keyspace marks, checked on the records of every store.
//!
//! - S-SPLIT-KEY: no boundary is inside a transactional key. A region with an undecodable boundary does not reach past
//!   the encodings around that gap.
//! - S-KEYSPACE: a marked region is inside its keyspace's range and has encoded boundaries. Every later region of that
//!   range has the mark. `region_history.rs` checks that a region is marked exactly if it is empty at its assignment.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::metapb::Region;
use proto::{EpochVersion, keyspace};
use storage::boundary::{Place, below_gap};
use storage::codec::encode_bytes;

use crate::show::{Show, quoted};

/// The marks that were seen.
#[derive(Debug, Default)]
pub struct Marks {
    /// For the bounds of each assigned range, its keyspace and the first version with the mark.
    ranges: BTreeMap<(Bytes, Bytes), (u32, u64)>,
}

fn is_within(region: &Region, start: &[u8], end: &[u8]) -> bool {
    region.start_key[..] >= *start && !region.end_key.is_empty() && region.end_key[..] <= *end
}

impl Marks {
    /// Checks one region.
    ///
    /// # Errors
    /// The rule and what is wrong.
    pub fn check(&mut self, region: &Region) -> Result<(), (&'static str, String)> {
        let broken = |id, what: &str| Err((id, format!("{} {what}", region.show())));
        let mark = keyspace::of_region(region);
        for bound in [&region.start_key, &region.end_key].into_iter().filter(|bound| !bound.is_empty()) {
            match Place::of(bound) {
                Place::Encoding => {}
                _ if mark.is_some() => return broken("S-KEYSPACE", "has a mark and an undecodable boundary"),
                Place::InsideKey { key } => {
                    return broken("S-SPLIT-KEY", &format!("has a boundary inside the key {}", quoted(&key)));
                }
                Place::Gap { next_key } => {
                    if !is_within(region, &below_gap(&next_key).unwrap_or_default(), &encode_bytes(&next_key)) {
                        return broken("S-SPLIT-KEY", "has an undecodable boundary, and reaches past that gap");
                    }
                }
            }
        }
        let version = EpochVersion::of(region).without_keyspace();
        if let Some(id) = mark {
            let mut ranges = keyspace::Mode::ALL.into_iter().map(|mode| mode.bounds(id));
            let Some(bounds) = ranges.find(|(start, end)| is_within(region, start, end)) else {
                return broken("S-KEYSPACE", &format!("has the mark of keyspace {id}, but is outside its ranges"));
            };
            self.ranges.entry(bounds).or_insert((id, version));
        }
        let mut assigned = self.ranges.iter().filter(|((start, end), _)| is_within(region, start, end));
        match assigned.find(|(_, (id, since))| version >= *since && mark != Some(*id)) {
            Some((_, (id, _))) => broken("S-KEYSPACE", &format!("has lost the mark of keyspace {id}")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::keyspace::Mode;
    use proto::metapb::RegionEpoch;

    use super::*;

    fn region((start_key, end_key): (Bytes, Bytes), version: u64) -> Region {
        Region { start_key, end_key, region_epoch: Some(RegionEpoch { conf_ver: 1, version }), ..Region::default() }
    }

    #[test]
    fn wrong_boundaries_and_marks_are_noticed() {
        let mut marks = Marks::default();
        let mut verdict =
            |bounds, version| marks.check(&region(bounds, version)).map_or_else(|(id, _)| id, |()| "held");
        assert_eq!(verdict(("session:1".into(), "session:2".into()), 1), "held");
        assert_eq!(verdict((Bytes::new(), "session:2".into()), 1), "S-SPLIT-KEY");
        assert_eq!(verdict((storage::mvcc::Key::new(b"k").at(1), Bytes::new()), 1), "S-SPLIT-KEY");
        assert_eq!(verdict(Mode::Raw.bounds(1), EpochVersion::new(4).with_keyspace(1).get()), "held");
        assert_eq!(verdict(Mode::Raw.bounds(1), 3), "held", "a replica that lags");
        assert_eq!(verdict(Mode::Raw.bounds(1), 5), "S-KEYSPACE");
        assert_eq!(verdict(Mode::Raw.bounds(2), EpochVersion::new(4).with_keyspace(1).get()), "S-KEYSPACE");
    }
}
