//! A shard: its server, which a crash destroys, and its engine, which survives.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;

use design_harness::MILLISECOND;
use design_harness::sim_kit::clock::VirtualTime;
use txn_interface::host::{self, Disk, Task};
use txn_interface::{Batch, Bytes, ShardId, Timestamp};

use crate::executor::Slot;
use crate::link::{Call, Envelope, traced};
use crate::mishap::{Crash, DOWNTIME, count_down};
use crate::report::Entry;
use crate::sim::{Event, Sim, State};
use crate::solution::AnyServer;

/// A write takes the disk's sync time and up to this much more.
const WRITE_JITTER: u64 = 2 * MILLISECOND;

/// A server that reads more than this without waiting is taken to be in an endless loop, which may fill all memory.
const MOST_BYTES_AT_ONCE: usize = 1 << 30;
const MOST_ENTRIES_AT_ONCE: usize = 5_000_000;

#[derive(Default)]
pub struct Shard {
    server: Option<Rc<dyn AnyServer>>,
    entries: BTreeMap<Bytes, Bytes>,
    writing: BTreeMap<u64, Batch>,
    handling: BTreeMap<u64, (VirtualTime, Rc<Call>)>,
}

impl Shard {
    /// The bytes of all keys and values in the engine.
    pub fn size(&self) -> u64 {
        self.entries.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum()
    }

    /// Whether the server is handling a request of a transaction that started at or before `start_ts`.
    pub fn is_handling_up_to(&self, start_ts: Timestamp) -> bool {
        self.handling.values().any(|(_, call)| call.start_ts <= start_ts)
    }

    pub fn describe_entries(&self, id: ShardId) -> Option<String> {
        let keys = Vec::from_iter(self.entries.keys());
        (!keys.is_empty()).then(|| format!("shard {id} has {} entries: {keys:?}", keys.len()))
    }

    pub fn describe_unanswered(&self, id: ShardId) -> Option<String> {
        let ((since, call), count) = (self.handling.values().next()?, self.handling.len());
        Some(format!("shard {id} is still handling {count} requests, the oldest since {since}: {:?}", call.request))
    }
}

impl State {
    fn shard(&mut self, id: ShardId) -> &mut Shard {
        self.shards.get_mut(&id).expect("requests go to shards that exist")
    }

    fn count_read(&mut self, bytes: usize) {
        self.costs.bytes_read += bytes as u64;
        self.bytes_in_step += bytes;
        self.entries_in_step += 1;
        assert!(
            self.bytes_in_step <= MOST_BYTES_AT_ONCE && self.entries_in_step <= MOST_ENTRIES_AT_ONCE,
            "a server read over 1 GiB or 5 million entries without waiting; does each seek advance?"
        );
    }

    fn apply(&mut self, shard: ShardId, batch: Batch) {
        let changes = batch.iter().map(|(key, value)| (if value.is_some() { "put" } else { "remove" }, key));
        let what = traced(format_args!("has written: {:?}", Vec::from_iter(changes)));
        for (key, value) in batch {
            let previous = match value.clone() {
                Some(value) => self.shard(shard).entries.insert(key, value),
                None => self.shard(shard).entries.remove(&key),
            };
            self.engine_changes += u64::from(previous != value);
        }
        self.world.begin("write", shard, 0, vec![("what", what.into())]);
    }
}

impl Sim {
    pub(crate) fn start_server(&self, shard: ShardId) {
        let server = (self.solution.start)(host::engine(Rc::new(ShardDisk { sim: self.clone(), shard })));
        self.state().shard(shard).server = Some(server);
    }

    /// Drops the server and its tasks. Each write in progress takes effect completely or not at all.
    pub(crate) fn stop_server(&self, shard: ShardId) {
        self.executor.drop_tasks(|node| node == shard);
        let server = self.state().shard(shard).server.take();
        drop(server);
        let mut state = self.state();
        state.shard(shard).handling.clear();
        for batch in std::mem::take(&mut state.shard(shard).writing).into_values() {
            if !state.world.is_up(shard) && state.rng.chance(500) {
                state.apply(shard, batch);
            }
        }
    }

    /// Starts a task that handles the request and sends the response.
    pub(crate) fn serve(&self, request: Envelope) {
        let (sim, shard) = (self.clone(), request.call.shard);
        let mut state = self.state();
        let (id, now) = (state.serial(), state.world.now());
        let server = state.shard(shard).server.clone().expect("the world delivers only to running nodes");
        state.shard(shard).handling.insert(id, (now, request.call.clone()));
        self.executor.spawn(shard, async move {
            let (mut handler, mut wrote) = (server.handle(request.call.request.clone()), false);
            let watched = poll_fn(|context| {
                let before = sim.state().costs.writes;
                let poll = handler.as_mut().poll(context);
                wrote |= sim.state().costs.writes > before;
                poll
            });
            let response = watched.await;
            sim.state().log(Entry::Handled { call: request.call.clone(), response: response.clone(), wrote });
            sim.state().shard(shard).handling.remove(&id);
            sim.send(Envelope { response: Some(response), ..request });
        });
    }

    pub(crate) fn complete_write(&self, shard: ShardId, write: u64, done: &Slot<()>) {
        let mut state = self.state();
        let batch = state.shard(shard).writing.remove(&write).expect("only a crash cancels a write");
        let crash = count_down(&mut state.faults.crash);
        if crash != Some(Crash::BeforeWrite) {
            state.apply(shard, batch);
        }
        match crash {
            Some(_) => state.world.crash(shard, Some(DOWNTIME)),
            None => done.fill(()),
        }
    }

    /// The bytes in all engines.
    pub(crate) fn engine_size(&self) -> u64 {
        self.state().shards.values().map(Shard::size).sum()
    }
}

struct ShardDisk {
    sim: Sim,
    shard: ShardId,
}

impl Disk for ShardDisk {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        let mut state = self.sim.state();
        let value = state.shard(self.shard).entries.get(key).cloned();
        state.count_read(key.len() + value.as_ref().map_or(0, Bytes::len));
        value
    }

    fn seek(&self, start: &[u8]) -> Option<(Bytes, Bytes)> {
        let mut state = self.sim.state();
        let mut entries = state.shard(self.shard).entries.range::<[u8], _>((Included(start), Unbounded));
        let (key, value) = entries.next().map(|(key, value)| (key.clone(), value.clone()))?;
        state.count_read(key.len() + value.len());
        Some((key, value))
    }

    fn write(&self, batch: Batch) -> Task<'_, ()> {
        if batch.is_empty() {
            return Box::pin(async {});
        }
        let (shard, done) = (self.shard, Slot::new());
        let mut state = self.sim.state();
        let bytes: usize = batch.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len)).sum();
        state.costs.writes += 1;
        state.costs.bytes_written += bytes as u64;
        let (write, mut duration) = (state.serial(), state.world.sync_time(shard) + state.rng.below(WRITE_JITTER));
        if let Some(slow) = count_down(&mut state.faults.slow_write) {
            duration = slow;
            state.log(Entry::Fault(format!("shard {shard} starts a write of {} ms", slow / MILLISECOND), None));
        }
        state.shard(shard).writing.insert(write, batch);
        state.world.after_on(shard, duration, Event::Written { shard, write, done: done.clone() });
        state.faults.write_started.notify_all();
        Box::pin(async move { done.wait().await })
    }
}
