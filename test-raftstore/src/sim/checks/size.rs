//! The invariants of region sizes.
//!
//! | Id | Invariant |
//! |---|---|
//! | S-SIZE | a region does not exceed its peer's upper bound: the last scanned size plus all later puts |
//! | L-SPLIT | after healing, no region stays above the size limits, unless it has no valid split key |
//!
//! A peer's size estimate guarantees nothing, because a put may overwrite a key, and a delete may find none.

use proto::metapb::Region;
use raftstore::ext::exact_split::check_region_exactly;
use raftstore::split::{CutPolicy, SplitLimits, check_region};
use storage::Reader;

use crate::show::counted;

/// Compares the bounds of a peer with the size of its region, both as bytes and keys.
///
/// # Errors
/// What is too large.
pub fn check_bound(bound: (u64, u64), size: (u64, u64)) -> Result<(), String> {
    match size.0 <= bound.0 && size.1 <= bound.1 {
        true => Ok(()),
        false => {
            let show = |(bytes, keys): (u64, u64)| {
                format!("{} in {}", counted(bytes, "byte", "bytes"), counted(keys, "key", "keys"))
            };
            Err(format!("the region has {}, but its peer's upper bound is {}", show(size), show(bound)))
        }
    }
}

/// Should a region of this size have been split, and can it be? A walk that finds a region within its limits is not
/// repeated before a sixteenth of what a part holds has been written; so much may a region be over them.
pub fn is_too_large(
    reader: &impl Reader,
    region: &Region,
    size: (u64, u64),
    limits: &SplitLimits,
    exact_splits: bool,
) -> bool {
    let over = |size: u64, max: u64, split: u64| size > max.saturating_add(split / 16 + 1);
    let large = over(size.0, limits.max_bytes, limits.split_bytes) || over(size.1, limits.max_keys, limits.split_keys);
    let is_exact = exact_splits && proto::keyspace::of_region(region).is_none();
    let check = if is_exact { check_region_exactly } else { check_region };
    large && check(reader, region, limits, CutPolicy::Limits).is_ok_and(|found| !found.cuts.is_empty())
}

#[cfg(test)]
mod tests {
    use storage::{Cf, Durability, Engine, MemEngine, WriteBatch};

    use super::*;

    #[test]
    fn a_bound_that_does_not_hold_is_noticed() {
        assert_eq!(check_bound((100, 10), (100, 10)), Ok(()));
        assert!(check_bound((100, 10), (101, 10)).is_err());
        assert!(check_bound((100, 10), (100, 11)).is_err());
    }

    #[test]
    fn a_region_over_its_limits_is_noticed_if_it_can_be_cut() {
        let limits = SplitLimits { max_bytes: 1_000, split_bytes: 600, max_keys: 16, split_keys: 8, max_cuts: 3 };
        let engine = |keys: &[&[u8]]| {
            let engine = MemEngine::new();
            let mut batch = WriteBatch::new();
            keys.iter().for_each(|key| batch.put(Cf::Raw, key.to_vec(), vec![0; 90]));
            engine.write(batch, Durability::Sync).unwrap();
            engine
        };
        let check = |keys: &[&[u8]], size| is_too_large(&engine(keys), &Region::default(), size, &limits, false);
        let many: Vec<[u8; 2]> = (0..18).map(|number| [b'k', number]).collect();
        let many: Vec<&[u8]> = many.iter().map(|key| &key[..]).collect();
        assert!(check(&many, (18 * 92, 18)));
        assert!(!check(&many[..11], (11 * 92, 11)), "about as large as allowed");
        assert!(!check(&[b"12345678a", b"12345678b"], (2_000, 2)), "no bound fits between its keys");
        let alike: Vec<Vec<u8>> = many.iter().map(|key| [b"12345678", *key].concat()).collect();
        let alike = engine(&Vec::from_iter(alike.iter().map(|key| &key[..])));
        let is_noticed = |exact_splits| is_too_large(&alike, &Region::default(), (1_800, 18), &limits, exact_splits);
        assert!(is_noticed(true) && !is_noticed(false));
    }
}
