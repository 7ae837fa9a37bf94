//! Whoever reaches a store can say something in the name of a member. One such message, whatever is in it, ends no store.
//!
//! The messages are those of a cluster at work, with some fields changed. Afterwards the cluster has to elect a leader, to take writes and to have what
//! was written before. That much cannot be asked of a cluster that believes several lies: who can tell them has all of its data in any case, and is
//! kept out by certificates.

use std::{cell::RefCell, rc::Rc};

use bytes::Bytes;
use fuzz::{Edits, proptest::prelude::*};
use prost::Message as _;
use proto::{
    eraftpb::{self, Entry, MessageType},
    metapb::{Peer, RegionEpoch},
    raft_cmdpb::{AdminCmdType, AdminRequest, BatchSplitRequest, RaftCmdRequest, RaftRequestHeader, SplitRequest},
    raft_serverpb::{ExtraMessageType, RaftMessage},
};
use raftstore::{Config, peer::PeerStatus, store::Layout};

use crate::{
    common::{Cluster, put},
    damage::reported,
    lost_majority::{has_none, overhear_questions},
    split::split_at,
};

type Messages = Rc<RefCell<Vec<RaftMessage>>>;

/// A cluster that has elected, written, sent a snapshot and split; with all messages of that.
pub fn at_work() -> (Cluster, Vec<RaftMessage>) {
    let config = Config { log_gc_ticks: 5, log_gc_threshold: 10, log_gc_count_limit: 20, ..Config::default() };
    let mut cluster = Cluster::with_config(Layout::default(), config);
    let seen = Messages::default();
    let heard = seen.clone();
    cluster.lost = Box::new(move |message| {
        heard.borrow_mut().push(message.clone());
        false
    });
    let leader = cluster.elect(None);
    let away = leader % 3 + 1;
    cluster.must_put("kept", "value");
    cluster.isolated.insert(away);
    for number in 0..30 {
        cluster.must_put(&format!("a{number}"), "value");
        cluster.tick(1);
    }
    cluster.isolated.clear();
    cluster.tick(20);
    let split = cluster.admin(cluster.header(leader), split_at(&["m"]));
    cluster.settle();
    drop(split.take());
    cluster.tick(10);
    // Answers to stores that do not exist.
    cluster.lost = Box::new(|message| message.to_peer.is_none_or(|to| !(1..=3).contains(&to.store_id)));
    let messages = std::mem::take(&mut *seen.borrow_mut());
    (cluster, messages)
}

/// Hands a message to the store that it names, as a stream from another store would.
fn tell(cluster: &mut Cluster, message: RaftMessage) {
    let store = |peer: Option<Peer>| peer.map_or(0, |peer| peer.store_id);
    let (from, to) = (store(message.from_peer), store(message.to_peer));
    // The service of the store drops what is for another one, or from nobody, or about no region.
    if !(1..=3).contains(&to) || from == 0 || message.region_id == 0 {
        return;
    }
    let has_snapshot = message.message.as_ref().is_some_and(|inner| inner.snapshot.is_some());
    if has_snapshot && (!(1..=3).contains(&from) || cluster.carry(&message, from, to).is_err()) {
        return;
    }
    cluster.store(to).parts.as_ref().expect("the store runs").router.raft_message(message);
    cluster.settle();
}

/// Ticks until the region of `kept` takes a write.
fn serves(cluster: &mut Cluster) -> bool {
    for _ in 0..400 {
        cluster.tick(1);
        for store in 1..=3 {
            let region = cluster.stores[store as usize - 1].parts.as_ref().expect("the store runs").router.statuses();
            let Some(status) = region.into_iter().find(|status| status.region.start_key.is_empty()) else { continue };
            let header = raftstore::RequestHeader {
                region_id: status.region.id,
                epoch: status.region.region_epoch.unwrap_or_default(),
                peer: status.peer,
                ..Default::default()
            };
            let answer = cluster.write(header, vec![put("after", "value")]);
            cluster.settle();
            if answer.take().is_some_and(|answer| answer.is_ok()) {
                return true;
            }
        }
    }
    false
}

proptest! {
    #![proptest_config(fuzz::cases(60))]

    #[test]
    #[ignore = "slow: make test-all PARTS=ci"]
    fn one_untrusted_message_ends_no_store(at: prop::sample::Index, edits: Edits) {
        let (mut cluster, messages) = at_work();
        let message = edits.of(at.get(&messages));
        tell(&mut cluster, message);
        prop_assert!(serves(&mut cluster), "no leader takes a write any more");
    }
}

/// The first region as a store has it.
fn status(cluster: &Cluster, store: u64) -> PeerStatus {
    let statuses = cluster.stores[store as usize - 1].parts.as_ref().expect("the store runs").router.statuses();
    statuses.into_iter().find(|status| status.region.id == cluster.regions[0].id).expect("a peer")
}

/// An entry that a follower takes for committed. `liar` speaks for a leader of the next term.
fn committed(victim: &PeerStatus, liar: Peer, data: Bytes) -> RaftMessage {
    let entry = Entry { index: victim.last + 1, term: victim.term + 1, data, ..Default::default() };
    let append = eraftpb::Message {
        msg_type: MessageType::MsgAppend as i32,
        from: liar.id,
        to: victim.peer.id,
        term: victim.term + 1,
        index: victim.last,
        log_term: victim.term,
        entries: vec![entry],
        commit: victim.last + 1,
        ..Default::default()
    };
    RaftMessage {
        region_id: victim.region.id,
        from_peer: Some(liar),
        to_peer: Some(victim.peer),
        region_epoch: victim.region.region_epoch,
        message: Some(append),
        ..Default::default()
    }
}

/// Committed, such an entry would end the store; and the next one, when this store leads.
#[test]
fn an_entry_that_nobody_can_apply_is_not_taken_in() {
    let (mut cluster, _) = at_work();
    let leader = cluster.elect(None);
    cluster.tick(5);
    let (victim, liar) = (status(&cluster, leader % 3 + 1), status(&cluster, (leader + 1) % 3 + 1).peer);
    for data in ["\u{1}no command", "\u{12}\u{0}"] {
        tell(&mut cluster, committed(&victim, liar, data.into()));
    }
    assert!(serves(&mut cluster));
}

/// The replica stops before it, and the store goes on: also when it is started again.
#[test]
fn a_split_that_gives_an_id_away_twice_ends_no_store() {
    let (mut cluster, _) = at_work();
    let leader = cluster.elect(None);
    cluster.tick(5);
    let (victim, liar) = (status(&cluster, leader % 3 + 1), status(&cluster, (leader + 1) % 3 + 1).peer);
    let store = victim.peer.store_id;
    let other = cluster.store(store).parts.as_ref().expect("the store runs").router.statuses().into_iter();
    let other = other.map(|status| status.region.id).find(|id| *id != victim.region.id).expect("another region");
    let split = SplitRequest {
        split_key: "c".into(),
        new_region_id: other,
        new_peer_ids: vec![91, 92, 93],
        ..Default::default()
    };
    let command = RaftCmdRequest {
        header: Some(RaftRequestHeader { region_epoch: victim.region.region_epoch, ..Default::default() }),
        admin_request: Some(AdminRequest {
            cmd_type: AdminCmdType::BatchSplit as i32,
            splits: Some(BatchSplitRequest { requests: vec![split], ..Default::default() }),
            ..Default::default()
        }),
        ..Default::default()
    };
    tell(&mut cluster, committed(&victim, liar, command.encode_to_vec().into()));
    cluster.tick(20);
    assert_eq!(reported(&cluster, store), [victim.region.id]);
    cluster.crash(store, usize::MAX);
    cluster.start(store);
    assert!(serves(&mut cluster));
}

/// No region of the store has keys in a range that ends before it begins. A log that a peer took in without a region would be that of the next region
/// with its id.
#[test]
fn a_peer_without_a_region_takes_no_entries() {
    let (mut cluster, _) = at_work();
    let (from, to) =
        (Peer { id: 901, store_id: 2, ..Default::default() }, Peer { id: 900, store_id: 1, ..Default::default() });
    let message = |msg_type: MessageType, entries: Vec<Entry>| RaftMessage {
        region_id: 800,
        from_peer: Some(from),
        to_peer: Some(to),
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: 1 }),
        start_key: "y".into(),
        end_key: "a".into(),
        message: Some(eraftpb::Message {
            msg_type: msg_type as i32,
            from: from.id,
            to: to.id,
            term: 6,
            commit: entries.len() as u64,
            entries,
            ..Default::default()
        }),
        ..Default::default()
    };
    tell(&mut cluster, message(MessageType::MsgHeartbeat, Vec::new()));
    tell(&mut cluster, message(MessageType::MsgAppend, vec![Entry { index: 1, term: 6, ..Default::default() }]));
    assert!(serves(&mut cluster));
}

/// One store was lost and taken out, as it should be. Somebody makes a member ask around, and answers for the leader's store that it has no replica.
#[test]
fn who_hears_a_leader_does_not_take_the_others_for_lost() {
    let (mut cluster, _) = at_work();
    let leader = cluster.elect(None);
    cluster.tick(5);
    let (member, lost) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.isolated.insert(lost);
    let known = (*status(&cluster, leader).region).clone();
    cluster.reports.known.lock().unwrap().insert(known.id, known.clone());
    *cluster.reports.removed.lock().unwrap() = vec![lost];
    let asked = overhear_questions(&mut cluster, leader, |kind| kind == ExtraMessageType::MsgReplicaResponse);
    let before = status(&cluster, member);
    let epoch = known.region_epoch.unwrap_or_default();
    let to_member = RaftMessage { region_id: known.id, to_peer: Some(before.peer), ..Default::default() };
    let not_wanted = RaftMessage {
        from_peer: Some(Peer { id: 900, store_id: 900, ..Default::default() }),
        region_epoch: Some(RegionEpoch { conf_ver: epoch.conf_ver + 1, ..epoch }),
        is_tombstone: true,
        ..to_member.clone()
    };
    for _ in 0..20 {
        tell(&mut cluster, not_wanted.clone());
        tell(
            &mut cluster,
            RaftMessage { region_id: known.id, ..has_none(leader, to_member.to_peer.unwrap(), asked.get()) },
        );
        cluster.tick(12);
    }
    let after = status(&cluster, member);
    assert_eq!((after.leader, after.term), (before.leader, before.term));
}

#[test]
fn the_messages_are_of_every_kind() {
    let (_cluster, messages) = at_work();
    let kinds: std::collections::BTreeSet<i32> =
        messages.iter().filter_map(|message| message.message.as_ref()).map(|inner| inner.msg_type).collect();
    assert!(kinds.len() >= 8, "{kinds:?}");
}

#[test]
fn regions_that_somebody_makes_up_do_not_fill_a_store() {
    let mut cluster =
        Cluster::with_config(Layout::default(), Config { max_uninitialized_peers: 5, ..Config::default() });
    cluster.lost = Box::new(|message| message.to_peer.is_some_and(|to| to.store_id == 99));
    let store_id = cluster.add_store();
    let router = cluster.store(store_id).parts.as_ref().expect("the store runs").router.clone();
    for region_id in 1000..1020 {
        router.raft_message(RaftMessage {
            region_id,
            from_peer: Some(Peer { id: 99, store_id: 99, ..Default::default() }),
            to_peer: Some(Peer { id: 70, store_id, ..Default::default() }),
            message: Some(eraftpb::Message { msg_type: MessageType::MsgHeartbeat as i32, ..Default::default() }),
            ..Default::default()
        });
    }
    cluster.settle();
    assert_eq!((1000..1020).filter(|region_id| router.has_peer(*region_id)).count(), 5);
}
