//! A conf change must not make the quorum depend on a peer that has just failed.

use raftstore::Refusal;

use crate::{
    conf_change::{ADD, LEARN, REMOVE, ask, change, changes, must_change, region},
    split::{cluster, parts, split_at},
    transfer::transfer_to,
};

#[test]
fn a_healthy_voter_stays_beside_a_failed_one_which_can_be_removed() {
    let (mut cluster, leader) = cluster();
    let [healthy, failed] = [leader % 3 + 1, (leader + 1) % 3 + 1].map(|store| cluster.header(store).peer);
    cluster.must_put("a", "1");
    cluster.isolated.insert(failed.store_id);
    let response = ask(&mut cluster, change(REMOVE, healthy));
    cluster.must_put("a", "during the probe");
    cluster.tick(cluster.config.election_ticks);
    let error = response.error().to_string();
    assert!(error.contains(&format!("stores [{}] do not respond", failed.store_id)), "{error}");

    assert!(must_change(&mut cluster, change(REMOVE, failed)).peers.contains(&healthy));
    cluster.must_put("a", "2");
}

#[test]
fn a_failed_learner_is_not_promoted_into_the_quorum_until_it_returns() {
    let (mut cluster, leader) = cluster();
    let [voter, learner] = [leader % 3 + 1, (leader + 1) % 3 + 1].map(|store| cluster.header(store).peer);
    let before = must_change(&mut cluster, change(LEARN, learner));
    cluster.isolated.insert(learner.store_id);
    let swap = changes(&[(ADD, learner), (LEARN, voter)]);
    let response = ask(&mut cluster, swap.clone());
    cluster.tick(cluster.config.election_ticks + 1);
    assert!(matches!(response.error(), Refusal::ServerIsBusy { .. }));
    assert_eq!(region(&mut cluster), before);
    cluster.isolated.clear();
    must_change(&mut cluster, swap);
    cluster.must_put("a", "1");
}

#[test]
fn a_leader_transfer_during_the_probe_rejects_the_change() {
    let (mut cluster, leader) = cluster();
    let [leaving, slow] = [leader % 3 + 1, (leader + 1) % 3 + 1].map(|store| cluster.header(store).peer);
    cluster.isolated.insert(slow.store_id);
    let response = ask(&mut cluster, change(REMOVE, leaving));
    ask(&mut cluster, transfer_to(leaving));
    cluster.settle();
    assert!(matches!(response.error(), Refusal::NotLeader { .. }));
}

#[test]
fn a_pending_split_does_not_skip_the_probe() {
    let (mut cluster, leader) = cluster();
    let [healthy, failed] = [leader % 3 + 1, (leader + 1) % 3 + 1].map(|store| cluster.header(store).peer);
    cluster.isolated.insert(failed.store_id);
    cluster.lazy.insert(leader);
    let split = ask(&mut cluster, split_at(&["m"]));
    cluster.settle();
    let removal = ask(&mut cluster, change(REMOVE, healthy));
    cluster.settle();
    cluster.lazy.clear();
    cluster.tick(cluster.config.election_ticks + 1);
    assert_eq!(parts(&split).len(), 2);
    assert!(removal.error().to_string().contains("do not respond"));
}
