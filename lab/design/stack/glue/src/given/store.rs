//! The given store: one Raft group on the first three stores, with all data in memory.
//!
//! It is the `Host` of the Raft project, and nothing more. The node decides what is written, synced and sent, and when.
//! It has no regions to split or move, so it needs only that project's milestones 1 to 4 and 7.

use std::collections::BTreeMap;
use std::mem;

use bytes::{Buf, Bytes};
use eraftpb::{ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata};
use prost::Message as _;
use raft_interface::{ELECTION_TICKS, Host, Node, Start, Stored, Write};
use rand::RngExt;
use rand_pcg::Pcg64;
use store_interface::{Command, Context, Envelope, Input, Mutation, Peer, Refusal, Reply, Request, Store};

use crate::batch::{self, Pairs};
use crate::layers::{REPLICAS, first_region};

const HARD_STATE: &str = "h";
const SNAPSHOT: &str = "s";
const CHANGED: &str = "the Raft node has changed the data of an entry or a snapshot";

/// The log is compacted when it is this much larger than the last snapshot.
const LOG_SLACK_BYTES: usize = 4 << 10;
/// A request without a result is forgotten after this many ticks.
const REQUEST_TICKS: u64 = 10 * ELECTION_TICKS;

/// A write in the log.
#[derive(prost::Message)]
struct Proposal {
    #[prost(uint64, tag = "1")]
    request_id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    key: Bytes,
    #[prost(bytes = "bytes", optional, tag = "3")]
    value: Option<Bytes>,
    #[prost(bool, tag = "4")]
    is_swap: bool,
    #[prost(bytes = "bytes", optional, tag = "5")]
    expected: Option<Bytes>,
}

struct Pending {
    command: Command,
    arrival_tick: u64,
    read_index: Option<u64>,
}

struct OneGroup {
    node: Box<dyn Node>,
    host: Machine,
}

struct Machine {
    context: Context,
    rng: Pcg64,
    pairs: Pairs,
    applied: SnapshotMetadata,
    /// How many more bytes of entries are applied before the next compaction.
    log_budget: usize,
    syncs: Vec<u64>,
    has_unsynced_writes: bool,
    /// By request id.
    pending: BTreeMap<u64, Pending>,
    ticks: u64,
    /// The tick of the latest report.
    reported: Option<u64>,
}

pub fn open(context: Context, start: Start) -> Box<dyn Store> {
    let stored = load(&context);
    let mut host = Machine {
        rng: Pcg64::new(context.seed.into(), 0),
        pairs: Pairs::new(),
        applied: SnapshotMetadata::default(),
        log_budget: 0,
        syncs: Vec::new(),
        has_unsynced_writes: false,
        pending: BTreeMap::new(),
        ticks: 0,
        reported: None,
        context,
    };
    host.restore(stored.snapshot.clone());
    Box::new(OneGroup { node: start(host.context.store_id, stored, &mut host), host })
}

fn load(context: &Context) -> Stored {
    let conf_state = Some(ConfState { voters: (1..=REPLICAS).collect(), ..ConfState::default() });
    let first = Snapshot { data: Bytes::new(), metadata: Some(SnapshotMetadata { conf_state, index: 0, term: 0 }) };
    let entries = context.log.scan(&entry_key(0), &entry_key(u64::MAX));
    Stored {
        hard_state: context.log.get(HARD_STATE.as_bytes()).map(decode).unwrap_or_default(),
        snapshot: context.log.get(SNAPSHOT.as_bytes()).map_or(first, decode),
        entries: entries.into_iter().map(|(_, entry)| decode(entry)).collect(),
    }
}

fn entry_key(index: u64) -> Bytes {
    [&b"e"[..], &index.to_be_bytes()].concat().into()
}

fn decode<M: prost::Message + Default>(stored: Bytes) -> M {
    M::decode(stored).expect("the engine holds what the given store wrote")
}

impl Store for OneGroup {
    fn step(&mut self, inputs: Vec<Input>) {
        if self.host.context.store_id > REPLICAS {
            return;
        }
        for input in inputs {
            match input {
                Input::Tick => {
                    self.host.ticks += 1;
                    self.node.tick(&mut self.host);
                }
                Input::Message(Envelope { raft: Some(message), .. }) => self.node.receive(&mut self.host, message),
                Input::Request(request) => self.request(request),
                Input::Message(_) | Input::Admin(_) => {}
            }
        }
        let Self { node, host } = self;
        while !host.syncs.is_empty() {
            if mem::take(&mut host.has_unsynced_writes) {
                host.context.log.sync();
            }
            mem::take(&mut host.syncs).into_iter().for_each(|token| node.synced(host, token));
        }
        host.serve_reads();
        if host.log_budget == 0 {
            node.compact(host);
        }
    }
}

impl OneGroup {
    fn request(&mut self, Request { id: request_id, command, .. }: Request) {
        let Self { node, host } = self;
        let proposal = Proposal { request_id, ..Proposal::default() };
        let proposal = match command.clone() {
            Command::Get { .. } | Command::Scan { .. } => None,
            Command::Put { key, value } => Some(Proposal { key, value: Some(value), ..proposal }),
            Command::Delete { key } => Some(Proposal { key, ..proposal }),
            Command::CompareAndSwap { key, expected, value } => {
                Some(Proposal { key, value: Some(value), is_swap: true, expected, ..proposal })
            }
        };
        host.pending.insert(request_id, Pending { command, arrival_tick: host.ticks, read_index: None });
        let Some(proposal) = proposal else { return node.read(host, request_id.to_be_bytes().to_vec().into()) };
        if node.propose(host, proposal.encode_to_vec().into()).is_none() {
            host.respond(request_id, Err(Refusal::NotLeader(None)));
        }
    }
}

impl Machine {
    /// Responds if this store has received the request.
    fn respond(&mut self, request_id: u64, response: Result<Reply, Refusal>) {
        if self.pending.remove(&request_id).is_some() {
            self.context.outbox.respond(request_id, response);
        }
    }

    fn serve_reads(&mut self) {
        self.pending.retain(|&request_id, Pending { command, arrival_tick, read_index }| {
            let (is_due, age) =
                (read_index.is_some_and(|index| index <= self.applied.index), self.ticks - *arrival_tick);
            let response = match command {
                Command::Get { key } if is_due => Ok(Reply::Value(self.pairs.get(key).cloned())),
                Command::Scan { start, end, limit } if is_due => {
                    let pairs = self.pairs.range(start.clone()..).map(|(key, value)| (key.clone(), value.clone()));
                    Ok(Reply::Pairs(pairs.take_while(|(key, _)| end.is_empty() || key < end).take(*limit).collect()))
                }
                // A node may drop a read without notice.
                Command::Get { .. } | Command::Scan { .. } if age >= ELECTION_TICKS => Err(Refusal::Retry),
                _ => return age < REQUEST_TICKS,
            };
            self.context.outbox.respond(request_id, response);
            false
        });
    }
}

impl Host for Machine {
    fn send(&mut self, message: Message) {
        let is_leader = matches!(message.msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat);
        if is_leader && self.reported.replace(self.ticks) != Some(self.ticks) {
            self.context.outbox.report(&first_region(), message.term);
        }
        let [from, to] = [self.context.store_id, message.to].map(|id| Peer { id, store: id });
        self.context.outbox.send(Envelope { region_id: 1, from, to, raft: Some(message), extra: Bytes::new() });
    }

    fn write(&mut self, Write { hard_state, snapshot, entries }: Write) {
        let mut batch =
            Vec::from_iter(hard_state.map(|it| Mutation::Put(HARD_STATE.into(), it.encode_to_vec().into())));
        if let Some(snapshot) = snapshot {
            let SnapshotMetadata { index, term, .. } = *snapshot.metadata.as_ref().expect(CHANGED);
            let conflicts = self.context.log.get(&entry_key(index)).is_some_and(|it| decode::<Entry>(it).term != term);
            batch.push(Mutation::DeleteRange(entry_key(0), entry_key(if conflicts { u64::MAX } else { index + 1 })));
            batch.push(Mutation::Put(SNAPSHOT.into(), snapshot.encode_to_vec().into()));
            self.log_budget = snapshot.data.len() + LOG_SLACK_BYTES;
        }
        batch.extend(entries.first().map(|first| Mutation::DeleteRange(entry_key(first.index), entry_key(u64::MAX))));
        batch.extend(entries.iter().map(|entry| Mutation::Put(entry_key(entry.index), entry.encode_to_vec().into())));
        self.context.log.write(batch);
        self.has_unsynced_writes = true;
    }

    fn sync(&mut self, token: u64) {
        self.syncs.push(token);
    }

    fn apply(&mut self, entry: Entry) {
        (self.applied.index, self.applied.term) = (entry.index, entry.term);
        self.log_budget = self.log_budget.saturating_sub(entry.encoded_len());
        if entry.data.is_empty() {
            return;
        }
        let Proposal { request_id, key, value, is_swap, expected } = Proposal::decode(entry.data).expect(CHANGED);
        let previous = self.pairs.get(&key).cloned();
        if !is_swap || previous == expected {
            batch::apply(&mut self.pairs, vec![(key, value)]);
        }
        self.respond(request_id, Ok(if is_swap { Reply::Value(previous) } else { Reply::Done }));
    }

    fn snapshot(&mut self) -> Snapshot {
        Snapshot { data: batch::encode_all(&self.pairs), metadata: Some(self.applied.clone()) }
    }

    fn restore(&mut self, snapshot: Snapshot) {
        self.pairs.clear();
        batch::apply(&mut self.pairs, batch::decode(&snapshot.data).expect(CHANGED));
        self.applied = snapshot.metadata.expect(CHANGED);
        self.log_budget = snapshot.data.len() + LOG_SLACK_BYTES;
    }

    fn read_ready(&mut self, mut context: Bytes, index: u64) {
        self.pending.entry(context.get_u64()).and_modify(|read| read.read_index = Some(index));
    }

    fn random(&mut self, bound: u64) -> u64 {
        self.rng.random_range(0..bound)
    }
}
