//! The rules that hold in every Raft group, wherever it runs, are in the crate `raft-rules`. This is how they see the groups here.

use raft_core::Role;
use raft_rules::{Entry, Look, Node, Numbers, Said, Voters};

use super::{Cause, Event, Rule, Step};
use crate::group::{Marks, Member};

impl<R: raft_rules::Rule> Rule for R {
    const ID: &'static str = <R as raft_rules::Rule>::ID;

    fn check(&mut self, event: &Event<'_>) -> Result<(), String> {
        match event {
            Event::Step(step) => self.look(*step),
            Event::Sent { member, message } => self.hear(&Said::with(member.id, message)),
            _ => Ok(()),
        }
    }
}

fn numbers(marks: &Marks, truncated: u64) -> Numbers {
    let Marks { life, term, role, first, applied, commit, last, transfer, .. } = *marks;
    Numbers { life, term, leads: role == Role::Leader, first, truncated, applied, commit, last, transfer }
}

impl Node for Member {
    fn id(&self) -> u64 {
        self.id
    }

    fn numbers(&self) -> Numbers {
        numbers(&self.seen.marks, self.truncated())
    }

    fn entry(&self, index: u64) -> Option<Entry> {
        self.seen.log.get(index)
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.seen.log.term(index)
    }
}

impl Look for Step<'_> {
    type Node = Member;

    fn node(&self) -> &Member {
        self.member
    }

    fn before(&self) -> Numbers {
        numbers(&self.before, self.truncated_before)
    }

    fn changed_from(&self) -> Option<u64> {
        self.change.from
    }

    fn voters(&self) -> Voters {
        let conf = self.member.node().map(|node| node.raft.tracker().conf_state()).unwrap_or_default();
        [conf.voters, conf.voters_outgoing]
    }

    fn ticks(&self) -> u64 {
        matches!(self.cause, Cause::Tick).into()
    }

    fn is_durable(&self, voter: u64, index: u64, term: u64) -> bool {
        self.group.members.get(&voter).is_some_and(|member| member.disk_holds(index, term))
    }

    fn running(&self) -> impl Iterator<Item = &Member> {
        self.group.members.values().filter(|member| member.node().is_some())
    }
}
