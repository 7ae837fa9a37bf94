//! This scheduler's member of the group, behind one mutex. Whoever brings it something also does what follows from it, the writes to disk
//! included; so with a single scheduler a change costs one sync and no other thread. A thread of its own rings the clock.
//!
//! A write waits for the others on the thread that wants it. Their answers come in through the same runtime, so every wait here first gives the
//! thread's place to other tasks ([`blocking`]).

use std::collections::BTreeMap;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use proto::pdpb;
use raft_core::eraftpb::Message;
use slog::{Logger, error};
use storage::{Durability, Engine, WriteBatch};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;

use super::transport::{Reports, Transport};
use crate::group::{Member, Proposer, TICK_MS, View, not_leading};

/// A member that leads may need a moment to make sure of it, after an election or when the machine was busy. Clients wait for that.
const PATIENCE: Duration = Duration::from_secs(1);
/// Members that are there exchange messages with every tick.
const SILENCE: Duration = Duration::from_secs(2);

/// What to do about a corrupted database.
pub(super) const CORRUPTION_REMEDY: &str = "Stop this scheduler and move its data directory aside. If a majority of \
    the schedulers is intact, start it with --join; otherwise run `tinykv-ctl scheduler recover`";

/// See the module's documentation.
pub(crate) struct Replica<E: Engine> {
    pub(crate) engine: E,
    member: Mutex<Member<E>>,
    /// Rung whenever the member has done something.
    changed: Condvar,
    view: watch::Sender<View>,
    /// When each of the others was last heard.
    heard: Mutex<BTreeMap<u64, Instant>>,
    /// A copy of [`Member::corruption`], for probes that must not wait for the mutex.
    corruption: OnceLock<storage::Error>,
    /// The first error after which the process must exit.
    fatal: watch::Sender<Option<storage::Error>>,
    pub(super) transport: Transport,
    begin: Instant,
    logger: Logger,
}

impl<E: Engine> Replica<E> {
    pub(crate) fn new(engine: E, member: Member<E>, transport: Transport, logger: Logger) -> Arc<Self> {
        let (view, _) = watch::channel(member.view());
        let begin = Instant::now();
        let replica = Arc::new(Self {
            engine,
            member: Mutex::new(member),
            changed: Condvar::new(),
            view,
            heard: Mutex::default(),
            corruption: OnceLock::new(),
            fatal: watch::Sender::new(None),
            transport,
            begin,
            logger,
        });
        let reports: Arc<dyn Reports> = replica.clone();
        replica.transport.report_to(Arc::downgrade(&reports));
        // Only changes are told from here on.
        replica.transport.know(replica.view.borrow().members.values());
        replica.drive(|_, _| ());
        replica
    }

    /// What the member says of itself, and whenever that changes.
    pub(crate) fn view(&self) -> watch::Receiver<View> {
        self.view.subscribe()
    }

    /// Says where members are, to one that has no state yet.
    pub(crate) fn know(&self, members: &[pdpb::Member]) {
        self.transport.know(members.iter());
    }

    /// Tells the member something, with the time, and does what follows.
    pub(crate) fn drive<R>(&self, tell: impl FnOnce(&mut Member<E>, u64) -> R) -> R {
        let now_ms = self.now_ms();
        let mut member = self.lock();
        let result = tell(&mut member, now_ms);
        if let Err(error @ storage::Error::DiskFull { .. }) = self.work(&mut member) {
            error!(self.logger, "disk write failed, will retry"; "error" => %error);
        }
        result
    }

    /// Reacts to a failed access to the state. A restart may cure an I/O error, but not corruption.
    pub(crate) fn report_error(&self, error: &storage::Error) {
        match error {
            storage::Error::Corrupted { .. } => self.drive(|member, _| member.mark_corrupted(error)),
            storage::Error::Io { .. } => self.drive(|_, _| self.fail(error)),
            _ => {}
        }
    }

    /// Why this member no longer leads.
    pub(crate) fn corruption(&self) -> Option<&storage::Error> {
        self.corruption.get()
    }

    /// Waits for an error after which the process must exit.
    pub(crate) async fn failed(&self) -> storage::Error {
        let error = self.fatal.subscribe().wait_for(Option::is_some).await.ok().and_then(|error| error.clone());
        error.expect("invariant: the sender outlives this call")
    }

    /// The caller holds the mutex, so that no waiting write misses the notification.
    fn fail(&self, error: &storage::Error) {
        self.fatal.send_modify(|fatal| *fatal = fatal.take().or_else(|| Some(error.clone())));
        self.changed.notify_all();
    }

    fn check_not_failed(&self) -> storage::Result<()> {
        self.fatal.borrow().clone().map_or(Ok(()), Err)
    }

    /// Calls the member for something that produces no messages and no writes.
    pub(crate) fn with_member<R>(&self, call: impl FnOnce(&mut Member<E>) -> R) -> R {
        call(&mut self.lock())
    }

    /// Time that never jumps.
    pub(crate) fn now_ms(&self) -> u64 {
        self.begin.elapsed().as_millis() as u64
    }

    /// Held across writes to disk, and never across a wait for others.
    fn lock(&self) -> MutexGuard<'_, Member<E>> {
        self.member.lock().unwrap_or_else(|poisoned| {
            // Raft panics if it cannot read a committed entry, and its state is then undefined.
            let member = poisoned.into_inner();
            self.fail(member.corruption().unwrap_or(&storage::Error::Engine { message: "Raft panicked".to_owned() }));
            member
        })
    }

    fn work(&self, member: &mut Member<E>) -> storage::Result<()> {
        self.check_not_failed()?;
        let worked = member.work(self.now_ms(), |message| self.transport.send(message));
        match &worked {
            Ok(()) | Err(storage::Error::DiskFull { .. }) => {}
            // After a failed sync, only reopening the engine reveals what is on disk.
            Err(error) => self.fail(error),
        }
        if let (Some(error), None) = (member.corruption(), self.corruption()) {
            error!(self.logger, "cannot read its state, and will not lead";
                "error" => %error, "remedy" => CORRUPTION_REMEDY);
            self.corruption.get_or_init(|| error.clone());
        }
        let view = member.view();
        if !Arc::ptr_eq(&view.members, &self.view.borrow().members) {
            self.transport.know(view.members.values());
        }
        self.view.send_replace(view);
        self.changed.notify_all();
        worked
    }

    /// The session in which this member answers clients.
    ///
    /// # Errors
    /// It does not lead, or cannot write.
    pub(crate) fn session(&self) -> storage::Result<u64> {
        let answering = |view: &View| view.answering_at(self.now_ms());
        if let Some(answer) = answering(&self.view.borrow()) {
            return answer;
        }
        blocking(|| {
            let deadline = Instant::now() + PATIENCE;
            let mut member = self.lock();
            loop {
                if let Some(answer) = answering(&member.view()) {
                    return answer;
                }
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Err(not_leading());
                }
                member = self.changed.wait_timeout(member, left).unwrap_or_else(PoisonError::into_inner).0;
            }
        })
    }

    /// Rings the clock until what is returned is dropped.
    pub(crate) fn start_clock(self: &Arc<Self>) -> std::io::Result<Ticker> {
        let (stop, stopped) = mpsc::channel::<()>();
        let replica = self.clone();
        let thread = std::thread::Builder::new().name("raft-tick".into()).spawn(move || {
            // A tick that is late is not made up for: leases depend on that.
            while stopped.recv_timeout(Duration::from_millis(TICK_MS)) == Err(RecvTimeoutError::Timeout) {
                replica.drive(Member::tick);
            }
        })?;
        Ok(Ticker { stop: Some(stop), thread: Some(thread) })
    }
}

impl<E: Engine> Proposer for Replica<E> {
    fn commit(&self, session: u64, changes: WriteBatch, durability: Durability) -> storage::Result<()> {
        let mut member = self.lock();
        let position = member.propose(session, changes)?;
        if durability == Durability::Buffered {
            return Ok(()); // it leaves with the next write or tick
        }
        self.work(&mut member)?;
        let judge = |member: &mut Member<E>| {
            member.outcome(position).map(|is_applied| match is_applied {
                true => Ok(()),
                false => {
                    member.end_session();
                    Err(not_leading())
                }
            })
        };
        if let Some(outcome) = judge(&mut member) {
            return outcome;
        }
        drop(member);
        blocking(|| {
            let mut member = self.lock();
            loop {
                if let Some(outcome) = judge(&mut member) {
                    return outcome;
                }
                self.check_not_failed()?;
                member = self.changed.wait(member).unwrap_or_else(PoisonError::into_inner);
            }
        })
    }
}

impl<E: Engine> Reports for Replica<E> {
    fn unreachable(&self, member_id: u64) {
        self.drive(|member, _| member.report_unreachable(member_id));
    }

    fn snapshot(&self, member_id: u64, arrived: bool) {
        self.drive(|member, _| member.report_snapshot(member_id, arrived));
    }
}

impl<E: Engine> Replica<E> {
    /// Has another member been heard a moment ago? Those that do not lead hear of the leader alone.
    pub(crate) fn hears(&self, member_id: u64) -> bool {
        let heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        heard.get(&member_id).is_some_and(|last| last.elapsed() < SILENCE)
    }

    pub(crate) fn step(&self, message: Message) {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner).insert(message.from, Instant::now());
        self.drive(|member, _| member.step(message));
    }
}

/// The thread of the clock.
pub(crate) struct Ticker {
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Ticker {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // Its panic was printed already.
            let _panicked = thread.join();
        }
    }
}

/// Waits for something that other tasks have to do: they get this thread's place.
pub(crate) fn blocking<R>(wait: impl FnOnce() -> R) -> R {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(wait),
        _ => wait(),
    }
}
