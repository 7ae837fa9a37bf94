//! Region merges, step by step: when one may begin, how it ends, and what the merged region inherits.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
};

use proto::{
    eraftpb::MessageType,
    extpb::WriteId,
    format,
    kvrpcpb::{self, GetRequest, Mutation, Op, PessimisticLockRequest, PrewriteRequest},
    metapb::{Peer, Region},
    raft_serverpb::{ExtraMessage, ExtraMessageType, PeerState, RaftMessage},
};
use raftstore::{
    Config, RaftStorage, Refusal,
    ext::merge::{FROZEN, prepare},
    store::region_states,
};
use storage::{
    Cf, Reader,
    mvcc::Key,
    raw::{Limits, RawStore, Unlimited},
    txn::TxnStore,
};

use crate::{
    common::{Cluster, put},
    conf_change::{ADD, REMOVE, change, must_change},
    exact_splits::router,
    split::{header_of, parts, split_at, with_config, write},
    transfer::transfer_to,
};

/// Two adjacent regions that meet at "m". The same store leads both.
pub(crate) struct Pair {
    pub(crate) cluster: Cluster,
    pub(crate) leader: u64,
    pub(crate) source: Region,
    pub(crate) target: Region,
}

impl Pair {
    pub(crate) fn new(config: Config) -> Self {
        let (mut cluster, leader) = with_config(config);
        let answer = cluster.admin(cluster.header(leader), split_at(&["m"]));
        cluster.settle();
        let [source, target] = parts(&answer).try_into().unwrap();
        write(&mut cluster, &source, "a", "1").unwrap();
        write(&mut cluster, &target, "x", "2").unwrap();
        Self { cluster, leader, source, target }
    }

    pub(crate) fn prepare(&mut self) -> Result<(), Refusal> {
        let answer = self.cluster.admin(header_of(&self.source, self.leader), prepare(self.target.clone()));
        self.cluster.settle();
        answer.given().map(drop)
    }

    /// Freezes the source, and loses all confirmations, so that the merge cannot be committed.
    pub(crate) fn freeze(&mut self) {
        self.cluster.lost = Box::new(|message| message.extra_msg.as_ref().is_some_and(|it| it.r#type == FROZEN));
        self.prepare().unwrap();
        assert_eq!(self.source_states(), [PeerState::Merging; 3]);
    }

    pub(crate) fn source_states(&mut self) -> [PeerState; 3] {
        [1, 2, 3].map(|store| self.record(store, self.source.id).state())
    }

    pub(crate) fn record(&mut self, store: u64, region_id: u64) -> proto::raft_serverpb::RegionLocalState {
        let records = region_states(&self.cluster.store(store).engines.kv).unwrap();
        records.into_iter().find(|record| record.region.as_ref().unwrap().id == region_id).unwrap()
    }

    /// The current state of a region on the leader's store.
    pub(crate) fn current(&mut self, region_id: u64) -> Region {
        self.record(self.leader, region_id).region.unwrap()
    }

    pub(crate) fn assert_merged(&mut self) -> Region {
        assert_eq!(self.source_states(), [PeerState::Tombstone; 3]);
        let merged = self.current(self.target.id);
        assert_eq!((&merged.start_key, &merged.end_key), (&self.source.start_key, &self.target.end_key));
        for store in 1..=3 {
            assert!(!router(&self.cluster, store).region_ids().contains(&self.source.id));
            assert!(self.cluster.store(store).engines.kv.get(Cf::Raw, b"a").unwrap().is_some());
        }
        merged
    }

    pub(crate) fn context(&self, region: &Region) -> kvrpcpb::Context {
        let header = header_of(region, self.leader);
        kvrpcpb::Context {
            region_id: region.id,
            region_epoch: Some(header.epoch),
            peer: Some(header.peer),
            ..Default::default()
        }
    }

    pub(crate) fn transactions(&self) -> TxnStore<RaftStorage<storage::MemEngine>> {
        TxnStore::new(RaftStorage::new(router(&self.cluster, self.leader).clone()), Limits::default())
    }

    /// Prewrites `key` in the target for an async commit, and returns the smallest commit timestamp that it allows.
    pub(crate) fn min_commit_ts(
        &mut self,
        transactions: &TxnStore<RaftStorage<storage::MemEngine>>,
        key: &'static str,
    ) -> u64 {
        let request = PrewriteRequest {
            mutations: vec![Mutation { op: Op::Put as i32, key: key.into(), value: "v".into(), ..Default::default() }],
            primary_lock: key.into(),
            start_version: 50,
            use_async_commit: true,
            ..Default::default()
        };
        let target = self.current(self.target.id);
        let context = self.context(&target);
        let response = self.run(transactions.run(&context, request, &Unlimited));
        assert_eq!((response.errors, response.region_error), (Vec::new(), None));
        response.min_commit_ts
    }

    /// Lets the cluster work until `future` is ready.
    pub(crate) fn run<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        for _ in 0..100 {
            match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(output) => return output,
                Poll::Pending => self.cluster.settle(),
            }
        }
        panic!("the request gets no response");
    }
}

#[test]
fn a_merge_needs_format_3_and_the_merged_region_serves_both_ranges() {
    let mut pair = Pair::new(Config::default());
    router(&pair.cluster, pair.leader).features().set(format::SECOND, false);
    let refusal = pair.prepare().unwrap_err();
    assert!(matches!(&refusal, Refusal::ServerIsBusy { reason } if reason.contains("format 3")), "{refusal}");

    router(&pair.cluster, pair.leader).features().set(format::CURRENT, false);
    pair.prepare().unwrap();
    pair.cluster.tick(2);
    let merged = pair.assert_merged();
    write(&mut pair.cluster, &merged, "b", "3").unwrap();
    let outdated = write(&mut pair.cluster, &pair.target, "y", "4");
    assert!(matches!(outdated, Err(Refusal::EpochNotMatch { .. })), "{outdated:?}");
}

#[test]
fn a_frozen_region_serves_nothing_and_reopens_after_the_timeout() {
    let mut pair = Pair::new(Config::default());
    let warm_up = pair.cluster.read(header_of(&pair.source, pair.leader));
    pair.cluster.settle();
    assert!(warm_up.given().is_ok());
    pair.freeze();
    for region in [pair.source.clone(), pair.current(pair.source.id)] {
        let read = pair.cluster.read(header_of(&region, pair.leader));
        pair.cluster.settle();
        assert!(read.given().is_err(), "a frozen region has no lease");
        assert!(write(&mut pair.cluster, &region, "a", "2").is_err());
        let split = pair.cluster.admin(header_of(&region, pair.leader), split_at(&["c"]));
        pair.cluster.tick(1);
        assert!(split.given().is_err(), "a frozen region does not split");
    }

    pair.cluster.tick(5 * pair.cluster.config.election_ticks);
    assert_eq!(pair.source_states(), [PeerState::Normal; 3]);
    let reopened = pair.current(pair.source.id);
    write(&mut pair.cluster, &reopened, "a", "2").unwrap();
    assert_eq!(pair.current(pair.target.id).start_key, pair.target.start_key);
}

#[test]
fn a_restarted_source_is_still_frozen_and_finishes_the_merge() {
    let mut pair = Pair::new(Config::default());
    pair.freeze();
    for store in 1..=3 {
        pair.cluster.crash(store, 0);
        pair.cluster.start(store);
    }
    pair.cluster.lost = Box::new(|_| false);
    pair.cluster.tick(4 * pair.cluster.config.election_ticks);
    pair.assert_merged();
}

#[test]
fn a_rollback_needs_the_votes_of_a_quorum() {
    let mut pair = Pair::new(Config::default());
    pair.freeze();
    let index = pair.record(pair.leader, pair.source.id).merge_state.unwrap().commit;
    let (frozen, leader) = (pair.current(pair.source.id), pair.leader);
    let vote = |pair: &mut Pair, from: u64| {
        let kind = ExtraMessageType::MsgWantRollbackMerge as i32;
        router(&pair.cluster, leader).raft_message(RaftMessage {
            region_id: frozen.id,
            from_peer: Some(header_of(&frozen, from).peer),
            to_peer: Some(header_of(&frozen, leader).peer),
            region_epoch: frozen.region_epoch,
            extra_msg: Some(ExtraMessage { r#type: kind, index, ..Default::default() }),
            ..Default::default()
        });
        pair.cluster.tick(1);
        pair.source_states()
    };
    let (first, second) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    for _ in 0..2 {
        assert_eq!(vote(&mut pair, first), [PeerState::Merging; 3], "that store may have skipped the commit");
    }
    assert_eq!(vote(&mut pair, second), [PeerState::Normal; 3]);
}

/// After a commit, that replica could never get a snapshot: it would overlap the source, which waits for it.
#[test]
fn a_target_replica_without_data_rolls_the_merge_back() {
    let mut pair = Pair::new(Config::default());
    let old = header_of(&pair.target, pair.leader % 3 + 1).peer;
    must_change(&mut pair.cluster, change(REMOVE, old));
    let new = Peer { id: 9000, ..old };
    pair.cluster.lost = Box::new(move |message| message.to_peer == Some(new));
    pair.target = must_change(&mut pair.cluster, change(ADD, new));

    pair.prepare().unwrap();
    pair.cluster.tick(pair.cluster.config.election_ticks);
    assert_eq!(pair.source_states(), [PeerState::Merging; 3]);
    pair.cluster.tick(4 * pair.cluster.config.election_ticks);
    assert_eq!(pair.source_states(), [PeerState::Normal; 3]);
}

#[test]
fn a_split_of_the_target_rolls_the_merge_back() {
    let mut pair = Pair::new(Config::default());
    pair.freeze();
    let split = pair.cluster.admin(header_of(&pair.target, pair.leader), split_at(&["t"]));
    pair.cluster.settle();
    assert_eq!(parts(&split).len(), 2);
    pair.cluster.lost = Box::new(|_| false);
    pair.cluster.tick(pair.cluster.config.election_ticks);
    assert_eq!(pair.source_states(), [PeerState::Normal; 3]);
}

#[test]
fn the_merged_region_has_the_in_memory_locks_of_both() {
    let mut pair = Pair::new(Config::default());
    let transactions = pair.transactions();
    let stored = |pair: &mut Pair, store, key: &str| {
        pair.cluster.store(store).engines.kv.get(Cf::Lock, Key::new(key.as_bytes()).encoded()).unwrap().is_some()
    };
    for (region, key) in [(pair.source.clone(), "a"), (pair.target.clone(), "x")] {
        let request = PessimisticLockRequest {
            mutations: vec![Mutation { op: Op::PessimisticLock as i32, key: key.into(), ..Default::default() }],
            primary_lock: key.into(),
            start_version: 5,
            for_update_ts: 5,
            min_commit_ts: 1,
            ..Default::default()
        };
        let (context, leader) = (pair.context(&region), pair.leader);
        let response = pair.run(transactions.run(&context, request, &Unlimited));
        assert_eq!((response.errors, response.region_error), (Vec::new(), None));
        assert!(!stored(&mut pair, leader, key), "the lock is only in memory");
    }
    pair.prepare().unwrap();
    pair.cluster.tick(2);
    pair.assert_merged();
    for store in 1..=3 {
        assert!(stored(&mut pair, store, "a") && stored(&mut pair, store, "x"));
    }
}

#[test]
fn a_resolved_timestamp_does_not_cover_the_keys_that_a_merge_adds() {
    let mut pair = Pair::new(Config::default());
    let clock = AtomicU64::new(100);
    let transactions = pair.transactions().with_timestamps(Arc::new(move || clock.fetch_add(1, Ordering::SeqCst)));
    let is_ready = |pair: &mut Pair, region: &Region, key: &'static str| {
        let context = kvrpcpb::Context { stale_read: true, ..pair.context(region) };
        let request = GetRequest { key: key.into(), version: 50, ..Default::default() };
        let error = pair.run(transactions.run(&context, request, &Unlimited)).region_error;
        assert!(error.as_ref().is_none_or(|error| error.data_is_not_ready.is_some()), "{error:?}");
        error.is_none()
    };
    let target = pair.target.clone();
    assert!(!is_ready(&mut pair, &target, "x"));
    pair.run(transactions.resolve()).unwrap();
    assert!(is_ready(&mut pair, &target, "x"));

    pair.prepare().unwrap();
    pair.cluster.tick(2);
    let merged = pair.assert_merged();
    assert!(!is_ready(&mut pair, &merged, "a"), "the source's locks were never checked");
    assert_eq!(transactions.track_resolved(&[pair.context(&merged)]), 0);
    pair.run(transactions.resolve()).unwrap();
    assert_ne!(transactions.track_resolved(&[pair.context(&merged)]), 0);
    assert!(is_ready(&mut pair, &merged, "a"));
}

#[test]
fn hibernating_regions_merge_and_hibernate_again() {
    let mut pair = Pair::new(Config { hibernate_ticks: 20, store_heartbeat_ticks: 10, ..Config::default() });
    let hibernate = |cluster: &mut Cluster| {
        let is_done = (0..600).any(|_| {
            cluster.tick(1);
            (1..=3).flat_map(|store| router(cluster, store).statuses()).all(|status| status.asleep)
        });
        assert!(is_done, "a region stays awake");
    };
    hibernate(&mut pair.cluster);
    pair.prepare().unwrap();
    pair.cluster.tick(2);
    pair.assert_merged();
    hibernate(&mut pair.cluster);
}

#[test]
fn a_source_is_not_resolved_while_it_is_frozen_but_after_the_rollback() {
    let mut pair = Pair::new(Config::default());
    let clock = AtomicU64::new(100);
    let transactions = pair.transactions().with_timestamps(Arc::new(move || clock.fetch_add(1, Ordering::SeqCst)));
    let resolve = |pair: &mut Pair| {
        let source = pair.current(pair.source.id);
        transactions.track_resolved(&[pair.context(&source)]);
        pair.run(transactions.resolve()).unwrap();
        transactions.track_resolved(&[pair.context(&source)])
    };
    let before = resolve(&mut pair);
    assert_ne!(before, 0);
    pair.freeze();
    assert!(resolve(&mut pair) <= before, "the target may already take writes for these keys");
    pair.cluster.tick(5 * pair.cluster.config.election_ticks);
    assert!(resolve(&mut pair) > before);
}

#[test]
fn no_lock_is_granted_after_prepare_merge_is_proposed() {
    let mut pair = Pair::new(Config::default());
    let (transactions, context) = (pair.transactions(), pair.context(&pair.source));
    let lock = |key: &'static str| PessimisticLockRequest {
        mutations: vec![Mutation { op: Op::PessimisticLock as i32, key: key.into(), ..Default::default() }],
        primary_lock: "a".into(),
        start_version: 5,
        for_update_ts: 5,
        min_commit_ts: 1,
        ..Default::default()
    };
    assert_eq!(pair.run(transactions.run(&context, lock("a"), &Unlimited)).region_error, None);
    // This request takes its snapshot before the merge, and continues during it.
    let mut late = pin!(transactions.run(&context, lock("b"), &Unlimited));
    assert!(late.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    pair.cluster.settle();

    pair.cluster.lazy.insert(pair.leader);
    pair.order(pair.source.id, prepare(pair.target.clone()));
    assert!(matches!(pair.prepare(), Err(Refusal::ServerIsBusy { .. })), "the scheduler repeats its order");
    pair.cluster.tick(1);
    assert!(late.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    pair.cluster.lazy.clear();
    assert!(pair.run(late).region_error.is_some());
    pair.heal();
    pair.assert_merged();
    let kv = &pair.cluster.store(1).engines.kv;
    assert_eq!([b"a", b"b"].map(|key| kv.get(Cf::Lock, Key::new(key).encoded()).unwrap().is_some()), [true, false]);
}

#[test]
fn the_merged_region_recognises_a_write_that_its_source_has_applied() {
    let (mut pair, mut id) = (Pair::new(Config::default()), WriteId::default());
    (id.session, id.call, id.stamp) = (1, 1, 1);
    let storage = RaftStorage::new(router(&pair.cluster, pair.leader).clone());
    let raw = RawStore::new(storage, Limits::default(), Arc::new(|| 1)).for_write(id);
    let swap = async |context| raw.compare_and_swap(&context, "", "b".into(), "mine".into(), None, 0).await.unwrap();
    assert!(pair.run(swap(pair.context(&pair.source))).succeeded);
    pair.prepare().unwrap();
    pair.cluster.tick(2);
    let merged = pair.assert_merged();
    assert!(pair.run(swap(pair.context(&merged))).succeeded, "a second comparison would find the first one's value");
}

#[test]
fn every_leader_reports_the_size_of_the_merged_region() {
    let mut pair = Pair::new(Config { split_check_ticks: 5, region_heartbeat_ticks: 5, ..Config::default() });
    write(&mut pair.cluster, &pair.source, "b", &"v".repeat(5000)).unwrap();
    let size_on_next_store = |pair: &mut Pair| {
        let (id, successor) = (pair.target.id, pair.follower_of(pair.target.id));
        pair.order(id, transfer_to(successor)).given().unwrap();
        pair.leader = successor.store_id;
        pair.cluster.tick(20);
        let heartbeats = pair.cluster.reports.regions.lock().unwrap();
        heartbeats.iter().rfind(|it| it.region.as_ref().unwrap().id == id).unwrap().approximate_size
    };
    (0..3).for_each(|_| assert!((1..5000).contains(&size_on_next_store(&mut pair))));
    pair.prepare().unwrap();
    (0..3).for_each(|_| assert!(size_on_next_store(&mut pair) > 5000));
}

#[test]
fn a_source_whose_commits_are_slow_waits_longer_for_its_followers() {
    let mut pair = Pair::new(Config::default());
    for _ in 0..4 {
        pair.cluster.lost = Box::new(|message| {
            message.message.as_ref().is_some_and(|it| it.msg_type() == MessageType::MsgAppendResponse)
        });
        let _response = pair.cluster.write(header_of(&pair.source, pair.leader), vec![put("a", "1")]);
        pair.cluster.tick(30);
        pair.cluster.lost = Box::new(|_| false);
        pair.cluster.tick(4);
        write(&mut pair.cluster, &pair.source, "a", "1").unwrap();
        pair.cluster.tick(1);
    }
    pair.cluster.lazy = (1..=3).filter(|store| *store != pair.leader).collect();
    pair.prepare().unwrap();
    pair.cluster.tick(5 * Config::default().election_ticks);
    pair.cluster.lazy.clear();
    pair.cluster.tick(4);
    pair.assert_merged();
}
