//! The checks of Raft messages, and their description in the trace.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use design_harness::sim_kit::clock::VirtualTime;
use design_harness::sim_kit::rng::SeededRng;
use design_harness::{Broken, Checked, Fields};
use eraftpb::{Message, MessageType};
use raft_rules::{OneVote, Rule, Said};
use store_interface::{Envelope, Peer};

/// What the peers have said so far. Peer ids are unique, so they need no region.
#[derive(Default)]
pub struct Wire {
    votes: OneVote,
    /// By region and term.
    pub leaders: BTreeMap<(u64, u64), Peer>,
    /// The last term in which each peer has led.
    pub led: BTreeMap<u64, u64>,
    /// The `extra` of each peer's latest heartbeat.
    heartbeat_extras: BTreeMap<u64, Bytes>,
    /// The highest term and index that each peer has acknowledged.
    pub acknowledged: BTreeMap<u64, (u64, u64)>,
    /// The highest term and index that each region's leaders have replicated.
    pub replicated: BTreeMap<u64, (u64, u64)>,
    /// Each peer's latest message.
    pub latest: BTreeMap<u64, (VirtualTime, MessageType, u64)>,
}

impl Wire {
    pub fn check(&mut self, envelope: &Envelope, now: VirtualTime) -> Checked {
        let Envelope { region_id, from, raft: Some(message), extra, .. } = envelope else { return Ok(()) };
        if message.msg_type() == MessageType::MsgHeartbeat {
            self.heartbeat_extras.insert(from.id, extra.clone());
        }
        let voted = self.votes.hear(&Said::with(from.id, message));
        voted.map_err(|why| Broken::safety(OneVote::ID, format!("region {region_id}, store {}: {why}", from.store)))?;
        self.latest.insert(from.id, (now, message.msg_type(), message.term));
        match message.msg_type() {
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot => {
                let replicated = self.replicated.entry(*region_id).or_default();
                *replicated = (*replicated).max((message.term, last_index(message)));
                self.check_leader(*region_id, *from, message.term)
            }
            MessageType::MsgAppendResponse => self.check_acknowledgement(*region_id, *from, message),
            _ => Ok(()),
        }
    }

    pub fn has_caught_up(&self, region_id: u64, follower: Peer) -> bool {
        self.acknowledged.get(&follower.id) >= self.replicated.get(&region_id)
    }

    /// Divides an AppendEntries as a lower `max_size_per_msg` would, unless its `extra` may describe the entries.
    pub fn divide(&self, envelope: &Envelope, rng: &mut SeededRng) -> Option<[Envelope; 2]> {
        let whole = envelope.raft.as_ref().filter(|it| it.entries.len() > 1 && is(envelope, MessageType::MsgAppend))?;
        self.heartbeat_extras.get(&envelope.from.id).filter(|extra| **extra == envelope.extra)?;
        let mut prefix = whole.clone();
        let entries = prefix.entries.split_off(rng.within(1..=whole.entries.len() as u64 - 1) as usize);
        let last = prefix.entries.last()?;
        let rest = Message { index: last.index, log_term: last.term, entries, ..prefix.clone() };
        Some([prefix, rest].map(|part| Envelope { raft: Some(part), extra: envelope.extra.clone(), ..*envelope }))
    }

    fn check_leader(&mut self, region_id: u64, peer: Peer, term: u64) -> Checked {
        self.led.insert(peer.id, term);
        let first = *self.leaders.entry((region_id, term)).or_insert(peer);
        if first == peer {
            return Ok(());
        }
        let details = format!("both {} and {} lead region {region_id} in term {term}", name(first), name(peer));
        Err(Broken::safety("R-ELECT", details))
    }

    fn check_acknowledgement(&mut self, region_id: u64, from: Peer, response: &Message) -> Checked {
        let acknowledged = self.acknowledged.entry(from.id).or_default();
        let (term, index) = *acknowledged;
        if !response.reject {
            *acknowledged = (term, index).max((response.term, response.index));
        } else if response.term == term && response.reject_hint < index {
            let details = format!(
                "{} of region {region_id} acknowledged index {index} in term {term}, but now tells the same leader \
                 that its log matches only up to index {}.\nIt has lost entries or a snapshot that it acknowledged",
                name(from),
                response.reject_hint
            );
            return Err(Broken::safety("R-PROMISE", details));
        } else if response.term == term && response.index == index && index > 0 && response.request_snapshot == 0 {
            let details = format!(
                "{} of region {region_id} acknowledged index {index} in term {term}, but now rejects the same leader's \
                 entries after it.\nIts log has another term at that index, as if an old log had outlived a snapshot",
                name(from)
            );
            return Err(Broken::safety("R-PROMISE", details));
        }
        Ok(())
    }
}

/// Whether the envelope holds a Raft message of this type.
pub fn is(envelope: &Envelope, kind: MessageType) -> bool {
    holds(envelope, |message| message.msg_type() == kind)
}

/// Whether the envelope holds a matching Raft message.
pub fn holds(envelope: &Envelope, matches: impl Fn(&Message) -> bool) -> bool {
    envelope.raft.as_ref().is_some_and(matches)
}

/// The last index that an AppendEntries or a snapshot covers.
pub fn last_index(message: &Message) -> u64 {
    let snapshot = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
    snapshot.map_or(message.index + message.entries.len() as u64, |metadata| metadata.index)
}

pub fn name(peer: Peer) -> String {
    format!("peer {} on store {}", peer.id, peer.store)
}

pub fn summary(envelope: &Envelope) -> String {
    let kind = envelope.raft.as_ref().map_or("message", |message| message.msg_type().as_str_name());
    format!("{kind} from {} to {}", name(envelope.from), name(envelope.to))
}

/// Two messages have equal fields only if there was no progress between them. Reads and a solution's own messages
/// advance no index, so they have a digest of their contents and of how many requests the sender has `served`.
pub fn fields(envelope: &Envelope, served: u64) -> Fields {
    let digest = |contents: &Bytes| {
        let mut hasher = DefaultHasher::new();
        (contents, served).hash(&mut hasher);
        ("digest", (hasher.finish() % 1_000_000).into())
    };
    let Some(message) = &envelope.raft else {
        let what = format!("a message of the solution's own for peer {}", envelope.to.id);
        return vec![("what", what.into()), digest(&envelope.extra)];
    };
    let index = if message.snapshot.is_some() { last_index(message) } else { message.index };
    let mut fields = vec![
        ("type", message.msg_type().as_str_name().into()),
        ("term", message.term.into()),
        ("index", index.into()),
        ("log_term", message.log_term.into()),
        ("entries", (message.entries.len() as u64).into()),
        ("commit", message.commit.into()),
        ("reject", u64::from(message.reject).into()),
        ("to_peer", envelope.to.id.into()),
    ];
    fields.extend((!message.context.is_empty()).then(|| digest(&message.context)));
    fields
}
