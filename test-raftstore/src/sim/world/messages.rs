//! Sends Raft messages: injects bugs, checks invariants, and lets the network decide when they arrive.

use proto::eraftpb::{Message, MessageType};
use proto::raft_serverpb::RaftMessage;
use raft_rules::Said;
use raftstore::entry;

use crate::network::Fate;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::event::{Event, Queued};
use crate::sim::hooks;
use crate::sim::settings::InjectedBug;
use crate::verdict::FailureKind;

impl Simulation {
    pub(crate) fn send(&mut self, from: u64, mut message: RaftMessage) -> Result<(), Broken> {
        if let Some(bug) = self.settings.injected_bug {
            self.inject_bug(bug, &mut message);
        }
        let (to_peer, from_peer) = (message.to_peer.unwrap_or_default(), message.from_peer.unwrap_or_default());
        let to = to_peer.store_id;
        let Some(inner) = &message.message else {
            self.send_without_content(from, message);
            return Ok(());
        };
        let (region, kind) = (message.region_id, inner.msg_type());
        // Whoever gets it drops it, and looks as if it did not answer.
        entry::check_all(inner).map_err(|what| Broken {
            kind: FailureKind::Contract,
            id: "STORE-ERROR",
            details: format!("store {from} region {region}: sent {} with an invalid entry: {what}", kind.as_str_name()),
        })?;
        if !self.checks_only_clients() {
            self.invariants.hear(region, &Said::with(from_peer.id, inner))?;
        }
        let fate = self.transmit(from, to, &message);
        let mut fields = vec![
            ("to", to.into()),
            ("type", kind.as_str_name().into()),
            ("term", inner.term.into()),
            ("index", index_of(inner).into()),
            ("log_term", inner.log_term.into()),
            ("entries", (inner.entries.len() as u64).into()),
            ("commit", inner.commit.into()),
            ("reject", u64::from(inner.reject).into()),
        ];
        if kind == MessageType::MsgSnapshot {
            return self.send_snapshot(from, message, fate, fields);
        }
        match fate {
            Fate::Dropped(reason) => {
                fields.push(("lost", reason.name().into()));
                self.trace.record(self.current, "send", from, region, fields);
                self.on_unreachable(from, to);
            }
            Fate::Arrives(arrivals) => {
                let cause = self.trace.record(self.current, "send", from, region, fields);
                for at in arrivals {
                    let event = Event::Deliver { from, to, message: Box::new(message.clone()) };
                    self.queue.push(at, Queued { cause, event });
                }
            }
        }
        Ok(())
    }

    fn transmit(&mut self, from: u64, to: u64, message: &RaftMessage) -> Fate {
        let departure = self.clock.now() + hooks::transmit_message(self, from, to, message);
        self.network.send(departure, from, to)
    }

    /// A message that is not raft's: a tombstone, or a question.
    fn send_without_content(&mut self, from: u64, message: RaftMessage) {
        let to = message.to_peer.map_or(0, |peer| peer.store_id);
        let kind = match &message.extra_msg {
            Some(extra) if extra.r#type == proto::extpb::ExtraMessageTypeExt::MsgFrozen as i32 => "MsgFrozen",
            Some(extra) => extra.r#type().as_str_name(),
            None => "tombstone",
        };
        let fields = vec![("to", to.into()), ("type", kind.into())];
        let cause = self.trace.record(self.current, "send", from, message.region_id, fields);
        if let Fate::Arrives(arrivals) = self.transmit(from, to, &message) {
            for at in arrivals {
                let event = Event::Deliver { from, to, message: Box::new(message.clone()) };
                self.queue.push(at, Queued { cause, event });
            }
        }
    }

    fn inject_bug(&mut self, bug: InjectedBug, message: &mut RaftMessage) {
        let Some(inner) = &mut message.message else { return };
        match (bug, inner.msg_type()) {
            (InjectedBug::GrantEveryVote, MessageType::MsgRequestVoteResponse) => inner.reject = false,
            (InjectedBug::AcceptEveryAppend, MessageType::MsgAppendResponse) => inner.reject = false,
            (InjectedBug::CorruptEntries, MessageType::MsgAppend) if self.crash_rng.chance(20) => {
                if let Some(entry) = inner.entries.first_mut() {
                    entry.data = Default::default();
                }
            }
            _ => {}
        }
    }
}

/// The index that a message is about. That of a snapshot is in the snapshot.
pub(crate) fn index_of(message: &Message) -> u64 {
    let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
    metadata.map_or(message.index, |metadata| metadata.index)
}
