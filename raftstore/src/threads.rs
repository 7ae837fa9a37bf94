//! The production driver: a thread for each stage, one that ticks, and one for the watchdog.
//!
//! Every thread blocks on a channel until it has work. The first fatal error or panic of any stage is reported once.
//! The other threads continue as far as they can, until the store is stopped.
//!
//! An idle poller can be borrowed: a thread that delivers a message to an idle peer runs the poller itself, which saves
//! waking the poller's own thread ([`Shortcut`]). The poller's lock ensures that one thread runs it at a time.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
    time::Duration,
};

use crossbeam_channel::{Receiver, RecvError, Select, Sender, bounded, select, tick};
use slog::{Logger, crit};
use storage::Engine;

use crate::{
    apply::ApplyWorker,
    batch::{ReadyMailbox, Router, Shortcut},
    build::StoreParts,
    env::Transport,
    error::{Error, Result},
    ext::lazy_apply::Lingering,
    log_writer::LogWriter,
    poller::{RaftPoller, Round},
    worker::{LogDeleter, Worker},
};

/// A store whose stages run on threads.
pub struct RunningStore<E: Engine> {
    router: Router<E>,
    pollers: Vec<JoinHandle<()>>,
    others: Vec<JoinHandle<()>>,
    stop_ticks: Sender<()>,
    fatal: Receiver<Error>,
}

/// Starts the threads of a store. A tick takes `tick_interval`.
///
/// # Errors
/// [`Error::Thread`] if the operating system cannot create a thread.
pub fn start<E: Engine, T: Transport>(
    mut parts: StoreParts<E, T>,
    tick_interval: Duration,
    logger: &Logger,
) -> Result<RunningStore<E>> {
    let (report, fatal) = bounded(1);
    let (stop_ticks, stopped) = bounded(0);
    let mut others = Vec::new();
    let mut pollers = Vec::new();
    let watch = Watch { report, logger: logger.clone() };
    let (reader, reader_stopped) = (crate::ext::catch_up::LogReader::attach(&parts), stopped.clone());
    others.push(watch.spawn("log-reader".to_owned(), "log reader", move || {
        reader.run(&reader_stopped);
        Ok(())
    })?);
    let lingerings = Lingering::attach(&parts.router, parts.apply_workers.len());
    for (i, (worker, lingering)) in parts.apply_workers.into_iter().zip(lingerings).enumerate() {
        others.push(watch.spawn(format!("apply-{i}"), "apply", move || run_apply(worker, &lingering))?);
    }
    if let Some(deleter) = LogDeleter::in_front_of(&mut parts.workers) {
        others.push(watch.spawn("log-gc".to_owned(), "background", || deleter.run())?);
    }
    for (i, worker) in parts.workers.into_iter().enumerate() {
        let work = || {
            give_way();
            run_worker(worker)
        };
        others.push(watch.spawn(format!("worker-{i}"), "background", work)?);
    }
    let can_borrow_pollers = parts.log_writer.is_some();
    if let Some(writer) = parts.log_writer {
        others.push(watch.spawn("log-writer".to_owned(), "log writer", || run_log_writer(writer))?);
    }
    let slots: Vec<_> = parts.pollers.into_iter().map(|poller| Arc::new(PollerSlot::new(poller))).collect();
    for (i, slot) in slots.iter().cloned().enumerate() {
        pollers.push(watch.spawn(format!("raft-{i}"), "raft", move || slot.run())?);
    }
    // A poller that writes the log inline cannot be borrowed: the borrower would block on the disk.
    if can_borrow_pollers {
        parts.router.set_shortcut(Box::new(IdlePollers { slots, watch: watch.clone() }));
    }
    let spawn_ticker = |name: &str, on_tick: fn(&Router<E>)| {
        let (router, stopped) = (parts.router.clone(), stopped.clone());
        watch.spawn(name.to_owned(), "tick", move || run_ticks(|| on_tick(&router), tick_interval, &stopped))
    };
    others.push(spawn_ticker("raft-tick", Router::tick_mailboxes)?);
    others.push(spawn_ticker("watchdog", crate::ext::watchdog::expire_waits)?);
    Ok(RunningStore { router: parts.router, pollers, others, stop_ticks, fatal })
}

/// The niceness of background threads. Competing with one foreground thread, such a thread still gets a tenth of a CPU,
/// so it makes progress under any load.
const NICENESS: i32 = 10;

/// Lowers the calling thread's priority, so that its background work does not delay client requests. Has no effect on
/// systems other than Linux, where threads have no niceness of their own.
pub fn give_way() {
    #[cfg(target_os = "linux")]
    // The process may have been started with a higher niceness. Raising it needs no privilege, and a failure only
    // leaves the priority unchanged.
    if rustix::process::getpriority_process(None).is_ok_and(|present| present < NICENESS) {
        let _ = rustix::process::setpriority_process(None, NICENESS);
    }
}

/// Logs and reports the errors and panics of stages.
#[derive(Clone)]
struct Watch {
    report: Sender<Error>,
    logger: Logger,
}

impl Watch {
    fn spawn(
        &self,
        name: String,
        stage: &'static str,
        run: impl FnOnce() -> Result<()> + Send + 'static,
    ) -> Result<JoinHandle<()>> {
        let watch = self.clone();
        let watched = move || {
            watch.watch(stage, run);
        };
        thread::Builder::new().name(name).spawn(watched).map_err(|e| Error::Thread(e.to_string()))
    }

    /// Runs a stage, or part of one. If it fails, reports the error and returns `None`.
    fn watch<R>(&self, stage: &'static str, run: impl FnOnce() -> Result<R>) -> Option<R> {
        // The stage's state is not used after a panic, so it may be left inconsistent.
        let outcome = catch_unwind(AssertUnwindSafe(run)).unwrap_or(Err(Error::Panicked { stage }));
        outcome
            .inspect_err(|error| {
                crit!(self.logger, "store stage failed"; "stage" => stage, "error" => %error);
            })
            .map_err(|error| self.report.try_send(error)) // only the first one counts
            .ok()
    }
}

/// Holds a poller while it is idle. Empty once the poller has stopped or failed.
struct PollerSlot<E: Engine, T: Transport> {
    poller: Mutex<Option<RaftPoller<E, T>>>,
    ready: Receiver<ReadyMailbox<E>>,
}

impl<E: Engine, T: Transport> PollerSlot<E, T> {
    fn new(poller: RaftPoller<E, T>) -> Self {
        PollerSlot { ready: poller.ready().clone(), poller: Mutex::new(Some(poller)) }
    }

    /// The poller's own thread: processes the ready queue until it receives [`ReadyMailbox::Stop`].
    fn run(&self) -> Result<()> {
        // This thread serves a busy store, and the yields of `recv` let more requests accumulate for a round.
        while let Ok(first) = self.ready.recv() {
            let Ok(mut idle) = self.poller.lock() else { break };
            let Some(mut poller) = idle.take() else { break };
            if poller.round_from(first, usize::MAX)? == Round::Stop {
                break;
            }
            *idle = Some(poller);
        }
        Ok(())
    }
}

/// The length of an idle store's ready queue during a tick: only the store's own mailbox is queued.
const STORE_MAILBOX: usize = 1;

/// The [`Shortcut`] that runs an idle poller on the caller's thread.
struct IdlePollers<E: Engine, T: Transport> {
    slots: Vec<Arc<PollerSlot<E, T>>>,
    watch: Watch,
}

impl<E: Engine, T: Transport> Shortcut<E> for IdlePollers<E, T> {
    fn handle(&self, ready: ReadyMailbox<E>) -> Option<ReadyMailbox<E>> {
        for slot in &self.slots {
            // If the lock is held, the poller is busy, possibly further up this call stack.
            let Ok(mut idle) = slot.poller.try_lock() else { continue };
            // The poller's own thread handles a backlog, in one batch.
            if !slot.ready.is_empty() {
                return Some(ready);
            }
            let Some(mut poller) = idle.take() else { continue };
            *idle = self.watch.watch("raft", || {
                poller.round_from(ready, 1)?;
                Ok(poller)
            });
            return None;
        }
        Some(ready)
    }

    fn handle_all(&self, ready: Vec<ReadyMailbox<E>>) -> Vec<ReadyMailbox<E>> {
        for slot in &self.slots {
            let Ok(mut idle) = slot.poller.try_lock() else { continue };
            let Some(mut poller) = idle.take_if(|_| slot.ready.len() <= STORE_MAILBOX) else { continue };
            *idle = self.watch.watch("raft", || poller.rounds_of(ready).map(|()| poller));
            return Vec::new();
        }
        ready
    }
}

/// Like `recv`, but without spinning and yielding before it blocks, which would take the CPU from the next stage.
fn receive<T>(queue: &Receiver<T>) -> std::result::Result<T, RecvError> {
    let mut select = Select::new();
    select.recv(queue);
    select.select().recv(queue)
}

fn run_log_writer<E: Engine, T: Transport>(mut writer: LogWriter<E, T>) -> Result<()> {
    let tasks = writer.tasks().clone();
    while let Ok(first) = receive(&tasks) {
        writer.round_from(first)?;
    }
    Ok(())
}

fn run_apply<E: Engine>(mut worker: ApplyWorker<E>, lingering: &Lingering) -> Result<()> {
    worker.watch_probes();
    let (tasks, probes) = (worker.tasks().clone(), worker.probes.clone());
    let mut queues = Select::new();
    let task = queues.recv(&tasks);
    queues.recv(&probes);
    loop {
        let ready = queues.select();
        if ready.index() != task {
            let Ok(probe) = ready.recv(&probes) else { return Ok(()) };
            worker.add_probe(probe);
            worker.run_round(None)?;
            continue;
        }
        let Ok(first) = ready.recv(&tasks) else { return Ok(()) };
        lingering.after(first, |first| worker.round_from(first), || tasks.is_empty())?;
    }
}

fn run_worker<E: Engine>(mut worker: Worker<E>) -> Result<()> {
    let tasks = worker.tasks().clone();
    while let Ok(first) = tasks.recv() {
        worker.round_from(first)?;
    }
    Ok(())
}

fn run_ticks(on_tick: impl Fn(), interval: Duration, stopped: &Receiver<()>) -> Result<()> {
    let ticks = tick(interval);
    loop {
        select! {
            recv(ticks) -> _ => on_tick(),
            recv(stopped) -> _ => return Ok(()),
        }
    }
}

impl<E: Engine> RunningStore<E> {
    /// The store's router.
    pub fn router(&self) -> &Router<E> {
        &self.router
    }

    /// Receives the first fatal error, after which the store must be stopped.
    pub fn fatal(&self) -> &Receiver<Error> {
        &self.fatal
    }

    /// Stops the threads, the pollers first. The log writer and the apply workers finish their queued tasks. The
    /// callbacks of commands that are still in flight are dropped.
    pub fn stop(self) {
        drop(self.stop_ticks);
        self.router.stop(self.pollers.len());
        for thread in self.pollers.into_iter().chain(self.others) {
            // A thread that panicked has already printed its message.
            let _ = thread.join();
        }
        self.router.clear();
    }
}
