//! How requests get at the state of a session, and which of them wait for a commit.
//!
//! Requests on the [`Cluster`] take turns. The writes of normal operation, ids and safe points, end their turn before
//! they wait, and so share commits. Other turns may have effects outside the state: they begin when those writes are
//! committed, and last until their own rare writes are. Lookups take no turn, only the state's mutex.
//!
//! Owner: the [`Node`]. Invariants: no response depends on a synced write that is not committed, and every wait for a
//! mutex is bounded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use slog::info;
use storage::{Durability, Engine, WriteBatch};

use super::node::{Cluster, Node};
use super::replica::{Replica, blocking};
use crate::group::{Position, Proposer, Replicated, not_leading};
use crate::state::{Error, Result};

/// How long a request waits for those before it.
pub(super) const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
/// A wait that is cheaper than giving the thread's tasks to another one.
const BRIEF_WAIT: Duration = Duration::from_micros(500);
/// The error after [`QUEUE_TIMEOUT`].
pub(super) const BUSY: &str =
    "the scheduler is busy: earlier requests wait for a disk; retry, and run `tinykv-ctl health`";

/// What was loaded in a session, and its number.
pub(crate) type Loaded<T> = Mutex<Option<(u64, T)>>;

/// The [`Cluster`] and its locks, in the order in which they are taken.
pub(super) struct SharedCluster<E: Engine> {
    turn: Mutex<()>,
    state: Loaded<Cluster<E>>,
    proposer: Arc<Deferring<E>>,
}

impl<E: Engine> SharedCluster<E> {
    pub(super) fn new(replica: Arc<Replica<E>>) -> Self {
        let proposer = Arc::new(Deferring { replica, is_deferring: AtomicBool::new(false), last: Mutex::default() });
        Self { turn: Mutex::default(), state: Mutex::default(), proposer }
    }
}

/// A proposer that can leave the wait for a commit until after the turn.
struct Deferring<E: Engine> {
    replica: Arc<Replica<E>>,
    is_deferring: AtomicBool,
    /// The last deferred proposal and its session, until a request has seen its outcome.
    last: Mutex<Option<(u64, Position)>>,
}

impl<E: Engine> Deferring<E> {
    fn last_of(&self, session: u64) -> Option<(u64, Position)> {
        self.last.lock().filter(|(of, _)| *of == session)
    }

    /// Waits for a deferred proposal, and with it for all earlier ones.
    fn finish(&self, proposal: Option<(u64, Position)>) -> storage::Result<()> {
        let Some((session, position)) = proposal else { return Ok(()) };
        // After an error the session is over.
        self.replica.await_applied(session, position)?;
        self.last.lock().take_if(|last| *last == (session, position));
        Ok(())
    }
}

impl<E: Engine> Proposer for Deferring<E> {
    fn commit(&self, session: u64, changes: WriteBatch, durability: Durability) -> storage::Result<()> {
        if durability == Durability::Sync && self.is_deferring.load(Ordering::Relaxed) {
            let position = self.replica.propose(session, changes)?;
            *self.last.lock() = Some((session, position));
            return Ok(());
        }
        self.replica.commit(session, changes, durability)
    }
}

impl<E: Engine> Node<E> {
    /// Runs a call on the state machine.
    ///
    /// # Errors
    /// Those of the call; [`Error::Storage`] with a region error if this scheduler does not lead or is busy.
    pub(crate) fn with_cluster<R>(&self, call: impl FnOnce(&mut Cluster<E>) -> Result<R>) -> Result<R> {
        let (session, _turn) = self.take_turn()?;
        let proposer = &self.cluster.proposer;
        // The call has not run, so its outcome is known.
        proposer.finish(proposer.last_of(session)).map_err(|_| not_leading())?;
        call(&mut *self.lock_cluster(session)?)
    }

    /// Like [`Node::with_cluster`], but lookups and other such calls proceed while its writes are committed. The call
    /// must not change what lookups read, read a record from the engine, or have an effect outside the state.
    pub(crate) fn with_deferred_commit<R>(&self, call: impl FnOnce(&mut Cluster<E>) -> Result<R>) -> Result<R> {
        let (session, turn) = self.take_turn()?;
        let mut cluster = self.lock_cluster(session)?;
        self.cluster.proposer.is_deferring.store(true, Ordering::Relaxed);
        let result = call(&mut cluster);
        self.cluster.proposer.is_deferring.store(false, Ordering::Relaxed);
        let last = self.cluster.proposer.last_of(session);
        drop((cluster, turn));
        self.cluster.proposer.finish(last)?;
        result
    }

    /// Runs a call that writes no record, and on which no id or safe point depends.
    pub(crate) fn look_up<R>(&self, call: impl FnOnce(&mut Cluster<E>) -> Result<R>) -> Result<R> {
        call(&mut *self.lock_cluster(self.replica.session()?)?)
    }

    fn take_turn(&self) -> Result<(u64, MutexGuard<'_, ()>)> {
        let session = self.replica.session()?;
        let turn = lock(&self.cluster.turn, QUEUE_TIMEOUT)?;
        // The previous turn may have ended in a panic.
        self.cluster.proposer.is_deferring.store(false, Ordering::Relaxed);
        Ok((session, turn))
    }

    fn lock_cluster(&self, session: u64) -> Result<MappedMutexGuard<'_, Cluster<E>>> {
        self.load_for(session, lock(&self.cluster.state, QUEUE_TIMEOUT)?, || {
            let engine = Replicated::new(self.replica.engine.clone(), session, self.cluster.proposer.clone());
            let mut cluster = Cluster::open(engine, self.options)?;
            cluster.set_location_labels(self.location_labels.clone());
            if self.replica.with_member(|member| member.is_state_current()) {
                cluster.mark_state_current();
            }
            info!(self.logger, "state loaded";
                "stores" => cluster.stores().iter().count(), "regions" => cluster.regions().len());
            Ok(cluster)
        })
    }

    /// Locks another part of the state within `timeout`, and loads it if the session is new.
    pub(crate) fn in_session<'a, T>(
        &self,
        loaded: &'a Loaded<T>,
        timeout: Duration,
        load: impl FnOnce(Replicated<E>) -> Result<T>,
    ) -> Result<MappedMutexGuard<'a, T>> {
        let session = self.replica.session()?;
        let load = || load(Replicated::new(self.replica.engine.clone(), session, self.replica.clone()));
        self.load_for(session, lock(loaded, timeout)?, load)
    }

    /// `session` was confirmed after the request arrived, so its state is recent enough even if the lease has expired.
    fn load_for<'a, T>(
        &self,
        session: u64,
        mut loaded: MutexGuard<'a, Option<(u64, T)>>,
        load: impl FnOnce() -> Result<T>,
    ) -> Result<MappedMutexGuard<'a, T>> {
        let check = || if self.replica.current_session() == Some(session) { Ok(()) } else { Err(not_leading()) };
        // A write with an unknown outcome may have ended it during the wait for the mutex.
        check()?;
        if loaded.as_ref().is_none_or(|(of, _)| *of != session) {
            // Not both in memory at a time.
            *loaded = None;
            let state = blocking(load).inspect_err(|error| {
                if let Error::Storage(cause) = error {
                    self.replica.report_error(cause);
                }
            })?;
            // Otherwise the engine may have shown some writes of the next leader.
            check()?;
            *loaded = Some((session, state));
        }
        Ok(MutexGuard::map(loaded, |loaded| &mut loaded.as_mut().expect("invariant: the state was just loaded").1))
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>, timeout: Duration) -> storage::Result<MutexGuard<'_, T>> {
    mutex
        .try_lock_for(BRIEF_WAIT)
        .or_else(|| blocking(|| mutex.try_lock_for(timeout)))
        .ok_or_else(|| storage::Error::server_is_busy(BUSY))
}
