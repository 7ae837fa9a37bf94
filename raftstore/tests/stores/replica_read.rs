//! Followers answer reads.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use proto::{eraftpb::MessageType, raft_serverpb::RaftMessage};
use raftstore::{Clock, Config, ReadCommand, Refusal, RegionSnapshot, store::Layout};
use storage::{Cf, Reader};

use crate::{
    answer::Answer,
    common::{Cluster, Snapshot, put},
    exact_splits::router,
    merge::Pair,
    restore::about_to_restore,
    split::header_of,
};

/// Another time at every look.
#[derive(Default)]
struct Counter(AtomicU64);

impl Clock for Counter {
    fn now(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }
}

fn start_clock(cluster: &Cluster, clock: &Arc<Counter>) {
    for parts in cluster.stores.iter().filter_map(|store| store.parts.as_ref()) {
        parts.router.leases().start(clock.clone(), Duration::from_secs(1));
    }
}

/// A cluster, its leader, and a follower.
fn cluster() -> (Cluster, u64, u64, Arc<Counter>) {
    let mut cluster = Cluster::with_config(Layout::default(), Config::default());
    let clock = Arc::new(Counter::default());
    start_clock(&cluster, &clock);
    let leader = cluster.elect(None);
    cluster.tick(3);
    (cluster, leader, leader % 3 + 1, clock)
}

pub(crate) fn ask(cluster: &Cluster, store: u64) -> Answer<RegionSnapshot<Snapshot>> {
    let answer = Answer::default();
    let callback = answer.callback(cluster.open.add(store));
    let router = &cluster.stores[store as usize - 1].parts.as_ref().unwrap().router;
    router.read_replica(ReadCommand { header: cluster.header(store), callback }, 0);
    answer
}

fn value(answer: &Answer<RegionSnapshot<Snapshot>>) -> Option<bytes::Bytes> {
    answer.given().expect("read").snapshot.get(Cf::Raw, b"k").unwrap()
}

fn is_answer(message: &RaftMessage) -> bool {
    message.message.as_ref().is_some_and(|inner| inner.msg_type() == MessageType::MsgReadIndexResp)
}

#[test]
fn a_follower_has_what_was_acknowledged_without_waiting_for_a_heartbeat() {
    let (mut cluster, _, follower, _) = cluster();
    for written in ["1", "2"] {
        cluster.must_put("k", written);
        let answer = ask(&cluster, follower);
        cluster.settle();
        assert_eq!(value(&answer), Some(written.into()));
    }
}

#[test]
fn no_follower_is_ahead_of_its_leader() {
    let (mut cluster, leader, follower, _) = cluster();
    cluster.must_put("k", "old");
    let _lease = cluster.read(cluster.header(leader));
    cluster.settle();
    cluster.lazy.insert(leader);
    let _written = cluster.write(cluster.header(leader), vec![put("k", "new")]);
    cluster.tick(5);
    let answer = ask(&cluster, follower);
    cluster.settle();
    assert!(answer.take().is_none(), "it is committed, and readers of the leader do not see it yet");
    let kv = &cluster.stores[follower as usize - 1].engines.kv;
    assert_eq!(kv.get(Cf::Raw, b"k").unwrap(), Some("old".into()));
    cluster.lazy.clear();
    cluster.settle();
    assert_eq!(value(&answer), Some("new".into()));
}

#[test]
fn a_leader_without_a_lease_needs_a_quorum_for_a_followers_read() {
    let (mut cluster, _, follower, clock) = cluster();
    cluster.must_put("k", "v");
    clock.0.fetch_add(2_000_000_000, Ordering::Relaxed);
    cluster.lose(MessageType::MsgHeartbeatResponse);
    let answer = ask(&cluster, follower);
    cluster.settle();
    assert!(answer.take().is_none(), "another leader may have been elected since the lease expired");
    cluster.lost = Box::new(|_| false);
    cluster.tick(5);
    assert_eq!(value(&answer), Some("v".into()));
}

#[test]
fn an_answer_to_an_earlier_life_says_nothing() {
    let (mut cluster, _, follower, clock) = cluster();
    cluster.must_put("k", "old");
    let late: Arc<Mutex<Vec<RaftMessage>>> = Arc::default();
    let keeper = late.clone();
    cluster.lost = Box::new(move |message| {
        let is_kept = is_answer(message);
        keeper.lock().unwrap().extend(is_kept.then(|| message.clone()));
        is_kept
    });
    let _given_up = ask(&cluster, follower);
    cluster.settle();
    let answers = std::mem::take(&mut *late.lock().unwrap());
    assert_eq!(answers.len(), 1);
    cluster.crash(follower, usize::MAX);
    cluster.start(follower);
    start_clock(&cluster, &clock);
    cluster.tick(3);
    cluster.isolated.insert(follower);
    cluster.must_put("k", "new");
    cluster.isolated.clear();
    let second = ask(&cluster, follower);
    cluster.settle();
    let router = cluster.stores[follower as usize - 1].parts.as_ref().unwrap().router.clone();
    answers.into_iter().for_each(|answer| router.raft_message(answer));
    cluster.settle();
    assert!(second.take().is_none(), "what it has asked was not answered");
    cluster.lost = Box::new(|_| false);
    cluster.tick(5);
    assert_eq!(value(&second), Some("new".into()), "it has asked again");
}

#[test]
fn a_follower_without_a_leader_says_so_in_the_end() {
    let (mut cluster, leader, follower, _) = cluster();
    cluster.isolated.extend([1, 2, 3]);
    let answer = ask(&cluster, follower);
    cluster.settle();
    assert!(answer.take().is_none());
    cluster.tick(cluster.config.read_wait_ticks as usize + 1);
    assert!(matches!(answer.error(), Refusal::NotLeader { .. }), "not even if it leads, as store {leader} did");
}

#[test]
fn a_timestamp_from_another_keyspace_does_not_reach_the_leader() {
    let (mut cluster, _, follower, _) = cluster();
    let (answer, mut header) = (Answer::<RegionSnapshot<Snapshot>>::default(), cluster.header(follower));
    header.epoch.version = proto::EpochVersion::new(header.epoch.version).with_keyspace(7).get();
    let callback = answer.callback(cluster.open.add(follower));
    cluster.store(follower).parts.as_ref().unwrap().router.read_replica(ReadCommand { header, callback }, 100);
    cluster.settle();
    // After a read round, the error would be `EpochNotMatch`.
    assert!(matches!(answer.take(), Some(Err(Refusal::NotLeader { .. }))));
}

#[test]
fn an_async_commit_is_later_than_a_read_on_a_follower() {
    const READ_TS: u64 = 500;
    let mut pair = Pair::new(Config::default());
    start_clock(&pair.cluster, &Arc::default());
    let transactions = pair.transactions().with_timestamps(Arc::new(|| 100));
    assert!((100..READ_TS).contains(&pair.min_commit_ts(&transactions, "x")));

    let (answer, follower) = (Answer::<RegionSnapshot<Snapshot>>::default(), pair.follower());
    let (header, callback) = (header_of(&pair.target, follower), answer.callback(pair.cluster.open.add(follower)));
    router(&pair.cluster, follower).read_replica(ReadCommand { header, callback }, READ_TS);
    pair.cluster.tick(2);
    answer.given().unwrap();
    assert!(pair.min_commit_ts(&transactions, "y") > READ_TS);
}

#[test]
fn a_replica_is_not_read_while_a_snapshot_replaces_its_data() {
    let (mut cluster, away, ..) = about_to_restore();
    let read = |cluster: &Cluster| router(cluster, away).leases().read_own(&cluster.header(away)).unwrap().map(drop);
    assert!(matches!(read(&cluster), Err(Refusal::RegionNotFound { .. })));
    cluster.tick(10);
    read(&cluster).unwrap();
}
