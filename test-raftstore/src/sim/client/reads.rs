//! Reads of clients under a lease, on the thread that took the request in. It may be held up between its steps, for
//! longer than the lease lasts. Some come in one message, and share a snapshot.
//!
//! Some clients send a replica read to any member instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::metapb::Region;
use raftstore::ext::lease::{LocalRead, View};
use raftstore::{ReadCommand, RequestHeader};

use crate::rng::SeededRng;
use crate::sim::StoreSnapshot;
use crate::sim::disk::SimDisk;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::event::Event;
use crate::sim::finish::RunPhase;
use crate::sim::world::CallId;

/// What became of reads that found a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseCounters {
    /// Answered under it.
    pub reads: u64,
    /// The lease was over when they had their snapshot.
    pub too_late: u64,
}

impl LeaseCounters {
    /// Adds those of another run.
    pub fn add(&mut self, other: &Self) {
        self.reads += other.reads;
        self.too_late += other.too_late;
    }
}

/// See the module.
pub(crate) struct LocalReads {
    pub(crate) counters: LeaseCounters,
    /// Reads whose message nobody has worked on yet, by store and its incarnation.
    messages: BTreeMap<(u64, u64), Vec<ArrivedRead>>,
    /// Threads that are held up.
    pub(crate) held_up: usize,
    rng: SeededRng,
}

impl LocalReads {
    pub(crate) fn new(seed: u64) -> Self {
        let rng = SeededRng::stream(seed, "local reads");
        Self { counters: LeaseCounters::default(), messages: BTreeMap::new(), held_up: 0, rng }
    }

    /// How long the thread is held up: mostly not at all.
    fn draw_pause(&mut self) -> Option<u64> {
        match self.rng.below(10) {
            0 => Some(self.rng.within(1..=1_000_000)),
            1 | 2 => Some(self.rng.within(1..=2_000)),
            _ => None,
        }
    }
}

/// A read that has come to a store.
pub(crate) struct ArrivedRead {
    call: CallId,
    store: u64,
    incarnation: u64,
    header: RequestHeader,
    /// The client takes the answer of whichever replica it has asked.
    takes_any: bool,
}

/// What a thread with reads does next.
pub(crate) enum ReadStep {
    /// It works on a message with several of them, from one client.
    Message { store: u64, incarnation: u64 },
    /// One of these gets its turn, when others have had theirs.
    Turn(ArrivedRead, Arc<View<SimDisk>>),
    /// One has its snapshot, and looks at the clock.
    Finish(ArrivedRead, LocalRead<StoreSnapshot>),
}

impl Simulation {
    /// The store that a read goes to if its client does not look for the leader.
    pub(crate) fn draw_replica(&mut self, region: &Region) -> Option<u64> {
        let rng = &mut self.local_reads.rng;
        let is_wanted = self.phase == RunPhase::Faults && rng.chance(300);
        rng.pick(&region.peers).filter(|_| is_wanted).map(|peer| peer.store_id)
    }

    /// A client's read has reached a store: alone, or in a message with others.
    pub(crate) fn begin_read(&mut self, call: CallId, store: u64, header: RequestHeader) {
        let Some(sim_store) = self.stores.get(&store) else { return };
        let incarnation = sim_store.incarnation;
        let takes_any = self.phase == RunPhase::Faults && self.local_reads.rng.chance(700);
        let asked = ArrivedRead { call, store, incarnation, header, takes_any };
        if self.phase == RunPhase::Faults && self.local_reads.rng.chance(500) {
            let message = self.local_reads.messages.entry((store, incarnation)).or_default();
            message.push(asked);
            if message.len() == 1 {
                let micros = self.local_reads.rng.within(1..=5_000);
                self.hold_up(micros, ReadStep::Message { store, incarnation });
            }
            return;
        }
        self.take_snapshot(asked, None);
    }

    fn hold_up(&mut self, micros: u64, step: ReadStep) {
        self.local_reads.held_up += 1;
        self.push_in(micros, Event::Read(Box::new(step)));
    }

    /// A thread goes on.
    pub(crate) fn on_read_step(&mut self, step: ReadStep) -> Result<(), Broken> {
        self.local_reads.held_up -= 1;
        let (store, incarnation) = match &step {
            ReadStep::Message { store, incarnation } => (*store, *incarnation),
            ReadStep::Turn(asked, _) | ReadStep::Finish(asked, _) => (asked.store, asked.incarnation),
        };
        let Some(running) = self.running(store, incarnation) else { return Ok(()) };
        match step {
            ReadStep::Message { .. } => {
                let view = Arc::new(running.parts.router.leases().view());
                let message = self.local_reads.messages.remove(&(store, incarnation)).unwrap_or_default();
                self.note("read together", store, 0, vec![("reads", (message.len() as u64).into())]);
                for asked in message {
                    match self.draw_pause() {
                        Some(micros) => {
                            self.hold_up(micros, ReadStep::Turn(asked, view.clone()));
                        }
                        None => self.take_snapshot(asked, Some(&view)),
                    }
                }
            }
            ReadStep::Turn(asked, view) => {
                self.note("read", store, asked.header.region_id, vec![("client", asked.call.client.into())]);
                self.take_snapshot(asked, Some(&view));
            }
            ReadStep::Finish(asked, read) => {
                self.note("finish read", store, asked.header.region_id, vec![("client", asked.call.client.into())]);
                self.finish_read(asked, read);
            }
        }
        self.after_step(store, &[])
    }

    fn draw_pause(&mut self) -> Option<u64> {
        self.local_reads.draw_pause().filter(|_| self.phase == RunPhase::Faults)
    }

    fn take_snapshot(&mut self, asked: ArrivedRead, view: Option<&View<SimDisk>>) {
        let Some(running) = self.running(asked.store, asked.incarnation) else { return };
        let leases = running.parts.router.leases();
        let read = match view {
            Some(view) => leases.begin_in(view, &asked.header),
            None => leases.begin(&asked.header),
        };
        match (read, self.draw_pause()) {
            (Some(read), Some(micros)) => self.hold_up(micros, ReadStep::Finish(asked, read)),
            (Some(read), None) => self.finish_read(asked, read),
            (None, _) => self.read_index(asked),
        }
    }

    fn finish_read(&mut self, asked: ArrivedRead, read: LocalRead<StoreSnapshot>) {
        let Some(running) = self.running(asked.store, asked.incarnation) else { return };
        match running.parts.router.leases().finish(read) {
            Some(view) => {
                self.local_reads.counters.reads += 1;
                self.answers.on_read(asked.call)(Ok(view));
            }
            None => {
                self.local_reads.counters.too_late += 1;
                self.read_index(asked);
            }
        }
    }

    fn read_index(&mut self, ArrivedRead { call, store, incarnation, header, takes_any }: ArrivedRead) {
        let callback = self.answers.on_read(call);
        let Some(running) = self.running(store, incarnation) else { return };
        let (router, command) = (&running.parts.router, ReadCommand { header, callback });
        if takes_any { router.read_replica(command, 0) } else { router.read_index(command) }
    }
}
