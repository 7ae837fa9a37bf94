//! Records a group's run as the events that the trace viewer and the playground show.
//!
//! Owner: the group's [`Trace`](super::Trace). Invariants: recording never changes a run, and an action that does
//! nothing leaves no event.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use proto::eraftpb::Message;
use raft_core::Role;
use sim_kit::clock::VirtualTime;
use sim_kit::trace::{DEFAULT_CAPACITY, EventId, Field, Trace};
use sim_kit::verdict::Failure;
use sim_kit::view::{PeerKey, PeerRole, PeerView};

use super::{Action, Marks, Member, digest_of};

/// The viewer shows a group as one region.
const REGION: u64 = 1;

type Fields = Vec<(&'static str, Field)>;

#[derive(Clone)]
pub(crate) struct Recorder {
    pub(crate) events: Trace,
    /// Zero, unless the group's driver has a clock.
    pub(crate) now: VirtualTime,
    /// The current action, until it has an effect.
    pending: Option<Action>,
    /// The last input of each node, which causes what the node does next.
    last_input: BTreeMap<u64, EventId>,
    /// The send events of the messages in flight, by digest.
    in_flight: BTreeMap<u64, VecDeque<EventId>>,
}

impl fmt::Debug for Recorder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Recorder({} events)", self.events.len())
    }
}

impl Recorder {
    pub(crate) fn new() -> Self {
        let (events, now) = (Trace::new(DEFAULT_CAPACITY), VirtualTime::ZERO);
        Self { events, now, pending: None, last_input: BTreeMap::new(), in_flight: BTreeMap::new() }
    }

    pub(super) fn begin(&mut self, step: u64, action: &Action) {
        self.events.begin_step(step, self.now);
        self.pending = Some(action.clone());
    }

    pub(super) fn end(&mut self, had_effect: bool) {
        self.pending.take_if(|_| !had_effect);
        self.record_action();
    }

    fn record_action(&mut self) {
        use Action::*;
        let Some(action) = self.pending.take() else { return };
        let (kind, node) = match action {
            Deliver(_) | DeliverCopy(_) | Drop(_) => return,
            Tick(node) => ("tick", node),
            TakeReady(node) => ("poll", node),
            Write(node, _) | Save(node) => ("persist", node),
            Apply(node, _) => ("apply", node),
            Crash(node, ..) => ("crash", node),
            Restart(node) => ("start", node),
            Campaign(node) | Beat(node) | Read(node) | ForwardRead(node) | RequestSnapshot(node) | Ping(node) => {
                ("input", node)
            }
            Propose(node, _) | Change(node, _) | Transfer(node, _) | Compact(node, _) => ("input", node),
            SetPriority(node, _) | SkipCommitBroadcast(node, _) | Unreachable(node, _) => ("input", node),
            HoldUp(_) | Release(_) | Cut(..) | Isolate { .. } | Mend => ("fault", 0),
        };
        // The pages name an event's node themselves.
        let what = action.to_string().trim_start_matches(&format!("n{node} ")).to_owned();
        let fields = if matches!(action, Crash(_, 0, true)) { Vec::new() } else { vec![("what", what.into())] };
        if matches!(action, TakeReady(_) | Write(..) | Save(_) | Apply(..)) {
            self.effect(kind, node, fields);
        } else {
            self.last_input.insert(node, self.events.record(0, kind, node, REGION, fields));
        }
    }

    fn effect(&mut self, kind: &'static str, node: u64, fields: Fields) -> EventId {
        self.record_action();
        self.events.record(self.last_input.get(&node).copied().unwrap_or(0), kind, node, REGION, fields)
    }

    /// Adds a sentence about a node, or with 0 about the network.
    pub(crate) fn remark(&mut self, node: u64, text: String) {
        self.effect("program", node, vec![("what", text.into())]);
    }

    pub(super) fn send(&mut self, message: &Message) {
        let snapshot = message.snapshot.as_ref().and_then(|it| it.metadata.as_ref());
        let fields = vec![
            ("to", message.to.into()),
            ("type", message.msg_type().as_str_name().into()),
            ("term", message.term.into()),
            ("index", snapshot.map_or(message.index, |it| it.index).into()),
            ("log_term", message.log_term.into()),
            ("entries", (message.entries.len() as u64).into()),
            ("commit", message.commit.into()),
            ("reject", u64::from(message.reject).into()),
        ];
        let event = self.effect("send", message.from, fields);
        self.in_flight.entry(digest_of(message)).or_default().push_back(event);
    }

    /// A message has reached its node, or was lost for this reason.
    pub(crate) fn arrive(&mut self, message: &Message, loss: Option<&'static str>) {
        let sends = self.in_flight.entry(digest_of(message)).or_default();
        let is_copy = matches!(self.pending, Some(Action::DeliverCopy(_)));
        let cause = if is_copy { sends.front().copied() } else { sends.pop_front() }.unwrap_or(0);
        let from = ("from", message.from.into());
        match loss {
            Some(why) => _ = self.events.record(cause, "drop", message.to, REGION, vec![from, ("why", why.into())]),
            None => {
                _ = self
                    .last_input
                    .insert(message.to, self.events.record(cause, "deliver", message.to, REGION, vec![from]))
            }
        }
    }

    /// Records a node's state, if it differs from `before`.
    pub(super) fn observe(&mut self, member: &Member, before: &Marks) {
        self.record_action();
        let Marks { role, term, vote, leader, applied, commit, first, last, .. } = member.seen.marks;
        if member.seen.marks == *before {
            return;
        }
        let (shown, name) = match role {
            Role::Leader => (PeerRole::Leader, "leader"),
            Role::Follower => (PeerRole::Follower, "follower"),
            _ => (PeerRole::Candidate, "candidate"),
        };
        if (role, term) != (before.role, before.term) {
            self.effect("role", member.id, vec![("role", name.into()), ("term", term.into())]);
        }
        self.events.believe(&PeerView {
            key: PeerKey { store: member.id, region: REGION },
            peer: member.id,
            role: shown,
            term,
            vote,
            leader,
            truncated: first.saturating_sub(1),
            applied,
            commit,
            last,
            log: member.seen.log.clone(),
            log_changed_from: Some(first),
            ..PeerView::default()
        });
    }

    /// Writes the page of a failed run, and returns where it is. After a panic, the last action is still pending.
    pub(super) fn write_page(&mut self, failure: &Failure) -> String {
        self.record_action();
        self.events.publish(failure)
    }
}
