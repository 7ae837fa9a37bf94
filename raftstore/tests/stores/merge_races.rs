//! Merges that race with reads, other admin commands, other merges, snapshots and the loss of stores.

use std::{
    cell::RefCell,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use proto::{
    eraftpb::{ConfChangeType, MessageType},
    metapb::{Peer, Region},
    raft_cmdpb::{AdminRequest, AdminResponse},
    raft_serverpb::{PeerState, RaftMessage},
};
use raftstore::{
    Clock, Config, ReadCommand, Refusal,
    ext::{flashback, merge::prepare, recovery::mark_unavailable},
    store::region_states,
};

use crate::{
    common::Answer,
    conf_change::{REMOVE, change},
    damage::reported,
    exact_splits::router,
    log_gc::compact_log,
    merge::Pair,
    snapshots::{restored, same_data},
    split::{header_of, parts, split_at, write},
    transfer::transfer_to,
};

impl Pair {
    pub(crate) fn follower(&self) -> u64 {
        self.leader % 3 + 1
    }

    /// Runs an admin command with the region's current epoch.
    pub(crate) fn order(&mut self, region_id: u64, request: AdminRequest) -> Answer<AdminResponse> {
        let header = header_of(&self.current(region_id), self.leader);
        let answer = self.cluster.admin(header, request);
        self.cluster.settle();
        answer
    }

    /// Writes a key with the region's current epoch.
    pub(crate) fn must_write(&mut self, region_id: u64, key: &str) {
        let region = self.current(region_id);
        write(&mut self.cluster, &region, key, "new").unwrap();
    }

    pub(crate) fn split(&mut self, region_id: u64, key: &str) -> [Region; 2] {
        parts(&self.order(region_id, split_at(&[key]))).try_into().unwrap()
    }

    /// The command that discards every entry that the leader has applied.
    pub(crate) fn compaction(&mut self, region_id: u64) -> AdminRequest {
        self.cluster.tick(1); // refreshes the statuses
        let statuses = router(&self.cluster, self.leader).statuses();
        compact_log(statuses.iter().find(|status| status.region.id == region_id).unwrap().applied)
    }

    pub(crate) fn compact(&mut self, region_id: u64) {
        let request = self.compaction(region_id);
        self.order(region_id, request).given().unwrap();
    }

    /// Loses a region's messages to [`Pair::follower`], and no others.
    pub(crate) fn cut_off(&mut self, region_id: u64) {
        let store = self.follower();
        self.cluster.lost = Box::new(move |it| it.region_id == region_id && it.to_peer.unwrap().store_id == store);
    }

    /// Gives the scheduler the regions of the leader's store. It forgets those that are tombstones there.
    pub(crate) fn tell_scheduler(&mut self) {
        for record in region_states(&self.cluster.store(self.leader).engines.kv).unwrap() {
            let (is_gone, region) = (record.state() == PeerState::Tombstone, record.region.unwrap());
            let region = if is_gone { Region { id: region.id, ..Default::default() } } else { region };
            self.cluster.reports.known.lock().unwrap().insert(region.id, region);
        }
    }

    /// Changes a region's members, and updates [`Pair::source`] and [`Pair::target`].
    pub(crate) fn change(&mut self, region_id: u64, kind: ConfChangeType, peer: Peer) {
        self.order(region_id, change(kind, peer)).given().unwrap();
        self.cluster.tick(6); // a new replica gets its snapshot
        (self.source, self.target) = (self.current(self.source.id), self.current(self.target.id));
    }

    /// A region's peer on [`Pair::follower`].
    pub(crate) fn follower_of(&mut self, region_id: u64) -> Peer {
        header_of(&self.current(region_id), self.follower()).peer
    }

    /// Delivers all messages for half of a merge's timeout.
    pub(crate) fn heal(&mut self) {
        self.cluster.lost = Box::new(|_| false);
        self.cluster.tick(2 * self.cluster.config.election_ticks);
    }
}

/// With this clock, no lease expires.
struct Stopped;

impl Clock for Stopped {
    fn now(&self) -> u64 {
        1000
    }
}

#[test]
fn neither_a_lease_nor_a_follower_serves_a_frozen_source() {
    let mut pair = Pair::new(Config::default());
    let leader = router(&pair.cluster, pair.leader).clone();
    for store in 1..=3 {
        router(&pair.cluster, store).leases().start(Arc::new(Stopped), Duration::from_secs(1));
    }
    for region in [&pair.source, &pair.target] {
        let read = pair.cluster.read(header_of(region, pair.leader));
        pair.cluster.settle();
        assert!(read.given().is_ok() && leader.leases().term_of(region.id).is_some());
    }
    pair.freeze();

    // A follower's read makes the leader start a read round, which normally opens a lease.
    let (follower, read) = (pair.follower(), Answer::default());
    let header = header_of(&pair.current(pair.source.id), follower);
    let callback = read.callback(pair.cluster.open.add(follower));
    router(&pair.cluster, follower).read_replica(ReadCommand { header, callback }, 0);
    pair.cluster.tick(2);
    assert!(matches!(read.error(), Refusal::RegionNotFound { .. }));
    assert_eq!(leader.leases().term_of(pair.source.id), None);

    pair.heal();
    pair.assert_merged();
    let outdated = pair.cluster.read(header_of(&pair.target, pair.leader));
    pair.cluster.settle();
    assert!(matches!(outdated.error(), Refusal::EpochNotMatch { .. }), "the target's old lease has ended");
}

#[test]
fn an_async_commit_after_a_merge_is_later_than_all_reads_of_the_source() {
    let mut pair = Pair::new(Config::default());
    let now = Arc::new(AtomicU64::new(100));
    let clock = now.clone();
    let transactions = pair.transactions().with_timestamps(Arc::new(move || clock.fetch_add(1, Ordering::SeqCst)));
    assert!(pair.min_commit_ts(&transactions, "x") > 100);
    // A source that is led from another store could serve reads up to this timestamp.
    now.store(500, Ordering::SeqCst);
    assert!(pair.min_commit_ts(&transactions, "y") < 500, "the target has no reason yet to take a timestamp");
    pair.prepare().unwrap();
    pair.cluster.tick(2);
    pair.assert_merged();
    assert!(pair.min_commit_ts(&transactions, "a") > 500);
}

#[test]
fn a_conf_change_or_a_flashback_fails_in_the_source_and_causes_a_rollback_in_the_target() {
    let commands: [fn(&Region, u64) -> AdminRequest; 2] =
        [|region, store| change(REMOVE, header_of(region, store).peer), |_, _| flashback::command(Some(7))];
    for command in commands {
        let mut pair = Pair::new(Config::default());
        let [for_source, for_target] = [&pair.source, &pair.target].map(|region| command(region, pair.follower()));
        pair.freeze();
        assert!(matches!(pair.order(pair.source.id, for_source).error(), Refusal::AdminRefused { .. }));
        pair.order(pair.target.id, for_target).given().unwrap();
        pair.heal();
        assert_eq!(pair.source_states(), [PeerState::Normal; 3]);
        pair.must_write(pair.source.id, "a");

        let again = prepare(pair.current(pair.target.id));
        assert!(matches!(pair.order(pair.source.id, again).error(), Refusal::AdminRefused { .. }));
    }
}

#[test]
fn a_merge_survives_leader_transfers_in_both_regions() {
    let mut pair = Pair::new(Config::default());
    pair.freeze();
    for (region, store) in [(pair.source.clone(), pair.follower()), (pair.target.clone(), pair.follower() % 3 + 1)] {
        pair.order(region.id, transfer_to(header_of(&region, store).peer)).given().unwrap();
        assert_eq!(pair.cluster.leader_of(region.id), Some(store));
    }
    pair.heal();
    pair.assert_merged();
    pair.must_write(pair.target.id, "a");
}

#[test]
fn regions_that_merge_into_each_other_both_roll_back() {
    let mut pair = Pair::new(Config::default());
    let answers = [(&pair.source, &pair.target), (&pair.target, &pair.source)]
        .map(|(from, into)| pair.cluster.admin(header_of(from, pair.leader), prepare(into.clone())));
    pair.heal();
    assert!(answers.iter().all(|answer| answer.given().is_ok()), "both regions freeze");
    pair.must_write(pair.source.id, "a");
    pair.must_write(pair.target.id, "x");
}

#[test]
fn only_one_of_two_concurrent_sources_is_absorbed() {
    let mut pair = Pair::new(Config::default());
    let [middle, right] = pair.split(pair.target.id, "t");
    let answers =
        [&pair.source, &right].map(|from| pair.cluster.admin(header_of(from, pair.leader), prepare(middle.clone())));
    pair.heal();
    assert!(answers.iter().all(|answer| answer.given().is_ok()), "both sources freeze");
    let mut states = [pair.source.id, right.id].map(|id| [1, 2, 3].map(|store| pair.record(store, id).state()));
    states.sort_unstable();
    assert_eq!(states, [[PeerState::Normal; 3], [PeerState::Tombstone; 3]]);
}

#[test]
fn a_lagging_target_absorbs_two_sources_from_the_log_or_with_one_snapshot() {
    for by_snapshot in [false, true] {
        let mut pair = Pair::new(Config::default());
        let (follower, [far, near]) = (pair.follower(), pair.split(pair.source.id, "g"));
        pair.must_write(far.id, "b");
        pair.must_write(near.id, "h");
        pair.cut_off(pair.target.id);
        for source in [&near, &far] {
            pair.source = source.clone();
            pair.target = pair.current(pair.target.id);
            pair.prepare().unwrap();
            pair.cluster.tick(2);
            let states = [pair.leader, follower].map(|store| pair.record(store, source.id).state());
            assert_eq!(states, [PeerState::Tombstone, PeerState::Merging]);
        }
        pair.must_write(pair.target.id, "a");
        if by_snapshot {
            pair.compact(pair.target.id);
        }
        pair.heal();
        pair.assert_merged();
        assert!(!router(&pair.cluster, follower).region_ids().contains(&near.id));
        assert_eq!(restored(&mut pair.cluster, follower) > 0, by_snapshot);
        assert!(same_data(&mut pair.cluster, pair.leader, follower));
    }
}

#[test]
fn a_snapshot_reopens_a_source_that_has_missed_the_rollback() {
    let mut pair = Pair::new(Config::default());
    let (source_id, follower) = (pair.source.id, pair.follower());
    pair.freeze();
    pair.split(pair.target.id, "t");
    pair.cut_off(source_id);
    pair.cluster.tick(4);
    pair.must_write(source_id, "b");
    pair.compact(source_id);
    assert_eq!(pair.record(follower, source_id).state(), PeerState::Merging);

    pair.heal();
    assert_ne!(restored(&mut pair.cluster, follower), 0);
    pair.order(source_id, transfer_to(header_of(&pair.source, follower).peer)).given().unwrap();
    assert_eq!(pair.cluster.leader_of(source_id), Some(follower));
    pair.leader = follower;
    pair.must_write(source_id, "c");
    pair.compact(source_id); // the apply worker has reopened it too
}

#[test]
fn a_source_does_not_freeze_while_a_replica_needs_a_snapshot() {
    let mut pair = Pair::new(Config::default());
    pair.cut_off(pair.source.id);
    pair.must_write(pair.source.id, "b");
    pair.compact(pair.source.id);
    assert!(matches!(pair.prepare(), Err(Refusal::ServerIsBusy { .. })));
    pair.heal();
    pair.prepare().unwrap();
    pair.cluster.tick(2);
    pair.assert_merged();
}

/// The leader proposes both before it is frozen, so only the apply worker can reject the compaction.
#[test]
fn a_compaction_right_after_prepare_merge_keeps_the_log_for_a_lagging_replica() {
    let mut pair = Pair::new(Config::default());
    pair.cut_off(pair.source.id);
    pair.must_write(pair.source.id, "b");
    let requests = [prepare(pair.target.clone()), pair.compaction(pair.source.id)];
    let [prepared, compacted] = requests.map(|it| pair.cluster.admin(header_of(&pair.source, pair.leader), it));
    pair.cluster.settle();
    prepared.given().unwrap();
    assert!(matches!(compacted.error(), Refusal::AdminRefused { .. }));
    pair.heal();
    pair.assert_merged();
    assert!((2..=3).all(|store| same_data(&mut pair.cluster, 1, store)));
}

#[test]
fn late_messages_do_not_revive_an_absorbed_source() {
    let mut pair = Pair::new(Config::default());
    let sent = Rc::new(RefCell::new(Vec::<RaftMessage>::new()));
    let copies = sent.clone();
    pair.cluster.lost = Box::new(move |message| {
        copies.borrow_mut().push(message.clone());
        false
    });
    pair.cluster.tick(2);
    pair.prepare().unwrap();
    pair.heal();
    let merged = pair.assert_merged();
    for message in sent.take().into_iter().filter(|message| message.region_id == pair.source.id) {
        router(&pair.cluster, message.to_peer.unwrap().store_id).raft_message(message);
    }
    pair.cluster.tick(2);
    assert_eq!(pair.assert_merged(), merged);
}

#[test]
fn an_unavailable_source_ends_after_the_merge_and_takes_no_data_with_it() {
    for is_loss_accepted in [true, false] {
        let mut pair = Pair::new(Config { store_heartbeat_ticks: 10, ..Config::default() });
        let (follower, source_id) = (pair.follower(), pair.source.id);
        pair.cut_off(pair.target.id);
        pair.prepare().unwrap();
        pair.cluster.tick(2);
        pair.must_write(pair.target.id, "b");
        pair.compact(pair.target.id);
        pair.cluster.crash(follower, 0);
        let record = pair.record(follower, source_id);
        mark_unavailable(&pair.cluster.store(follower).engines.kv, [record].into_iter()).unwrap();
        pair.cluster.start(follower);
        if is_loss_accepted {
            router(&pair.cluster, follower).accept_loss();
        }
        pair.heal();
        pair.cluster.crash(follower, 0);
        pair.cluster.start(follower);

        let forgotten = Region { id: source_id, ..Default::default() };
        for (known, damaged) in [(forgotten, vec![source_id]), (pair.current(pair.target.id), Vec::new())] {
            pair.cluster.reports.known.lock().unwrap().insert(known.id, known);
            // A target that was held back still has to get its snapshot.
            pair.cluster.tick(if is_loss_accepted { 21 } else { 60 });
            assert_eq!(reported(&pair.cluster, follower), damaged);
            // Otherwise the source holds its range, and the target's snapshot waits for its end.
            let has_snapshot = is_loss_accepted || damaged.is_empty();
            assert_eq!(same_data(&mut pair.cluster, pair.leader, follower), has_snapshot, "{is_loss_accepted}");
        }
        pair.assert_merged();
    }
}

#[test]
fn a_commit_that_a_leader_transfer_rejects_is_repeated() {
    let mut pair = Pair::new(Config::default());
    pair.cluster.lost =
        Box::new(|it| it.message.as_ref().is_some_and(|it| it.msg_type() == MessageType::MsgTimeoutNow));
    let successor = pair.follower_of(pair.target.id);
    pair.order(pair.target.id, transfer_to(successor));
    pair.prepare().unwrap();
    pair.cluster.tick(2);
    assert_eq!(pair.source_states(), [PeerState::Merging; 3]);
    pair.heal();
    pair.assert_merged();
}
