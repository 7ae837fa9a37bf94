//! What a person sees of a simulation: stores with their peers and logs, messages on their way, clients, and what has
//! happened.

use prost::Message as _;
use proto::eraftpb::{Entry, Message};
use proto::metapb::Region;
use raftstore::entry::{self, Body};
use raftstore::{Write, keys};
use serde_json::{Value, json};
use storage::hex::hex;
use storage::raw::value;
use storage::{Cf, Modify, Reader};

use super::SLOW_LINKS;
use super::stages::apply_state;
use crate::history::text;
use crate::sim::driver::Simulation;
use crate::sim::event::Event;
use crate::sim::store::SimStore;
use crate::sim::world::messages::index_of;
use crate::trace::EventId;
use crate::view::{DurableEntry, PeerKey, PeerRole, PeerView};

/// Entries of a log that are told, the newest.
const LOG_LENGTH: u64 = 40;
/// Operations of clients that are told, the newest.
const OPERATIONS: usize = 12;

impl Simulation {
    /// What there is to be seen now.
    pub fn picture(&self) -> Value {
        let regions: Vec<Region> =
            self.newest_regions().into_iter().filter(|region| self.is_shown_region(region.id)).collect();
        let ids: Vec<u64> = self.stores.keys().copied().collect();
        let pairs = ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to)));
        json!({
            "now": self.clock.now().as_micros(),
            "step": self.step,
            "last_event": self.trace.len(),
            "stores": self.stores.values().map(|store| self.store_picture(store, &regions)).collect::<Vec<_>>(),
            "cuts": pairs.filter(|(from, to)| from < to && self.network.is_cut(*from, *to)).collect::<Vec<_>>(),
            "regions": regions.iter().map(|region| json!({
                "id": region.id,
                "start": hex(&region.start_key),
                "end": hex(&region.end_key),
                "stores": region.peers.iter().map(|peer| peer.store_id).collect::<Vec<_>>(),
            })).collect::<Vec<_>>(),
            "messages": self.messages(),
            "operations": self.operations(),
        })
    }

    /// What has happened after an event and can be seen, as a list in JSON.
    pub fn events_shown_after(&self, id: EventId) -> String {
        let shown = self.trace.events_after(id).filter(|event| self.is_shown(event));
        let lines: Vec<String> = shown.map(|event| event.to_json_line()).collect();
        format!("[{}]", lines.join(","))
    }

    fn store_picture(&self, store: &SimStore, regions: &[Region]) -> Value {
        let peers = regions.iter().filter_map(|region| match &store.running {
            Some(_) => {
                let key = PeerKey { store: store.id, region: region.id };
                self.view.peers.get(&key).map(|peer| self.peer_picture(store, peer))
            }
            None => self.picture_of_disk(store, region),
        });
        json!({
            "id": store.id,
            "runs": store.running.is_some(),
            "disk_micros": store.sync_micros,
            "peers": peers.collect::<Vec<_>>(),
        })
    }

    fn peer_picture(&self, store: &SimStore, peer: &PeerView) -> Value {
        let region = peer.key.region;
        // During a restore, the log already starts after the snapshot.
        let first = peer.log.first().max((peer.last + 1).saturating_sub(LOG_LENGTH));
        let log = (first..=peer.last).map(|index| {
            let term = peer.log.term(index).unwrap_or_default();
            let is_durable =
                matches!(store.durable().entry(region, peer.peer, index), DurableEntry::Term(found) if found == term);
            json!([index, term, is_durable, self.words_of(region, index, term)])
        });
        let leases = store.running.as_ref().map(|running| running.parts.router.leases());
        let store_of = |peer: u64| self.view.store_of(region, peer).unwrap_or_default();
        json!({
            "region": region,
            "peer": peer.peer,
            "role": match peer.role {
                PeerRole::Follower => "follower",
                PeerRole::Candidate => "candidate",
                PeerRole::Leader => "leader",
            },
            "term": peer.term,
            "vote": store_of(peer.vote),
            "leader": store_of(peer.leader),
            "commit": peer.commit,
            "applied": peer.applied.max(apply_state(store, region).applied_index),
            "last": peer.last,
            "votes": peer.voters.iter().flatten().any(|voter| *voter == peer.peer),
            "lease_ms": leases.and_then(|leases| leases.left(region)).map(|left| left.as_millis() as u64),
            "log": log.collect::<Vec<_>>(),
        })
    }

    /// What a store that is down will still know.
    fn picture_of_disk(&self, store: &SimStore, region: &Region) -> Option<Value> {
        let member = region.peers.iter().find(|peer| peer.store_id == store.id)?;
        let durable = store.durable();
        let hard = durable.hard_state(region.id).unwrap_or_default();
        let known = |index| match durable.entry(region.id, member.id, index) {
            DurableEntry::Term(term) => Some((index, term)),
            _ => None,
        };
        let begin = (1..).find(|index| durable.entry(region.id, member.id, *index) != DurableEntry::Compacted)?;
        let log: Vec<(u64, u64)> = (begin..).map_while(known).collect();
        let told = log.iter().skip(log.len().saturating_sub(LOG_LENGTH as usize));
        Some(json!({
            "region": region.id,
            "peer": member.id,
            "role": "down",
            "term": hard.term,
            "vote": self.view.store_of(region.id, hard.vote).unwrap_or_default(),
            "leader": 0,
            "commit": 0,
            "applied": 0,
            "last": log.last().map_or(begin - 1, |(index, _)| *index),
            "votes": true,
            "lease_ms": null,
            "log": told.map(|(index, term)| json!([index, term, true, self.words_of(region.id, *index, *term)])).collect::<Vec<_>>(),
        }))
    }

    /// What an entry says, if any store has written it.
    fn words_of(&self, region: u64, index: u64, term: u64) -> Option<String> {
        let key = keys::raft_log(region, index);
        let found = self.stores.values().filter_map(|store| store.engines.raft.get(Cf::Default, &key).ok().flatten());
        let mut entries = found.filter_map(|bytes| Entry::decode(bytes).ok());
        entries.find(|entry| entry.term == term).map(|entry| words(&entry))
    }

    /// What is on its way between stores, and how much of the road is left, in thousandths.
    fn messages(&self) -> Vec<Value> {
        let now = self.clock.now().as_micros();
        let on_their_way = self.queue.iter().filter_map(|(at, queued)| {
            let left = ((at.as_micros() - now).saturating_mul(1000) / SLOW_LINKS.max_delay).min(1000);
            let (from, to, region, message) = match &queued.event {
                Event::Deliver { from, to, message } => (*from, *to, message.region_id, message.message.as_ref()?),
                Event::Transfer { transfer } => {
                    let (from, to, region) = self.transfers.route(*transfer)?;
                    let told = json!({ "id": queued.cause, "from": from, "to": to, "region": region, "left": 500, "type": "MsgSnapshot" });
                    return self.is_shown_region(region).then_some((queued.cause, told));
                }
                _ => return None,
            };
            self.is_shown_region(region).then(|| (queued.cause, message_picture(queued.cause, (from, to, region), left, message)))
        });
        let mut messages: Vec<(EventId, Value)> = on_their_way.collect();
        messages.sort_by_key(|(id, _)| *id);
        messages.into_iter().map(|(_, message)| message).collect()
    }

    fn operations(&self) -> Vec<Value> {
        let records = self.history.records();
        let newest = &records[records.len().saturating_sub(OPERATIONS)..];
        let told = newest.iter().map(|record| {
            let outcome = record.completed.map(|_| record.outcome.to_string());
            json!({ "client": record.client, "what": record.operation.to_string(), "outcome": outcome })
        });
        told.collect()
    }
}

fn message_picture(id: EventId, (from, to, region): (u64, u64, u64), left: u64, message: &Message) -> Value {
    json!({
        "id": id,
        "from": from,
        "to": to,
        "region": region,
        "left": left,
        "type": message.msg_type().as_str_name(),
        "term": message.term,
        "index": index_of(message),
        "log_term": message.log_term,
        "entries": message.entries.len(),
        "commit": message.commit,
        "reject": u64::from(message.reject),
        "says": message.entries.iter().map(words).collect::<Vec<_>>(),
    })
}

/// An entry in a few words.
fn words(entry: &Entry) -> String {
    if entry.data.is_empty() {
        return "no-op".to_owned();
    }
    match entry::decode(entry).map(|command| command.body) {
        Ok(Body::Write(Write::Changes(changes))) => changes.iter().map(change).collect::<Vec<_>>().join(", "),
        Ok(Body::Write(Write::CompareAndSwap(swap))) => {
            format!("compare-and-swap {} = {}", text(&swap.key), text(&swap.value))
        }
        Ok(Body::Admin(admin, None)) => admin.cmd_type().as_str_name().to_owned(),
        Ok(Body::Admin(_, Some(_))) => "conf change".to_owned(),
        Err(why) => why,
    }
}

fn change(change: &Modify) -> String {
    match change {
        Modify::Put { key, value: stored, .. } => {
            let live = value::live(stored, 1).ok().flatten().unwrap_or_default();
            format!("{} = {}", text(key), text(&live))
        }
        Modify::Delete { key, .. } => format!("delete {}", text(key)),
        Modify::DeleteRange { start, end, .. } => format!("delete {} to {}", text(start), text(end)),
    }
}
