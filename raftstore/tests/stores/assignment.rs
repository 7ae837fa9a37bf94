//! Assigning a region to a keyspace.

use bytes::Bytes;
use proto::{
    EpochVersion, format,
    keyspace::{self, Mode},
    metapb::Region,
};
use raftstore::{
    Refusal,
    ext::{flashback, keyspace::command},
};
use storage::{Cf, Modify, codec::encode_bytes};

use crate::{
    common::Cluster,
    exact_splits::{router, split_exactly_at},
    split::{cluster, header_of, on_disk, parts},
};

const ID: u32 = 7;

/// A cluster, its leader, and the parts of its first region. The second covers the raw range of the keyspace, and has version 3.
fn prepared() -> (Cluster, u64, Vec<Region>) {
    let (mut cluster, leader) = cluster();
    let (start, end) = Mode::Raw.bounds(ID);
    let answer = cluster.admin(cluster.header(leader), split_exactly_at(&[start, end]));
    cluster.settle();
    (cluster, leader, parts(&answer))
}

fn assign(cluster: &mut Cluster, leader: u64, region: &Region) -> Result<Region, Refusal> {
    let answer = cluster.admin(header_of(region, leader), command());
    cluster.settle();
    answer.given().map(|response| response.splits.unwrap().regions.remove(0))
}

fn key() -> Bytes {
    encode_bytes(&[&Mode::Raw.prefix(ID)[..], b"key"].concat()).into()
}

fn put(cf: Cf) -> Vec<Modify> {
    // As a raw value, this expired in 1970.
    vec![Modify::Put { cf, key: key(), value: storage::raw::value::encode(b"v", 1) }]
}

fn version(region: &Region) -> u64 {
    region.region_epoch.unwrap().version
}

#[test]
fn an_empty_region_is_marked_durably_and_reported_at_once() {
    let (mut cluster, leader, regions) = prepared();
    let marked = assign(&mut cluster, leader, &regions[1]).unwrap();
    assert_eq!(version(&marked), EpochVersion::new(4).with_keyspace(ID).get());
    assert_eq!(cluster.reports.regions.lock().unwrap().last().unwrap().region.as_ref(), Some(&marked));
    assert_eq!(cluster.reports.splits.lock().unwrap().len(), 1, "the scheduler is told of no further split");

    let stale = header_of(&regions[1], leader);
    let (written, read) = (cluster.write(stale.clone(), put(Cf::Raw)), cluster.read(stale));
    cluster.settle();
    for refusal in [written.error(), read.error()] {
        assert!(matches!(&refusal, Refusal::EpochNotMatch { current } if current[0] == marked), "{refusal:?}");
    }
    for store in 1..=3 {
        assert_eq!(router(&cluster, store).meta().lock().region(marked.id), Some(&marked));
        cluster.crash(store, 0);
        assert_eq!(on_disk(&mut cluster, store)[1], marked);
    }
}

#[test]
fn any_record_prevents_the_mark_even_in_the_same_apply_batch() {
    for cf in Cf::DATA {
        let (mut cluster, leader, regions) = prepared();
        cluster.lazy.extend(1..=3);
        let written = cluster.write(header_of(&regions[1], leader), put(cf));
        cluster.settle();
        let answer = cluster.admin(header_of(&regions[1], leader), command());
        cluster.settle();
        cluster.lazy.clear();
        cluster.settle();
        written.given().unwrap();
        let region = parts(&answer).remove(0);
        assert_eq!(version(&region), 4, "{cf}");
        for store in 1..=3 {
            assert_eq!(version(&on_disk(&mut cluster, store)[1]), 4, "{cf}");
        }

        let deleted = cluster.write(header_of(&region, leader), vec![Modify::Delete { cf, key: key() }]);
        cluster.settle();
        deleted.given().unwrap();
        assert_eq!(keyspace::of_region(&assign(&mut cluster, leader, &region).unwrap()), Some(ID));
    }
}

#[test]
fn a_write_that_waits_for_the_assignment_fails() {
    let (mut cluster, leader, regions) = prepared();
    let header = header_of(&regions[1], leader);
    let (written, answer) = (cluster.write(header.clone(), put(Cf::Raw)), cluster.admin(header, command()));
    cluster.settle();
    assert_eq!(keyspace::of_region(&parts(&answer)[0]), Some(ID));
    assert!(matches!(written.error(), Refusal::EpochNotMatch { .. }));
}

#[test]
fn the_command_needs_the_epoch_the_range_an_open_region_and_format_2_at_the_leader() {
    let (mut cluster, leader, regions) = prepared();
    let reason = |cluster: &mut Cluster, region| assign(cluster, leader, region).unwrap_err().to_string();
    assert!(reason(&mut cluster, &regions[0]).contains("exactly one range"));
    (1..=3).for_each(|store| router(&cluster, store).features().set(format::FIRST, false));
    assert!(reason(&mut cluster, &regions[1]).contains("format 2"));
    router(&cluster, leader).features().set(format::CURRENT, false);

    let run_flashback = |cluster: &mut Cluster, start_ts| {
        let header = header_of(&on_disk(cluster, leader)[1], leader);
        let answer = cluster.admin(header, flashback::command(start_ts));
        cluster.settle();
        answer.given().unwrap();
        on_disk(cluster, leader).remove(1)
    };
    let closed = run_flashback(&mut cluster, Some(9));
    assert!(reason(&mut cluster, &closed).contains("flashback"));
    let open = run_flashback(&mut cluster, None);
    assert!(matches!(assign(&mut cluster, leader, &regions[1]), Err(Refusal::EpochNotMatch { .. })));

    let marked = assign(&mut cluster, leader, &open).unwrap();
    assert_eq!(on_disk(&mut cluster, leader % 3 + 1)[1], marked, "a follower applies it whatever format it knows");
    assert!(reason(&mut cluster, &marked).contains("already assigned to keyspace 7"));
}

#[test]
fn parts_inherit_the_mark_and_are_split_only_at_encodings() {
    let (mut cluster, leader, regions) = prepared();
    router(&cluster, leader).features().set(format::CURRENT, true);
    let header = header_of(&assign(&mut cluster, leader, &regions[1]).unwrap(), leader);
    let plain = cluster.admin(header.clone(), split_exactly_at(&[key().slice(..7)]));
    let encoded = cluster.admin(header, split_exactly_at(&[key()]));
    cluster.settle();
    assert!(plain.error().to_string().contains("keyspace 7"));
    assert_eq!(Vec::from_iter(parts(&encoded).iter().map(version)), [EpochVersion::new(5).with_keyspace(ID).get(); 2]);
}
