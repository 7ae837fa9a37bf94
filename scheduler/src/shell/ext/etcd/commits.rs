//! Runs requests on the etcd state, and the task that commits their writes.
//!
//! A request holds the state's mutex only while it runs in memory. A write then waits without a thread or a lock until
//! the task has seen its commit. The task publishes the revision and the usage before it wakes that write.
//!
//! Owner: the node. Invariant: every waiting write gets an outcome, also when the session or the process ends.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::MappedMutexGuard;
use storage::{Engine, WriteBatch};
use tokio::sync::{Notify, SemaphorePermit, oneshot, watch};
use tonic::Status;

use super::Etcd;
use crate::ext::etcd::{Log, Receipt};
use crate::group::engine::{unavailable, undetermined};
use crate::group::{Position, not_leading};
use crate::shell::access::{BUSY, QUEUE_TIMEOUT, lock};
use crate::shell::lanes::Lane;
use crate::shell::node::Node;
use crate::shell::replica::Replica;
use crate::state::Result;

pub(super) const STOPPED: &str = "etcdserver: server stopped";

/// The state of one session, and its waiting writes in their order.
pub(super) struct Leading<E> {
    pub(super) etcd: Etcd<E>,
    session: u64,
    waiters: VecDeque<(Receipt, oneshot::Sender<storage::Result<()>>)>,
}

/// What the requests and the task tell each other.
#[derive(Default)]
pub(super) struct Signals {
    has_work: Notify,
    is_congested: watch::Sender<bool>,
    /// Keeps the order of the writes that wait while the queue is congested.
    turn: tokio::sync::Mutex<()>,
}

/// Resolves when everything that a call has read or written is committed.
type Commit = oneshot::Receiver<storage::Result<()>>;

struct SessionLog<'a, E: Engine>(&'a Replica<E>, u64);

impl<E: Engine> Log for SessionLog<'_, E> {
    fn propose(&mut self, changes: WriteBatch) -> storage::Result<Position> {
        let Self(replica, session) = *self;
        replica.propose(session, changes).inspect_err(|_| replica.end_session(session))
    }

    fn is_committed(&mut self, entry: Position) -> bool {
        self.0.with_member(|member| member.is_committed(entry))
    }

    fn outcome(&mut self, entry: Position) -> Option<storage::Result<()>> {
        self.0.poll_applied(self.1, entry)
    }
}

impl<E: Engine> Node<E> {
    /// Locks the etcd state within `timeout`, and loads it if the session is new.
    pub(super) fn lock_etcd(&self, timeout: Duration) -> Result<MappedMutexGuard<'_, Leading<E>>> {
        let mut is_new = false;
        let mut leading = self.in_session(&self.etcd.loaded, timeout, |engine| {
            let session = engine.session();
            let etcd = Etcd::open(engine, self.replica.now_ms())?.with_quota(self.etcd.quota.bytes());
            is_new = true;
            Ok(Leading { etcd: etcd.with_group_commit(), session, waiters: VecDeque::new() })
        })?;
        let Leading { etcd, session, .. } = &mut *leading;
        if is_new {
            self.etcd.subscriptions.publish(etcd);
            *self.etcd.deadlines.lock() = Some((*session, etcd.deadlines()));
            self.publish_etcd_usage(Some(*session), etcd.usage());
            self.publish_congestion(etcd);
        }
        // The previous caller's limit was that of its connection.
        etcd.limit_answers(usize::MAX);
        Ok(leading)
    }

    /// Runs a call that sees only committed writes and makes none. It gets the time for leases.
    pub(super) async fn read_etcd<R>(
        &self,
        lane: Lane,
        call: impl FnOnce(&mut Etcd<E>, u64) -> Result<R>,
    ) -> std::result::Result<R, Status> {
        let _permit = self.lanes.enter(lane).await?;
        let result = self.lock_etcd(QUEUE_TIMEOUT).and_then(|mut leading| {
            let (Leading { etcd, session, .. }, now_ms) = (&mut *leading, self.replica.now_ms());
            etcd.catch_up(&mut SessionLog(&self.replica, *session), now_ms);
            self.etcd.subscriptions.publish(etcd);
            call(etcd, now_ms)
        });
        result.map_err(|error| self.refuse_etcd(error))
    }

    /// Runs a call that may write, and waits until its result is durable. It gets the time for leases.
    pub(super) async fn write_etcd<R>(
        &self,
        lane: Lane,
        call: impl FnOnce(&mut Etcd<E>, u64) -> Result<R>,
    ) -> std::result::Result<R, Status> {
        let (result, commit) = self.queue_write(lane, call).await?;
        // Without an outcome, a new session has replaced the state.
        let committed = commit.await.unwrap_or_else(|_| Err(undetermined(&not_leading())));
        committed.map_err(Into::into).and(result).map_err(|error| self.refuse_etcd(error))
    }

    /// [`Node::write_etcd`] without the wait for the commit.
    pub(super) async fn queue_write<R>(
        &self,
        lane: Lane,
        call: impl FnOnce(&mut Etcd<E>, u64) -> Result<R>,
    ) -> std::result::Result<(Result<R>, Commit), Status> {
        let admission = tokio::time::timeout(QUEUE_TIMEOUT, self.admit_write(lane)).await;
        let _permit = admission.map_err(|_| Status::unavailable(BUSY))?;
        self.queue_write_now(call).map_err(|error| self.refuse_etcd(error))
    }

    /// Waits for a permit of the lane at a moment when the queue has room.
    async fn admit_write(&self, lane: Lane) -> SemaphorePermit<'_> {
        let Signals { is_congested, turn, .. } = &self.etcd.signals;
        if turn.try_lock().is_ok() {
            let permit = self.lanes.enter_without_timeout(lane).await;
            if !*is_congested.borrow() {
                return permit;
            }
        }
        let _turn = if matches!(lane, Lane::ReservedKeys) { None } else { Some(turn.lock().await) };
        loop {
            // The node owns the sender.
            drop(is_congested.subscribe().wait_for(|is_congested| !is_congested).await);
            let permit = self.lanes.enter_without_timeout(lane).await;
            if !*is_congested.borrow() {
                return permit;
            }
        }
    }

    /// [`Node::queue_write`] for a small write whose caller is in a lane.
    pub(super) fn queue_write_now<R>(
        &self,
        call: impl FnOnce(&mut Etcd<E>, u64) -> Result<R>,
    ) -> Result<(Result<R>, Commit)> {
        let mut leading = self.lock_etcd(QUEUE_TIMEOUT)?;
        // The task only finishes the earlier writes.
        if *self.stop.borrow() {
            return Err(unavailable(STOPPED).into());
        }
        let (result, receipt) = leading.etcd.submit(|etcd| call(etcd, self.replica.now_ms()));
        let (done, commit) = oneshot::channel();
        match leading.etcd.outcome(receipt) {
            Some(outcome) => drop(done.send(outcome)),
            None => leading.waiters.push_back((receipt, done)),
        }
        self.publish_congestion(&leading.etcd);
        drop(leading);
        self.wake_etcd_committer();
        Ok((result, commit))
    }

    /// Makes the task look at the state, if one is loaded.
    pub(super) fn wake_etcd_committer(&self) {
        self.etcd.signals.has_work.notify_one();
    }

    fn publish_congestion(&self, etcd: &Etcd<E>) {
        let now = etcd.is_congested();
        self.etcd.signals.is_congested.send_if_modified(|before| std::mem::replace(before, now) != now);
    }

    /// One round of the task. Returns whether entries are in flight.
    fn advance_etcd(&self, is_last: bool) -> bool {
        let mut loaded = loop {
            if let Ok(loaded) = lock(&self.etcd.loaded, QUEUE_TIMEOUT) {
                break loaded;
            }
        };
        // Not `lock_etcd`: the entries of a session that has ended may still be committed.
        let Some((_, Leading { etcd, session, waiters })) = &mut *loaded else { return false };
        if is_last {
            etcd.abandon(unavailable(STOPPED));
        }
        etcd.advance(&mut SessionLog(&self.replica, *session), self.replica.now_ms());
        self.etcd.subscriptions.publish(etcd);
        etcd.forget_compacted(self.etcd.subscriptions.oldest_unread());
        self.publish_congestion(etcd);
        if waiters.front().is_some_and(|(receipt, _)| matches!(etcd.outcome(*receipt), Some(Ok(())))) {
            self.publish_etcd_usage(None, etcd.usage());
        }
        while let Some(outcome) = waiters.front().and_then(|(receipt, _)| etcd.outcome(*receipt))
            && let Some((_, done)) = waiters.pop_front()
        {
            // Its client may have gone.
            drop(done.send(outcome));
        }
        etcd.is_committing()
    }
}

/// Fails the waiting writes when the task is cancelled.
struct Committer<E: Engine>(Arc<Node<E>>);

impl<E: Engine> Drop for Committer<E> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.0.advance_etcd(true);
        }
    }
}

/// Proposes the queued writes and reports their outcomes. Cancel it only after the node has stopped and drained.
pub(crate) async fn keep_committing<E: Engine>(node: Arc<Node<E>>) {
    let Committer(node) = &Committer(node);
    let mut is_committing = false;
    loop {
        tokio::select! {
            () = node.etcd.signals.has_work.notified() => {
                // Under load, the requests that have already arrived join the same entry.
                if is_committing {
                    tokio::task::yield_now().await;
                }
            }
            () = node.replica.progress.notified(), if is_committing => {}
        }
        is_committing = node.advance_etcd(false);
    }
}
