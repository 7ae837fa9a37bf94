//! What stands for the threads of a store: when each of them gets its turn.
//!
//! A stage may have several. They run one step at a time, like everything here, but between two steps of one the others
//! go on: a poller that writes for itself has peers in its hands while others poll, and a background worker has taken a
//! task that others overtake.

use raftstore::StoreParts;
use raftstore::worker::Task;

use super::Running;
use crate::sim::StoreSnapshot;
use crate::sim::disk::SimDisk;
use crate::sim::driver::Simulation;
use crate::sim::event::Event;
use crate::sim::world::Outbox;

/// What the threads of a store are about to do. One that is about to do something is not scheduled again.
pub struct Threads {
    /// Pollers that have a peer, or are about to take one.
    pub polling: Vec<bool>,
    /// Whether the log writer has a round before it.
    pub persisting: bool,
    /// Apply workers that have a round before them.
    pub applying: Vec<bool>,
    /// Background workers, and what they have taken.
    pub working: Vec<Work>,
    /// Whether the log writer, and the apply workers, wait for a stalled disk and get no turn.
    pub(crate) stalled: [bool; 2],
}

/// What a background worker is at.
#[derive(Default)]
pub enum Work {
    /// It waits.
    #[default]
    Idle,
    /// It has taken this task.
    Taken(Task<StoreSnapshot>),
    /// It has failed.
    Stopped,
}

/// A stage of a store's pipeline.
#[derive(Clone, Copy)]
pub enum Stage {
    Raft,
    LogWriter,
    Apply,
    Worker,
}

impl Stage {
    /// Its name in traces.
    pub fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::LogWriter => "log writer",
            Self::Apply => "apply",
            Self::Worker => "background",
        }
    }
}

impl Threads {
    /// Those of a store that has just started.
    pub fn of(parts: &StoreParts<SimDisk, Outbox>, pollers: usize) -> Self {
        Self {
            polling: vec![false; pollers],
            persisting: false,
            applying: vec![false; parts.apply_workers.len()],
            working: parts.workers.iter().map(|_| Work::Idle).collect(),
            stalled: [false; 2],
        }
    }

    /// A stage gets no turn any more.
    pub fn stop(&mut self, stage: Stage) {
        match stage {
            Stage::Raft => self.polling.fill(true),
            Stage::LogWriter => self.persisting = true,
            Stage::Apply => self.applying.fill(true),
            Stage::Worker => self.working.iter_mut().for_each(|work| *work = Work::Stopped),
        }
    }
}

impl Running {
    /// Lets a background worker do what it has taken, and what waits by then. Returns how many tasks that were.
    ///
    /// # Errors
    /// Those of the stage; they are fatal for the store.
    pub fn work(&mut self, worker: usize) -> raftstore::Result<usize> {
        match std::mem::take(&mut self.threads.working[worker]) {
            Work::Taken(task) => self.parts.workers[worker].round_from(task),
            Work::Idle => self.parts.workers[worker].round(),
            Work::Stopped => {
                self.threads.working[worker] = Work::Stopped;
                Ok(0)
            }
        }
    }
}

impl Simulation {
    /// Gives a turn to all threads of a store that have something to do.
    pub(crate) fn schedule_threads(&mut self, store: u64) {
        let Some(sim_store) = self.stores.get_mut(&store) else { return };
        let (incarnation, sync) = (sim_store.incarnation, sim_store.sync_micros);
        let Some(Running { parts, threads, pollers, .. }) = &mut sim_store.running else { return };
        let (rng, mut due) = (&mut self.rng, Vec::new());
        for (poller, polling) in threads.polling.iter_mut().enumerate() {
            if !*polling && pollers.are_wanted() {
                *polling = true;
                due.push((rng.within(1..=20), Event::Poll { store, incarnation, poller }));
            }
        }
        let [is_log_stalled, is_apply_stalled] = threads.stalled;
        if !threads.persisting
            && !is_log_stalled
            && parts.log_writer.as_ref().is_some_and(|writer| !writer.tasks().is_empty())
        {
            threads.persisting = true;
            due.push((rng.within(sync / 2..=sync * 3 / 2), Event::Persist { store, incarnation }));
        }
        for (worker, applying) in threads.applying.iter_mut().enumerate() {
            if !*applying && !is_apply_stalled && parts.apply_workers[worker].has_work() {
                *applying = true;
                due.push((rng.within(5..=500), Event::Apply { store, incarnation, worker }));
            }
        }
        for (worker, work) in threads.working.iter_mut().enumerate() {
            if matches!(work, Work::Idle)
                && let Ok(task) = parts.workers[worker].tasks().try_recv()
            {
                *work = Work::Taken(task);
                due.push((rng.within(100..=self.work_micros), Event::Work { store, incarnation, worker }));
            }
        }
        for (micros, event) in due {
            self.push_in(micros, event);
        }
    }
}
