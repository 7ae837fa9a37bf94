//! Groups made of the code itself. Their messages are lost, doubled and reordered, their members crash, and what was not on a disk is gone.

use proto::eraftpb::Message;
use raft_core::Role;

use super::words::{CAMPAIGN, TICK_OF_LEADER, TICK_OF_OTHERS, function_for, note};
use super::{NAME, Run, Stage, Step, Trouble};
use crate::campaign::Campaign;
use crate::group::{Action, Member, describe};
use crate::invariants::Violation;
use crate::panics::capture;

const ACTIONS: usize = 1000;

/// Runs a seed.
pub(super) fn run(stage: Stage, seed: u64) -> Run {
    let mut steps = Vec::new();
    let end = capture(|| {
        let mut campaign = campaign(stage, seed, false);
        (0..ACTIONS).try_for_each(|_| step(&mut campaign, &mut steps))
    });
    Run::of(steps, end)
}

fn campaign(stage: Stage, seed: u64, in_words: bool) -> Campaign {
    Campaign::of_lab(seed, stage >= Stage::Snapshots, stage >= Stage::Members, in_words)
}

/// Runs a seed again, and writes its page if it fails.
pub(super) fn write_page(stage: Stage, seed: u64) -> Option<String> {
    let mut campaign = capture(|| campaign(stage, seed, true)).ok()?;
    let end = capture(|| (0..ACTIONS).try_for_each(|_| step(&mut campaign, &mut Vec::new())));
    let violation = Run::of(Vec::new(), end).trouble?.into_violation();
    campaign.world.write_page(NAME, seed, &violation, &format!("make {NAME} SEED={seed}"))
}

fn step(campaign: &mut Campaign, steps: &mut Vec<Step>) -> Result<(), Trouble> {
    let action = campaign.draw();
    let world = &mut campaign.world;
    let message = match action {
        Action::Deliver(at) | Action::DeliverCopy(at) | Action::Drop(at) => world.group.wire.get(at).cloned(),
        _ => None,
    };
    let node = node_of(&action, message.as_ref());
    let words =
        message.as_ref().map_or_else(|| action.to_string(), |message| format!("{} {action}", describe(message)));
    let leads = node.and_then(|id| world.group.members.get(&id)).is_some_and(|m| m.seen.marks.role == Role::Leader);
    let function = match (&message, &action) {
        (Some(message), _) => function_for(message),
        (None, Action::Tick(_)) if leads => TICK_OF_LEADER,
        (None, action) => function_of(action),
    };
    steps.push(Step { node: node.unwrap_or(0), words, function });
    let under_way = world.group.wire.len();
    if !world.perform(&action).map_err(trouble)? {
        steps.pop();
        return Ok(());
    }
    let speaks = matches!(action, Action::TakeReady(_) | Action::Write(..));
    let said: Vec<Message> = if speaks { world.group.wire.range(under_way..).cloned().collect() } else { Vec::new() };
    let Some(member) = node.and_then(|id| world.group.members.get(&id)) else { return Ok(()) };
    note(steps, &said, member.marks());
    match action {
        Action::TakeReady(_) => check_sync(member),
        _ => Ok(()),
    }
}

fn trouble(violation: Violation) -> Trouble {
    match violation.id {
        "R-PERSIST" => Trouble::Unsaved(violation.message),
        _ => Trouble::Rule(violation),
    }
}

/// The Ready that was just taken must say that it has to be synced, if a promise depends on it.
fn check_sync(member: &Member) -> Result<(), Trouble> {
    let Some(ready) = member.writes.back().filter(|ready| !ready.must_sync) else { return Ok(()) };
    let earlier = member.writes.iter().rev().skip(1).find_map(|ready| ready.hard_state);
    let old = earlier.unwrap_or(*member.disk().hard_state());
    let what = if ready.hard_state.is_some_and(|new| (new.term, new.vote) != (old.term, old.vote)) {
        "a new term or vote"
    } else if !ready.entries.is_empty() {
        "new entries"
    } else if ready.snapshot.is_some() {
        "a snapshot"
    } else {
        return Ok(());
    };
    Err(Trouble::Unsaved(format!(
        "a Ready of node {} contains {what}, but must_sync is false, so a crash can lose the write",
        member.id
    )))
}

/// The node that an action is about, if it is about one.
fn node_of(action: &Action, message: Option<&Message>) -> Option<u64> {
    match *action {
        Action::Deliver(_) | Action::DeliverCopy(_) => message.map(|message| message.to),
        Action::Tick(node)
        | Action::Campaign(node)
        | Action::TakeReady(node)
        | Action::Write(node, _)
        | Action::Apply(node, _)
        | Action::Restart(node)
        | Action::Propose(node, _)
        | Action::Transfer(node, _)
        | Action::Change(node, _) => Some(node),
        _ => None,
    }
}

fn function_of(action: &Action) -> &'static str {
    match action {
        Action::Tick(_) => TICK_OF_OTHERS,
        Action::Campaign(_) => CAMPAIGN,
        Action::TakeReady(_) => "raw_node.rs: collect, or replication.rs: broadcast_append",
        Action::Write(..) => "replication.rs: maybe_commit",
        Action::Apply(..) => "membership/mod.rs: after_conf_change",
        Action::Change(..) => "membership/mod.rs: propose_conf_change",
        Action::Transfer(..) => "transfer.rs: transfer_leader",
        _ => "raw_node.rs",
    }
}
