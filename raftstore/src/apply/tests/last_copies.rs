//! Quarantining the data of a peer that is being removed.

use bytes::Bytes;
use proto::{metapb::Region, raft_serverpb::PeerState};
use storage::Cf;

use super::Applier;
use crate::{
    fixture::{REGION, peer, region},
    message::{ApplyWork, DestroyTask},
    records::put_region,
};

#[test]
fn keys_that_a_split_has_given_away_are_not_quarantined() {
    let own = Region { start_key: "c".into(), end_key: "m".into(), ..region(&[11, 12, 13]) };
    let mut applier = Applier::of(&own);
    applier.store.put_keys(&["a", "d", "n", "x"]);
    // They belong to other replicas now, so their corruption must not stop the store.
    applier.store.kv.damage_pairs(Cf::Raw, b"n", b"z");
    let ranges = vec![("a".into(), "p".into()), ("w".into(), Bytes::new())];
    let quarantine = || ApplyWork::SetAside { region_id: REGION, ranges: ranges.clone() };
    let destroy = ApplyWork::Destroy(DestroyTask { region: own, peer: peer(11) });
    applier.run([quarantine(), destroy, quarantine()]).unwrap();
    assert_eq!(applier.worker.metrics.pairs_set_aside.get(), Cf::DATA.len() as u64, "only the key d, and only once");
}

#[test]
fn a_frozen_merge_source_is_quarantined() {
    let own = region(&[11, 12, 13]);
    let mut applier = Applier::of(&own);
    applier.store.write_kv(|batch| put_region(batch, &own, PeerState::Merging));
    applier.store.put_keys(&["d"]);
    let ranges = vec![(own.start_key, own.end_key)];
    applier.run([ApplyWork::SetAside { region_id: REGION, ranges }]).unwrap();
    assert_eq!(applier.worker.metrics.pairs_set_aside.get(), Cf::DATA.len() as u64);
}
