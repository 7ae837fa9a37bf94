//! The consistency check finds every kind of difference, and none between healthy replicas.

use futures_channel::oneshot::Receiver;
use proto::metapb::Region;
use raftstore::{
    Config,
    ext::{
        consistency::{Comparison, Scan, Verdict, compare, marker},
        flashback,
    },
};
use storage::{Cf, Durability, Engine, MemEngine, Modify, WriteBatch};

use crate::{
    common::{Cluster, put},
    exact_splits::router,
    merge::Pair,
    split::{header_of, split_at, with_config},
};

const ID: u64 = 77;

struct Check {
    region: Region,
    scans: Vec<Receiver<Scan<<MemEngine as Engine>::Snapshot>>>,
}

impl Check {
    fn expect(cluster: &Cluster, region: &Region) -> Self {
        let scans = region.peers.iter().map(|peer| router(cluster, peer.store_id).checks().expect(peer.id, ID));
        Self { region: region.clone(), scans: scans.collect() }
    }

    fn mark(self, cluster: &mut Cluster, leader: u64) -> Self {
        let marked = cluster.admin(header_of(&self.region, leader), marker(ID));
        cluster.settle();
        marked.given().unwrap();
        self
    }

    fn finish(self, cluster: &mut Cluster) -> Comparison {
        cluster.tick(5);
        let results = self.region.peers.iter().zip(self.scans).map(|(peer, mut scan)| {
            let scan = scan.try_recv().ok().flatten().ok_or_else(|| "no marker".to_owned());
            let digest = scan.and_then(|mut scan| {
                while scan.digest().is_none() {
                    // Each store takes steps of another size.
                    scan.step(4 * (peer.store_id as usize - 1)).map_err(|error| error.to_string())?;
                }
                Ok(scan.digest().unwrap())
            });
            (peer.id, digest)
        });
        compare(&self.region, &results.collect())
    }
}

fn begin(cluster: &mut Cluster, leader: u64) -> Check {
    let region = cluster.regions[0].clone();
    Check::expect(cluster, &region).mark(cluster, leader)
}

/// The stores whose replicas are not consistent.
fn exceptions(comparison: Comparison) -> Vec<(u64, Verdict)> {
    let all = comparison.replicas.into_iter().map(|(peer, verdict, _)| (peer.store_id, verdict));
    all.filter(|(_, verdict)| *verdict != Verdict::Consistent).collect()
}

fn tamper(cluster: &mut Cluster, store: u64, changes: Vec<Modify>) {
    let mut batch = WriteBatch::new();
    batch.extend(changes);
    cluster.store(store).engines.kv.write(batch, Durability::Sync).unwrap();
}

#[test]
fn a_differing_replica_is_named_even_if_it_leads() {
    for cf in Cf::DATA {
        let put = |key: &'static str, value: &'static str| Modify::Put { cf, key: key.into(), value: value.into() };
        let delete = || Modify::Delete { cf, key: "b".into() };
        let (swapped, shifted) = (vec![put("a", "22"), put("b", "11")], vec![delete(), put("b2", "2")]);
        for changes in [vec![put("b", "23")], vec![put("c", "")], vec![delete()], swapped, shifted] {
            let (mut cluster, leader) = with_config(Config::default());
            (1..=3).for_each(|store| tamper(&mut cluster, store, vec![put("a", "11"), put("b", "22")]));
            assert!(begin(&mut cluster, leader).finish(&mut cluster).is_consistent());
            tamper(&mut cluster, leader, changes);
            assert_eq!(exceptions(begin(&mut cluster, leader).finish(&mut cluster)), [(leader, Verdict::Differs)]);
        }
    }
}

#[test]
fn a_replica_that_applies_the_marker_amid_other_entries_is_consistent() {
    let (mut cluster, leader) = with_config(Config::default());
    cluster.lazy.insert(leader % 3 + 1);
    cluster.must_put("a", "before");
    let check = begin(&mut cluster, leader);
    cluster.must_put("a", "after");
    let split = cluster.admin(cluster.header(leader), split_at(&["m"]));
    cluster.tick(5);
    split.given().unwrap();
    cluster.lazy.clear();
    assert_eq!(exceptions(check.finish(&mut cluster)), []);
}

#[test]
fn an_isolated_or_unreadable_replica_is_unchecked() {
    for is_isolated in [true, false] {
        let (mut cluster, leader) = with_config(Config::default());
        let follower = leader % 3 + 1;
        cluster.must_put("a", "1");
        cluster.tick(5);
        match is_isolated {
            true => cluster.isolated.extend([follower]),
            false => assert_eq!(cluster.store(follower).engines.kv.damage_pairs(put("a", "").cf(), b"a", b"b"), 1),
        }
        let found = exceptions(begin(&mut cluster, leader).finish(&mut cluster));
        assert!(matches!(found[..], [(store, Verdict::Unchecked(_))] if store == follower), "{found:?}");
    }
}

#[test]
fn a_region_is_checked_while_it_hibernates_or_is_in_a_flashback() {
    let (mut cluster, leader) = with_config(Config { hibernate_ticks: 20, ..Config::default() });
    cluster.must_put("a", "1");
    cluster.tick(200);
    assert!(router(&cluster, leader).statuses().iter().all(|status| status.asleep));
    assert!(begin(&mut cluster, leader).finish(&mut cluster).is_consistent());
    let closed = cluster.admin(cluster.header(leader), flashback::command(Some(9)));
    cluster.settle();
    closed.given().unwrap();
    assert!(begin(&mut cluster, leader).finish(&mut cluster).is_consistent());
}

#[test]
fn a_check_covers_the_range_that_the_region_has_at_the_marker() {
    let mut pair = Pair::new(Config::default());
    tamper(&mut pair.cluster, 2, vec![put("b", "only in the source")]);
    let before = Check::expect(&pair.cluster, &pair.target).mark(&mut pair.cluster, pair.leader);
    pair.cluster.tick(5);
    let after = Check::expect(&pair.cluster, &pair.target);
    pair.prepare().unwrap();
    pair.cluster.tick(20);
    assert!(before.finish(&mut pair.cluster).is_consistent());
    let merged = after.mark(&mut pair.cluster, pair.leader).finish(&mut pair.cluster);
    assert_eq!(merged.region.start_key, pair.source.start_key);
    assert_eq!(exceptions(merged), [(2, Verdict::Differs)]);
}
