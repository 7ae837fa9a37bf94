//! One store's engines and outbox.
//!
//! A step runs to its end at once, and leaves a queue of [`Effect`]s. The cluster then plays the queue in virtual time.
//! A crash discards the rest of the queue, so the store appears to have stopped in the middle of its step.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::rc::Rc;

use bytes::Bytes;
use store_interface::{Context, Engine, Envelope, Epoch, Input, Mutation, Outbox, Refusal, Region, Reply, Store};

use crate::size::BulkWrites;

/// The engines' indexes in [`Machine::disks`].
pub const LOG: usize = 0;
pub const DATA: usize = 1;
pub const ENGINE_NAMES: [&str; 2] = ["log", "data"];

/// A bulk write changes this many keys. A key counts once more for each [`BULK_BYTES`] of its value.
const BULK_KEYS: usize = 48;
const BULK_BYTES: usize = 16 * 1024;
/// An engine's consecutive batches of at least this many keys count together. One command changes fewer.
const CHUNK_KEYS: usize = 8;

type Pairs = BTreeMap<Bytes, Bytes>;
type Effects = Rc<RefCell<VecDeque<Effect>>>;

/// One call of an engine or the outbox.
pub enum Effect {
    Write { engine: usize, batch: Vec<Mutation>, is_bulk: bool },
    Sync(usize),
    Send(Envelope),
    Respond(u64, Result<Reply, Refusal>),
    Report(Region, u64),
    Note(u64, String),
}

/// What an engine's disk holds.
#[derive(Default)]
pub struct Disk {
    durable: Pairs,
    pub unsynced: Vec<Vec<Mutation>>,
    /// What the running store reads, including the writes that have not been played yet.
    visible: Rc<RefCell<Pairs>>,
}

impl Disk {
    pub fn sync(&mut self) {
        for batch in self.unsynced.drain(..) {
            mutate(&mut self.durable, &batch);
        }
    }

    /// Keeps the first `kept` unsynced batches, and loses the others.
    pub fn crash(&mut self, kept: usize) {
        self.unsynced.truncate(kept);
        self.sync();
        self.visible = Rc::new(RefCell::new(self.durable.clone()));
    }

    pub(crate) fn keys(&self) -> Vec<Bytes> {
        self.visible.borrow().keys().cloned().collect()
    }

    pub fn bytes(&self) -> usize {
        self.visible.borrow().iter().map(|(key, value)| key.len() + value.len()).sum()
    }
}

#[derive(Default)]
pub struct Machine {
    /// `None` while the store is down.
    pub store: Option<Box<dyn Store>>,
    pub disks: [Disk; 2],
    pub inbox: Vec<Input>,
    pub effects: Effects,
    pub is_syncing: bool,
    pub bulk_writes: BulkWrites,
    /// How many requests have succeeded since the start.
    pub served: u64,
    /// The epoch in each region's latest report since the start, and how many messages the cluster had sent by then.
    pub reported: BTreeMap<u64, (Epoch, usize)>,
}

impl Machine {
    pub fn context(&self, store_id: u64, seed: u64) -> Context {
        let engine = |index: usize| {
            let pairs = self.disks[index].visible.clone();
            Rc::new(EngineHandle { index, pairs, effects: self.effects.clone(), chunked_keys: Cell::new(0) })
        };
        Context {
            store_id,
            seed,
            log: engine(LOG),
            data: engine(DATA),
            outbox: Rc::new(OutboxHandle(self.effects.clone())),
            logger: slog::Logger::root(slog::Discard, slog::o!()),
        }
    }

    pub fn bytes(&self) -> usize {
        self.disks.iter().map(Disk::bytes).sum()
    }

    /// Drops everything that is in memory.
    pub fn stop(&mut self) {
        *self = Self { disks: std::mem::take(&mut self.disks), ..Self::default() };
    }
}

struct EngineHandle {
    index: usize,
    pairs: Rc<RefCell<Pairs>>,
    effects: Effects,
    chunked_keys: Cell<usize>,
}

impl Engine for EngineHandle {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.pairs.borrow().get(key).cloned()
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Vec<(Bytes, Bytes)> {
        range(&self.pairs.borrow(), start, end).map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    fn write(&self, batch: Vec<Mutation>) {
        let keys = mutate(&mut self.pairs.borrow_mut(), &batch);
        self.chunked_keys.set(if keys < CHUNK_KEYS { 0 } else { self.chunked_keys.get() + keys });
        let is_bulk = self.chunked_keys.get() >= BULK_KEYS;
        self.effects.borrow_mut().push_back(Effect::Write { engine: self.index, batch, is_bulk });
    }

    fn sync(&self) {
        self.effects.borrow_mut().push_back(Effect::Sync(self.index));
    }
}

struct OutboxHandle(Effects);

impl Outbox for OutboxHandle {
    fn send(&self, envelope: Envelope) {
        self.0.borrow_mut().push_back(Effect::Send(envelope));
    }

    fn respond(&self, request_id: u64, response: Result<Reply, Refusal>) {
        self.0.borrow_mut().push_back(Effect::Respond(request_id, response));
    }

    fn report(&self, region: &Region, term: u64) {
        self.0.borrow_mut().push_back(Effect::Report(region.clone(), term));
    }

    fn note(&self, region_id: u64, text: &str) {
        self.0.borrow_mut().push_back(Effect::Note(region_id, text.to_owned()));
    }
}

fn range<'a>(pairs: &'a Pairs, start: &[u8], end: &'a [u8]) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> {
    let from_start = pairs.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
    from_start.take_while(move |(key, _)| end.is_empty() || key[..] < *end)
}

/// Returns how many keys the batch changes, as [`BULK_KEYS`] counts them.
fn mutate(pairs: &mut Pairs, batch: &[Mutation]) -> usize {
    let weight = |value: &Bytes| 1 + value.len() / BULK_BYTES;
    let apply = |mutation: &Mutation| match mutation {
        Mutation::Put(key, value) => {
            pairs.insert(key.clone(), value.clone());
            weight(value)
        }
        Mutation::Delete(key) => pairs.remove(key).as_ref().map_or(0, weight),
        Mutation::DeleteRange(start, end) => {
            let keys = Vec::from_iter(range(pairs, start, end).map(|(key, _)| key.clone()));
            keys.iter().filter_map(|key| pairs.remove(key).as_ref().map(weight)).sum()
        }
    };
    batch.iter().map(apply).sum()
}
