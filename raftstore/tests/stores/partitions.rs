//! Leadership under partial partitions: stores that cannot reach the scheduler, and leaders that clients cannot reach.

use proto::{
    eraftpb::ConfChangeType,
    raft_cmdpb::{AdminCmdType, AdminRequest, ChangePeerRequest},
};
use raftstore::{Refusal, peer::PeerStatus, store::Layout};

use crate::{common::Cluster, transfer::transfer_to};

/// Five seconds with the default settings.
const FIVE_SECONDS: usize = 100;

/// A cluster whose stores all reach the scheduler, the first region's leader, and its two followers.
fn cluster() -> (Cluster, u64, [u64; 2]) {
    let mut cluster = Cluster::new(Layout::default());
    connect(&cluster, &[1, 2, 3]);
    let leader = cluster.elect(None);
    cluster.tick(FIVE_SECONDS);
    (cluster, leader, [leader % 3 + 1, (leader + 1) % 3 + 1])
}

/// From now on exactly these stores reach the scheduler.
fn connect(cluster: &Cluster, stores: &[u64]) {
    *cluster.with_scheduler.lock().unwrap() = stores.iter().copied().collect();
}

fn status(cluster: &mut Cluster, store: u64) -> PeerStatus {
    cluster.store(store).parts.as_ref().unwrap().router.statuses().remove(0)
}

fn request_transfer(cluster: &mut Cluster, to: u64) -> Result<(), Refusal> {
    let leader = cluster.leader().unwrap();
    let response = cluster.admin(cluster.header(leader), transfer_to(cluster.header(to).peer));
    cluster.tick(1);
    response.take().unwrap().map(drop)
}

/// Sends a read to each of these stores twice a second, for five seconds.
fn keep_reading(cluster: &mut Cluster, stores: &[u64]) {
    for _ in 0..10 {
        for store in stores {
            let _response = cluster.read(cluster.header(*store));
        }
        cluster.tick(10);
    }
}

#[test]
fn a_store_without_the_scheduler_loses_leadership_until_it_reconnects() {
    let (mut cluster, leader, followers) = cluster();
    connect(&cluster, &followers[..1]);
    cluster.tick(FIVE_SECONDS);
    assert_eq!(cluster.leader(), Some(followers[0]), "the only store that reaches the scheduler");
    let term = status(&mut cluster, followers[0]).term;
    assert!(matches!(request_transfer(&mut cluster, leader), Err(Refusal::ServerIsBusy { .. })));
    cluster.tick(4 * FIVE_SECONDS);
    assert_eq!(status(&mut cluster, followers[0]).term, term);

    connect(&cluster, &[1, 2, 3]);
    cluster.tick(FIVE_SECONDS);
    request_transfer(&mut cluster, leader).unwrap();
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn a_hibernating_leader_wakes_when_another_store_reaches_the_scheduler() {
    let (mut cluster, leader, followers) = cluster();
    connect(&cluster, &[]);
    cluster.tick(4 * FIVE_SECONDS);
    assert!(status(&mut cluster, leader).asleep);
    connect(&cluster, &followers[1..]);
    cluster.tick(FIVE_SECONDS);
    assert_eq!(cluster.leader(), Some(followers[1]));
}

#[test]
fn followers_replace_a_hibernating_leader_that_is_cut_off_and_hears_nobody() {
    let (mut cluster, leader, followers) = cluster();
    cluster.tick(4 * FIVE_SECONDS);
    assert!(status(&mut cluster, leader).asleep);
    connect(&cluster, &followers);
    cluster.lost = Box::new(move |message| message.to_peer.unwrap().store_id == leader);
    for _ in 0..FIVE_SECONDS {
        cluster.tick(1);
        // Its clock is fast, so the followers never miss its store.
        cluster.tick_store(leader);
    }
    assert!(followers.contains(&cluster.leader().unwrap()));
}

#[test]
fn an_outage_of_the_scheduler_moves_no_leader() {
    let (mut cluster, leader, followers) = cluster();
    let term = status(&mut cluster, leader).term;
    // The leader is the first to lose the scheduler and the last to find it again, by a second.
    for (stores, ticks) in [(&followers[..], 20), (&[], 2 * FIVE_SECONDS), (&followers, 20), (&[1, 2, 3], FIVE_SECONDS)]
    {
        connect(&cluster, stores);
        cluster.tick(ticks);
        cluster.must_put("k", "v");
    }
    assert_eq!((cluster.leader(), status(&mut cluster, leader).term), (Some(leader), term));
}

#[test]
fn a_follower_takes_over_only_from_a_leader_that_no_client_reaches() {
    let (mut cluster, leader, [follower, _]) = cluster();
    for _ in 0..3 {
        keep_reading(&mut cluster, &[follower, leader]);
    }
    assert_eq!(cluster.leader(), Some(leader));
    keep_reading(&mut cluster, &[follower]);
    assert_eq!(cluster.leader(), Some(follower));
    assert!(matches!(request_transfer(&mut cluster, leader), Err(Refusal::ServerIsBusy { .. })));
}

#[test]
fn every_reason_for_a_transfer_prefers_a_store_with_disk_space() {
    for reason in ["shutdown", "removal", "cut off", "unreachable", "request"] {
        for position in 0..2 {
            let (mut cluster, leader, followers) = cluster();
            let (full, healthy, region) = (followers[position], followers[1 - position], cluster.regions[0].id);
            let router = |cluster: &mut Cluster, store| cluster.store(store).parts.as_ref().unwrap().router.clone();
            router(&mut cluster, full).disk().report(128 << 20, 256 << 20);
            // The second time, the healthy store has been a successor before.
            for _ in 0..2 {
                cluster.tick(FIVE_SECONDS);
                match reason {
                    "shutdown" => router(&mut cluster, leader).hand_over(region, Box::new(|| ())),
                    "removal" => {
                        let header = cluster.header(leader);
                        let change_type = ConfChangeType::RemoveNode as i32;
                        let change_peer = Some(ChangePeerRequest { change_type, peer: Some(header.peer) });
                        let cmd_type = AdminCmdType::ChangePeer as i32;
                        let _response =
                            cluster.admin(header, AdminRequest { cmd_type, change_peer, ..Default::default() });
                    }
                    "cut off" => connect(&cluster, &followers),
                    "unreachable" => keep_reading(&mut cluster, &followers),
                    _ => {
                        let rejection = request_transfer(&mut cluster, full).unwrap_err().to_string();
                        assert!(rejection.contains("short of space"), "{rejection}");
                        request_transfer(&mut cluster, healthy).unwrap();
                    }
                }
                cluster.tick(FIVE_SECONDS);
                assert_eq!(cluster.leader(), Some(healthy), "{reason}");
                if reason == "unreachable" {
                    break; // The old leader is avoided for a minute.
                }
                connect(&cluster, &[1, 2, 3]);
                cluster.tick(FIVE_SECONDS);
                request_transfer(&mut cluster, leader).unwrap();
            }
        }
    }
}

#[test]
fn a_shutdown_waits_briefly_for_a_healthy_follower_that_lags() {
    for (lag_ticks, is_awaited) in [(3, true), (20, false)] {
        let (mut cluster, leader, [full, healthy]) = cluster();
        cluster.store(full).parts.as_ref().unwrap().router.disk().report(128 << 20, 256 << 20);
        cluster.tick(FIVE_SECONDS);
        cluster.lost = Box::new(move |it| it.to_peer.unwrap().store_id == healthy && it.message.is_some());
        (0..130).for_each(|_| cluster.must_put("k", "v"));
        let region = cluster.regions[0].id;
        cluster.store(leader).parts.as_ref().unwrap().router.hand_over(region, Box::new(|| ()));
        cluster.tick(lag_ticks);
        cluster.lost = Box::new(|_| false);
        cluster.tick(20);
        assert_eq!(cluster.leader(), Some(if is_awaited { healthy } else { full }));
    }
}
