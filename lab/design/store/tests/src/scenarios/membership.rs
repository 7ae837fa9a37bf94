//! Milestone 3: leader transfer and conf change.

use design_harness::{Broken, Checked};
use eraftpb::MessageType::{MsgAppendResponse, MsgRequestPreVote, MsgRequestVote, MsgRequestVoteResponse, MsgSnapshot};
use store_interface::{Admin, Envelope, Refusal};

use super::{Setup, is_between, races};
use crate::cluster::{Cluster, ELECTION, KEEP_ALL, LOSE_ALL, TICK};
use crate::scheduler::Goal;
use crate::size::Size;
use crate::wire::{holds, is};
use crate::workload::{ALL_KINDS, KEYS, Kind, WRITES, pick};

impl Cluster<'_> {
    /// Blocks every message that would tell a store that the next entry of region 1 is committed.
    fn hide_next_commit_from(&mut self, store: u64) {
        let last = self.wire.replicated.get(&1).map_or(0, |&(_, index)| index);
        self.block(move |sent| sent.to.store == store && holds(sent, |message| message.commit > last));
    }

    /// Store 2 leads, and is isolated with a request of the scheduler in progress. Its successor commits or replaces
    /// the entry, and may compact it. Store 2 then leads again without a restart, and must accept every request.
    pub(super) fn interrupt(&mut self, goal: Goal, milestone: u32) -> Checked {
        self.change(1, Goal::Transfer(2))?;
        self.execute_all(Kind::Put, &["b", "q", "w"])?;
        let (region, admin) = (self.region(1), self.scheduler.plan(1, goal));
        let is_replicated = self.rng.chance(400);
        self.phase("isolates the leader while it executes a request of the scheduler");
        self.block(move |sent| sent.to.store == 2 || sent.from.store == 2 && !is_replicated);
        let kind = pick(&mut self.rng, WRITES);
        self.submit(2, &region, kind, "q")?;
        self.send_admin(2, &[admin])?;
        self.submit_every_command(2, &region, ["b", "t", "w"])?;
        self.run_for(TICK)?;
        self.isolate(2);
        let writes = pick(&mut self.rng, &[1, 1, 40]);
        (0..writes).try_for_each(|_| self.execute(Kind::Put, "e"))?;
        if writes > 1 {
            self.pause_for_log_gc()?;
        }
        self.unblock();
        self.run_for(ELECTION)?;
        self.change(1, Goal::Transfer(2))?;
        self.check_progress(1, milestone)?;
        self.finish(milestone)
    }

    /// Ends a scenario in which faults may have kept a removal from completing.
    fn finish_removal(&mut self, removal: &Admin) -> Checked {
        self.heal()?;
        self.complete(removal)?;
        self.finish(3)
    }
}

pub fn transfers_leadership(setup: Setup) -> Checked {
    let mut cluster = setup.any_region(3, 3..=7, 0)?;
    cluster.start_clients(2, 10, ALL_KINDS, TICK);
    cluster.change(1, Goal::Transfer(2))?;
    cluster.phase("asks for a transfer to an unreachable peer");
    cluster.isolate(3);
    let transfer = cluster.scheduler.plan(1, Goal::Transfer(3));
    cluster.send_admin(2, &[transfer])?;
    cluster.submit_every_command(2, &cluster.region(1), ["b", "e", "h"])?;
    ALL_KINDS.iter().try_for_each(|&kind| cluster.execute(kind, "k"))?;
    cluster.unblock();
    cluster.phase("asks the leader for a transfer to itself");
    let transfer = cluster.scheduler.plan(1, Goal::Transfer(2));
    cluster.send_admin(2, &[transfer])?;
    cluster.check_progress(1, 3)?;
    cluster.finish(3)
}

pub fn adds_and_removes(setup: Setup) -> Checked {
    let mut cluster = setup.two_regions(4, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.start_clients(2, 8, ALL_KINDS, TICK);
    cluster.isolate(3);
    cluster.change(1, Goal::Add(4))?;
    cluster.change(1, Goal::Transfer(4))?;
    cluster.phase("reconnects store 3, whose peer does not know the new leader");
    cluster.unblock();
    cluster.change(1, Goal::Transfer(3))?;
    cluster.change(1, Goal::Remove(2))?;
    cluster.change(1, Goal::Remove(3))?;
    cluster.change(2, Goal::Remove(3))?;
    cluster.stores().into_iter().try_for_each(|store| cluster.restart(store, LOSE_ALL))?;
    cluster.finish(3)
}

/// The only initialised peer restarts, and needs the vote of a peer that has received nothing yet.
pub fn grows_from_one_peer(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 1)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.isolate(2);
    let addition = cluster.scheduler.plan(1, Goal::Add(2));
    cluster.pursue(&addition, ELECTION)?;
    cluster.restart(1, KEEP_ALL)?;
    cluster.unblock();
    cluster.complete(&addition)?;
    cluster.execute(Kind::Put, "b")?;
    cluster.change(1, Goal::Add(3))?;
    cluster.finish(3)
}

/// A new peer votes before it has data. It restarts, perhaps after its first snapshot, hears of an earlier
/// peer on its store, and is asked again.
pub fn new_peer_keeps_its_vote(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 2)?;
    cluster.isolate(3);
    cluster.change(1, Goal::Add(3))?;
    let for_earlier_peer = Vec::from_iter(cluster.await_message(ELECTION, |sent| sent.to.store == 3)?);
    cluster.change(1, Goal::Remove(3))?;
    cluster.change(1, Goal::Add(3))?;
    cluster.execute(Kind::Put, "b")?;
    cluster.run_for(2 * TICK)?;
    [1, 2].into_iter().try_for_each(|store| cluster.restart(store, KEEP_ALL))?;
    cluster.unblock();
    cluster.block(|sent| is_between(sent, 1, 2) || is(sent, MsgRequestVote));
    cluster.ask_for_two_votes(1, |cluster| {
        if cluster.rng.chance(500) {
            cluster.unblock();
            cluster.isolate(2);
            cluster.deliver_late(1, &cluster.recorded(|sent| is(sent, MsgRequestVoteResponse)))?;
            cluster.await_message(4 * TICK, |sent| is(sent, MsgSnapshot))?;
            cluster.isolate(1);
            cluster.run_for(TICK)?;
        }
        cluster.restart(3, LOSE_ALL)?;
        cluster.deliver_late(3, &for_earlier_peer)
    })?;
    cluster.phase("isolates store 2, so that no peer leads without the new peer's vote");
    cluster.unblock();
    cluster.isolate(2);
    cluster.execute(Kind::Put, "b")?;
    cluster.finish(3)
}

/// A peer without a range gets every request and is replaced, on a store that holds another region's data.
pub fn uninitialised_peer_is_harmless(setup: Setup) -> Checked {
    let mut cluster = setup.two_regions(3, 2)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    let (region_id, neighbour, keys) = pick(&mut cluster.rng, &[(1, 2, ["b", "e", "h"]), (2, 1, ["n", "q", "t"])]);
    cluster.block(move |sent| sent.region_id == region_id && sent.to.store == 3 && is(sent, MsgSnapshot));
    cluster.change(region_id, Goal::Add(3))?;
    cluster.await_snapshot(region_id, 3)?;
    cluster.change(neighbour, Goal::Add(3))?;
    cluster.change(neighbour, Goal::Transfer(3))?;
    if cluster.rng.chance(500) {
        cluster.restart(3, KEEP_ALL)?;
    }
    cluster.submit_every_command(3, &cluster.region(region_id), keys)?;
    let requests = [Goal::Transfer(1), Goal::Remove(3)].map(|goal| cluster.scheduler.plan(region_id, goal));
    cluster.send_admin(3, &requests)?;
    cluster.complete(&requests[1])?;
    cluster.change(region_id, Goal::Add(3))?;
    cluster.run_for(4 * TICK)?;
    cluster.phase("delivers the snapshots for both peers");
    cluster.deliver_late(3, &cluster.recorded(|sent| is(sent, MsgSnapshot)))?;
    cluster.finish(3)
}

/// The rules of milestones 1 and 2, on a leader that a snapshot initialised.
pub fn added_peer_leads(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 2)?;
    cluster.change(1, Goal::Add(3))?;
    races::repeat_earlier_milestones(&mut cluster, 1)?;
    cluster.finish(3)
}

/// Store 3 learns of conf changes from its log or from a snapshot, may restart, and then leads.
pub fn quorums_follow_conf_changes(setup: Setup) -> Checked {
    let mut cluster = setup.any_region(4, 4..=6, 1)?;
    let needs_snapshot = cluster.rng.chance(400);
    if needs_snapshot {
        cluster.isolate(3);
    }
    let spare = cluster.machines.len() as u64;
    let goal = pick(&mut cluster.rng, &[Goal::Add(spare), Goal::Remove(4)]);
    cluster.change(1, goal)?;
    if needs_snapshot {
        cluster.outgrow_log(&KEYS)?;
        cluster.unblock();
    }
    cluster.change(1, Goal::Transfer(3))?;
    if cluster.rng.chance(500) {
        cluster.restart_all()?;
    }
    cluster.check_quorum(1, 3)?;
    cluster.change(1, Goal::Remove(2))?;
    cluster.check_quorum(1, 3)?;
    cluster.finish(3)
}

pub fn interrupted_changes(setup: Setup) -> Checked {
    let mut cluster = setup.any_region(4, 4..=6, 1)?;
    let spare = cluster.machines.len() as u64;
    let goal = pick(&mut cluster.rng, &[Goal::Transfer(3), Goal::Add(spare), Goal::Remove(4)]);
    cluster.interrupt(goal, 3)
}

/// A peer is destroyed amid commands that the others commit: its own proposals, or entries after its removal.
pub fn commands_race_a_removal(setup: Setup) -> Checked {
    let mut cluster = setup.any_region(3, 3..=7, 0)?;
    let leader = pick(&mut cluster.rng, &[1, 3, 3]);
    cluster.change(1, Goal::Transfer(leader))?;
    cluster.execute_all(Kind::Put, &KEYS[..3])?;
    let (region, removal) = (cluster.region(1), cluster.scheduler.plan(1, Goal::Remove(3)));
    if leader == 3 && cluster.rng.chance(500) {
        cluster.leave_undecided(3)?;
        cluster.complete(&removal)?;
        cluster.unblock();
    } else {
        cluster.phase("commits a removal and the commands after it at once");
        cluster.block(|sent| is(sent, MsgAppendResponse));
        cluster.send_admin(leader, std::slice::from_ref(&removal))?;
        cluster.submit_every_command(leader, &region, ["b", "e", "h"])?;
        cluster.run_for(TICK)?;
        cluster.unblock();
        cluster.deliver_late(leader, &cluster.recorded(|sent| is(sent, MsgAppendResponse)))?;
    }
    cluster.submit_reads(3, &region, "b")?;
    cluster.finish_removal(&removal)
}

pub fn misses_changes(setup: Setup) -> Checked {
    let mut cluster = setup.two_regions(5, 4)?;
    cluster.miss_random_changes(0)?;
    cluster.finish(3)
}

pub fn repeated_conf_changes(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(5, 3)?;
    cluster.execute_all(Kind::Put, &KEYS[..2])?;
    let [add, rival] = [4, 5].map(|store| cluster.scheduler.plan(1, Goal::Add(store)));
    cluster.send_admin(1, &[add.clone(), add.clone(), rival.clone(), add.clone()])?;
    cluster.complete(&add)?;
    let added = if cluster.region(1).peer_on(4).is_some() { 4 } else { 5 };
    // This request is first sent when its peer has left.
    cluster.scheduler.plan(1, Goal::Transfer(added));
    cluster.change(1, Goal::Remove(added))?;
    let [remove, rival] = [2, 3].map(|store| cluster.scheduler.plan(1, Goal::Remove(store)));
    cluster.send_admin(1, &[remove.clone(), rival, remove.clone()])?;
    cluster.complete(&remove)?;
    cluster.change(1, Goal::Add(added))?;
    cluster.phase("repeats all earlier requests, to every store");
    for stale in cluster.scheduler.requests.clone() {
        cluster.stores().into_iter().try_for_each(|store| cluster.send_admin(store, std::slice::from_ref(&stale)))?;
        cluster.execute(Kind::Put, "b")?;
    }
    cluster.check_quorum(1, 1)?;
    cluster.check_progress(1, 3)?;
    cluster.finish(3)
}

/// One of two peers is removed. The follower may not hear of the commit, and the last peer may forget it in a crash.
pub fn removes_the_leader_of_two(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(2, 2)?;
    let (leader, follower) = pick(&mut cluster.rng, &[(2, 1), (1, 2)]);
    cluster.change(1, Goal::Transfer(leader))?;
    cluster.execute_all(Kind::Put, &KEYS[..2])?;
    cluster.run_for(2 * TICK)?;
    if cluster.rng.chance(700) {
        cluster.hide_next_commit_from(follower);
    }
    let removal = cluster.scheduler.plan(1, Goal::Remove(2));
    cluster.pursue(&removal, 2 * ELECTION)?;
    if cluster.rng.chance(500) {
        cluster.run_for(2 * ELECTION)?;
        cluster.restart(1, LOSE_ALL)?;
    }
    cluster.finish_removal(&removal)
}

/// The same, but the removed peer becomes the leader only after its removal was proposed.
pub fn leader_inherits_its_removal(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(2, 2)?;
    cluster.execute_all(Kind::Put, &KEYS[..2])?;
    cluster.run_for(2 * TICK)?;
    cluster.hide_next_commit_from(1);
    cluster.block(|sent| sent.from.store == 2 && is(sent, MsgAppendResponse));
    cluster.block(|sent| sent.from.store == 1 && (is(sent, MsgRequestPreVote) || is(sent, MsgRequestVote)));
    let removal = cluster.scheduler.plan(1, Goal::Remove(2));
    cluster.pursue(&removal, 4 * TICK)?;
    cluster.phase("restarts the leader, and lets only the peer that is being removed campaign");
    cluster.restart(1, KEEP_ALL)?;
    cluster.frozen.insert(1);
    cluster.run_for(3 * ELECTION)?;
    cluster.finish_removal(&removal)
}

pub fn removed_while_away(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(4, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.run_for(2 * TICK)?;
    if cluster.rng.chance(500) {
        cluster.crash(3, KEEP_ALL, None);
    } else {
        cluster.isolate(3);
    }
    cluster.change(1, Goal::Remove(3))?;
    cluster.change(1, Goal::Add(4))?;
    cluster.execute(Kind::Put, "b")?;
    // No member remembers the removed peer except from its disk.
    [1, 2].into_iter().try_for_each(|store| cluster.restart(store, KEEP_ALL))?;
    cluster.finish(3)
}

/// Store 3 misses its removal and is added again. Its old peer's messages arrive late, in both directions.
pub fn removed_and_added_again(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    cluster.run_for(2 * TICK)?;
    cluster.isolate(3);
    cluster.execute(Kind::Delete, "e")?;
    cluster.change(1, Goal::Remove(3))?;
    cluster.run_for(ELECTION)?;
    cluster.deliver_late(1, &cluster.recorded(|sent| sent.from.id == 13))?;
    let addition = cluster.scheduler.plan(1, Goal::Add(3));
    cluster.pursue(&addition, ELECTION)?;
    cluster.phase("lets store 3 hear only of its new peer");
    cluster.unblock();
    cluster.block(|sent| sent.from.id == 13 || sent.to.id == 13);
    cluster.complete(&addition)?;
    cluster.change(1, Goal::Transfer(3))?;
    cluster.execute(Kind::Put, "b")?;
    cluster.deliver_late(3, &cluster.recorded(|sent| sent.to.id == 13))?;
    cluster.deliver_late(1, &cluster.recorded(|sent| sent.from.id == 13))?;
    cluster.finish(3)
}

/// After a peer's removal, its store may restart, and receives all messages for it again, even its first snapshot.
pub fn removed_peer_stays_removed(setup: Setup) -> Checked {
    let mut cluster = setup.one_region(3, 2)?;
    cluster.execute_all(Kind::Put, &KEYS)?;
    // A successor's id is larger, but not in its low bits.
    let first = u64::from(u32::MAX);
    let has_successor = cluster.world.seed().is_multiple_of(5);
    if has_successor {
        cluster.scheduler.last_id = first - 1;
    }
    cluster.change(1, Goal::Add(3))?;
    cluster.change(1, Goal::Transfer(3))?;
    cluster.change(1, Goal::Transfer(1))?;
    let old = cluster.recorded(|sent: &Envelope| sent.to.store == 3);
    if !old.iter().any(|sent| is(sent, MsgSnapshot)) {
        let details = "the new peer on store 3 was not initialised by a MsgSnapshot";
        cluster.world.record(Broken::contract("L-SNAPSHOT", details).rule("store-71").at_node(3));
    }
    if has_successor {
        cluster.phase("replaces the peer first, so that its successor's tombstone must rule out both");
        cluster.block(move |sent| sent.from.id == first || sent.to.id == first);
        for goal in [Goal::Remove(3), Goal::Add(3), Goal::Transfer(3), Goal::Transfer(1)] {
            cluster.change(1, goal)?;
        }
    }
    cluster.change(1, Goal::Remove(3))?;
    cluster.await_space(3)?;
    cluster.run_for(2 * TICK)?;
    cluster.isolate(3);
    if cluster.rng.chance(500) {
        cluster.restart(3, KEEP_ALL)?;
    }
    cluster.check_refusal(3, 1, ALL_KINDS, Refusal::RegionNotFound)?;
    for late in old {
        cluster.deliver_late(3, &[late])?;
    }
    cluster.run_for(4 * TICK)?;
    // With many inputs, a peer may have fitted the limit without being destroyed.
    if cluster.size != Size::Inputs && !cluster.is_oversized && !cluster.fits(3) {
        let details = format!("delayed messages brought a removed peer back\n{}", cluster.space_used(3));
        return Err(Broken::safety("D-TOMBSTONE", details).at_node(3));
    }
    cluster.phase("adds a new peer on the same store");
    cluster.unblock();
    cluster.change(1, Goal::Add(3))?;
    cluster.finish(3)
}

/// Store 3 crashes while it destroys its peer. If that peer returns without its log, it elects the lagging store 1.
pub fn crash_during_destruction(setup: Setup, case: u64) -> Checked<bool> {
    let mut cluster = setup.one_region(3, 3)?;
    cluster.execute_all(Kind::Put, &KEYS[..2])?;
    cluster.change(1, Goal::Transfer(2))?;
    cluster.isolate(1);
    cluster.execute(Kind::Put, "b")?;
    if cluster.size == Size::Keys {
        // A peer that returns without some of its data then passes that on in a snapshot.
        cluster.outgrow_log(&["b"])?;
    }
    let removal = cluster.scheduler.plan(1, Goal::Remove(3));
    let has_crashed = cluster.crash_during_change(case, Some(Goal::Remove(3)), |cluster| {
        cluster.send_admin(2, std::slice::from_ref(&removal))?;
        cluster.run_until(3 * ELECTION, |cluster| cluster.crash_point.is_none() || cluster.fits(3))?;
        cluster.run_until(TICK / 10, |cluster| cluster.crash_point.is_none())?;
        cluster.isolate(2);
        Ok(())
    })?;
    cluster.phase("restarts store 3 without its unsynced data, and connects it to store 1 only");
    cluster.restart(3, [true, false])?;
    cluster.unblock();
    cluster.isolate(2);
    cluster.run_for(3 * ELECTION)?;
    cluster.submit_reads(1, &cluster.region(1), "b")?;
    cluster.run_for(TICK)?;
    cluster.finish_removal(&removal).map(|()| has_crashed)
}

pub fn crash_at_every_write(setup: Setup, case: u64) -> Checked<bool> {
    let mut cluster = setup.one_region(3, 2)?;
    cluster.execute_all(Kind::Put, &KEYS[..4])?;
    let has_crashed = cluster.crash_during_change(case, Some(Goal::Add(3)), |cluster| {
        for (goal, &kind) in [Goal::Add(3), Goal::Remove(2), Goal::Remove(3)].into_iter().zip(WRITES) {
            cluster.change(1, goal)?;
            cluster.execute(kind, "e")?;
            if cluster.size == Size::Keys && matches!(goal, Goal::Add(_)) {
                cluster.phase("reads the new peer's data before it is removed again");
                cluster.run_for(ELECTION)?;
                cluster.change(1, Goal::Transfer(3))?;
                cluster.scan_regions()?;
                cluster.change(1, Goal::Transfer(1))?;
            }
        }
        cluster.await_space(3)
    })?;
    cluster.finish(3).map(|()| has_crashed)
}

pub fn random_faults(setup: Setup) -> Checked {
    setup.one_region(5, 3)?.chaos(3)
}
