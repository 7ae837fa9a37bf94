//! Two of three replicas are lost for good. What is left goes on, if it has missed nothing and people have said that the others never come back.

use std::{cell::Cell, rc::Rc};

use prost::Message;
use proto::{
    eraftpb::MessageType,
    metapb::{Peer, Region, RegionEpoch},
    raft_serverpb::{ExtraMessage, ExtraMessageType, PeerState, RaftMessage, RegionLocalState},
};
use raftstore::{
    Config, Engines,
    ext::recovery::{mark_unavailable, quarantine},
    keys,
    store::{Layout, region_states},
};
use storage::{Cf, Durability, Engine, WriteBatch};

use crate::{
    common::{Cluster, put},
    conf_change::{ADD, LEARN, REMOVE, change, must_change, region},
    damage::reported,
    split::{on_disk, parts, split_at},
};

/// After so many ticks without a leader a replica asks, and again and again.
const QUESTION: usize = 60;

/// It has asked twice, and been elected.
const LONG: usize = 2 * QUESTION + 50;

/// A cluster, a store, and the two others, of which one leads.
fn cluster() -> (Cluster, u64, [u64; 2]) {
    let mut cluster = Cluster::with_config(
        Layout::default(),
        Config { max_leader_missing_ticks: QUESTION as u64, ..Config::default() },
    );
    let leader = cluster.elect(None);
    cluster.must_put("a", "1");
    cluster.tick(3);
    (cluster, leader % 3 + 1, [leader, (leader + 1) % 3 + 1])
}

fn tell(cluster: &Cluster, region: Region, removed: &[u64]) {
    cluster.reports.known.lock().unwrap().insert(region.id, region);
    *cluster.reports.removed.lock().unwrap() = removed.to_vec();
}

#[test]
fn the_last_replica_leads_when_it_is_told_that_the_others_are_lost() {
    let (mut cluster, left, lost) = cluster();
    cluster.isolated.extend(lost);

    let known = cluster.regions[0].clone();
    let with_epoch =
        |conf_ver, version| Region { region_epoch: Some(RegionEpoch { conf_ver, version }), ..known.clone() };
    for (region, removed, why) in [
        (known.clone(), &lost[..1], "another one may be back"),
        (Region { start_key: "m".into(), ..with_epoch(1, 2) }, &lost[..], "others may serve a part of its keys"),
    ] {
        tell(&cluster, region, removed);
        cluster.tick(LONG);
        assert_ne!(cluster.leader(), Some(left), "{why}");
    }
    // A change of members was lost with those who knew of it.
    tell(&cluster, with_epoch(9, 1), &lost);
    for _ in 0..2 {
        cluster.tick(LONG);
        assert_eq!(cluster.leader(), Some(left));
        cluster.must_put("b", "2");
        assert!(cluster.must_get("a").is_some_and(|value| value.starts_with(b"1")));
        // It has to be told again.
        cluster.crash(left, usize::MAX);
        cluster.start(left);
    }
}

#[test]
fn a_sole_survivor_cancels_its_own_removal() {
    let (mut cluster, left, lost @ [leader, _]) = cluster();
    let known = region(&mut cluster);
    let own = *known.peers.iter().find(|peer| peer.store_id == left).unwrap();
    cluster.lost = Box::new(|message| {
        message.message.as_ref().is_some_and(|inner| inner.msg_type() == MessageType::MsgAppendResponse)
    });
    let _removal = cluster.admin(cluster.header(leader), change(REMOVE, own));
    cluster.tick(3);
    let _write = cluster.write(cluster.header(leader), vec![put("b", "2")]);
    cluster.settle();

    cluster.isolated.extend(lost);
    tell(&cluster, known, &lost);
    for _ in 0..2 {
        cluster.tick(LONG);
        assert_eq!(cluster.leader(), Some(left));
        assert!(cluster.must_get("a").is_some());
        assert!(cluster.must_get("b").is_some(), "a write that follows the removal stays");
        cluster.crash(left, 0);
        cluster.start(left);
    }
}

/// Of the other two, one is lost, and one is away with what the last one has missed. The liar has a store of its own, which is asked as well.
#[test]
fn an_answer_in_the_name_of_a_store_that_is_away_does_not_count() {
    let (mut cluster, left, lost) = cluster();
    let liar = cluster.add_store();
    cluster.isolated.extend(lost);
    tell(&cluster, cluster.regions[0].clone(), &lost[..1]);
    let to = *region(&mut cluster).peers.iter().find(|peer| peer.store_id == left).unwrap();
    let question = overhear_questions(&mut cluster, liar, |_| false);
    for _ in 0..2 * LONG {
        let has_none = RaftMessage { region_id: cluster.regions[0].id, ..has_none(lost[1], to, question.get()) };
        cluster.store(left).parts.as_ref().unwrap().router.raft_message(has_none);
        cluster.tick(1);
        assert_ne!(cluster.leader(), Some(left));
    }
    assert_ne!(question.get(), 0, "the liar was asked");
}

/// The number of the last question to a store. Messages of the kinds that `is_lost` names do not arrive.
pub fn overhear_questions(
    cluster: &mut Cluster,
    store_id: u64,
    is_lost: fn(ExtraMessageType) -> bool,
) -> Rc<Cell<u64>> {
    let question = Rc::new(Cell::new(0));
    let heard = question.clone();
    cluster.lost = Box::new(move |message| {
        let Some(extra) = &message.extra_msg else { return false };
        let is_for_it = message.to_peer.is_some_and(|to| to.store_id == store_id);
        if is_for_it && extra.r#type() == ExtraMessageType::MsgReplicaRequest {
            heard.set(extra.question);
        }
        is_lost(extra.r#type())
    });
    question
}

/// The answer of a store without a replica, but for the region's id.
pub fn has_none(store_id: u64, to: Peer, question: u64) -> RaftMessage {
    let r#type = ExtraMessageType::MsgReplicaResponse as i32;
    RaftMessage {
        from_peer: Some(Peer { store_id, ..Default::default() }),
        to_peer: Some(to),
        extra_msg: Some(ExtraMessage { r#type, question, ..Default::default() }),
        ..Default::default()
    }
}

/// The member that is left has not heard of it. Nor has the scheduler, or it knows the region, and is a new one with which the store has not registered.
#[test]
fn a_replica_that_only_the_lost_ones_knew_is_waited_for() {
    for is_named in [false, true] {
        let (mut cluster, left, lost) = cluster();
        let before = region(&mut cluster);
        let fourth = cluster.add_store();
        cluster.isolated.insert(left);
        must_change(&mut cluster, change(LEARN, Peer { id: 700, store_id: fourth, ..Default::default() }));
        cluster.tick(5);
        cluster.must_put("a", "2");
        cluster.tick(3);
        cluster.regions[0] = region(&mut cluster);

        cluster.isolated = [&lost[..], &[fourth]].concat().into_iter().collect();
        let known = if is_named { cluster.regions[0].clone() } else { before };
        if is_named {
            cluster.reports.all.lock().unwrap().remove(&fourth);
        }
        tell(&cluster, known, &lost);
        cluster.tick(2 * LONG);
        assert_ne!(cluster.leader(), Some(left), "a store has not answered");
        cluster.isolated.remove(&fourth);
        cluster.tick(2 * LONG);
        assert_eq!(cluster.leader(), Some(fourth));
        assert!(cluster.must_get("a").is_some_and(|value| value.starts_with(b"2")));
    }
}

/// The scheduler has not either: its data is from before.
#[test]
fn a_replica_that_has_missed_a_split_does_not_go_on_beside_a_part() {
    let (mut cluster, left, lost) = cluster();
    let whole = region(&mut cluster);
    let fourth = cluster.add_store();
    cluster.isolated.insert(left);
    let answer = cluster.admin(cluster.header(lost[0]), split_at(&["m"]));
    cluster.tick(5);
    cluster.regions[0] = parts(&answer).into_iter().find(|part| part.id != whole.id).unwrap();
    must_change(&mut cluster, change(LEARN, Peer { id: 700, store_id: fourth, ..Default::default() }));
    cluster.tick(5);

    cluster.isolated = lost.into();
    cluster.regions[0] = whole.clone();
    tell(&cluster, whole, &lost);
    cluster.tick(3 * LONG);
    assert_ne!(cluster.leader(), Some(left), "another store has some of its keys");
}

#[test]
fn parts_of_a_region_that_goes_on_need_not_ask_again() {
    let (mut cluster, left, lost) = cluster();
    let whole = region(&mut cluster);
    cluster.isolated.extend(lost);
    tell(&cluster, whole.clone(), &lost);
    cluster.tick(LONG);
    assert_eq!(cluster.leader(), Some(left));
    let answer = cluster.admin(cluster.header(left), split_at(&["m"]));
    cluster.tick(20);
    for part in parts(&answer) {
        assert_eq!(cluster.leader_of(part.id), Some(left), "{part:?}");
    }
}

/// What the stores had told at the first loss says nothing of the second one.
#[test]
fn whoever_has_gone_on_once_asks_twice_again() {
    let (mut cluster, left, lost) = cluster();
    cluster.isolated.extend(lost);
    tell(&cluster, cluster.regions[0].clone(), &lost);
    cluster.tick(LONG);
    assert_eq!(cluster.leader(), Some(left));
    let others = [700, 701].map(|id| {
        let store_id = cluster.add_store();
        must_change(&mut cluster, change(ADD, Peer { id, store_id, ..Default::default() }));
        cluster.tick(10);
        store_id
    });
    for member in region(&mut cluster).peers.iter().filter(|peer| lost.contains(&peer.store_id)) {
        must_change(&mut cluster, change(REMOVE, *member));
    }
    cluster.tick(10);

    cluster.isolated.extend(others);
    tell(&cluster, cluster.regions[0].clone(), &[lost, others].concat());
    while cluster.leader().is_some() {
        cluster.tick(1);
    }
    cluster.tick(QUESTION + 40);
    assert_eq!(cluster.leader(), None, "it has asked once");
    cluster.tick(LONG);
    assert_eq!(cluster.leader(), Some(left));
}

/// People want the replica all the same.
#[test]
fn a_member_that_was_gone_may_come_back() {
    let (mut cluster, left, lost) = cluster();
    let fourth = cluster.add_store();
    let learner = Peer { id: 700, store_id: fourth, ..Default::default() };
    cluster.isolated.insert(fourth);
    let known = must_change(&mut cluster, change(LEARN, learner));
    cluster.tick(5);

    cluster.isolated = [&lost[..], &[fourth]].concat().into_iter().collect();
    // The store answers, and hears nothing of the member that it is to have.
    cluster.lost = Box::new(move |message| message.to_peer.is_some_and(|to| to.id == 700));
    cluster.isolated.remove(&fourth);
    tell(&cluster, known, &lost);
    cluster.tick(2 * LONG);
    assert_eq!(cluster.leader(), Some(left));
    assert!(region(&mut cluster).peers.iter().all(|peer| peer.id != 700));

    cluster.lost = Box::new(|_| false);
    must_change(&mut cluster, change(LEARN, learner));
    cluster.tick(LONG);
    assert!(region(&mut cluster).peers.iter().any(|peer| peer.id == 700));
}

/// Of one member a tombstone is left, on a store that is there.
#[test]
fn a_member_that_the_lost_ones_had_removed_is_not_waited_for() {
    let (mut cluster, left, [leader, removed]) = cluster();
    let known = region(&mut cluster);
    let member = *known.peers.iter().find(|peer| peer.store_id == removed).unwrap();
    cluster.lost = Box::new(move |message| {
        let has_entries = message.message.as_ref().is_some_and(|inner| !inner.entries.is_empty());
        has_entries && message.to_peer.is_some_and(|to| to.store_id == left)
    });
    must_change(&mut cluster, change(REMOVE, member));
    cluster.tick(5);
    cluster.lost = Box::new(|_| false);

    cluster.isolated = [leader].into();
    tell(&cluster, known, &[leader]);
    cluster.tick(2 * LONG);
    assert_eq!(cluster.leader(), Some(left));
    cluster.must_put("a", "2");
    assert!(region(&mut cluster).peers.iter().all(|peer| peer.id != member.id), "its store cannot tell the scheduler");
}

/// One disk is lost, and a file of another one damaged. What was written last may be there alone, so people decide.
#[test]
fn a_damaged_replica_is_waited_for_until_its_store_is_given_up() {
    let (mut cluster, left, [leader, damaged]) = cluster();
    let known = region(&mut cluster);
    cluster.isolated = [leader].into();
    cluster.crash(damaged, usize::MAX);
    let kv = cluster.store(damaged).engines.kv.clone();
    mark_unavailable(&kv, region_states(&kv).unwrap().into_iter()).unwrap();
    cluster.start(damaged);
    tell(&cluster, known.clone(), &[leader]);
    cluster.tick(2 * LONG);
    assert_ne!(cluster.leader(), Some(left));
    tell(&cluster, known, &[leader, damaged]);
    cluster.tick(2 * LONG);
    assert_eq!(cluster.leader(), Some(left));
    cluster.must_put("a", "2");
}

/// Those that it knows had given their replicas to others, which are lost.
#[test]
fn a_replica_goes_on_without_members_that_it_never_heard_of() {
    let (mut cluster, left, before) = cluster();
    let lost = [cluster.add_store(), cluster.add_store()];
    let (mut known, removed) = (region(&mut cluster), region(&mut cluster).peers);
    for (member, store_id) in known.peers.iter_mut().filter(|peer| peer.store_id != left).zip(lost) {
        *member = Peer { id: member.id + 700, store_id, ..*member };
    }
    known.region_epoch = Some(RegionEpoch { conf_ver: 5, version: 1 });
    cluster.isolated = lost.into();
    for store in before {
        cluster.crash(store, usize::MAX);
        cluster.wipe(store);
        let tombstone = RegionLocalState {
            state: PeerState::Tombstone as i32,
            region: Some(known.clone()),
            removed_records: removed.iter().copied().filter(|peer| peer.store_id == store).collect(),
            ..Default::default()
        };
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raft, keys::region_state(known.id), tombstone.encode_to_vec());
        cluster.store(store).engines.kv.write(batch, Durability::Sync).unwrap();
        cluster.start(store);
    }
    tell(&cluster, known, &lost);
    cluster.tick(2 * LONG);
    assert_eq!(cluster.leader(), Some(left));
    cluster.must_put("a", "2");
}

#[test]
fn a_replica_whose_disk_was_set_back_votes_once_the_dead_leader_is_removed() {
    let (mut cluster, set_back, [dead, intact]) = cluster();
    let engines = &cluster.store(set_back).engines;
    let older = Engines { kv: engines.kv.copied(), raft: engines.raft.copied() };
    cluster.must_put("a", "2");
    cluster.tick(2);
    cluster.crash(set_back, usize::MAX);
    cluster.store(set_back).engines = older;
    cluster.start(set_back);
    cluster.tick(5);
    let known = region(&mut cluster);
    cluster.isolated.insert(dead);
    cluster.tick(LONG);
    assert_eq!(cluster.leader(), None);
    tell(&cluster, known, &[dead]);
    cluster.tick(3 * LONG);
    assert_eq!(cluster.leader(), Some(intact));
    assert!(cluster.must_get("a").is_some_and(|value| value.starts_with(b"2")));
}

#[test]
fn a_replica_whose_disk_was_set_back_is_better_than_none() {
    let (mut cluster, left, lost) = cluster();
    let engines = &cluster.store(left).engines;
    let older = Engines { kv: engines.kv.copied(), raft: engines.raft.copied() };
    cluster.must_put("a", "2");
    cluster.tick(2);
    cluster.crash(left, usize::MAX);
    cluster.store(left).engines = older;
    cluster.start(left);
    cluster.tick(5);
    let known = region(&mut cluster);
    assert_eq!(reported(&cluster, left), [known.id], "the leader has told it that something is missing");
    cluster.isolated.extend(lost);
    tell(&cluster, known, &lost);
    cluster.tick(2 * LONG);
    assert_eq!(cluster.leader(), Some(left));
    assert!(cluster.must_get("a").is_some_and(|value| value.starts_with(b"1")));
}

/// The log says so, and that it is committed is known only when the next one leads.
#[test]
fn a_replica_that_was_to_come_to_a_lost_store_is_lost() {
    let (mut cluster, left, lost) = cluster();
    let known = region(&mut cluster);
    let fourth = cluster.add_store();
    cluster.lost = Box::new(move |message| {
        let brings_entries = message.message.as_ref().is_some_and(|inner| !inner.entries.is_empty());
        message.to_peer.is_some_and(|to| to.store_id == left) && !brings_entries
    });
    must_change(&mut cluster, change(LEARN, Peer { id: 700, store_id: fourth, ..Default::default() }));

    cluster.isolated = [&lost[..], &[fourth]].concat().into_iter().collect();
    cluster.lost = Box::new(|_| false);
    tell(&cluster, known, &[&lost[..], &[fourth]].concat());
    assert!(on_disk(&mut cluster, left)[0].peers.iter().all(|peer| peer.id != 700), "the change must not be applied");
    cluster.elect(Some(lost[0]));
    // A leader that waited for the new replica would step down, and recover only after further queries.
    for _ in 0..LONG {
        cluster.tick(1);
        assert_eq!(cluster.leader(), Some(left));
    }
    cluster.must_put("a", "2");
    assert!(region(&mut cluster).peers.iter().any(|peer| peer.id == 700));
}

/// The store that is left was away while its region was split, and one of the halves had got a replica elsewhere.
#[test]
fn one_half_goes_on_and_the_last_copy_of_the_other_one_stays() {
    for keeps_id in [true, false] {
        let (mut cluster, left, lost) = cluster();
        cluster.must_put("x", "1");
        cluster.tick(3);
        let fourth = cluster.add_store();
        cluster.isolated.insert(left);
        let answer = cluster.admin(cluster.header(lost[0]), split_at(&["m"]));
        cluster.tick(5);
        let halves = parts(&answer);
        let id = cluster.regions[0].id;
        cluster.regions[0] = halves.iter().find(|half| (half.id == id) == keeps_id).unwrap().clone();
        must_change(&mut cluster, change(LEARN, Peer { id: 700, store_id: fourth, ..Default::default() }));
        cluster.tick(5);

        cluster.isolated = lost.into();
        halves.into_iter().for_each(|half| tell(&cluster, half, &lost));
        cluster.tick(3 * LONG);
        assert_eq!(cluster.leader(), Some(fourth));
        let names = quarantine::names(&cluster.store(left).engines.kv).unwrap();
        assert_eq!(names.len(), usize::from(keeps_id), "in the other case nothing was taken from it");
    }
}

/// It was away while its region was split and one half moved. The other half counts on it, and was lost everywhere else before it is back.
#[test]
fn a_replica_that_has_to_go_leaves_the_keys_of_the_other_half() {
    let (mut cluster, left, lost) = cluster();
    cluster.must_put("x", "1");
    cluster.tick(3);
    cluster.isolated.insert(left);
    let answer = cluster.admin(cluster.header(lost[0]), split_at(&["m"]));
    cluster.tick(5);
    let halves = parts(&answer);
    let member = *cluster.regions[0].peers.iter().find(|peer| peer.store_id == left).unwrap();
    cluster.regions[0] = halves.iter().find(|half| half.id == cluster.regions[0].id).unwrap().clone();
    let moved = must_change(&mut cluster, change(REMOVE, member));

    cluster.isolated = lost.into();
    halves.into_iter().chain([moved.clone()]).for_each(|half| tell(&cluster, half, &[]));
    cluster.tick(LONG);
    assert!(!cluster.store(left).parts.as_ref().unwrap().router.has_peer(moved.id));
    assert_eq!(quarantine::names(&cluster.store(left).engines.kv).unwrap(), ["aside-1"]);
}

#[test]
fn a_replica_that_the_lost_members_had_removed_is_quarantined() {
    for is_lost in [false, true] {
        let (mut cluster, left, others) = cluster();
        cluster.isolated.insert(left);
        let member = *cluster.regions[0].peers.iter().find(|peer| peer.store_id == left).unwrap();
        let without = must_change(&mut cluster, change(REMOVE, member));
        tell(&cluster, without.clone(), if is_lost { &others } else { &[] });
        cluster.tick(LONG);
        assert!(!cluster.store(left).parts.as_ref().unwrap().router.has_peer(without.id));
        assert_eq!(quarantine::names(&cluster.store(left).engines.kv).unwrap().len(), usize::from(is_lost));
    }
}
