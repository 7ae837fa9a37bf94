//! The scenarios of merges. The region of the key "a" is the source, and the region of "z" is the target.

use raftstore::ext::merge;

use super::scenarios::{FOLLOWER, LEADER, OTHER, begin, end};
use super::watch::Watch;
use crate::cluster::{Cluster, ELECTION, PATIENCE, SETTLING};

/// Two neighbours with a key each, both led by [`LEADER`].
fn two_regions(cluster: &mut Cluster) {
    begin(cluster);
    cluster.put("a", "source");
    cluster.put("z", "target");
    cluster.split("c");
    cluster.put("b", "source");
    // Stores must have heard of each other.
    cluster.advance(ELECTION);
    cluster.settle();
}

fn is_merged(cluster: &Cluster) -> bool {
    cluster.region("a").id == cluster.region("z").id
}

fn prepare(cluster: &mut Cluster) {
    let (leader, source, target) = (cluster.leader("a"), cluster.region("a"), cluster.region("z"));
    cluster.admin_at(leader, &source, merge::prepare(target), ELECTION);
}

/// Repeats the order as the scheduler does, because a crash may roll a merge back.
fn must_merge(cluster: &mut Cluster) {
    cluster.wait("L-MERGE", "the regions have not merged", SETTLING, |cluster| {
        if let Some(leader) = cluster.leader_now("a").filter(|_| !is_merged(cluster)) {
            let (source, target) = (cluster.region("a"), cluster.region("z"));
            cluster.admin_at(leader, &source, merge::prepare(target), ELECTION);
        }
        is_merged(cluster)
    });
}

/// Every store has all keys, in this many regions.
fn check(cluster: &mut Cluster, regions: usize) {
    for store in cluster.stores() {
        cluster.expect_eq("number of regions on a store", cluster.regions_on(store).len(), regions);
        for (key, value) in [("a", "source"), ("b", "later"), ("z", "target")] {
            cluster.wait_stored(store, key, Some(value));
        }
    }
    cluster.must_get("a", "source");
}

pub(super) fn committed(cluster: &mut Cluster, watch: &Watch) {
    two_regions(cluster);
    watch.open();
    must_merge(cluster);
    cluster.put("b", "later");
    end(cluster, watch);
    check(cluster, 2);
}

/// A replica that never freezes makes the merge time out. It then applies the failed merge just before the next one.
pub(super) fn rolled_back(cluster: &mut Cluster, watch: &Watch) {
    two_regions(cluster);
    let version = |cluster: &Cluster| cluster.region("a").region_epoch.unwrap_or_default().version;
    let before = version(cluster);
    cluster.isolate(OTHER);
    prepare(cluster);
    cluster.advance(3 * ELECTION);
    watch.open();
    cluster.wait("L-MERGE", "the merge was not rolled back", SETTLING, |cluster| version(cluster) == before + 2);
    cluster.put("b", "later");
    watch.close();
    cluster.reconnect();
    must_merge(cluster);
    cluster.settle();
    check(cluster, 2);
}

/// Merges the regions so that [`OTHER`] freezes its source, but is isolated before the commit.
fn merge_without_other(cluster: &mut Cluster) {
    two_regions(cluster);
    cluster.isolate(FOLLOWER);
    prepare(cluster);
    cluster.advance(3);
    cluster.isolate(OTHER);
    cluster.wait("L-MERGE", "the regions have not merged", PATIENCE, |cluster| is_merged(cluster));
    cluster.expect_eq("the target's leader", cluster.leader_now("z"), Some(LEADER));
    cluster.put("b", "later");
}

/// A store gets a snapshot of the merged region instead of `CommitMerge`.
pub(super) fn by_snapshot(cluster: &mut Cluster, watch: &Watch) {
    merge_without_other(cluster);
    cluster.leave_behind(OTHER, "z");
    watch.open();
    cluster.reconnect();
    cluster.wait_stored(OTHER, "b", Some("later"));
    end(cluster, watch);
    check(cluster, 2);
    cluster.expect_eq("whether a snapshot was sent", cluster.snapshots() > 0, true);
}

/// A snapshot takes a store's target past the merge and a later split. Its source votes for a rollback, in vain.
pub(super) fn left_behind(cluster: &mut Cluster, watch: &Watch) {
    split_again_at("c", cluster, watch);
}

/// The same, but the snapshot has a part of the source's keys.
pub(super) fn absorbed_in_part(cluster: &mut Cluster, watch: &Watch) {
    split_again_at("b", cluster, watch);
}

fn split_again_at(key: &str, cluster: &mut Cluster, watch: &Watch) {
    merge_without_other(cluster);
    cluster.split(key);
    cluster.leave_behind(OTHER, "z");
    watch.open();
    cluster.reconnect();
    cluster.settle();
    end(cluster, watch);
    check(cluster, 3);
}
