//! Exact split keys, and the versions of regions that have a keyspace's mark.

use bytes::Bytes;
use proto::{
    EpochVersion, keyspace,
    metapb::{Peer, Region, RegionEpoch},
    raft_cmdpb::{BatchSplitRequest, SplitRequest},
};
use storage::{
    Cf, Durability, Engine, MemEngine, WriteBatch,
    codec::{decode_bytes, encode_bytes, is_encoded},
    mvcc::Key,
};

use super::{check_region_exactly, keys_to_propose, separator, unsplittable::Unsplittable};
use crate::{
    ext::recovery::{losses_known, with_unseen_version},
    region::contains_key,
    split::{Checked, CutPolicy, Growth, SplitLimits},
};

const LIMITS: SplitLimits =
    SplitLimits { max_bytes: 4_500, split_bytes: 3_000, max_keys: 1 << 40, split_keys: 1 << 40, max_cuts: 10 };

fn whole(version: u64) -> Region {
    let peers = vec![Peer { id: 2, store_id: 1, ..Default::default() }];
    Region { id: 1, peers, region_epoch: Some(RegionEpoch { conf_ver: 1, version }), ..Default::default() }
}

fn numbered(prefix: &[u8], count: usize) -> Vec<Bytes> {
    (0..count).map(|number| [prefix, format!("{number:03}").as_bytes()].concat().into()).collect()
}

/// An engine with pairs of 100 bytes.
fn engine(raw: &[Bytes], versions: &[Bytes]) -> MemEngine {
    let mut batch = WriteBatch::new();
    for (cf, keys) in [(Cf::Raw, raw), (Cf::Write, versions)] {
        keys.iter().for_each(|key| batch.put(cf, key.clone(), vec![0; 100 - key.len()]));
    }
    let engine = MemEngine::new();
    engine.write(batch, Durability::Buffered).unwrap();
    engine
}

fn request(keys: &[Bytes]) -> BatchSplitRequest {
    let new = |(key, id): (&Bytes, u64)| SplitRequest {
        split_key: key.clone(),
        new_region_id: 2 * id,
        new_peer_ids: vec![2 * id + 1],
        ..Default::default()
    };
    BatchSplitRequest { requests: keys.iter().zip(10..).map(new).collect(), ..Default::default() }
}

/// Splits a region by size until no part has a split key.
fn split_fully(engine: &MemEngine, region: Region) -> Vec<Region> {
    let cuts = check_region_exactly(engine, &region, &LIMITS, CutPolicy::Limits).unwrap().cuts;
    if cuts.is_empty() {
        return vec![region];
    }
    let parts = super::parts_of(&Region { id: 1, peers: whole(1).peers, ..region }, &request(&cuts)).unwrap();
    parts.into_iter().flat_map(|part| split_fully(engine, part)).collect()
}

fn counts(regions: &[Region], keys: &[Bytes]) -> Vec<usize> {
    regions.iter().map(|region| keys.iter().filter(|key| contains_key(region, key)).count()).collect()
}

fn is_decodable(region: &Region) -> bool {
    [&region.start_key, &region.end_key].into_iter().all(|bound| bound.is_empty() || is_encoded(bound))
}

#[test]
fn raw_keys_with_a_common_prefix_are_split_between_two_encodings() {
    for prefix in [&b"session:"[..], &[b'p'; 40], b"binary\x01\x02\xf7", b"binary\x01\x02\xfe", b"12345678\xff1234567"]
    {
        let keys = numbered(prefix, 100);
        let regions = split_fully(&engine(&keys, &[]), whole(1));
        let counts = counts(&regions, &keys);
        assert!(counts.iter().all(|count| *count <= 45) && counts.len() <= 8, "{prefix:?}: {counts:?}");
        for neighbour in [&b"session9z"[..], b"session:", b"session:050", b"a", b"pppppppo", b"pppppppp", b"z"] {
            let region = regions.iter().find(|region| contains_key(region, &encode_bytes(neighbour))).unwrap();
            assert!(is_decodable(region), "{neighbour:?} is in {region:?}");
        }
    }
    let keys = numbered(b"session:", 100);
    assert_eq!(counts(&split_fully(&engine(&keys, &[]), whole(1)), &keys), [0, 30, 30, 40, 0]);
}

#[test]
fn encodings_are_preferred_where_they_are_enough() {
    for keys in [
        numbered(b"", 100),
        [numbered(b"a", 20), numbered(b"session:", 40)].concat(),
        [numbered(b"session:", 40), numbered(b"z", 20)].concat(),
        numbered(b"12345678\xff", 100),
    ] {
        let regions = split_fully(&engine(&keys, &[]), whole(1));
        assert!(regions.iter().all(is_decodable), "{regions:?}");
        assert!(counts(&regions, &keys).iter().all(|count| *count <= 45), "{regions:?}");
    }
}

#[test]
fn the_records_of_a_transactional_key_stay_together_among_raw_keys() {
    let key = Key::new(b"hot");
    let versions: Vec<Bytes> = (0..100).map(|ts| key.at(ts)).collect();
    let raw = [numbered(b"a", 3), numbered(key.encoded(), 100)].concat();
    let engine = engine(&raw, &versions);
    assert_eq!(counts(&split_fully(&engine, whole(1)), &versions), [0, 100]);
    let own = Region { start_key: key.encoded().clone(), ..whole(1) };
    assert_eq!(check_region_exactly(&engine, &own, &LIMITS, CutPolicy::Half).unwrap().cuts, Vec::<Bytes>::new());
}

#[test]
fn a_separator_exists_unless_both_keys_extend_one_encoding() {
    let heads = [&b""[..], b"a", b"a\0\0\0\0\0\0\0", b"12345678", b"1234567\0", b"12345678\xff\0\0\0\0\0\0\0"];
    let tails = [&b""[..], b"\0", b"x", b"\xf7", b"\xf7a", b"\xf8", b"\xf8a", b"\xf8b", b"\xfe", b"\xfe\0", b"\xff"];
    let keys = heads.iter().flat_map(|head| tails.iter().map(move |tail| [*head, *tail].concat()));
    let keys = Vec::from_iter(std::collections::BTreeSet::from_iter(keys));
    let owner = |key: &[u8]| decode_bytes(key).ok().map(|(owner, _)| owner);
    for (at, before) in keys.iter().enumerate() {
        for key in &keys[at + 1..] {
            let is_one_key = owner(before).is_some() && owner(before) == owner(key);
            let Some(cut) = separator(before, key) else {
                assert!(is_one_key, "{before:?} {key:?}");
                continue;
            };
            assert!(before[..] < cut[..] && cut[..] <= key[..], "{before:?} {cut:?} {key:?}");
            assert!(!is_one_key && (is_encoded(&cut) || owner(&cut).is_none()), "{before:?} {cut:?} {key:?}");
            assert!(is_encoded(&cut) || owner(key).is_none(), "{before:?} {cut:?} {key:?}");
        }
    }
}

#[test]
fn the_middle_is_exact_unless_an_encoding_is_near_it() {
    for (others, expected) in [(2, &[2, 49, 51, 0][..]), (40, &[40, 100])] {
        let keys = [numbered(b"a", others), numbered(b"session:", 100)].concat();
        let found = check_region_exactly(&engine(&keys, &[]), &whole(1), &LIMITS, CutPolicy::Half).unwrap();
        assert_eq!(counts(&super::parts_of(&whole(1), &request(&found.cuts)).unwrap(), &keys), expected);
    }
}

#[test]
fn invalid_exact_keys_are_neither_proposed_nor_applied() {
    let bounded = Region { start_key: "session:3".into(), end_key: "session:7".into(), ..whole(1) };
    let key = Bytes::from("session:5");
    assert_eq!(
        keys_to_propose(&bounded, vec![key.clone()], true).unwrap(),
        std::slice::from_ref(&key),
        "the guards exist"
    );
    let off = keys_to_propose(&bounded, vec![key.clone()], false).unwrap_err();
    assert!(off.to_string().contains("exact-raw-splits on"), "{off}");
    for (region, key) in [
        (&bounded, "session:3".into()),
        (&bounded, "session:7".into()),
        (&whole(1), Bytes::new()),
        (&whole(1), Key::new(b"k").at(5)),
        (&whole(EpochVersion::new(1).with_keyspace(3).get()), key),
    ] {
        assert!(super::parts_of(region, &request(std::slice::from_ref(&key))).is_err(), "{key:?}");
        assert!(keys_to_propose(region, vec![key.clone()], true).is_err(), "{key:?}");
    }
}

#[test]
fn a_large_unsplittable_region_is_scanned_again_only_after_a_proportional_change() {
    let after = |change: fn(&mut Growth)| {
        let mut last = Unsplittable::new(&Checked { bytes: 4 << 20, keys: 8, cuts: Vec::new() }, false);
        let mut growth = Growth::default();
        change(&mut growth);
        last.grow(growth);
        last.has_changed(true)
    };
    assert!(!after(|growth| growth.put(b"", &vec![0; (1 << 20) - 1])) && !after(|growth| growth.delete(b"k")));
    assert!(after(|growth| growth.put(b"", &vec![0; 1 << 20])));
    assert!(after(|growth| (0..2).for_each(|_| growth.delete(b"k"))));
    assert!(after(|growth| {
        growth.change(&storage::Modify::DeleteRange { cf: Cf::Raw, start: Bytes::new(), end: Bytes::new() });
    }));
}

#[test]
fn a_lost_majority_neither_reads_nor_changes_the_mark() {
    let marked = whole(EpochVersion::new(4).with_keyspace(9).get());
    assert_eq!((losses_known(&marked), with_unseen_version(&marked, 7)), (0, marked.clone()));
    let after = with_unseen_version(&marked, (3 << 20) + 7);
    assert_eq!((losses_known(&after), keyspace::of_region(&after)), (3, Some(9)));
    for region in [whole(1), marked] {
        assert_eq!(keyspace::of_region(&with_unseen_version(&region, u64::MAX)), keyspace::of_region(&region));
    }
    let assigned = crate::ext::keyspace::region_after(&whole(4), (2 << 20) + 7, Some(9));
    assert_eq!((losses_known(&assigned), keyspace::of_region(&assigned)), (2, Some(9)));
}
