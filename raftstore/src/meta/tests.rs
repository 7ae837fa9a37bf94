//! The region map and its reservations.

use super::*;

impl SharedMeta {
    pub(crate) fn is_locked(&self) -> bool {
        self.map.try_lock().is_err()
    }
}

fn region(id: u64, start: &'static str, end: &'static str) -> Arc<Region> {
    Arc::new(Region { id, start_key: start.into(), end_key: end.into(), ..Default::default() })
}

fn ids<'a>(regions: impl Iterator<Item = &'a Region>) -> Vec<u64> {
    regions.map(|region| region.id).collect()
}

#[test]
fn a_split_leaves_every_key_in_one_region_3b() {
    let mut meta = StoreMeta::default();
    meta.put(region(1, "", "m"));
    meta.put(region(2, "m", ""));
    meta.put_uninitialized(4, 40);
    let uninitialized = meta.split([region(3, "", "c"), region(4, "c", "g"), region(1, "g", "m")].iter());
    assert_eq!((uninitialized, meta.uninitialized(4)), (BTreeSet::from([4]), None));
    assert_eq!(ids(meta.overlapping(b"", b"")), [3, 4, 1, 2]);
    assert_eq!(ids(meta.overlapping(b"c", b"g")), [4]);
    assert_eq!(ids(meta.overlapping(b"d", b"ga")), [4, 1]);
    assert_eq!(ids(meta.overlapping(b"z", b"")), [2]);
    assert_eq!(meta.region(1), Some(&*region(1, "g", "m")));
    meta.remove(4);
    assert_eq!(ids(meta.overlapping(b"c", b"g")), Vec::<u64>::new());
    assert_eq!(ids(meta.overlapping(b"b", b"h")), [3, 1]);
}

#[test]
#[should_panic(expected = "S-DISJOINT")]
fn regions_that_overlap_are_found_out_2b() {
    let mut meta = StoreMeta::default();
    meta.put(region(1, "", "m"));
    meta.put(region(2, "l", ""));
}

#[test]
#[should_panic(expected = "S-DISJOINT")]
fn a_region_cannot_grow_into_the_next_2b() {
    let mut meta = StoreMeta::default();
    meta.put(region(1, "", "g"));
    meta.put(region(2, "g", "m"));
    meta.put(region(1, "", "h"));
}

#[test]
#[should_panic(expected = "S-DISJOINT")]
fn regions_cannot_share_a_start_key_2b() {
    let mut meta = StoreMeta::default();
    meta.put(region(1, "g", "m"));
    meta.put(region(2, "g", "h"));
}

#[test]
fn the_region_map_replaces_an_older_version_of_a_region_2b() {
    let mut meta = StoreMeta::default();
    meta.put(region(1, "", "m"));
    meta.put(region(1, "g", "m"));
    assert_eq!(meta.region(1), Some(&*region(1, "g", "m")), "the map by id must have the new version");
    assert_eq!(meta.by_start, BTreeMap::from([("g".into(), 1)]), "the map by start key must have only the new start");
}

#[test]
#[should_panic(expected = "S-SPLIT-IDS")]
fn a_new_part_that_is_known_is_found_out_3b() {
    let mut meta = StoreMeta::default();
    meta.put(region(1, "", "m"));
    meta.put(region(2, "m", ""));
    meta.split([region(2, "", "c"), region(1, "c", "m")].iter());
}

#[test]
#[should_panic(expected = "S-SPLIT-IDS")]
fn split_of_an_unknown_parent_panics_3b() {
    StoreMeta::default().split([region(2, "", "c"), region(1, "c", "m")].iter());
}

#[test]
fn a_region_with_another_start_stands_in_the_index_once_3b() {
    let mut meta = StoreMeta::default();
    meta.put(region(1, "", "m"));
    meta.put(region(1, "g", "m"));
    assert_eq!(ids(meta.overlapping(b"", b"")), [1]);
    meta.split([region(2, "g", "k"), region(1, "k", "m")].iter());
    assert_eq!(ids(meta.overlapping(b"", b"")), [2, 1]);
}

#[test]
fn a_snapshot_cannot_reserve_the_keys_of_another_region_or_snapshot_2c() {
    let mut meta = StoreMeta::default();
    meta.put(region(1, "", "g"));
    meta.put(region(2, "g", "m"));
    for (case, wanted, expected) in [
        ("the region's own range", region(1, "", "g"), Ok(())),
        ("its own range and a part of the next region", region(1, "", "h"), Err(2)),
        ("a part of another region", region(3, "a", "b"), Err(1)),
        ("a free range", region(3, "m", "s"), Ok(())),
        ("its own reservation", region(3, "m", "t"), Ok(())),
        ("its own range and a part of a reservation", region(2, "g", "p"), Err(3)),
        ("a part of a reservation", region(4, "p", ""), Err(3)),
        ("a range that only a rejected snapshot wanted", region(5, "t", ""), Ok(())),
    ] {
        let mut reserved = meta.reserved.clone();
        reserved.extend(expected.is_ok().then(|| (wanted.id, wanted.clone())));
        assert_eq!(meta.reserve(wanted), expected, "wrong result for a snapshot that covers {case}");
        assert_eq!(meta.reserved, reserved, "wrong reservations after a snapshot that covers {case}");
    }
}

#[test]
fn a_reserved_range_is_taken_until_it_is_given_up_or_the_region_is_there() {
    let mut meta = StoreMeta::default();
    meta.put(region(1, "", "g"));
    assert_eq!(meta.reserve(region(1, "", "m")), Ok(()));
    assert_eq!(meta.reserve(region(2, "h", "z")), Err(1));
    meta.release(1);
    assert_eq!(meta.reserve(region(2, "h", "z")), Ok(()));
    assert_eq!(meta.reserve(region(1, "", "m")), Err(2));
    meta.restored(region(2, "n", "z"));
    assert_eq!(meta.reserve(region(1, "", "m")), Ok(()));
}

#[test]
fn what_no_region_has_is_free() {
    let mut meta = StoreMeta::default();
    let free = |meta: &StoreMeta, start: &'static str, end: &'static str| {
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let parts = meta.free_parts(&start.into(), &end.into());
        parts.iter().map(|(start, end)| format!("{}-{}", text(start), text(end))).collect::<Vec<_>>()
    };
    assert_eq!(free(&meta, "b", "x"), ["b-x"]);
    meta.put(region(1, "c", "f"));
    meta.put(region(2, "h", "m"));
    assert_eq!(meta.reserve(region(3, "m", "p")), Ok(()));
    assert_eq!(free(&meta, "", ""), ["-c", "f-h", "p-"]);
    assert_eq!(free(&meta, "d", "k"), ["f-h"]);
    assert_eq!(free(&meta, "d", "f"), [""; 0]);
    assert_eq!(free(&meta, "f", "g"), ["f-g"]);
    meta.put(region(4, "p", ""));
    assert_eq!(free(&meta, "n", ""), [""; 0]);
}

#[test]
fn ids_are_remembered_when_what_had_them_is_gone() {
    let mut meta = StoreMeta::default();
    let peers = vec![proto::metapb::Peer { id: 9, store_id: 4, ..Default::default() }];
    meta.put(Arc::new(Region { peers, ..(*region(1, "", "m")).clone() }));
    assert_eq!(meta.largest_id(), 9);
    meta.put(region(1, "", "m"));
    meta.put_uninitialized(3, 12);
    assert_eq!(meta.largest_id(), 12);
    meta.remove_destroyed(3);
    meta.remove_destroyed(1);
    assert_eq!(meta.largest_id(), 12);
    meta.note_id(20);
    assert_eq!(meta.largest_id(), 20);
}

#[test]
fn the_newest_vote_of_a_region_is_kept_and_old_ones_make_room() {
    let vote =
        |region_id: u64, start: &'static str| RaftMessage { region_id, start_key: start.into(), ..Default::default() };
    let mut meta = StoreMeta::default();
    meta.keep_early_vote(vote(0, "first"));
    meta.keep_early_vote(vote(0, "second"));
    assert_eq!(meta.take_early_vote(0), Some(vote(0, "second")));
    assert_eq!(meta.take_early_vote(0), None);
    for id in 0..=MAX_EARLY_VOTES as u64 {
        meta.keep_early_vote(vote(id, ""));
    }
    assert_eq!(meta.take_early_vote(0), None);
    assert!(meta.take_early_vote(1).is_some() && meta.take_early_vote(MAX_EARLY_VOTES as u64).is_some());
}
