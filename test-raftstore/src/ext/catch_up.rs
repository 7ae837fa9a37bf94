//! Runs the stores' log readers, and limits the bandwidth of their incoming links.
//!
//! A limited link is one queue for all senders, for messages and snapshots alike. Nothing overtakes in it, so only the
//! senders' pacing keeps its delay short.
//!
//! Owner: the driver. Invariant: a run without readers and limits draws no random number here.

use raftstore::StoreParts;
use raftstore::ext::catch_up::LogReader;

use super::{ExtEvent, StoreState};
use crate::sim::disk::SimDisk;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::world::Outbox;

/// The log reader of a running store.
pub(crate) struct ReaderThread {
    reader: LogReader<SimDisk>,
    is_scheduled: bool,
}

/// A store's incoming link, while it is limited.
#[derive(Default)]
pub(super) struct Link {
    pub(super) bytes_per_second: u64,
    /// The microsecond at which its queue will be empty.
    pub(super) idle_at: u64,
    carried: u64,
}

impl StoreState {
    pub(crate) fn attach_log_reader(&self, parts: &StoreParts<SimDisk, Outbox>) -> Option<ReaderThread> {
        self.is_paced.then(|| ReaderThread { reader: LogReader::attach(parts), is_scheduled: false })
    }
}

impl Simulation {
    /// Limits the bytes per second that a store receives from all other stores together.
    pub fn limit_bandwidth(&mut self, store: u64, bytes_per_second: u64) {
        if let Some(store) = self.stores.get_mut(&store) {
            store.ext.link.get_or_insert_default().bytes_per_second = bytes_per_second.max(1);
        }
    }

    /// Makes the syncs of a store take this long on average.
    pub fn set_sync_micros(&mut self, store: u64, micros: u64) {
        self.stores.entry(store).and_modify(|store| store.sync_micros = micros);
    }

    /// Delays the messages to and from a store by this much.
    pub fn set_delay_micros(&mut self, store: u64, micros: u64) {
        self.network.set_delay(store, micros);
    }

    /// The bytes that were sent to a store since its bandwidth was limited.
    pub fn bytes_sent_to(&self, store: u64) -> u64 {
        self.stores.get(&store).and_then(|store| store.ext.link.as_ref()).map_or(0, |link| link.carried)
    }

    /// Makes a store transfer its leaderships, as before a shutdown.
    pub fn drain(&self, store: u64) {
        if let Some(running) = self.stores.get(&store).and_then(|store| store.running.as_ref()) {
            let router = &running.parts.router;
            router.region_ids().into_iter().for_each(|region| router.hand_over(region, Box::new(|| {})));
        }
    }

    /// Queues bytes on a store's link, if it is limited. Returns the microseconds until they have passed.
    pub(super) fn occupy_link(&mut self, to: u64, bytes: impl FnOnce() -> u64) -> Option<u64> {
        let link = self.stores.get_mut(&to).filter(|store| store.running.is_some())?.ext.link.as_mut()?;
        let (now, bytes) = (self.clock.now().as_micros(), bytes());
        link.carried += bytes;
        link.idle_at = link.idle_at.max(now) + (bytes * 1_000_000).div_ceil(link.bytes_per_second);
        Some(link.idle_at - now)
    }

    pub(super) fn schedule_log_readers(&mut self) {
        let (rng, mut due) = (&mut self.ext.log_reads, Vec::new());
        for store in self.stores.values_mut() {
            let thread = store.running.as_mut().and_then(|running| running.log_reader.as_mut());
            if let Some(thread) = thread.filter(|thread| !thread.is_scheduled && thread.reader.has_work()) {
                thread.is_scheduled = true;
                // Some reads are so late that the log, the leader or the region has changed.
                let longest = if rng.chance(100) { self.work_micros } else { 500 };
                let event = ExtEvent::ReadLog { store: store.id, incarnation: store.incarnation };
                due.push((rng.within(5..=longest), event));
            }
        }
        due.into_iter().for_each(|(micros, event)| self.push_in(micros, event));
    }

    pub(super) fn on_read_log(&mut self, store: u64, incarnation: u64) -> Result<(), Broken> {
        let Some(thread) = self.running(store, incarnation).and_then(|it| it.log_reader.as_mut()) else {
            return Ok(());
        };
        thread.is_scheduled = false;
        let batches = thread.reader.round() as u64;
        self.note("read log", store, 0, vec![("batches", batches.into())]);
        self.after_step(store, &[])
    }
}
