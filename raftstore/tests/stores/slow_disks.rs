//! Slow and hung disks: writes go on, leadership moves to faster stores, and it stays put if there are none.

use proto::{extpb::DiskConditionExt, healthpb::DiskCondition};
use raftstore::{Refusal, Router, ext::health::HealthReporter, peer::PeerStatus, store::Layout};
use storage::MemEngine;

use crate::{
    common::{Cluster, put},
    transfer::transfer_to,
};

/// In ticks, with the default settings.
const SECOND: usize = 20;
/// Ticks that a sync takes.
const SLOW: usize = 5;
const HUNG: usize = usize::MAX;

/// A cluster, the first region's leader, and its two followers.
fn cluster() -> (Cluster, u64, [u64; 2]) {
    let mut cluster = Cluster::new(Layout::default());
    cluster.with_scheduler.lock().unwrap().extend([1, 2, 3]);
    let leader = cluster.elect(None);
    cluster.tick(5 * SECOND);
    (cluster, leader, [leader % 3 + 1, (leader + 1) % 3 + 1])
}

fn router(cluster: &Cluster, store: u64) -> &Router<MemEngine> {
    &cluster.stores[store as usize - 1].parts.as_ref().unwrap().router
}

fn condition(cluster: &Cluster, store: u64) -> DiskCondition {
    HealthReporter::new(store).report(router(cluster, store)).disk()
}

fn status(cluster: &Cluster, store: u64) -> PeerStatus {
    router(cluster, store).statuses().remove(0)
}

/// Runs while each log write of these stores takes `sync` ticks, and calls `act` before every tick. As on a real disk,
/// a write covers only the tasks that were queued when it began.
fn run(cluster: &mut Cluster, stores: &[u64], sync: usize, seconds: usize, mut act: impl FnMut(&mut Cluster, usize)) {
    let take = |store: &u64| (cluster.store(*store).parts.as_mut().unwrap().log_writer.take().unwrap(), 0, 0);
    let mut writers: Vec<_> = stores.iter().map(take).collect();
    for tick in 0..seconds * SECOND {
        act(cluster, tick);
        cluster.tick(1);
        for (writer, tasks, began) in &mut writers {
            if *tasks > 0 && tick - *began >= sync {
                let batch = writer.tasks().try_iter().take(std::mem::take(tasks)).collect();
                writer.write(batch).unwrap();
            }
            if *tasks == 0 {
                (*tasks, *began) = (writer.tasks().len(), tick);
            }
        }
    }
    for (store, (writer, ..)) in stores.iter().zip(writers) {
        cluster.store(*store).parts.as_mut().unwrap().log_writer = Some(writer);
    }
}

fn write_each_second(cluster: &mut Cluster, tick: usize) {
    if let Some(leader) = cluster.leader().filter(|_| tick.is_multiple_of(SECOND)) {
        let _response = cluster.write(cluster.header(leader), vec![put("k", "v")]);
    }
}

fn request_transfer(cluster: &mut Cluster, to: u64) -> Result<(), Refusal> {
    let response = cluster.admin(cluster.header(cluster.leader().unwrap()), transfer_to(cluster.header(to).peer));
    cluster.settle();
    response.given().map(drop)
}

#[test]
fn when_all_disks_are_slow_writes_go_on_and_leadership_stays() {
    let (mut cluster, leader, _) = cluster();
    let (term, mut last) = (status(&cluster, leader).term, None);
    run(&mut cluster, &[1, 2, 3], SLOW, 40, |cluster, tick| {
        if tick.is_multiple_of(SECOND)
            && let Some(earlier) = last.replace(cluster.write(cluster.header(leader), vec![put("k", "v")]))
        {
            earlier.take().expect("a write takes less than a second").unwrap();
        }
        assert_eq!([1, 2, 3].map(|store| condition(cluster, store)), [DiskCondition::Healthy; 3]);
    });
    assert_eq!(status(&cluster, leader).term, term);
}

#[test]
fn a_slow_store_loses_leadership_until_its_disk_recovers() {
    let (mut cluster, slow, _) = cluster();
    run(&mut cluster, &[slow], SLOW, 12, write_each_second);
    assert_ne!(cluster.leader(), Some(slow));
    // Without any load, only probes show that the disk is still slow.
    run(&mut cluster, &[slow], SLOW, 40, |cluster, _| assert_eq!(condition(cluster, slow), DiskCondition::Slow));
    assert!(matches!(request_transfer(&mut cluster, slow), Err(Refusal::ServerIsBusy { .. })));

    cluster.tick(20 * SECOND);
    request_transfer(&mut cluster, slow).unwrap();
    assert_eq!(cluster.leader(), Some(slow));
}

#[test]
fn a_hung_log_ends_leadership_releases_clients_and_bounds_its_queue() {
    let (mut cluster, hung, _) = cluster();
    let response = cluster.write(cluster.header(hung), vec![put("k", "v")]);
    run(&mut cluster, &[hung], HUNG, 7, |_, _| ());
    assert_eq!(condition(&cluster, hung), DiskCondition::Hung);
    assert!(matches!(response.error(), Refusal::OutcomeUnknown { .. }));
    let queued = [(); 2].map(|()| {
        run(&mut cluster, &[hung], HUNG, 10, |cluster, _| cluster.must_put("k", "w"));
        cluster.store(hung).parts.as_ref().unwrap().log_writer.as_ref().unwrap().tasks().len()
    });
    assert_eq!(queued[0], queued[1]);
    let third = 6 - hung - cluster.leader().unwrap();
    run(&mut cluster, &[hung], HUNG, 1, |cluster, _| request_transfer(cluster, third).unwrap());
    assert_eq!(status(&cluster, hung).leader.map(|peer| peer.store_id), cluster.leader());

    cluster.tick(20 * SECOND);
    request_transfer(&mut cluster, hung).unwrap();
    assert_eq!((cluster.leader(), cluster.must_get("k")), (Some(hung), Some("w".into())));
}

#[test]
fn a_hibernating_leader_leaves_a_hung_disk_without_any_request() {
    let (mut cluster, hung, _) = cluster();
    router(&cluster, hung).disk_monitor().watch("data".to_owned());
    cluster.tick(30 * SECOND);
    assert!(status(&cluster, hung).asleep);
    run(&mut cluster, &[hung], HUNG, 12, |_, _| ());
    assert_ne!(cluster.leader(), Some(hung));
}

#[test]
fn a_blocked_reader_ends_leadership_but_an_idle_or_busy_one_does_not() {
    let (mut cluster, leader, _) = cluster();
    let steps = std::cell::Cell::new(0);
    router(&cluster, leader).disk_monitor().watch_reader(|| None);
    router(&cluster, leader).disk_monitor().watch_reader(move || Some(steps.replace(steps.get() + 1)));
    cluster.tick(12 * SECOND);
    assert_eq!(cluster.leader(), Some(leader));
    router(&cluster, leader).disk_monitor().watch_reader(|| Some(0));
    cluster.tick(8 * SECOND);
    assert_eq!(condition(&cluster, leader), DiskCondition::Hung);
    assert_ne!(cluster.leader(), Some(leader));
}

#[test]
fn a_store_that_cannot_apply_still_votes_but_is_not_elected() {
    let (mut cluster, hung, _) = cluster();
    cluster.lazy.insert(hung);
    run(&mut cluster, &[], 0, 8, write_each_second);
    for _ in 0..8 {
        cluster.must_put("k", "w");
        let leader = cluster.leader().unwrap();
        cluster.isolated.insert(leader);
        assert_ne!(cluster.elect(Some(leader)), hung);
        cluster.isolated.clear();
        cluster.tick(2 * SECOND);
    }
}

#[test]
fn a_slow_leader_does_not_yield_to_an_almost_full_store() {
    for position in 0..2 {
        let (mut cluster, slow, followers) = cluster();
        router(&cluster, followers[position]).disk().report(128 << 20, 256 << 20);
        run(&mut cluster, &[slow], SLOW, 12, write_each_second);
        assert_eq!(cluster.leader(), Some(followers[1 - position]));
    }
}

#[test]
fn a_leader_stays_if_no_quorum_is_faster() {
    for sync in [SLOW, HUNG] {
        let (mut cluster, leader, followers) = cluster();
        let term = status(&cluster, leader).term;
        cluster.isolated.insert(followers[0]);
        run(&mut cluster, &[leader], sync, 20, write_each_second);
        assert_ne!(condition(&cluster, leader), DiskCondition::Healthy);
        assert_eq!((cluster.leader(), status(&cluster, leader).term), (Some(leader), term));
    }
}

#[test]
fn a_store_without_the_scheduler_ranks_between_a_slow_and_a_hung_one() {
    for sync in [SLOW, HUNG] {
        let (mut cluster, _, [store, other]) = cluster();
        run(&mut cluster, &[store], sync, 12, write_each_second);
        *cluster.with_scheduler.lock().unwrap() = [store].into();
        run(&mut cluster, &[store], sync, 10, write_each_second);
        let term = status(&cluster, other).term;
        run(&mut cluster, &[store], sync, 20, write_each_second);
        assert_eq!((cluster.leader() == Some(store), status(&cluster, other).term), (sync == SLOW, term));
    }
}

/// The leader fails after `before` seconds, while `slow` followers need `sync` ticks for a write.
fn check_failover(sync: usize, slow: usize, before: usize, is_graceful: bool) {
    let (mut cluster, old, followers) = cluster();
    let case = format!("syncs of {sync} ticks on {slow} followers, graceful: {is_graceful}");
    let (failure, mut elected, mut response) = (before * SECOND, None, None);
    run(&mut cluster, &followers[..slow], sync, before + 16 * sync / SECOND, |cluster, tick| {
        if is_graceful && tick + SECOND == failure {
            router(cluster, old).hand_over(status(cluster, old).region.id, Box::new(|| ()));
        }
        if tick < failure {
            return write_each_second(cluster, tick);
        }
        cluster.isolated.insert(old);
        let leader = followers.into_iter().find(|store| status(cluster, *store).role == raft_core::Role::Leader);
        if tick >= failure + 10 * sync {
            let leader = leader.unwrap_or_else(|| panic!("{case}: no leader"));
            let term = status(cluster, leader).term;
            assert_eq!(*elected.get_or_insert(term), term, "{case}");
            response.get_or_insert_with(|| cluster.write(cluster.header(leader), vec![put("k", "w")]));
        }
    });
    assert!(matches!(response.unwrap().take(), Some(Ok(_))), "{case}: the write was not served");
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn slow_survivors_elect_a_leader_that_stays_and_serves() {
    for (sync, slow) in [(26, 1), (14, 2), (18, 1), (10, 2), (60, 2)] {
        [false, true].into_iter().for_each(|is_graceful| check_failover(sync, slow, 3, is_graceful));
    }
}

#[test]
fn a_disk_that_counts_as_hung_but_works_takes_part_in_a_quorum_that_needs_it() {
    check_failover(7 * SECOND, 1, 20, false);

    // Under load, its queue exceeds the limit at which a dispensable replica pauses.
    let (mut cluster, leader, [hung, down]) = cluster();
    cluster.isolated.insert(down);
    cluster.tick(10 * SECOND);
    run(&mut cluster, &[hung], 7 * SECOND, 14, |cluster, tick| {
        assert_eq!(status(cluster, leader).role, raft_core::Role::Leader, "tick {tick}");
        let _response = cluster.write(cluster.header(leader), vec![put("k", "v")]);
    });
    assert_eq!(condition(&cluster, hung), DiskCondition::Hung);
}

#[test]
fn a_disk_that_stalls_intermittently_loses_leadership_until_it_recovers() {
    for (stall, pause, rounds) in [(4, 3, 3), (1, 9, 7)] {
        let (mut cluster, stalling, _) = cluster();
        for _ in 0..rounds {
            run(&mut cluster, &[stalling], HUNG, stall, write_each_second);
            run(&mut cluster, &[], 0, pause, write_each_second);
        }
        assert_ne!(cluster.leader(), Some(stalling), "stalls of {stall} s");
        assert_eq!(condition(&cluster, stalling), DiskCondition::Slow);
        cluster.tick(25 * SECOND);
        assert_eq!(condition(&cluster, stalling), DiskCondition::Healthy);
    }
}

#[test]
fn health_names_very_slow_disks_if_most_are_and_leadership_stays() {
    let (mut cluster, leader, [slow, fast]) = cluster();
    run(&mut cluster, &[leader, slow], 14, 15, write_each_second);
    let reported = [leader, slow, fast].map(|store| HealthReporter::new(store).report(router(&cluster, store)).disk);
    assert_eq!(reported.map(|disk| disk == DiskConditionExt::VerySlow as i32), [true, true, false]);
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn health_stops_confirming_a_slow_leader_long_before_it_steps_down() {
    let (mut cluster, leader, [first, second]) = cluster();
    run(&mut cluster, &[leader, first, second], 4 * SECOND, 40, write_each_second);
    run(&mut cluster, &[], 0, 1, |_, _| ());
    let leader = cluster.leader().unwrap();
    let is_confirmed = |cluster: &mut Cluster| {
        cluster.tick(2 * SECOND);
        let status = status(cluster, leader);
        assert!(status.role == raft_core::Role::Leader && !status.asleep && status.applied == status.last);
        HealthReporter::new(leader).report(router(cluster, leader)).serving_regions.contains(&status.region.id)
    };
    // Only the responses are lost, so the stores still hear each other.
    cluster.lost = Box::new(move |it| it.to_peer.unwrap().store_id == leader && it.message.is_some());
    assert!(!is_confirmed(&mut cluster));
    cluster.lost = Box::new(|_| false);
    assert!(is_confirmed(&mut cluster));
}

#[test]
fn a_probe_reaches_the_kv_engine_and_queues_a_task_only_for_a_released_driver() {
    for (watches_probes, tasks) in [(true, 0), (false, 1)] {
        let (mut cluster, _, [store, _]) = cluster();
        cluster.lazy.insert(store);
        let parts = cluster.store(store).parts.as_ref().unwrap();
        parts.router.disk_monitor().watch("data".to_owned());
        if watches_probes {
            parts.apply_workers[0].watch_probes();
        }
        cluster.tick(5 * SECOND);

        let parts = cluster.store(store).parts.as_mut().unwrap();
        let (worker, batches) = (&mut parts.apply_workers[0], &parts.router.metrics().apply_batches);
        let before = batches.get();
        assert_eq!((worker.has_work(), worker.tasks().len()), (true, tasks));
        assert_eq!(worker.round().unwrap(), 1 + tasks);
        assert_eq!((worker.has_work(), batches.get()), (false, before + 1));
    }
}
