//! The scene of one Raft group without stores, for projects 2AA and 2AB. Its picture has the same form as a cluster's.

use std::collections::BTreeMap;

use raft_core::Role;
use serde_json::{Value, json};
use test_raft::group::{Action, FOUNDED_AT, Member};
use test_raft::invariants::Violation;
use test_raft::timeline::Timeline;

use crate::scene::{LONGEST_WAIT, NotUnderstood, Scene, Violated};

/// The longest wait for the next event, in milliseconds.
const PATIENCE: u64 = 1000;
/// The kinds of events that the page shows.
const SHOWN: [&str; 7] = ["send", "deliver", "drop", "role", "crash", "start", "program"];
/// How many of the newest entries a picture has.
const LOG_LENGTH: u64 = 40;

type Step = Result<(), Violation>;

pub(crate) struct Group {
    timeline: Timeline,
    /// The text of each proposal, with the index and term of its entry if a leader accepted it.
    proposals: Vec<(String, Option<(u64, u64)>)>,
}

impl Group {
    pub(crate) fn new(seed: u64, nodes: u64, replicates: bool) -> Self {
        Self { timeline: Timeline::new(seed, nodes, replicates), proposals: Vec::new() }
    }

    fn members(&self) -> &BTreeMap<u64, Member> {
        &self.timeline.world().group.members
    }

    /// The node that a word names. `leader` is that of the highest term, or node 1 if there is none.
    fn node(&self, word: &str) -> Option<u64> {
        let leaders = self.members().values().filter(|it| it.node().is_some() && it.marks().role == Role::Leader);
        match word {
            "leader" => Some(leaders.max_by_key(|it| it.marks().term).map_or(1, |it| it.id)),
            id => id.parse().ok().filter(|id| self.members().contains_key(id)),
        }
    }

    /// `None` if the words are no command.
    fn command(&mut self, words: &[&str]) -> Option<Step> {
        Some(match *words {
            ["step"] => {
                let count = self.event_count();
                self.wait_for(|it| it.timeline.events().events_after(count).any(|it| SHOWN.contains(&it.kind)))
            }
            ["news"] => {
                let marks = |group: &Self| Vec::from_iter(group.members().values().map(Member::marks));
                let before = marks(self);
                self.wait_for(|it| marks(it) != before)
            }
            ["wait", ms] => {
                (0..ms.parse().ok().filter(|ms| *ms <= LONGEST_WAIT)?).try_for_each(|_| self.timeline.advance())
            }
            [verb @ ("cut" | "mend"), one, other] => {
                self.set_links(self.node(one)?, vec![self.node(other)?], verb == "cut")
            }
            [verb @ ("isolate" | "rejoin"), node] => {
                self.set_links(self.node(node)?, self.members().keys().copied().collect(), verb == "isolate")
            }
            ["crash", node] => self.node(node).map(|id| self.timeline.perform(id, &Action::Crash(id, 0, true)))?,
            ["start", node] => self.node(node).map(|id| self.timeline.perform(id, &Action::Restart(id)))?,
            ["restart", node] => {
                let id = self.node(node)?;
                [Action::Crash(id, 0, true), Action::Restart(id)]
                    .iter()
                    .try_for_each(|it| self.timeline.perform(id, it))
            }
            ["propose", node, text] => self.propose(self.node(node)?, text),
            _ => return None,
        })
    }

    fn wait_for(&mut self, is_reached: impl Fn(&Self) -> bool) -> Step {
        let end = self.timeline.now_ms() + PATIENCE;
        while self.timeline.now_ms() < end && !is_reached(self) {
            self.timeline.advance()?;
        }
        Ok(())
    }

    fn set_links(&mut self, node: u64, others: Vec<u64>, is_cut: bool) -> Step {
        others.into_iter().filter(|other| *other != node).for_each(|other| self.timeline.set_cut(node, other, is_cut));
        Ok(())
    }

    fn propose(&mut self, id: u64, text: &str) -> Step {
        let before = self.members()[&id].marks();
        let step = self.timeline.perform(id, &Action::Propose(id, text.len()));
        let is_accepted = self.members()[&id].marks().last > before.last;
        self.proposals.push((text.to_owned(), is_accepted.then_some((before.last + 1, before.term))));
        step
    }

    fn text_of(&self, index: u64, term: u64) -> &str {
        self.proposals.iter().find(|(_, entry)| *entry == Some((index, term))).map_or("no-op", |(text, _)| text)
    }

    /// What has become of a proposal, once that is certain.
    fn outcome(&self, entry: Option<(u64, u64)>) -> Option<String> {
        let Some((index, term)) = entry else { return Some("✗ rejected: there is no leader".to_owned()) };
        // A node that commits a wrong entry is stopped before it applies it.
        let newest = self.members().values().max_by_key(|it| (it.marks().applied, it.marks().commit))?;
        let commit = newest.marks().commit;
        let committed_term = newest.seen.log.term(index.min(commit))?;
        if commit >= index && committed_term == term {
            return Some(format!("✓ committed at index {index}"));
        }
        (commit >= index || committed_term > term).then(|| "✗ will never be committed".to_owned())
    }

    fn node_picture(&self, member: &Member) -> Value {
        let marks = member.marks();
        let role = match marks.role {
            _ if member.node().is_none() => "down",
            Role::Leader => "leader",
            Role::Follower => "follower",
            _ => "candidate",
        };
        let log = (FOUNDED_AT.max(marks.last.saturating_sub(LOG_LENGTH)) + 1..=marks.last).filter_map(|index| {
            let term = member.seen.log.term(index)?;
            Some(json!([index, term, member.disk_holds(index, term), self.text_of(index, term)]))
        });
        let peer = json!({
            "region": 1, "role": role, "term": marks.term, "vote": marks.vote, "votes": true,
            "commit": marks.commit, "applied": marks.applied, "last": marks.last, "log": Value::from_iter(log),
        });
        json!({ "id": member.id, "runs": member.node().is_some(), "peers": [peer] })
    }
}

impl Scene for Group {
    fn run(&mut self, line: &str) -> Result<Option<Violated>, NotUnderstood> {
        let step =
            self.command(&Vec::from_iter(line.split_whitespace())).ok_or_else(|| NotUnderstood(line.to_owned()))?;
        Ok(step.err().map(|violation| Violated { id: violation.id, details: violation.message }))
    }

    fn picture(&self) -> Value {
        let messages = self.timeline.in_flight().map(|(id, left, it)| {
            json!({
                "id": id, "from": it.from, "to": it.to, "region": 1, "left": left, "type": it.msg_type().as_str_name(),
                "term": it.term, "index": it.index, "log_term": it.log_term, "commit": it.commit, "reject": it.reject,
                "entries": it.entries.len(),
                "says": Value::from_iter(it.entries.iter().map(|entry| self.text_of(entry.index, entry.term))),
            })
        });
        let proposals =
            self.proposals.iter().map(|(text, entry)| json!({ "what": text, "outcome": self.outcome(*entry) }));
        json!({
            "now": self.timeline.now_ms() * 1000,
            "last_event": self.event_count(),
            "stores": Value::from_iter(self.members().values().map(|member| self.node_picture(member))),
            "cuts": self.timeline.world().group.cut,
            "regions": [{ "id": 1, "start": "", "end": "" }],
            "messages": Value::from_iter(messages),
            "operations": Value::from_iter(proposals),
        })
    }

    fn event_count(&self) -> u64 {
        self.timeline.events().len()
    }

    fn events_after(&self, count: u64) -> String {
        let shown = self.timeline.events().events_after(count).filter(|it| SHOWN.contains(&it.kind));
        format!("[{}]", Vec::from_iter(shown.map(|it| it.to_json_line())).join(","))
    }
}
