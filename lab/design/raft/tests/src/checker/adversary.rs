//! Carries out the faults and requests of a run.
//!
//! Invariant: each action has its own random numbers and its own name, so that shrinking can remove it alone.

use std::collections::BTreeSet;

use design_harness::Checked;
use design_harness::finder::MayEnd;
use design_harness::sim_kit::clock::VirtualTime;
use design_harness::sim_kit::external::External;
use design_harness::sim_kit::faults::{Fault, HEALTHY_SYNC, Victim};
use design_harness::sim_kit::network::LinkQuality;
use design_harness::sim_kit::rng::SeededRng;
use raft_interface::eraftpb::ConfChangeType::RemoveNode;

use super::group::{Group, HEALTHY, LATENCY};
use super::tactics::{self, Action, Moment, pick};
use super::{DURABLE_WRITES, TIMEOUT};
use crate::GROUP;
use crate::cluster::Event;
use crate::machine::conf_change;

/// The time that a message may wait for a healthy disk.
const SYNCS: u64 = 2 * HEALTHY_SYNC + 1;

const MOST_VOTERS: usize = 7;
const MOST_NODES: usize = 10;
/// A run has no burst after this many proposals, because a leader may resend its log with each.
const MOST_PROPOSALS: usize = 100;
/// The faults end early after this many bytes, because many short runs find more than a long one.
const MOST_TRAFFIC: usize = 1 << 19;

/// An action that waits for its moment.
struct Trap {
    moment: Moment,
    action: Action,
    actors: [u64; 3],
    name: External,
    rng: SeededRng,
    expiry: VirtualTime,
}

pub fn attack(group: &mut Group, may_end: MayEnd<Event>) -> Checked {
    let rng = &mut group.cluster.world.rng("adversary");
    let (tactics, probes) = (tactics::choose(group.checker, rng), rng.chance(600));
    let longest_pause = pick(rng, &[TIMEOUT / 8, TIMEOUT / 4, TIMEOUT / 4, TIMEOUT]);
    let mut traps = Vec::<Trap>::new();
    for (number, tactic) in (1..).zip(tactics) {
        if group.traffic > MOST_TRAFFIC || may_end(group.cluster.world, None) {
            break;
        }
        traps.retain(|trap| trap.expiry > group.now());
        let mut nodes = group.nodes();
        rng.fork("actors").shuffle(&mut nodes);
        let actors = [0, 1, 2].map(|actor| nodes[actor % nodes.len()]);
        for (place, (moment, action)) in (0..).zip(tactic) {
            let name = action.external(number, place);
            let mut trap =
                Trap { moment, action, actors, name, rng: rng.fork("action"), expiry: group.now() + 2 * TIMEOUT };
            match group.target(&mut trap) {
                Some(id) => group.spring(trap, id)?,
                None => traps.push(trap),
            }
        }
        let end = group.now() + rng.within(1..=longest_pause);
        while !group.moments.is_empty() || group.step(end.max(group.now()))? {
            for (moment, id) in std::mem::take(&mut group.moments) {
                if probes && matches!(moment, Moment::Elected | Moment::Defeated) {
                    group.probe(id)?;
                }
                // Further traps with the same action wait for the next such moment.
                let mut actions = BTreeSet::new();
                let mut due = traps.extract_if(.., |trap| trap.moment == moment && actions.insert(trap.action));
                due.try_for_each(|trap| group.spring(trap, id))?;
            }
        }
    }
    Ok(())
}

impl Group<'_> {
    fn nodes(&self) -> Vec<u64> {
        self.cluster.observer.nodes.keys().copied().collect()
    }

    /// The node for an action that occurs at once.
    fn target(&self, Trap { moment, actors, rng, .. }: &mut Trap) -> Option<u64> {
        let (any, node) = (pick(rng, &self.nodes()), |id| self.cluster.node(id));
        let claimants = Vec::from_iter(self.nodes().into_iter().filter(|&id| self.may_lead(id) || node(id).leads()));
        // A leader that appends no empty entry shows only by its votes.
        let votes = |id| self.nodes().iter().filter(|&&it| node(it).view.vote == id).count();
        let chosen = match moment {
            Moment::Anywhere => None,
            Moment::Actor(number) => actors.get(*number),
            Moment::AtLeader => claimants.iter().max_by_key(|&&id| (votes(id), node(id).view.term)),
            Moment::AtClaimant => rng.pick(&claimants),
            _ => return None,
        };
        Some(*chosen.unwrap_or(&any))
    }

    /// Proposes at a candidate whose election has ended. Only that proves whether it leads.
    fn probe(&mut self, id: u64) -> Checked {
        if self.cluster.world.is_up(id) && self.cluster.world.admits(External::Wish(id)) {
            self.propose(id)
        } else {
            Ok(())
        }
    }

    fn spring(&mut self, mut trap: Trap, id: u64) -> Checked {
        if !self.cluster.world.is_up(id) || !self.cluster.world.admits(trap.name) {
            return Ok(());
        }
        let rng = &mut trap.rng;
        let mut others = Vec::from_iter(self.nodes().into_iter().filter(|&other| other != id));
        rng.shuffle(&mut others);
        match trap.action {
            Action::Burst if self.evidence.proposals() < MOST_PROPOSALS => {
                (0..pick(rng, &[5, 5, 10, 10, 20, 70])).try_for_each(|_| self.propose(id))
            }
            Action::Propose | Action::Burst => (0..pick(rng, &[1, 1, 2, 3])).try_for_each(|_| self.propose(id)),
            Action::Read => self.read(id),
            Action::ReadEverywhere => self.cluster.running().into_iter().try_for_each(|id| self.read(id)),
            Action::Compact => self.request(id, "compact the log", |node, host| node.compact(host)),
            Action::Transfer => self.transfer(id, *rng.pick(&self.cluster.node(id).machine.voters).unwrap_or(&id)),
            Action::ChangeVoters => self.change_any_voter(id, rng),
            Action::Isolate => {
                others.truncate(rng.below(others.len() as u64 / 2 + 1) as usize);
                self.inject(Fault::Partition { side: others.into_iter().chain([id]).collect() })
            }
            Action::CutLinks => self.inject(match others.first().filter(|_| rng.chance(500)) {
                Some(&other) => Fault::Apart { victim: Victim::Store(id), other },
                None => Fault::OneWay { victim: Victim::Store(id), inbound: rng.chance(500) },
            }),
            Action::Reconnect => self.inject(Fault::Reconnect),
            Action::SetNetwork => self.inject(Fault::SetNetwork(LinkQuality {
                drop_permille: pick(rng, &[0, 100, 300]),
                duplicate_permille: pick(rng, &[0, 50]),
                reorder_permille: pick(rng, &[0, 200, 600]),
                max_delay: LATENCY * pick(rng, &[1, 2, 6]),
                ..HEALTHY
            })),
            Action::SetDisk if self.checker.has(DURABLE_WRITES) => Ok(()),
            Action::SetDisk => self.inject(Fault::SetDisk {
                store: id,
                sync_micros: pick(rng, &[HEALTHY_SYNC, 3 * LATENCY, TIMEOUT / 3]),
            }),
            Action::TimeOut => self.time_out(id),
            Action::TimeOutOthers => {
                others.into_iter().take(pick(rng, &[1, 1, 2, 2, MOST_NODES])).try_for_each(|id| self.time_out(id))
            }
            Action::DeliverLate => self.deliver_any_late(id, rng),
            Action::Crash => {
                self.inject(Fault::Crash { victim: Victim::Store(id), down: pick(rng, &[1, 1, LATENCY, TIMEOUT]) })
            }
            Action::CrashAll => self.inject(Fault::CrashAll { down: LATENCY }),
            Action::CutAll => {
                self.cluster.world.begin(
                    "fault",
                    0,
                    0,
                    vec![("what", "all links are cut, and only late copies arrive".into())],
                );
                for from in self.nodes() {
                    self.nodes()
                        .into_iter()
                        .filter(|&to| to != from)
                        .for_each(|to| self.cluster.world.network.cut(from, to));
                }
                self.latest.clear();
                Ok(())
            }
            Action::Canvass => {
                others.retain(|other| !trap.actors[..2].contains(other));
                self.round_trip(id, &others)
            }
            Action::CrashVoters => {
                let mut voters = self.nodes().into_iter().filter(|id| !trap.actors[..2].contains(id));
                voters.try_for_each(|id| self.inject(Fault::Crash { victim: Victim::Store(id), down: 1 }))
            }
            Action::Settle => self.inject(Fault::Reconnect).and_then(|()| self.run_for(TIMEOUT / 2)),
            Action::Elect => self.elect(id, &others),
            Action::Converse => {
                others.truncate(pick(rng, &[1, 1, 1, 2, MOST_NODES]));
                self.time_out(id)?;
                (0..rng.within(1..=5)).try_for_each(|_| self.round_trip(id, &others))
            }
        }
    }

    /// Delivers the node's last message to each of `others`, and then theirs to it.
    fn round_trip(&mut self, id: u64, others: &[u64]) -> Checked {
        for is_response in [false, true] {
            self.run_for(SYNCS)?;
            for (from, to) in others.iter().map(|&other| if is_response { (other, id) } else { (id, other) }) {
                let sent = self.latest.remove(&(from, to)).filter(|_| self.cluster.world.is_up(to));
                sent.map_or(Ok(()), |sent| self.deliver_late(sent))?;
            }
        }
        Ok(())
    }

    fn elect(&mut self, id: u64, others: &[u64]) -> Checked {
        let before = self.cluster.node(id).view.term;
        // Each attempt has a second round trip, in case the first was for pre-votes.
        for round in 0..6 {
            if round % 2 == 0 {
                self.time_out(id)?;
            }
            self.round_trip(id, others)?;
            let term = self.cluster.node(id).view.term;
            let votes =
                others.iter().map(|&it| &self.cluster.node(it).view).filter(|it| (it.term, it.vote) == (term, id));
            if term > before && 2 * votes.count() >= others.len() {
                break;
            }
        }
        Ok(())
    }

    fn inject(&mut self, fault: Fault) -> Checked {
        self.cluster.world.inject(&fault);
        // The cluster learns of each crash in a step.
        while self.cluster.running().iter().any(|&id| !self.cluster.world.is_up(id)) {
            self.step(self.now())?;
        }
        Ok(())
    }

    /// Ticks a node until it reacts.
    fn time_out(&mut self, id: u64) -> Checked {
        if !self.cluster.world.is_up(id) {
            return Ok(());
        }
        self.cluster.world.begin("fault", id, GROUP, vec![("what", "its clock jumps ahead".into())]);
        let activity = |group: &Self| (group.cluster.counts.messages, group.cluster.node(id).view.term);
        let before = activity(self);
        (0..2 * self.checker.timeout_ticks())
            .try_for_each(|_| if activity(self) == before { self.tick(id) } else { Ok(()) })
    }

    /// Delivers copies of messages that were sent to the node in its current term, the one before, or any earlier one.
    fn deliver_any_late(&mut self, id: u64, rng: &mut SeededRng) -> Checked {
        let term = self.cluster.node(id).view.term;
        let previous = term.saturating_sub(1);
        let (first, last) = pick(
            rng,
            &[
                (term, term),
                (previous, previous),
                (term.saturating_sub(3), previous),
                (0, previous),
                (previous, u64::MAX),
            ],
        );
        let mut late =
            Vec::from_iter(self.sent.range((id, first, 0)..=(id, last, u64::MAX)).flat_map(|(_, sent)| sent).cloned());
        rng.shuffle(&mut late);
        late.into_iter().take(pick(rng, &[2, 12, 40])).try_for_each(|sent| self.deliver_late(sent))
    }

    fn change_any_voter(&mut self, id: u64, rng: &mut SeededRng) -> Checked {
        let node = self.cluster.node(id);
        // A follower could forward the change, and a late copy would then undo a later one.
        if !node.leads() || !self.may_lead(id) {
            return Ok(());
        }
        let mut staying = node.machine.voters.clone();
        for change in node.disk.written.0.entries.iter().filter_map(conf_change) {
            staying.retain(|&voter| (change.change_type(), change.node_id) != (RemoveNode, voter));
        }
        // Of two voters, the one that stays may never learn that the other's removal is committed.
        if staying.len() > 2 && rng.chance(550) {
            self.change_voters(id, Some(pick(rng, &staying)))
        } else if staying.len() < MOST_VOTERS && self.nodes().len() < MOST_NODES {
            self.change_voters(id, None)
        } else {
            Ok(())
        }
    }
}
