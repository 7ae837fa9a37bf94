//! Milestone 4: split.

use design_harness::{Broken, Checked};
use eraftpb::MessageType::{MsgAppend, MsgAppendResponse, MsgHeartbeatResponse, MsgRequestVote, MsgSnapshot};
use store_interface::Envelope;

use super::{Setup, is_between, races};
use crate::cluster::{Cluster, ELECTION, KEEP_ALL, LOSE_ALL, PATIENCE, TICK};
use crate::scheduler::Goal;
use crate::wire::{holds, is, last_index};
use crate::workload::{ALL_KINDS, KEYS, Kind, pick};

fn is_for_parent_on_store_3(sent: &Envelope) -> bool {
    (sent.region_id, sent.to.store) == (1, 3)
}

impl Cluster<'_> {
    /// Splits region 1 without store 3, and keeps stores 1 and 2 from winning an election in the new region, whose id
    /// it returns.
    fn split_with_rival_candidates(&mut self) -> Checked<u64> {
        self.frozen.insert(3);
        self.block(|sent| sent.region_id != 1 && (is_between(sent, 1, 2) || is(sent, MsgRequestVote)));
        self.block(is_for_parent_on_store_3);
        self.split("n")
    }
}

pub fn splits_regions(setup: Setup) -> Checked {
    let mut cluster = setup.any_region(3, 1..=7, 0)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    let whole = cluster.region(1);
    cluster.start_clients(2, 8, ALL_KINDS, TICK);
    let right = cluster.split("n")?;
    cluster.execute(Kind::Put, "w")?;
    if cluster.rng.chance(300) {
        cluster.restart_all()?;
        cluster.run_for(2 * ELECTION)?;
        cluster.change(1, Goal::Transfer(1))?;
        cluster.execute(Kind::Put, "b")?;
    }
    cluster.phase("sends requests with the epoch from before the split");
    for &kind in ALL_KINDS {
        cluster.submit(1, &whole, kind, "n")?;
        cluster.submit(1, &whole, kind, "w")?;
    }
    let scan = cluster.submit(1, &whole, Kind::Scan, "b")?;
    cluster.run_for(TICK)?;
    if cluster.clients.attempts[scan].response == Some(Ok(())) {
        return Err(
            Broken::safety("D-RANGE", "store 1: region 1 executed a scan of both halves after the split").at_node(1)
        );
    }
    cluster.phase("asks for splits at keys that are not strictly inside their regions");
    for (region_id, key) in [(right, "n"), (right, "e"), (1, "n"), (1, "t")] {
        let invalid = cluster.scheduler.plan(region_id, Goal::Split(key.as_bytes()));
        cluster.wish(invalid)?;
    }
    cluster.split("t")?;
    cluster.check_progress(1, 4)?;
    cluster.stores().into_iter().try_for_each(|store| cluster.restart(store, LOSE_ALL))?;
    cluster.finish(4)
}

/// The right half starts on every store without a snapshot, and follows the rules of milestones 1 and 2.
pub fn right_half_is_a_region(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.write_unrepeatably("q")?;
    // A leader sends a snapshot once an uninitialised peer has rejected its entries, so these wait for the split.
    let is_early = |sent: &Envelope| sent.region_id != 1 && is(sent, MsgAppend);
    cluster.block(is_early);
    if cluster.rng.chance(500) {
        cluster.block(is_for_parent_on_store_3);
    }
    let right = cluster.split("b")?;
    cluster.run_for(TICK)?;
    cluster.unblock();
    cluster.block(is_early);
    cluster.run_for(ELECTION)?;
    // Both followers get the first entry at once. Otherwise the leader may commit and compact it without one of them.
    let early = cluster.recorded(is_early);
    cluster.stores().into_iter().try_for_each(|store| cluster.deliver_late(store, &early))?;
    cluster.phase("loses all snapshots of the new region");
    cluster.unblock();
    // A store that got a snapshot of the parent has not applied the split.
    if cluster.recorded(|sent| sent.region_id == 1 && is(sent, MsgSnapshot)).is_empty() {
        cluster.block(move |sent| sent.region_id == right && is(sent, MsgSnapshot));
    }
    for store in [2, 3] {
        let transfer = cluster.scheduler.plan(right, Goal::Transfer(store));
        if !cluster.pursue(&transfer, PATIENCE)? {
            cluster.unblock();
            cluster.complete(&transfer)?;
            let details = format!("store {store} can lead the right half only after a snapshot of it");
            cluster.world.record(Broken::contract("L-CONF", details).rule("store-59").at_node(store));
        }
    }
    cluster.unblock();
    races::repeat_earlier_milestones(&mut cluster, right)?;
    cluster.finish(4)
}

pub fn interrupted_split(setup: Setup) -> Checked {
    setup.any_region(3, 3..=6, 1)?.interrupt(Goal::Split(b"n"), 4)
}

pub fn misses_changes(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(4, 4)?;
    cluster.miss_random_changes(500)?;
    cluster.finish(4)
}

/// Store 3 is a member of the right half, but its parent is removed or gets a snapshot instead of the split. The right
/// half then needs its vote.
pub fn member_without_the_split(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.run_for(2 * TICK)?;
    cluster.isolate(3);
    let key = pick(&mut cluster.rng, &["e", "n"]);
    let right = cluster.split(key)?;
    cluster.write_each(&KEYS[4..])?;
    if cluster.rng.chance(500) {
        cluster.change(1, Goal::Remove(3))?;
    } else {
        cluster.outgrow_log(&["b"])?;
    }
    cluster.phase("restarts all stores, and isolates the right half's peer on store 2");
    cluster.run_for(2 * TICK)?;
    cluster.restart_all()?;
    cluster.unblock();
    cluster.block(move |sent| sent.region_id == right && (sent.from.store == 2 || sent.to.store == 2));
    cluster.execute(Kind::Swap, "w")?;
    cluster.finish(4)
}

/// A write follows the split in the parent's log. Store 3 applies it only after the new region has overwritten its key.
pub fn write_follows_a_split(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &["b", "w"])?;
    cluster.run_for(2 * TICK)?;
    cluster.phase("delays the commit of a split, and sends writes for its right half");
    cluster.block(|sent| is(sent, MsgAppendResponse));
    let (whole, split) = (cluster.region(1), cluster.scheduler.plan(1, Goal::Split(b"n")));
    cluster.send_admin(1, std::slice::from_ref(&split))?;
    cluster.run_for(2 * TICK)?;
    let (_, split_index) = cluster.wire.replicated[&1];
    let hides_writes = move |sent: &Envelope| {
        (sent.region_id, sent.to.store) == (1, 3) && holds(sent, |message| last_index(message) > split_index)
    };
    cluster.block(hides_writes);
    cluster.submit_every_command(1, &whole, ["n", "t", "w"])?;
    cluster.run_for(TICK)?;
    cluster.unblock();
    cluster.block(hides_writes);
    let acknowledgements = cluster.recorded(|sent| sent.from.store == 3 && is(sent, MsgAppendResponse));
    cluster.deliver_late(1, &acknowledgements)?;
    if !cluster.pursue(&split, ELECTION)? {
        cluster.unblock();
        cluster.complete(&split)?;
    }
    cluster.execute(Kind::Scan, "n")?;
    cluster.write_each(&["n", "t", "w"])?;
    cluster.run_for(6 * TICK)?;
    cluster.finish(4)
}

/// Reads reach the leader before a split, and are confirmed only after the right half's data has left its store.
pub fn read_spans_a_split(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.change(1, Goal::Transfer(2))?;
    cluster.execute_all(Kind::Put, &["b", "w"])?;
    cluster.phase("stops the leader's timer, delays the confirmation of reads, and splits their region");
    cluster.frozen.insert(2);
    let is_confirmation = |sent: &Envelope| (sent.region_id, sent.to.store) == (1, 2) && is(sent, MsgHeartbeatResponse);
    cluster.block(is_confirmation);
    cluster.submit_reads(2, &cluster.region(1), "w")?;
    cluster.submit(2, &cluster.region(1), Kind::Scan, "b")?;
    let split = cluster.scheduler.plan(1, Goal::Split(b"n"));
    cluster.send_admin(2, std::slice::from_ref(&split))?;
    cluster.run_for(TICK)?;
    cluster.block(|sent| sent.to.store == 2 && (sent.region_id == 1 || is(sent, MsgSnapshot)));
    cluster.complete(&split)?;
    // Without ticks, the old peer may learn of its removal only from a message for its replacement.
    cluster.phase("replaces the right half's peer on store 2 by one that gets no snapshot");
    let right = cluster.scheduler.region_of("n").id;
    cluster.change(right, Goal::Remove(2))?;
    cluster.change(right, Goal::Add(2))?;
    cluster.execute(Kind::Put, "w")?;
    cluster.run_for(4 * TICK)?;
    cluster.deliver_late(2, &cluster.recorded(is_confirmation))?;
    cluster.run_for(TICK)?;
    cluster.finish(4)
}

/// Requests for the same epoch reach the leader before any of them is applied. Only one may take effect.
pub fn split_races_conf_change(setup: Setup) -> Checked {
    let mut cluster = setup.any_region(3, 3..=6, 1)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    let conf_change = if cluster.rng.chance(500) { Goal::Add(cluster.machines.len() as u64) } else { Goal::Remove(3) };
    let goals = [conf_change, Goal::Split(b"n"), Goal::Split(b"h")];
    let mut rivals = goals.map(|goal| cluster.scheduler.plan(1, goal));
    cluster.rng.shuffle(&mut rivals);
    cluster.send_admin(1, &rivals)?;
    cluster.send_admin(1, &rivals)?;
    cluster.complete(&rivals[0])?;
    cluster.send_admin(1, &rivals)?;
    cluster.check_quorum(1, 1)?;
    cluster.check_progress(1, 4)?;
    cluster.execute_all(Kind::Put, &["b", "w"])?;
    cluster.finish(4)
}

/// Store 3 is asked for its vote in the new region before it applies the split, and again afterwards.
pub fn vote_before_the_split(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &["b", "w"])?;
    let right = cluster.split_with_rival_candidates()?;
    cluster.ask_for_two_votes(right, |cluster| {
        if cluster.rng.chance(500) {
            cluster.restart(3, LOSE_ALL)?;
        }
        cluster.unblock();
        cluster.block(move |sent| sent.region_id == right);
        cluster.run_for(ELECTION)
    })?;
    cluster.finish(4)
}

/// Store 3 lags in the parent, and gets the new region's snapshot before it applies older writes to the same keys.
pub fn snapshot_overlaps_the_parent(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &["b", "w"])?;
    cluster.block(|sent| (sent.region_id, sent.to.store) == (1, 3) && is(sent, MsgAppend));
    cluster.write_each(&["w", "t"])?;
    let right = cluster.split("n")?;
    cluster.write_each(&["w", "t"])?;
    if cluster.rng.chance(500) {
        cluster.restart(3, KEEP_ALL)?;
    }
    cluster.phase("lets the new region offer store 3 a snapshot");
    cluster.await_message(ELECTION, |sent| sent.region_id == right && is(sent, MsgSnapshot))?;
    cluster.execute(Kind::Put, "w")?;
    cluster.run_for(6 * TICK)?;
    cluster.finish(4)
}

/// An empty store gets the new region's snapshot, and one of the parent from before the split, in one step. Those
/// that it drops or that Raft ignores must not keep it from installing a later one.
pub fn snapshots_overlap_each_other(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(4, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.block(|sent| is(sent, MsgSnapshot) && sent.to.store == 4);
    cluster.change(1, Goal::Add(4))?;
    let parent = cluster.await_snapshot(1, 4)?;
    let right = cluster.split("n")?;
    cluster.execute(Kind::Put, "w")?;
    cluster.execute(Kind::Delete, "t")?;
    // A solution may wait with the new region's snapshot until the parent has caught up.
    let is_for_child = |sent: &Envelope| (sent.region_id, sent.to.store) == (right, 4) && is(sent, MsgSnapshot);
    let child = cluster.await_message(2 * ELECTION, is_for_child)?;
    let mut snapshots = Vec::from_iter(child.into_iter().chain(parent));
    cluster.rng.shuffle(&mut snapshots);
    if cluster.rng.chance(300) {
        cluster.deliver_late(4, &snapshots[..snapshots.len().min(1)])?;
        cluster.run_for(TICK)?;
        cluster.restart(4, LOSE_ALL)?;
    }
    cluster.deliver_late(4, &snapshots)?;
    if cluster.rng.chance(300) {
        cluster.phase("reads the right half on store 4, if it can lead there before the parent catches up");
        cluster.block(|sent| (sent.region_id, sent.to.store) == (1, 4));
        let transfer = cluster.scheduler.plan(right, Goal::Transfer(4));
        cluster.pursue(&transfer, ELECTION)?;
        cluster.execute(Kind::Scan, "n")?;
    } else if cluster.rng.chance(500) {
        cluster.phase("repeats the snapshots, and lets the right half on store 4 fall behind log GC");
        cluster.deliver_late(4, &snapshots)?;
        cluster.block(move |sent| sent.region_id == right && (sent.from.store == 4 || sent.to.store == 4));
        cluster.outgrow_log(&["w"])?;
    }
    cluster.finish(4)
}

/// Store 3 never applies the split: a snapshot shrinks the parent, and the new region has left the store meanwhile.
pub fn snapshot_skips_the_split(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.run_for(2 * TICK)?;
    cluster.isolate(3);
    let right = cluster.split("h")?;
    cluster.change(right, Goal::Remove(3))?;
    cluster.execute(Kind::Delete, "t")?;
    cluster.outgrow_log(&["b"])?;
    cluster.unblock();
    cluster.await_snapshot(1, 3)?;
    cluster.change(1, Goal::Transfer(3))?;
    if cluster.rng.chance(500) {
        cluster.change(right, Goal::Add(3))?;
    } else {
        cluster.change(1, Goal::Remove(3))?;
    }
    cluster.finish(4)
}

/// Before store 3 applies the split, the new region replaces its peer there, and the replacement is asked for a vote.
pub fn replaced_before_the_split(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.run_for(2 * TICK)?;
    // If store 3 never hears of the first peer, it has no tombstone, and only the replacement rules that peer out.
    let hides_first_peer = cluster.rng.chance(500);
    cluster.block(move |sent| sent.to.store == 3 && (sent.region_id == 1 || hides_first_peer));
    let right = cluster.split("n")?;
    cluster.change(right, Goal::Remove(3))?;
    cluster.execute(Kind::Delete, "t")?;
    cluster.unblock();
    cluster.block(is_for_parent_on_store_3);
    let addition = cluster.scheduler.plan(right, Goal::Add(3));
    if cluster.pursue(&addition, 2 * ELECTION)? {
        cluster.block(move |sent| sent.region_id == right && (is_between(sent, 1, 2) || is(sent, MsgRequestVote)));
        [1, 2].into_iter().try_for_each(|store| cluster.restart(store, KEEP_ALL))?;
        cluster.ask_for_two_votes(right, |cluster| {
            cluster.unblock();
            cluster.block(move |sent| sent.region_id == right);
            cluster.run_for(ELECTION)
        })?;
    }
    cluster.heal()?;
    cluster.complete(&addition)?;
    cluster.finish(4)
}

/// The new region's peer on store 3 votes, and is destroyed before the store applies the split. If the split brings it
/// back, it votes again.
///
/// A store may learn of the removal only from a message for a later peer. A crash then leaves it with neither peer.
pub fn removed_before_the_split(setup: Setup, case: u64) -> Checked<bool> {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &["b", "w"])?;
    let right = cluster.split_with_rival_candidates()?;
    let mut has_crashed = false;
    cluster.ask_for_two_votes(right, |cluster| {
        cluster.phase("removes the peer that voted");
        cluster.unblock();
        cluster.block(is_for_parent_on_store_3);
        cluster.change(right, Goal::Remove(3))?;
        cluster.run_for(ELECTION)?;
        cluster.phase("gives store 3 a single message for a later peer");
        cluster.isolate(3);
        cluster.change(right, Goal::Add(3))?;
        let later = cluster.region(right).peer_on(3);
        let message = Vec::from_iter(cluster.await_message(ELECTION, |sent| Some(sent.to) == later)?);
        has_crashed = cluster.crash_during(case, |cluster| cluster.deliver_late(3, &message))?;
        cluster.phase("lets store 3 apply the split");
        cluster.unblock();
        cluster.block(move |sent| sent.region_id == right);
        cluster.run_for(3 * ELECTION)
    })?;
    cluster.finish(4).map(|()| has_crashed)
}

pub fn crash_at_every_write(setup: Setup, case: u64) -> Checked<bool> {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &["b", "t", "w"])?;
    let has_crashed = cluster.crash_during_change(case, Some(Goal::Split(b"n")), |cluster| {
        cluster.split("n")?;
        cluster.execute(Kind::Swap, "w")?;
        cluster.execute(Kind::Put, "b")?;
        cluster.execute(Kind::Delete, "t")
    })?;
    cluster.finish(4).map(|()| has_crashed)
}

pub fn random_faults(setup: Setup) -> Checked {
    setup.one_region(4, 3)?.chaos(4)
}
