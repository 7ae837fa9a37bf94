//! Clients of a replicated list. A write appends to it, and a read returns all that its node has applied.
//!
//! Invariants: no two writes are acknowledged at one index, and a read returns every write that was acknowledged before
//! the read began.

use std::collections::BTreeMap;

use crate::group::{Action, Member, Trace, World};
use crate::invariants::Violation;

struct Write {
    number: u64,
    node: u64,
    index: u64,
    term: u64,
    /// The step of its acknowledgement.
    step: u64,
}

struct Read {
    node: u64,
    step: u64,
    /// The index that the node must apply first, once Raft has named it.
    index: Option<u64>,
}

#[derive(Default)]
pub struct Clients {
    writing: Vec<Write>,
    written: Vec<Write>,
    reading: BTreeMap<u64, Read>,
}

impl Write {
    fn is_applied_by(&self, member: &Member) -> bool {
        member.machine.applied >= self.index && member.seen.log.term(self.index) == Some(self.term)
    }

    fn describe(&self) -> String {
        format!("step {}: n{} acknowledged write {} at index {}", self.step, self.node, self.number, self.index)
    }
}

fn remark(trace: &mut Trace, step: u64, node: u64, text: impl Fn() -> String) {
    trace.line(|| format!("{step:>5}  {}", text()));
    trace.record(|it| it.remark(node, text()));
}

impl Clients {
    /// Performs an action, and checks the responses that it makes possible. Returns whether it did anything.
    pub fn perform(&mut self, world: &mut World, action: &Action) -> Result<bool, Violation> {
        let marks = |world: &World, node| world.group.members[&node].seen.marks;
        let last_before = if let Action::Propose(node, _) = *action { marks(world, node).last } else { 0 };
        if !world.perform(action)? {
            return Ok(false);
        }
        let (number, step) = (world.group.asked, world.step);
        match *action {
            Action::Propose(node, _) if marks(world, node).last > last_before => {
                let (index, term) = (marks(world, node).last, marks(world, node).term);
                self.writing.push(Write { number, node, index, term, step });
                remark(&mut world.trace, step, node, || format!("client: sends write {number} to n{node}"));
            }
            Action::Read(node) | Action::ForwardRead(node) => {
                self.reading.insert(number, Read { node, step, index: None });
                remark(&mut world.trace, step, node, || format!("client: sends read {number} to n{node}"));
            }
            Action::Crash(node, ..) => {
                self.writing.retain(|write| write.node != node);
                self.reading.retain(|_, read| read.node != node);
            }
            Action::TakeReady(node) => {
                for state in world.group.members[&node].writes.back().iter().flat_map(|ready| &ready.read_states) {
                    let number = state.request_ctx[..].try_into().map_or(0, u64::from_be_bytes);
                    self.reading.entry(number).and_modify(|read| read.index = Some(state.index));
                    remark(&mut world.trace, step, node, || {
                        format!("n{node} may serve read {number} at index {}", state.index)
                    });
                }
                self.respond(world, node)?;
            }
            Action::Apply(node, _) => self.respond(world, node)?,
            _ => {}
        }
        Ok(true)
    }

    fn respond(&mut self, world: &mut World, node: u64) -> Result<(), Violation> {
        let (member, step) = (&world.group.members[&node], world.step);
        let wrong = |message| Err(Violation { id: super::VISIBLE, message });
        for write in self.writing.extract_if(.., |write| write.node == node && write.is_applied_by(member)) {
            let write = Write { step, ..write };
            remark(&mut world.trace, step, node, || format!("client: write {} is acknowledged", write.number));
            if let Some(other) = self.written.iter().find(|other| other.index == write.index) {
                return wrong(format!("{}\n{} too", other.describe(), write.describe()));
            }
            self.written.push(write);
        }
        let is_served = |read: &Read| read.node == node && read.index.is_some_and(|it| it <= member.machine.applied);
        for (number, read) in self.reading.iter().filter(|(_, read)| is_served(read)) {
            remark(&mut world.trace, step, node, || format!("client: read {number} returns"));
            if let Some(write) = self.written.iter().find(|it| it.step < read.step && !it.is_applied_by(member)) {
                return wrong(format!(
                    "{}\nstep {}: a client sent read {number} to n{node}\nstep {step}: the response lacked write {}",
                    write.describe(),
                    read.step,
                    write.number
                ));
            }
        }
        self.reading.retain(|_, read| !is_served(read));
        Ok(())
    }
}
