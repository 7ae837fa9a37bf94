//! Leases, by a clock that the test sets.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use proto::eraftpb::MessageType;
use raftstore::{
    Clock, Config, RequestHeader, WriteCommand,
    ext::{flashback, lease::View},
    store::Layout,
};
use storage::{Cf, MemEngine, Reader, engine::mem::MemFault};

use crate::{
    common::{Cluster, put},
    one_region::swap,
    replica_read::ask,
    split::{header_of, on_disk},
    transfer::transfer_to,
};

/// How long a lease is here.
const LENGTH: u64 = 100;

#[derive(Default)]
pub struct SetClock(AtomicU64);

impl SetClock {
    fn set(&self, now: u64) {
        self.0.store(now, Ordering::Relaxed);
    }
}

impl Clock for SetClock {
    fn now(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

pub fn start_leases(cluster: &Cluster) -> Arc<SetClock> {
    let clock = Arc::new(SetClock::default());
    clock.set(1000);
    for store in &cluster.stores {
        let router = &store.parts.as_ref().unwrap().router;
        router.leases().start(clock.clone(), Duration::from_nanos(LENGTH));
    }
    clock
}

/// A cluster with a leader whose region nobody has read yet.
fn cluster() -> (Cluster, u64, Arc<SetClock>) {
    let mut cluster = Cluster::with_config(Layout::default(), Config::default());
    let clock = start_leases(&cluster);
    let leader = cluster.elect(None);
    (cluster, leader, clock)
}

pub fn has_lease(cluster: &Cluster, store: u64) -> bool {
    let parts = cluster.stores[store as usize - 1].parts.as_ref().unwrap();
    parts.router.leases().term_of(cluster.regions[0].id).is_some()
}

#[test]
fn a_lease_ends_before_a_write_fails_on_corrupted_data() {
    let (mut cluster, leader, _clock) = cluster();
    cluster.propose(cluster.header(leader), swap("c", None, "v"));
    cluster.settle();
    assert!(has_lease(&cluster, leader));
    assert_eq!(cluster.store(leader).engines.kv.damage_pairs(Cf::Raw, b"c", b"d"), 1);

    let (header, router) = (cluster.header(leader), cluster.store(leader).parts.as_ref().unwrap().router.clone());
    let (sender, seen) = crossbeam_channel::bounded(1);
    let (reader, read_header) = (router.clone(), header.clone());
    let callback = Box::new(move |result: Result<_, _>| {
        sender.send((result.is_ok(), reader.leases().read(&read_header).is_some())).unwrap();
    });
    router.write(WriteCommand { header, write: swap("c", Some("v"), "w"), callback });
    cluster.settle();
    assert_eq!(seen.try_recv(), Ok((false, false)), "the write fails, and no snapshot may lack it from then on");
}

#[test]
fn a_lease_counts_from_the_question() {
    let (mut cluster, leader, clock) = cluster();
    assert!(!has_lease(&cluster, leader));
    let _answer = cluster.read(cluster.header(leader));
    cluster.settle_step(Some(leader));
    clock.set(1090);
    cluster.settle();
    assert!(has_lease(&cluster, leader));
    clock.set(1000 + LENGTH);
    assert!(!has_lease(&cluster, leader), "the answers came later, and promise nothing more");
}

#[test]
fn a_lease_opens_when_everything_is_applied() {
    let (mut cluster, leader, _clock) = cluster();
    cluster.lazy.insert(leader);
    let _written = cluster.write(cluster.header(leader), vec![put("k", "v")]);
    cluster.settle();
    let _read = cluster.read(cluster.header(leader));
    cluster.settle();
    assert!(!has_lease(&cluster, leader), "a quorum has answered, and the write is not in the engine");
    cluster.lazy.clear();
    cluster.settle();
    assert!(has_lease(&cluster, leader));
}

#[test]
fn a_closed_region_is_closed_under_a_lease_as_well() {
    let (mut cluster, leader, _clock) = cluster();
    let closing = cluster.admin(cluster.header(leader), flashback::command(Some(7)));
    cluster.settle();
    assert!(closing.given().is_ok());
    let closed = on_disk(&mut cluster, leader).remove(0);
    let header = RequestHeader { flashback: 7, ..header_of(&closed, leader) };
    let _read = cluster.read(header.clone());
    cluster.settle();
    let router = cluster.store(leader).parts.as_ref().unwrap().router.clone();
    assert!(router.leases().read(&header).is_some());
    assert!(router.leases().read(&RequestHeader { flashback: 0, ..header }).is_none());
}

#[test]
fn a_reader_that_has_found_a_lease_notices_its_end() {
    let (mut cluster, leader, _clock) = cluster();
    let _answer = cluster.read(cluster.header(leader));
    cluster.settle();
    let router = cluster.stores[leader as usize - 1].parts.as_ref().unwrap().router.clone();
    let header = cluster.header(leader);
    let begin = || router.leases().begin(&header).expect("there is a lease");
    assert!(router.leases().finish(begin()).is_some());
    let held_up = begin();
    cluster.isolated.insert(leader);
    cluster.elect(Some(leader));
    cluster.tick(30);
    assert!(router.leases().finish(held_up).is_none(), "its clock stands still, but the leader has stepped down");
}

#[test]
fn reads_that_have_come_together_share_what_they_see() {
    let (mut cluster, leader, _clock) = cluster();
    let router = cluster.stores[leader as usize - 1].parts.as_ref().unwrap().router.clone();
    let header = cluster.header(leader);
    let too_early = router.leases().view();
    let _answer = cluster.read(cluster.header(leader));
    cluster.settle();
    assert!(router.leases().read(&header).is_some());
    assert!(router.leases().read_in(&too_early, &header).is_none(), "somebody else may have led after it was made");

    let value = |view: &View<MemEngine>| {
        let read = router.leases().read_in(view, &header).expect("there is a lease");
        read.snapshot.get(Cf::Raw, b"k").unwrap()
    };
    let before = router.leases().view();
    assert_eq!(value(&before), None);
    cluster.must_put("k", "v");
    assert_eq!((value(&before), value(&router.leases().view())), (None, Some("v".into())));
}

#[test]
fn writes_extend_a_lease_from_when_they_were_proposed() {
    let (mut cluster, leader, clock) = cluster();
    let _written = cluster.write(cluster.header(leader), vec![put("k", "v")]);
    cluster.settle_step(Some(leader));
    clock.set(1090);
    assert!(!has_lease(&cluster, leader), "nobody has answered yet");
    cluster.settle();
    assert!(has_lease(&cluster, leader));
    clock.set(1000 + LENGTH);
    assert!(!has_lease(&cluster, leader));
}

#[test]
fn nobody_reads_by_himself_where_nothing_is_applied_any_more() {
    let (mut cluster, leader, _clock) = cluster();
    cluster.must_put("k", "old");
    assert!(has_lease(&cluster, leader));
    cluster.store(leader).engines.kv.faults().fail_next(MemFault::Io, 1);
    let _lost = cluster.write(cluster.header(leader), vec![put("k", "new")]);
    assert!(cluster.run_until_failure(leader, |_| false).is_some());
    // The write is committed, and takes effect on the other stores.
    assert!(!has_lease(&cluster, leader));
    cluster.crash(leader, usize::MAX);
}

#[test]
fn a_restarted_store_votes_for_nobody_at_first() {
    let (mut cluster, leader, _clock) = cluster();
    let others: Vec<u64> = (1..=3).filter(|store| *store != leader).collect();
    let (restarted, candidate) = (others[0], others[1]);
    cluster.isolated.insert(leader);
    cluster.crash(restarted, usize::MAX);
    cluster.start(restarted);
    for _ in 0..60 {
        cluster.tick_store(candidate);
    }
    assert_eq!(cluster.leader(), Some(leader), "for the restarted store no time has passed");
    cluster.elect(Some(leader));
}

#[test]
fn a_leader_that_has_sent_timeout_now_takes_no_lease_in_that_term() {
    let (mut cluster, leader, _clock) = cluster();
    cluster.must_put("k", "old");
    assert!(has_lease(&cluster, leader));
    cluster.lose(MessageType::MsgTimeoutNow);
    let _transfer = cluster.admin(cluster.header(leader), transfer_to(cluster.header(leader % 3 + 1).peer));
    cluster.tick(40);
    cluster.must_put("k", "new");
    assert_eq!((cluster.must_get("k"), cluster.leader()), (Some("new".into()), Some(leader)));
    assert!(!has_lease(&cluster, leader), "the message may still arrive, and its election waits for no timeout");
}

#[test]
fn a_read_that_the_previous_leader_confirmed_opens_no_lease() {
    let (mut cluster, leader, _clock) = cluster();
    let successor = leader % 3 + 1;
    cluster.tick(3);
    cluster.lazy.insert(successor);
    cluster.must_put("k", "v");
    let read = ask(&cluster, successor);
    cluster.settle();
    let _transfer = cluster.admin(cluster.header(leader), transfer_to(cluster.header(successor).peer));
    cluster.settle();
    assert_eq!(cluster.leader(), Some(successor));
    cluster.lazy.clear();
    cluster.settle();
    read.given().expect("its read index is applied");
    assert!(!has_lease(&cluster, successor), "no quorum has confirmed a request of the new leader");
}

const TICK: Duration = Duration::from_millis(50);

#[test]
fn a_lease_on_the_slowest_clock_ends_before_an_election_timeout_on_the_fastest() {
    for (election_ticks, max_clock_drift) in [(6, 0), (6, 10), (12, 10), (12, 40), (120, 10)] {
        let lease = Config { election_ticks, max_clock_drift, ..Config::default() }.lease(TICK);
        // A follower's first tick may come at once, and a restarted follower waits only 450 ms.
        let timeout = (TICK * (election_ticks as u32 - 1)).min(Duration::from_millis(450));
        let is_safe = lease * (100 + max_clock_drift) <= timeout * (100 - max_clock_drift);
        assert!(is_safe && !lease.is_zero(), "{lease:?} for {election_ticks} ticks and a drift of {max_clock_drift} %");
    }
}

fn with_election_ticks(election_ticks: usize) -> Config {
    Config { election_ticks, seed: 7, ..Config::default() }
}

/// Restarts a store with another election timeout. Without a clock it sends no grants, like a store of an earlier release.
fn restart(cluster: &mut Cluster, store: u64, election_ticks: usize, clock: Option<&Arc<SetClock>>) {
    cluster.crash(store, usize::MAX);
    cluster.config = with_election_ticks(election_ticks);
    cluster.start(store);
    if let Some(clock) = clock {
        let router = &cluster.store(store).parts.as_ref().unwrap().router;
        router.leases().start_with(clock.clone(), &with_election_ticks(election_ticks), TICK);
    }
}

/// A cluster with long election timeouts, its leader and its followers.
fn slow_cluster() -> (Cluster, u64, [u64; 2], Arc<SetClock>) {
    let (mut cluster, clock) = (Cluster::new(Layout::default()), Arc::new(SetClock::default()));
    (1..=3).for_each(|store| restart(&mut cluster, store, 120, Some(&clock)));
    let leader = cluster.elect(None);
    (cluster, leader, [leader % 3 + 1, (leader + 1) % 3 + 1], clock)
}

#[test]
fn a_lease_is_no_longer_than_its_followers_grant() {
    let (mut cluster, leader, followers, clock) = slow_cluster();
    let lease_with_followers = |cluster: &mut Cluster, election_ticks: usize, is_current_release: bool| {
        for follower in followers {
            restart(cluster, follower, election_ticks, is_current_release.then_some(&clock));
        }
        clock.set(clock.now() + 10_000_000_000);
        assert_eq!(cluster.must_get("k"), None, "reads work with and without a lease");
        cluster.store(leader).parts.as_ref().unwrap().router.leases().left(10)
    };
    assert_eq!(cluster.regions[0].id, 10);
    assert_eq!(lease_with_followers(&mut cluster, 6, true), Some(with_election_ticks(6).lease(TICK)));
    assert_eq!(lease_with_followers(&mut cluster, 120, false), None, "their settings are unknown");
    assert_eq!(lease_with_followers(&mut cluster, 120, true), Some(Config::default().lease(TICK)), "the upper bound");
}

#[test]
fn followers_that_restart_with_a_shorter_timeout_honour_their_old_grants() {
    let (mut cluster, leader, followers, clock) = slow_cluster();
    cluster.must_put("k", "v");
    cluster.isolated.insert(leader);
    for follower in followers {
        restart(&mut cluster, follower, 4, Some(&clock));
    }
    while has_lease(&cluster, leader) {
        cluster.tick(1);
        assert_eq!(cluster.leader(), Some(leader), "a new leader at {} ns, during the lease", clock.now());
        clock.set(clock.now() + TICK.as_nanos() as u64);
    }
    assert!(clock.now() > 6 * TICK.as_nanos() as u64, "the lease outlasted the new timeout");
    cluster.elect(Some(leader));
}
