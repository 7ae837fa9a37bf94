//! Rules about regions, as pure functions.

use bytes::Bytes;
use proto::metapb::{Peer, PeerRole, Region, RegionEpoch};

use crate::{error::Result, refusal::Refusal};

/// Index and term at which the log of every new region starts, by bootstrap or split: nothing before it was ever written.
pub const INITIAL_INDEX: u64 = 5;
/// See [`INITIAL_INDEX`].
pub const INITIAL_TERM: u64 = 5;
/// Version and conf_ver of a region that was never split and never changed its members.
pub const INITIAL_EPOCH: RegionEpoch = RegionEpoch { conf_ver: 1, version: 1 };

/// The largest id that a region names: its own, those of its peers, those of their stores.
pub fn largest_id(region: &Region) -> u64 {
    region.peers.iter().flat_map(|peer| [peer.id, peer.store_id]).fold(region.id, u64::max)
}

/// Can there be keys in `[start_key, end_key)`? An empty end is unbounded.
pub(crate) fn has_keys(start_key: &Bytes, end_key: &Bytes) -> bool {
    end_key.is_empty() || start_key < end_key
}

/// Is `key` in `[start_key, end_key)`? An empty end is unbounded. Invariant S-KEY-APPLY.
pub fn contains_key(region: &Region, key: &[u8]) -> bool {
    key >= &region.start_key[..] && (region.end_key.is_empty() || key < &region.end_key[..])
}

/// Checks that a key lies in the region.
///
/// # Errors
/// [`Refusal::KeyNotInRegion`] with the key.
pub fn check_key(region: &Region, key: &Bytes) -> Result<(), Refusal> {
    if contains_key(region, key) {
        return Ok(());
    }
    Err(Refusal::KeyNotInRegion { key: key.clone(), region: Box::new(region.clone()) })
}

/// Checks that `[start, end)` lies in the region; an empty `end` is unbounded.
///
/// # Errors
/// [`Refusal::KeyNotInRegion`] with the bound that sticks out.
pub fn check_range(region: &Region, start: &Bytes, end: &Bytes) -> Result<(), Refusal> {
    if start < &region.start_key {
        return Err(Refusal::KeyNotInRegion { key: start.clone(), region: Box::new(region.clone()) });
    }
    if !region.end_key.is_empty() && (end.is_empty() || end > &region.end_key) {
        return Err(Refusal::KeyNotInRegion { key: end.clone(), region: Box::new(region.clone()) });
    }
    Ok(())
}

/// The peer of a region on a store.
pub fn peer_on_store(region: &Region, store_id: u64) -> Option<&Peer> {
    region.peers.iter().find(|p| p.store_id == store_id)
}

/// Whether a region has a quorum without the peers that are lost. A joint configuration needs one in both halves.
pub(crate) fn has_quorum_without(region: &Region, is_lost: impl Fn(&Peer) -> bool) -> bool {
    [PeerRole::IncomingVoter, PeerRole::DemotingVoter].into_iter().all(|half| {
        let voters = || region.peers.iter().filter(|peer| [PeerRole::Voter, half].contains(&peer.role()));
        2 * voters().filter(|peer| !is_lost(peer)).count() > voters().count()
    })
}

/// The keys that two regions have in common, if there are any. An empty end is unbounded.
pub(crate) fn common_range(a: &Region, b: &Region) -> (Bytes, Bytes) {
    let ends = [&a.end_key, &b.end_key].into_iter().filter(|end| !end.is_empty());
    ((&a.start_key).max(&b.start_key).clone(), ends.min().cloned().unwrap_or_default())
}

/// The parts of the range that a region had before it became smaller.
pub(crate) fn given_away(old: &(Bytes, Bytes), region: &Region) -> Vec<(Bytes, Bytes)> {
    let (start, end) = old;
    let before = (*start < region.start_key).then(|| (start.clone(), region.start_key.clone()));
    let goes_on = !region.end_key.is_empty() && (end.is_empty() || region.end_key < *end);
    before.into_iter().chain(goes_on.then(|| (region.end_key.clone(), end.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_given_away_lies_before_or_behind() {
        let parts = |start, end| given_away(&(b(start), b(end)), &region(b"d", b"m"));
        assert_eq!(parts(b"d", b"m"), []);
        assert_eq!(parts(b"", b"m"), [(b(b""), b(b"d"))]);
        assert_eq!(parts(b"d", b""), [(b(b"m"), b(b""))]);
        assert_eq!(parts(b"a", b"z"), [(b(b"a"), b(b"d")), (b(b"m"), b(b"z"))]);
    }

    #[test]
    fn what_two_regions_have_in_common_ends_with_the_first() {
        let common = |start, end| common_range(&region(b"d", b"m"), &region(start, end));
        assert_eq!(common(b"", b""), (b(b"d"), b(b"m")));
        assert_eq!(common(b"a", b"f"), (b(b"d"), b(b"f")));
        assert_eq!(common(b"f", b""), (b(b"f"), b(b"m")));
        assert_eq!(common_range(&region(b"", b""), &region(b"d", b"")), (b(b"d"), b(b"")));
    }

    fn region(start: &'static [u8], end: &'static [u8]) -> Region {
        Region {
            id: 1,
            start_key: Bytes::from_static(start),
            end_key: Bytes::from_static(end),
            region_epoch: Some(RegionEpoch { conf_ver: 1, version: 3 }),
            ..Default::default()
        }
    }

    fn b(s: &'static [u8]) -> Bytes {
        Bytes::from_static(s)
    }

    #[test]
    fn bounds_are_half_open_and_an_empty_end_is_unbounded() {
        let r = region(b"b", b"d");
        assert!(contains_key(&r, b"b") && contains_key(&r, b"c\xff"));
        assert!(!contains_key(&r, b"a\xff") && !contains_key(&r, b"d"));
        assert!(contains_key(&region(b"b", b""), b"\xff\xff"));
    }

    #[test]
    fn a_range_may_touch_the_end_but_not_pass_it() {
        let r = region(b"b", b"d");
        assert!(check_range(&r, &b(b"b"), &b(b"d")).is_ok());
        for (start, end) in [(b"a", b("c".as_bytes())), (b"b", b(b"e")), (b"b", b(b""))] {
            assert!(matches!(check_range(&r, &b(start), &end), Err(Refusal::KeyNotInRegion { .. })));
        }
        assert!(check_range(&region(b"", b""), &b(b""), &b(b"")).is_ok());
    }
}
