//! A store's health report confirms only the regions that serve, and only the voters that keep up.

use proto::{
    eraftpb::{Entry, Message, MessageType},
    raft_serverpb::RaftMessage,
};
use raft_core::Role;
use raftstore::{Config, Router, ext::health::HealthReporter, store::Layout};
use storage::MemEngine;

use crate::{
    common::{Cluster, put},
    conf_change::{REMOVE, ask, change},
};

/// A cluster, the store that leads its first region, and that store's router.
fn cluster() -> (Cluster, u64, Router<MemEngine>) {
    let config = Config { hibernate_ticks: 20, store_heartbeat_ticks: 10, ..Config::default() };
    let mut cluster = Cluster::with_config(Layout::default(), config);
    let leader = cluster.elect(None);
    let router = cluster.store(leader).parts.as_ref().unwrap().router.clone();
    (cluster, leader, router)
}

#[test]
fn a_hibernating_leader_is_confirmed_only_while_it_has_a_quorum() {
    let (mut cluster, leader, router) = cluster();
    let (id, mut reporter) = (cluster.regions[0].id, HealthReporter::new(leader));
    cluster.tick(400);
    for (follower, has_quorum) in (1..=3).filter(|store| *store != leader).zip([true, false]) {
        cluster.crash(follower, 0);
        cluster.tick(50);
        assert!(router.statuses().iter().any(|status| status.region.id == id && status.asleep));
        assert_eq!(reporter.report(&router).serving_regions.contains(&id), has_quorum);
    }
    let _wakes_it = cluster.read(cluster.header(leader));
    cluster.tick(2);
    assert!(router.statuses().iter().any(|status| status.role == Role::Leader && !status.asleep));
    assert!(!reporter.report(&router).serving_regions.contains(&id));
}

#[test]
fn a_leader_with_pending_entries_is_confirmed_only_while_it_advances() {
    let (mut cluster, leader, router) = cluster();
    let (id, mut reporter) = (cluster.regions[0].id, HealthReporter::new(leader));
    let mut is_confirmed = |cluster: &mut Cluster| {
        cluster.tick(20);
        reporter.report(&router).serving_regions.contains(&id)
    };
    assert!(is_confirmed(&mut cluster));
    cluster.must_put("a", "1");
    cluster.lost = Box::new(|it| it.message.as_ref().is_some_and(|inner| inner.msg_type() == MessageType::MsgAppend));
    let _pending = cluster.write(cluster.header(leader), vec![put("a", "2")]);
    assert!(is_confirmed(&mut cluster), "the first write was applied since the last report");
    assert!(!is_confirmed(&mut cluster));
    cluster.lost = Box::new(|_| false);
    assert!(is_confirmed(&mut cluster));
}

#[test]
fn a_leader_without_disk_space_reports_its_region_as_read_only() {
    let (mut cluster, leader, router) = cluster();
    let (id, mut reporter) = (cluster.regions[0].id, HealthReporter::new(leader));
    for (free_bytes, is_read_only) in [(1 << 29, true), (1 << 40, false)] {
        router.disk().report(free_bytes, 1 << 30);
        cluster.tick(1);
        assert_eq!(reporter.report(&router).read_only_regions.contains(&id), is_read_only);
    }
}

#[test]
fn a_store_that_does_not_tick_confirms_nothing() {
    let (mut cluster, leader, router) = cluster();
    let mut reporter = HealthReporter::new(leader);
    for ticks in [2, 0, 1] {
        cluster.tick(ticks);
        assert_eq!(reporter.report(&router).serving_regions.is_empty(), ticks == 0);
    }
}

/// The stores of the first region's current voters, according to its leader.
fn current_voters(cluster: &Cluster, leader: u64, router: &Router<MemEngine>) -> Vec<u64> {
    let mut reporter = HealthReporter::new(leader);
    let health = reporter.report(router);
    let current = reporter.replicas(router, &health).current.into_iter();
    current.filter(|(_, regions)| regions.ids.contains(&cluster.regions[0].id)).map(|(store, _)| store).collect()
}

#[test]
fn a_follower_that_responds_but_gets_no_entries_is_not_current() {
    let (mut cluster, leader, router) = cluster();
    let lagging = leader % 3 + 1;
    cluster.tick(100);
    assert_eq!(current_voters(&cluster, leader, &router), [1, 2, 3]);
    cluster.lost = Box::new(move |it| {
        it.to_peer.unwrap().store_id == lagging && it.message.as_ref().is_some_and(|inner| !inner.entries.is_empty())
    });
    cluster.must_put("a", "1");
    cluster.tick(61);
    assert_eq!(current_voters(&cluster, leader, &router), Vec::from_iter((1..=3).filter(|it| *it != lagging)));
    cluster.lost = Box::new(|_| false);
    cluster.tick(100);
    assert_eq!(current_voters(&cluster, leader, &router), [1, 2, 3]);
}

#[test]
fn a_hibernating_leader_counts_no_follower_that_has_stopped() {
    let (mut cluster, leader, router) = cluster();
    cluster.tick(400);
    cluster.crash(leader % 3 + 1, 0);
    cluster.tick(50);
    assert!(router.statuses()[0].asleep);
    assert_eq!(current_voters(&cluster, leader, &router).len(), 2);
}

#[test]
fn a_follower_reports_entries_that_it_has_not_applied_for_seconds() {
    let (mut cluster, leader, _) = cluster();
    let (follower, id) = (leader % 3 + 1, cluster.regions[0].id);
    let router = cluster.store(follower).parts.as_ref().unwrap().router.clone();
    cluster.lazy.insert(follower);
    let mut reporter = HealthReporter::new(follower);
    let mut is_named = |cluster: &mut Cluster| {
        cluster.tick(20);
        let health = reporter.report(&router);
        reporter.replicas(&router, &health).unapplied.contains(&id)
    };
    cluster.must_put("a", "1");
    assert_eq!([(); 4].map(|()| is_named(&mut cluster)), [false, false, false, true]);
    cluster.lazy.clear();
    assert!(!is_named(&mut cluster));
}

#[test]
fn a_rejected_conf_change_is_reported_once_and_a_shutdown_every_time() {
    let (mut cluster, leader, router) = cluster();
    let [healthy, failed] = [leader % 3 + 1, (leader + 1) % 3 + 1].map(|store| cluster.header(store).peer);
    cluster.isolated.insert(failed.store_id);
    let _rejected = ask(&mut cluster, change(REMOVE, healthy));
    cluster.tick(cluster.config.election_ticks + 1);
    let report = || HealthReporter::new(leader).replicas(&router, &Default::default());
    let first = report();
    assert!(matches!(&first.rejected[..], [it] if it.peer_ids == [healthy.id]) && !first.is_stopping, "{first:?}");
    router.announce_shutdown();
    assert!([report(), report()].iter().all(|it| it.rejected.is_empty() && it.is_stopping));
}

#[test]
fn a_replica_whose_committed_entries_the_leader_lacks_is_reported() {
    let (mut cluster, leader, _) = cluster();
    cluster.must_put("a", "1");
    cluster.tick(3);
    let follower = cluster.header(leader % 3 + 1).peer;
    let router = crate::exact_splits::router(&cluster, follower.store_id).clone();
    let (status, from) = (router.status_of(cluster.regions[0].id).unwrap(), cluster.header(leader).peer);
    // What a leader sends that was elected without the last committed entry.
    let (term, index) = (status.term + 1, status.commit - 1);
    let entries = vec![Entry { index: index + 1, term, ..Default::default() }];
    let append =
        Message { from: from.id, to: follower.id, term, index, log_term: status.term, entries, ..Default::default() };
    router.raft_message(RaftMessage {
        region_id: status.region.id,
        region_epoch: status.region.region_epoch,
        from_peer: Some(from),
        to_peer: Some(follower),
        message: Some(Message { msg_type: MessageType::MsgAppend as i32, ..append }),
        ..Default::default()
    });
    cluster.isolated.insert(follower.store_id);
    cluster.tick(2);
    let report = HealthReporter::new(follower.store_id).replicas(&router, &Default::default());
    assert_eq!(report.diverged, [status.region.id]);
}
