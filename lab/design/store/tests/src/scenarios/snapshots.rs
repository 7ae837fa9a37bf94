//! Milestone 2: log GC and snapshots.

use std::rc::Rc;

use design_harness::{Broken, Checked, MILLISECOND};
use eraftpb::MessageType::{MsgAppend, MsgSnapshot};
use store_interface::Envelope;

use super::{Setup, region};
use crate::cluster::{Cluster, ELECTION, LOSE_ALL, PATIENCE, TICK};
use crate::wire::is;
use crate::workload::{KEYS, Kind};

impl Cluster<'_> {
    /// Waits until a snapshot of the region is sent to a store that needs one. It may need none if the space limit
    /// has not forced log GC.
    pub(super) fn await_snapshot(&mut self, region_id: u64, store: u64) -> Checked<Option<Rc<Envelope>>> {
        let matches = |sent: &Envelope| is(sent, MsgSnapshot) && (sent.region_id, sent.to.store) == (region_id, store);
        let snapshot = self.await_message(2 * ELECTION, matches)?;
        if snapshot.is_some() || self.is_large() || self.is_oversized {
            return Ok(snapshot);
        }
        let what = format!(
            "no MsgSnapshot of region {region_id} is sent to store {store}, whose peer is new or has missed more \
             writes than a log may hold.\nThe space limit also applies to entries that are only in memory"
        );
        let leader = self.scheduler.leader(region_id).unwrap_or(1);
        if self.region(region_id).peer_on(store).is_some_and(|peer| self.wire.has_caught_up(region_id, peer)) {
            self.world.record(Broken::contract("L-SNAPSHOT", what).rule("store-71").at_node(leader));
            return Ok(None);
        }
        let snapshot = self.await_message(PATIENCE - 2 * ELECTION, matches)?;
        snapshot.map(Some).ok_or_else(|| self.stuck_at(leader, "L-SNAPSHOT", what))
    }
}

pub fn bounds_the_log(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.outgrow_log(&["w"])?;
    cluster.await_space(3)?;
    cluster.phase("cuts the power of all stores");
    cluster.stores().into_iter().for_each(|store| cluster.crash(store, [true, false], None));
    cluster.finish(2)
}

/// The log also stays bounded without puts, and if no store runs for long. A store recovers after log GC of entries
/// that changed no key, such as the empty entries of elections.
pub fn bounds_any_log(setup: Setup, case: u64) -> Checked<bool> {
    let workloads = [
        (Kind::Put, 60, Some(3)),
        (Kind::Swap, 60, None),
        (Kind::FailingSwap, 60, None),
        (Kind::Delete, 2000, None),
        (Kind::Get, 2000, None),
        (Kind::Get, 40, Some(1)),
    ];
    let Some(&(kind, count, restart_interval)) = workloads.get(case as usize) else { return Ok(false) };
    let mut cluster = setup.start_small(2, vec![region(1, "", "", 2)])?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    for number in 0..count {
        if restart_interval.is_some_and(|interval| number % interval == 0) {
            cluster.restart_all()?;
        }
        cluster.execute(kind, "w")?;
    }
    cluster.await_space(1)?;
    cluster.await_space(2)?;
    cluster.stores().into_iter().try_for_each(|store| cluster.restart(store, [true, false]))?;
    cluster.finish(2).map(|()| true)
}

/// The snapshot must remove a deleted key, and leave the neighbouring region alone.
pub fn catches_up(setup: Setup) -> Checked {
    let mut cluster = setup.two_regions(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.run_for(4 * TICK)?;
    let (region_id, keys) = if cluster.rng.chance(500) { (1, &KEYS[..4]) } else { (2, &KEYS[4..]) };
    cluster.block(move |sent| sent.region_id == region_id && (sent.to.store == 3 || sent.from.store == 3));
    cluster.execute(Kind::Delete, keys[1])?;
    cluster.outgrow_log(&keys[2..])?;
    if cluster.rng.chance(300) {
        cluster.phase("deletes all keys of the region, so that its snapshot is empty");
        cluster.execute_all(Kind::Delete, keys)?;
    }
    cluster.unblock();
    cluster.block(|sent| is(sent, MsgSnapshot));
    let snapshot = cluster.await_snapshot(region_id, 3)?;
    cluster.phase("delays the snapshot while the other region changes");
    cluster.execute(Kind::Put, if region_id == 1 { "n" } else { "k" })?;
    cluster.run_for(4 * TICK)?;
    cluster.deliver_late(3, snapshot.as_slice())?;
    cluster.run_for(2 * TICK)?;
    cluster.restart(3, LOSE_ALL)?;
    cluster.finish(2)
}

pub fn lost_and_late_snapshots(setup: Setup) -> Checked {
    let mut cluster = setup.any_region(3, 3..=7, 0)?;
    cluster.isolate(3);
    cluster.outgrow_log(&KEYS)?;
    cluster.phase("loses the snapshots for store 3");
    cluster.unblock();
    cluster.block(|sent| is(sent, MsgSnapshot));
    let old = cluster.await_snapshot(1, 3)?;
    cluster.execute_all(Kind::Put, &KEYS[1..3])?;
    let new = cluster.await_snapshot(1, 3)?;
    cluster.deliver_late(3, &[old.as_slice(), new.as_slice()].concat())?;
    cluster.unblock();
    cluster.execute_all(Kind::Put, &KEYS[2..5])?;
    cluster.run_for(6 * TICK)?;
    cluster.deliver_late(3, &[new.as_slice(), old.as_slice()].concat())?;
    cluster.finish(2)
}

/// A leader makes a snapshot while it has commands that are not applied. The follower gets the snapshot and the
/// messages after it in one step, between reads, and may crash twice.
pub fn snapshot_amid_commands(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    let region = cluster.region(1);
    cluster.execute_all(Kind::Put, &KEYS[..3])?;
    cluster.isolate(3);
    cluster.frozen.insert(3);
    cluster.outgrow_log(&["b", "w"])?;
    (0..cluster.rng.below(12)).try_for_each(|_| cluster.execute(Kind::Put, "w"))?;
    cluster.write_unrepeatably("k")?;
    cluster.unblock();
    cluster.block(|sent| sent.to.store == 1 || is(sent, MsgSnapshot));
    let before = cluster.sent.len();
    cluster.submit_every_command(1, &region, ["b", "e", "h"])?;
    cluster.run_for(2 * TICK)?;
    cluster.phase("gives the leader the responses of both followers in one step");
    let mut responses = cluster.sent[before..].to_vec();
    cluster.rng.shuffle(&mut responses);
    cluster.deliver_late(1, &responses)?;
    cluster.unblock();
    cluster.block(|sent| sent.to.store == 3 && (is(sent, MsgSnapshot) || is(sent, MsgAppend)));
    cluster.write_each(&["w"])?;
    cluster.run_for(2 * TICK)?;
    if cluster.rng.chance(750) {
        cluster.plan_repeated_crash(5);
    }
    let missed = cluster.sent[before..].to_vec();
    cluster.submit_reads(3, &region, "b")?;
    cluster.deliver_late(3, &missed)?;
    cluster.submit_reads(3, &region, "b")?;
    cluster.unblock();
    cluster.run_for(4 * TICK)?;
    cluster.finish(2)
}

/// A snapshot replaces a deposed leader's log. Some of its proposals were committed, and the others were not.
pub fn snapshot_covers_proposals(setup: Setup) -> Checked {
    let mut cluster = setup.any_region(3, 3..=7, 0)?;
    cluster.elect(3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.leave_undecided(3)?;
    cluster.submit_every_command(3, &cluster.region(1), ["k", "n", "q"])?;
    cluster.outgrow_log(&["w"])?;
    cluster.unblock();
    cluster.await_snapshot(1, 3)?;
    cluster.finish(2)
}

/// A deposed leader's uncommitted entries extend past the index of the snapshot that replaces them, and it crashes
/// during the installation. If it keeps the old log, it can never match the leader's.
pub fn snapshot_replaces_a_longer_log(setup: Setup, case: u64) -> Checked<bool> {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.elect(3)?;
    cluster.execute(Kind::Put, "b")?;
    cluster.phase("isolates the leader, and sends it more writes than its successor will get");
    cluster.isolate(3);
    // Twice as many, because the successor may also append entries for log GC.
    for _ in 0..2 * cluster.writes_to_outgrow_log() + 10 {
        cluster.submit(3, &cluster.region(1), Kind::Put, "h")?;
        cluster.run_for(MILLISECOND)?;
    }
    cluster.outgrow_log(&["w"])?;
    cluster.unblock();
    cluster.block(|sent| is(sent, MsgSnapshot));
    let snapshot = cluster.await_snapshot(1, 3)?;
    // Four of five cases crash again, at one of the first writes and syncs of recovery.
    let (case, again) = if cluster.is_large() { (case, 1) } else { (case / 5, case % 5) };
    cluster.second_crash = again.checked_sub(1);
    let has_crashed = cluster.crash_during(case, |cluster| cluster.deliver_late(3, snapshot.as_slice()))?;
    cluster.phase("isolates the other follower, so that a write needs store 3 and no newer snapshot repairs it");
    cluster.unblock();
    cluster.isolate(if cluster.scheduler.leader(1) == Some(1) { 2 } else { 1 });
    cluster.execute(Kind::Put, "b")?;
    cluster.phase("restarts store 3 before log GC can remove what its recovery has left behind");
    cluster.restart(3, LOSE_ALL)?;
    cluster.finish(2).map(|()| has_crashed)
}

pub fn crash_at_every_write(setup: Setup, case: u64) -> Checked<bool> {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS[..4])?;
    cluster.run_for(4 * TICK)?;
    cluster.isolate(3);
    cluster.execute(Kind::Delete, "e")?;
    cluster.outgrow_log(&KEYS[2..])?;
    let has_crashed = cluster.crash_during(case, |cluster| {
        cluster.unblock();
        cluster.await_snapshot(1, 3)?;
        cluster.run_for(2 * TICK)?;
        cluster.execute(Kind::Swap, "h")?;
        cluster.execute(Kind::Delete, "k")?;
        cluster.execute_all(Kind::Put, &KEYS[4..])
    })?;
    cluster.finish(2).map(|()| has_crashed)
}

/// A region of one peer crashes at each write of a whole cycle of log GC.
pub fn crash_during_log_gc(setup: Setup, case: u64) -> Checked<bool> {
    let mut cluster = setup.one_region(1, 1)?;
    let has_crashed = cluster.crash_during(case, |cluster| {
        // A compare-and-swap returns the previous value, so no lost write is overwritten unseen.
        KEYS.iter().cycle().take(28).try_for_each(|key| cluster.execute(Kind::Swap, key))?;
        cluster.pause_for_log_gc()?;
        cluster.await_space(1)?;
        // This adds the crash points after the last write of a periodic log GC.
        cluster.execute(Kind::Swap, "b")
    })?;
    cluster.finish(2).map(|()| has_crashed)
}

pub fn random_faults(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.isolate(3);
    cluster.outgrow_log(&KEYS)?;
    cluster.unblock();
    cluster.chaos(2)
}
