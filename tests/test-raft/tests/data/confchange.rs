//! `simple`, `enter-joint` and `leave-joint`: from one configuration to the next.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use raft_core::eraftpb::{ConfChangeSingle, ConfChangeType};
use raft_core::membership::{Changer, Configuration};
use raft_core::{Error, Result};

use super::cases::Case;

/// The members, from case to case.
#[derive(Default)]
pub struct Group {
    configuration: Configuration,
    /// Where each member is probed: at the end of the log that it met when it came.
    next: BTreeMap<u64, u64>,
    /// Stands for the leader's log, and grows with every command, also with one that fails.
    last_index: u64,
}

impl Group {
    /// Runs one case.
    pub fn run(&mut self, case: &Case) -> String {
        let changes = case.input.iter().flat_map(|line| line.split_whitespace()).filter_map(parse_change);
        let changes: Vec<ConfChangeSingle> = changes.collect();
        let changer = Changer::new(&self.configuration);
        let next = match case.command.as_str() {
            "simple" => changer.simple(&changes),
            "enter-joint" => changer.enter_joint(case.values("autoleave") == ["true"], &changes),
            "leave-joint" => changer.leave_joint(),
            other => panic!("line {}: there is no command {other:?}", case.line),
        };
        let output = self.switch(next);
        self.last_index += 1;
        output
    }

    /// Puts the configuration into force, as a leader does: newcomers are probed at the end of its log.
    fn switch(&mut self, next: Result<Configuration>) -> String {
        let next = match next {
            Ok(next) => next,
            Err(error) => return error_text(&error),
        };
        let members = next.members();
        self.next.retain(|id, _| members.contains(id));
        for id in members {
            self.next.entry(id).or_insert(self.last_index.max(1));
        }
        self.configuration = next;
        self.describe()
    }

    fn describe(&self) -> String {
        let mut text = format!("{}\n", describe(&self.configuration));
        for (id, next) in &self.next {
            let learner = if self.configuration.learners.contains(id) { " learner" } else { "" };
            let _ = writeln!(text, "{id}: StateProbe match=0 next={next}{learner}");
        }
        text
    }
}

/// `voters=(1 2)&&(1) learners=(3) autoleave`, with ids in hexadecimal.
fn describe(configuration: &Configuration) -> String {
    let list = |ids: &mut dyn Iterator<Item = u64>| {
        let ids: Vec<String> = ids.map(|id| format!("{id:x}")).collect();
        format!("({})", ids.join(" "))
    };
    let mut text = format!("voters={}", list(&mut configuration.voters.incoming.voters().iter().copied()));
    if configuration.is_joint() {
        text += &format!("&&{}", list(&mut configuration.voters.outgoing.voters().iter().copied()));
    }
    if !configuration.learners.is_empty() {
        text += &format!(" learners={}", list(&mut configuration.learners.iter().copied()));
    }
    if !configuration.learners_next.is_empty() {
        text += &format!(" learners_next={}", list(&mut configuration.learners_next.iter().copied()));
    }
    if configuration.auto_leave {
        text += " autoleave";
    }
    text
}

/// `v1`, `l2`, `r3`; `u4` updates node 4, which changes no configuration and has no counterpart here.
fn parse_change(word: &str) -> Option<ConfChangeSingle> {
    let (kind, id) = word.split_at(1);
    let change_type = match kind {
        "v" => ConfChangeType::AddNode,
        "l" => ConfChangeType::AddLearnerNode,
        "r" => ConfChangeType::RemoveNode,
        "u" => return None,
        _ => panic!("{word:?} is no change"),
    };
    Some(ConfChangeSingle { change_type: change_type as i32, node_id: id.parse().expect("a node") })
}

/// The data's words for our errors.
fn error_text(error: &Error) -> String {
    let Error::ConfChangeInvalid { reason } = error else { panic!("not an error of a change: {error}") };
    match *reason {
        "the group is already in a joint configuration" => "config is already joint",
        "a group without voters cannot enter a joint configuration" => "can't make a zero-voter config joint",
        "there is no joint configuration to leave" => "can't leave a non-joint config",
        "the joint configuration must be left first" => "can't apply simple config change in joint config",
        "more than one voter would change in one step" => "more than one voter changed without entering joint config",
        "no voter would be left" => "removed all voters",
        other => other,
    }
    .to_owned()
}
