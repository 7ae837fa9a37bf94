//! This scheduler's member of the group, behind one mutex. One thread ticks it, and two others perform its writes and
//! build large snapshots without holding the mutex.
//!
//! A write waits for the others on the thread that wants it. Their answers come in through the same runtime, so every wait here first gives the
//! thread's place to other tasks ([`blocking`]).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use proto::pdpb;
use raft_core::eraftpb::Message;
use slog::{Logger, error};
use storage::{Durability, Engine, WriteBatch};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, watch};

use super::clock::Clock;
use super::transport::{Reports, Transport};
use crate::group::engine::undetermined;
use crate::group::lazy_batch::LazyBatch;
use crate::group::snapshots::StateImage;
use crate::group::{Member, Position, Proposer, TICK_MS, View, change, not_leading};

/// Members that are there exchange messages with every tick.
const SILENCE: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(TICK_MS);
/// A snapshot up to this size is read under the mutex.
const INLINE_SNAPSHOT_BYTES: usize = 4 << 20;

/// What to do about a corrupted database.
pub(super) const CORRUPTION_REMEDY: &str = "Stop this scheduler and move its data directory aside. If a majority of \
    the schedulers is intact, start it with --join; otherwise run `tinykv-ctl scheduler recover`";

/// See the module's documentation.
pub(crate) struct Replica<E: Engine> {
    pub(crate) engine: E,
    member: Mutex<Member<E>>,
    /// Rung whenever the member has done something.
    changed: Condvar,
    /// Wakes the one task that polls its proposals, when their outcomes may have changed.
    pub(crate) progress: Notify,
    /// Wakes the thread that writes.
    has_write: Condvar,
    /// Wakes the thread that builds snapshots.
    needs_snapshot: Condvar,
    is_stopping: AtomicBool,
    view: watch::Sender<View>,
    /// The members that the group last named in a response.
    introduced: Mutex<Vec<pdpb::Member>>,
    /// When each of the others was last heard.
    heard: Mutex<BTreeMap<u64, Instant>>,
    /// A copy of [`Member::corruption`], for probes that must not wait for the mutex.
    corruption: OnceLock<storage::Error>,
    /// The first error after which the process must exit.
    fatal: watch::Sender<Option<storage::Error>>,
    pub(super) transport: Transport,
    clock: Arc<dyn Clock>,
    begin: Instant,
    logger: Logger,
}

impl<E: Engine> Replica<E> {
    pub(crate) fn new(
        engine: E,
        member: Member<E>,
        transport: Transport,
        clock: Arc<dyn Clock>,
        logger: Logger,
    ) -> Arc<Self> {
        let (view, _) = watch::channel(member.view());
        let begin = Instant::now();
        let replica = Arc::new(Self {
            engine,
            member: Mutex::new(member),
            changed: Condvar::new(),
            progress: Notify::new(),
            has_write: Condvar::new(),
            needs_snapshot: Condvar::new(),
            is_stopping: AtomicBool::new(false),
            view,
            introduced: Mutex::default(),
            heard: Mutex::default(),
            corruption: OnceLock::new(),
            fatal: watch::Sender::new(None),
            transport,
            clock,
            begin,
            logger,
        });
        let reports: Arc<dyn Reports> = replica.clone();
        replica.transport.report_to(Arc::downgrade(&reports));
        // Only changes are told from here on.
        replica.transport.know(replica.view.borrow().members.values());
        replica.flush();
        replica
    }

    /// The member's current view. Receivers are not woken when only the session or the applied index changes.
    pub(crate) fn view(&self) -> watch::Receiver<View> {
        self.view.subscribe()
    }

    /// Says where members are, to one that has no state yet.
    pub(crate) fn know(&self, members: &[pdpb::Member]) {
        self.transport.know(members.iter());
        *self.introduced.lock().unwrap_or_else(PoisonError::into_inner) = members.to_vec();
    }

    /// The members that were passed to [`Self::know`], until the first snapshot arrives.
    pub(crate) fn provisional_members(&self) -> Option<Vec<pdpb::Member>> {
        if !self.view.borrow().members.is_empty() {
            return None;
        }
        let introduced = self.introduced.lock().unwrap_or_else(PoisonError::into_inner).clone();
        (!introduced.is_empty()).then_some(introduced)
    }

    /// Tells the member something, with the time, and does what follows.
    pub(crate) fn drive<R>(&self, tell: impl FnOnce(&mut Member<E>, u64) -> R) -> R {
        let mut member = self.lock();
        let result = tell(&mut member, self.lease_clock_ms());
        self.advance(&mut member);
        result
    }

    /// Performs the queued writes on this thread, before the [`Threads`] start or after they have stopped.
    pub(crate) fn flush(&self) {
        self.drive(|member, now_ms| {
            if self.check_not_failed().is_ok() {
                self.check_write(member.work(now_ms, |message| self.transport.send(message)));
            }
        });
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

    /// The time for the leader's lease, which must not last too long.
    fn lease_clock_ms(&self) -> u64 {
        self.clock.monotonic_ms().unwrap_or_else(|| program::lease_clock().as_millis() as u64)
    }

    /// The time for etcd clients' leases, which must not end early. It stops during a suspend, as their clocks may.
    pub(crate) fn now_ms(&self) -> u64 {
        self.begin.elapsed().as_millis() as u64
    }

    /// Never held across a write to disk or a wait for others.
    fn lock(&self) -> MutexGuard<'_, Member<E>> {
        self.member.lock().unwrap_or_else(|poisoned| {
            // Raft panics if it cannot read a committed entry, and its state is then undefined.
            let member = poisoned.into_inner();
            self.fail(member.corruption().unwrap_or(&storage::Error::Engine { message: "Raft panicked".to_owned() }));
            member
        })
    }

    /// Reacts to the result of a write, and returns whether it succeeded. The caller holds the mutex.
    fn check_write(&self, result: storage::Result<()>) -> bool {
        match &result {
            Ok(()) => {}
            Err(error @ storage::Error::DiskFull { .. }) => {
                error!(self.logger, "disk write failed, will retry"; "error" => %error);
            }
            // After a failed sync, only reopening the engine reveals what is on disk.
            Err(error) => self.fail(error),
        }
        result.is_ok()
    }

    fn advance(&self, member: &mut Member<E>) {
        if self.check_not_failed().is_err() {
            return;
        }
        member.advance(self.lease_clock_ms(), &mut |message| self.transport.send(message));
        if member.has_write() {
            self.has_write.notify_one();
        }
        if member.snapshots().is_requested() {
            self.needs_snapshot.notify_one();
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
        let standing = |view: &View| (view.applied, view.leads, view.term, view.failure.is_some());
        let has_progress = standing(&view) != standing(&self.view.borrow());
        publish(&self.view, view);
        if has_progress {
            self.progress.notify_one();
        }
        self.changed.notify_all();
    }

    /// The session in which this member may serve a request that has already arrived. Without a lease, it waits for a
    /// quorum's confirmation.
    ///
    /// # Errors
    /// It does not lead, or cannot write.
    pub(crate) fn session(&self) -> storage::Result<u64> {
        let leased = || self.view.borrow().answering_at(self.lease_clock_ms());
        if let Some(result) = leased() {
            return result;
        }
        let (round, timeout_ms) =
            self.drive(|member, now_ms| (member.ask_for_lease(now_ms), member.confirmation_timeout_ms()));
        let deadline = Instant::now() + Duration::from_millis(timeout_ms);
        self.wait_for(|member| {
            let result = leased().or_else(|| member.confirmed_session(round).map(Ok));
            result.or_else(|| (Instant::now() >= deadline).then(|| Err(not_leading())))
        })
    }

    /// The session, whether or not it has a lease.
    pub(crate) fn current_session(&self) -> Option<u64> {
        self.view.borrow().session.map(|(session, _)| session)
    }

    /// Appends changes to the log, and begins to replicate them.
    pub(crate) fn propose(&self, session: u64, changes: WriteBatch) -> storage::Result<Position> {
        let change = change::encode(changes)?;
        self.drive(|member, _| member.propose_encoded(session, change))
    }

    /// Waits until a proposal of `session` is applied. The member bounds the wait.
    ///
    /// # Errors
    /// The outcome is unknown. The session is over then.
    pub(crate) fn await_applied(&self, session: u64, position: Position) -> storage::Result<()> {
        self.wait_for(|member| self.outcome(member, session, position)).map_err(|cause| undetermined(&cause))
    }

    /// [`Self::await_applied`] without the wait. An error is the cause of the unknown outcome.
    pub(crate) fn poll_applied(&self, session: u64, position: Position) -> Option<storage::Result<()>> {
        self.outcome(&mut self.lock(), session, position)
    }

    fn outcome(&self, member: &mut Member<E>, session: u64, position: Position) -> Option<storage::Result<()>> {
        if member.outcome(position)? {
            return Some(Ok(()));
        }
        self.end_session_of(member, session);
        Some(Err(member.write_failure().unwrap_or_else(not_leading)))
    }

    /// Makes the next request load the state again, unless the session is over anyway.
    pub(crate) fn end_session(&self, session: u64) {
        self.end_session_of(&mut self.lock(), session);
    }

    fn end_session_of(&self, member: &mut Member<E>, session: u64) {
        if self.current_session() == Some(session) {
            member.end_session();
            self.advance(member);
        }
    }

    /// Calls `poll` after every change and every tick, until it has a result or the member stops.
    fn wait_for<T>(&self, poll: impl Fn(&mut Member<E>) -> Option<storage::Result<T>>) -> storage::Result<T> {
        blocking(|| {
            let mut member = self.lock();
            loop {
                if let Some(result) = poll(&mut member) {
                    return result;
                }
                self.check_not_failed()?;
                if self.is_stopping() {
                    return Err(not_leading());
                }
                member = self.changed.wait(member).unwrap_or_else(PoisonError::into_inner);
            }
        })
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Runs the threads until the result is dropped.
    pub(crate) fn start(self: &Arc<Self>) -> std::io::Result<Threads<E>> {
        self.lock().snapshots().offload_above(INLINE_SNAPSHOT_BYTES);
        let mut threads = Threads { replica: self.clone(), handles: Vec::new() };
        for (name, run) in [
            ("raft-tick", Self::keep_ticking as fn(&Self)),
            ("raft-write", Self::keep_writing),
            ("raft-snapshot", Self::keep_building_snapshots),
        ] {
            let replica = self.clone();
            threads.handles.push(std::thread::Builder::new().name(name.into()).spawn(move || run(&replica))?);
        }
        Ok(threads)
    }

    #[allow(clippy::disallowed_methods, reason = "it waits in real time")]
    fn keep_ticking(&self) {
        while !self.is_stopping() {
            // A tick that is late is not made up for: leases depend on that.
            std::thread::sleep(TICK);
            self.drive(Member::tick);
        }
    }

    #[allow(clippy::disallowed_methods, reason = "it waits in real time")]
    fn keep_writing(&self) {
        while let Some((batch, durability)) = self.next_write() {
            let result = batch.decode().and_then(|batch| self.engine.write(batch, durability));
            let send = &mut |message| self.transport.send(message);
            if !self.drive(|member, _| self.check_write(member.finish_write(result, send))) {
                std::thread::sleep(TICK);
            }
        }
    }

    fn keep_building_snapshots(&self) {
        let is_idle = |member: &mut Member<E>| !self.is_stopping() && !member.snapshots().is_requested();
        while self.needs_snapshot.wait_while(self.lock(), is_idle).is_ok() && !self.is_stopping() {
            let image = StateImage::read(&self.engine, None);
            self.lock().snapshots().finish(image);
        }
    }

    fn next_write(&self) -> Option<(LazyBatch, Durability)> {
        let mut member = self.lock();
        while !self.is_stopping() && self.check_not_failed().is_ok() {
            if let Some(write) = member.begin_write() {
                return Some(write);
            }
            member = self.has_write.wait(member).ok()?;
        }
        None
    }
}

impl<E: Engine> Proposer for Replica<E> {
    fn commit(&self, session: u64, changes: WriteBatch, durability: Durability) -> storage::Result<()> {
        if durability == Durability::Buffered {
            // It leaves with the next write or tick.
            return self.lock().propose(session, changes).map(drop);
        }
        self.await_applied(session, self.propose(session, changes)?)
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
    /// Has another member been heard a moment ago?
    pub(crate) fn hears(&self, member_id: u64) -> bool {
        let heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        heard.get(&member_id).is_some_and(|last| last.elapsed() < SILENCE)
    }

    pub(crate) fn step(&self, message: Message) {
        let mut heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        if heard.insert(message.from, Instant::now()).is_none() {
            heard.retain(|_, last| last.elapsed() < SILENCE);
        }
        drop(heard);
        self.drive(|member, _| member.step(message));
    }
}

/// Every stream waits on the view, so what changes with each tick and write is replaced silently.
fn publish(sender: &watch::Sender<View>, new: View) {
    sender.send_if_modified(|view| {
        let role = |view: &View| (view.leads, view.leader_id, view.term, view.failure.is_some());
        let old = std::mem::replace(view, new);
        role(&old) != role(view) || !Arc::ptr_eq(&old.members, &view.members) || old.learners != view.learners
    });
}

/// The threads that tick, write and build snapshots.
pub(crate) struct Threads<E: Engine> {
    replica: Arc<Replica<E>>,
    handles: Vec<JoinHandle<()>>,
}

impl<E: Engine> Drop for Threads<E> {
    fn drop(&mut self) {
        // Under the mutex, so that no waiter misses the notifications.
        self.replica.with_member(|_| self.replica.is_stopping.store(true, Ordering::Relaxed));
        self.replica.has_write.notify_one();
        self.replica.needs_snapshot.notify_one();
        self.replica.changed.notify_all();
        for thread in self.handles.drain(..) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_woken_by_a_change_of_role_but_not_by_ticks_and_writes() {
        let (members, learners) = Default::default();
        let first =
            View { leads: true, session: None, leader_id: 1, members, learners, term: 1, applied: 1, failure: None };
        let wakes = |new: View| {
            let (sender, view) = watch::channel(first.clone());
            publish(&sender, View { applied: 2, ..new });
            assert_eq!(view.borrow().applied, 2);
            view.has_changed().unwrap()
        };
        assert!(!wakes(View { session: Some((1, 450)), ..first.clone() }));
        assert!(wakes(View { leads: false, ..first.clone() }));
        assert!(wakes(View { leader_id: 2, ..first.clone() }));
        assert!(wakes(View { failure: Some(not_leading()), ..first.clone() }));
    }
}
