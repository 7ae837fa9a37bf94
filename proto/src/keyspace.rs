//! The keys and regions of a keyspace (API V2).
//!
//! A keyspace has two key ranges, one for raw and one for transactional data. A key starts with `r` or `x` and the
//! keyspace's id in three big-endian bytes. Region boundaries are compared with the key's memcomparable encoding.
//!
//! The regions of those ranges are *assigned* to the keyspace: their [`EpochVersion`] holds its id. A split
//! inherits that mark, and every request carries the epoch, so a request's context tells which keyspace it reaches.
//! Invariants: a region is assigned only while it is empty and covers exactly one such range, and its mark never changes.

use bytes::Bytes;
use kv_types::codec::encode_bytes;

use crate::EpochVersion;
#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::{ASSIGN_COMMAND, ASSIGN_POLICY, marked_version, plain_version};
use crate::kvrpcpb::Context;
use crate::metapb::{Region, RegionEpoch};

/// The largest keyspace id. Every marked version then stays below 2^53, so that JSON readers get it exactly.
pub const MAX_ID: u32 = 65_535;

/// The keyspace of API V2 clients that name none.
pub const DEFAULT_NAME: &str = "DEFAULT";

/// The id that PD's protocol uses for "no keyspace", that is, for the data of API V1.
pub const NULL_ID: u32 = u32::MAX;

/// The length of a key's prefix.
pub const PREFIX_LEN: usize = 4;

/// The kind of data in one of a keyspace's two ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    /// Keys that start with `r`.
    Raw,
    /// Keys that start with `x`.
    Txn,
}

impl Mode {
    /// Both modes, in key order.
    pub const ALL: [Mode; 2] = [Mode::Raw, Mode::Txn];

    /// The prefix of this mode's keys in the keyspace `id`. That of `id + 1` is their exclusive upper bound.
    pub const fn prefix(self, id: u32) -> [u8; PREFIX_LEN] {
        let [_, high, middle, low] = id.to_be_bytes();
        let first = match self {
            Mode::Raw => b'r',
            Mode::Txn => b'x',
        };
        [first, high, middle, low]
    }

    /// The region boundaries around this mode's keys in the keyspace `id`.
    pub fn bounds(self, id: u32) -> (Bytes, Bytes) {
        (encode_bytes(&self.prefix(id)).into(), encode_bytes(&self.prefix(id + 1)).into())
    }
}

/// The range that a key's prefix names, whether or not that keyspace exists. The key may be encoded or not.
pub fn of_key(key: &[u8]) -> Option<(Mode, u32)> {
    let &[first, high, middle, low] = key.first_chunk::<PREFIX_LEN>()?;
    let mode = Mode::ALL.into_iter().find(|mode| mode.prefix(0)[0] == first)?;
    let id = u32::from_be_bytes([0, high, middle, low]);
    (id <= MAX_ID).then_some((mode, id))
}

/// The range that a region covers exactly, which it must to be assigned.
pub fn covered_by(region: &Region) -> Option<(Mode, u32)> {
    of_key(&region.start_key).filter(|(mode, id)| {
        let (start, end) = mode.bounds(*id);
        region.start_key == start && region.end_key == end
    })
}

/// The keyspace of a region with this epoch; `None` for a region of API V1.
pub fn of_epoch(epoch: Option<RegionEpoch>) -> Option<u32> {
    EpochVersion::new(epoch?.version).keyspace()
}

/// The keyspace that a region is assigned to.
pub fn of_region(region: &Region) -> Option<u32> {
    of_epoch(region.region_epoch)
}

/// The keyspace that a request reaches, if the store accepts its epoch.
pub fn of_context(context: &Context) -> Option<u32> {
    of_epoch(context.region_epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_epoch_names_the_keyspace() {
        let of_version = |version| of_epoch(Some(RegionEpoch { conf_ver: 1, version }));
        assert_eq!((of_version(8 << 36), of_version(5 << 20), of_epoch(None)), (Some(7), None, None));
    }

    #[test]
    fn only_a_region_with_both_bounds_covers_a_range() {
        let region = |(start_key, end_key)| Region { start_key, end_key, ..Default::default() };
        assert_eq!(Mode::Txn.bounds(255).1, b"x\0\x01\0\0\0\0\0\xfb"[..]);
        assert_eq!(covered_by(&region(Mode::Raw.bounds(MAX_ID))), Some((Mode::Raw, MAX_ID)));
        assert_eq!(covered_by(&region((Mode::Txn.bounds(1).0, Mode::Txn.bounds(2).1))), None);
        assert_eq!(covered_by(&region(Mode::Txn.bounds(MAX_ID + 1))), None);
        assert_eq!((of_key(b"xylophone"), of_key(b"x\0\0"), of_key(b"a\0\0\0")), (None, None, None));
    }
}
