//! Ends the requests that a region cannot serve in time, wherever they wait.
//!
//! A request may be in a mailbox, in the log, or in the queue of a stage whose disk hangs. So the stages do not time
//! requests out. Each wait is registered here, and compared with its peer's published status at every tick:
//!
//! | The peer | The wait ends |
//! |---|---|
//! | has stepped down for lack of a quorum | at once |
//! | does not lead for another reason | after 1.5 election timeouts, in which it usually learns the outcome |
//! | leads, but applies nothing | after [`STALL_TICKS`]; the region then admits no requests until it advances |
//! | leads and advances | after [`LONGEST_WAIT`] times as long |
//!
//! A region that advances after a stall is *slow*, and not hung. Only the last limit applies to its next requests, or
//! no write could ever succeed on a very slow disk or link.
//!
//! A blocked poller publishes no status, so its peers seem to lead long after they were replaced. After
//! [`STALL_TICKS`] such a store responds with `NotLeader`, because clients stay with a store that is only busy.
//!
//! Owner: shared. Any thread registers, and one that never uses the disk checks. Invariants:
//!
//! - A command that may be in the log ends as [`Refusal::OutcomeUnknown`]. It is not withdrawn.
//! - A write's guard is released early only if its term is over. Every later snapshot then follows an entry of a later
//!   term, which decides the write. While the peer leads, the guard outlives the response.
//! - If a failed stage drops a write, the lease of its term ends before its guard is released.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use futures_channel::oneshot;
use raft_core::Role;
use storage::{Engine, kv::WriteGuard};

use super::lease::Leases;
use crate::{batch::Router, config::Config, peer::PeerStatus, refusal::Refusal};

/// How long a leader may apply nothing while a request waits: 12 s by default. That leaves time for several very slow
/// syncs, and for a transfer away from a hung disk.
const STALL_TICKS: u64 = 240;
/// The same in election timeouts, if that is longer.
const STALL_TIMEOUTS: u64 = 8;
/// The longest wait, as a multiple of that limit.
const LONGEST_WAIT: u64 = 5;

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitKind {
    /// A write that can be proposed only in `term`, or in any if that is 0.
    Write {
        term: u64,
    },
    Admin,
    LeaderRead,
    ReplicaRead,
    /// Keys that other commands hold.
    Keys,
    Scheduler,
}

/// Receives the first of a request's result and the watchdog's error.
pub(crate) type Response<T> = oneshot::Receiver<Result<T, Refusal>>;

/// The sending side of a [`Response`]. The wait is watched until this is dropped.
pub(crate) struct Responder<T>(Mutex<Parts<T>>);

struct Parts<T> {
    guard: Option<WriteGuard>,
    sender: Option<oneshot::Sender<Result<T, Refusal>>>,
    /// The leases, and the region and term of the guard's write.
    lease: Option<(Arc<dyn Halt>, u64, u64)>,
}

impl<T> Drop for Parts<T> {
    /// A guard is left only if a stage has failed or panicked. Its write may be committed, and never be applied here.
    fn drop(&mut self) {
        if let (Some(_), Some((leases, region_id, term))) = (&self.guard, &self.lease) {
            leases.halt(*region_id, *term);
        }
    }
}

/// The [`Leases`] of any engine.
trait Halt: Send + Sync {
    fn halt(&self, region_id: u64, term: u64);
}

impl<E: Engine> Halt for Leases<E> {
    fn halt(&self, region_id: u64, term: u64) {
        Leases::halt(self, region_id, term);
    }
}

impl<T> Responder<T> {
    /// Releases the guard, and sends the result unless the watchdog has responded.
    pub(crate) fn respond(&self, result: Result<T, Refusal>) {
        self.send(result, true);
    }

    fn send(&self, result: Result<T, Refusal>, releases_guard: bool) {
        let mut parts = lock(&self.0);
        let (guard, sender) = (parts.guard.take_if(|_| releases_guard), parts.sender.take());
        drop(parts);
        drop(guard);
        if let Some(sender) = sender {
            let _client_is_gone = sender.send(result);
        }
    }
}

/// A [`Responder`] of any type.
trait Expire: Send + Sync {
    fn expire(&self, refusal: Refusal, releases_guard: bool);
}

impl<T: Send> Expire for Responder<T> {
    fn expire(&self, refusal: Refusal, releases_guard: bool) {
        self.send(Err(refusal), releases_guard);
    }
}

/// One wait of one request.
struct Wait {
    responder: Weak<dyn Expire>,
    region_id: u64,
    kind: WaitKind,
    /// The last term in which the peer was seen to lead.
    led_in: Option<u64>,
    /// The peer's applied index at the last tick.
    applied: u64,
    /// The limit on `ticks_without_progress`.
    stall_limit: u64,
    ticks: u64,
    ticks_without_progress: u64,
    /// The ticks at which the peer did not lead, or its region was stalled.
    ticks_without_service: u64,
}

/// The limits on a wait, in ticks.
struct Limits {
    without_service: u64,
    replica_read: u64,
    without_progress: u64,
    total: u64,
}

impl Wait {
    /// Counts a tick. Returns whether the wait must end.
    fn tick(&mut self, status: Option<&PeerStatus>, is_stalled: bool, limits: &Limits) -> bool {
        let applied = status.map_or(0, |status| status.applied);
        if std::mem::replace(&mut self.applied, applied) != applied {
            self.ticks_without_progress = 0;
        }
        self.ticks += 1;
        self.ticks_without_progress += 1;
        self.ticks_without_service += u64::from(is_stalled || !leads(status));
        if leads(status) {
            self.led_in = status.map(|status| status.term);
        }
        // It knows of no later term, so no successor is about to report the outcome.
        let has_lost_quorum = status.is_some_and(|it| self.led_in == Some(it.term) && is_term_over(it, it.term));
        let without_service = match self.kind {
            WaitKind::Keys => 1,
            WaitKind::ReplicaRead if status.is_some_and(|status| status.leader.is_some()) => limits.replica_read,
            _ => limits.without_service,
        };
        has_lost_quorum
            || self.ticks_without_service >= without_service
            || self.ticks_without_progress >= self.stall_limit
            || self.ticks >= limits.total
    }

    /// Whether the region has held the request up for this long. Other kinds may wait in a region that is just idle.
    fn is_held_for(&self, ticks: u64) -> bool {
        matches!(self.kind, WaitKind::Write { .. } | WaitKind::LeaderRead | WaitKind::ReplicaRead)
            && self.ticks_without_progress >= ticks
    }

    /// Responds, if that has not happened yet. Returns whether nothing is left to watch.
    fn end(&self, status: Option<&PeerStatus>) -> bool {
        let Some(responder) = self.responder.upgrade() else { return true };
        let region_id = self.region_id;
        let refusal = match self.kind {
            WaitKind::Write { .. } | WaitKind::Admin => Refusal::OutcomeUnknown { region_id },
            _ if leads(status) => too_slow(region_id),
            _ => redirect(region_id, status),
        };
        if let WaitKind::Write { term: term @ 1.. } = self.kind {
            let is_over = status.is_some_and(|status| is_term_over(status, term));
            responder.expire(refusal, is_over);
            return is_over;
        }
        responder.expire(refusal, false);
        !leads(status)
    }
}

fn leads(status: Option<&PeerStatus>) -> bool {
    status.is_some_and(|status| status.role == Role::Leader)
}

/// Whether the peer will never lead in `term` again. That stays true however old the status is.
fn is_term_over(status: &PeerStatus, term: u64) -> bool {
    match status.role {
        Role::Leader => false,
        Role::Candidate => status.term > term,
        Role::Follower | Role::PreCandidate => status.term >= term,
    }
}

fn redirect(region_id: u64, status: Option<&PeerStatus>) -> Refusal {
    match status {
        Some(status) => Refusal::NotLeader { region_id, leader: status.leader.map(Box::new) },
        None => Refusal::RegionNotFound { region_id },
    }
}

fn too_slow(region_id: u64) -> Refusal {
    let remedy = "run `tinykv-ctl health` to find a slow disk or link";
    Refusal::ServerIsBusy { reason: format!("region {region_id} does not complete its requests in time; {remedy}") }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The waits of a store.
pub(crate) struct Watchdog {
    limits: Limits,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Includes those that have finished since the last tick, so that finishing needs no shared lock.
    waits: Vec<Wait>,
    /// The regions whose leaders still hold a request that has expired for lack of progress.
    stalled: BTreeSet<u64>,
    /// The slow regions, with the ticks for which they still count as such.
    slow: BTreeMap<u64, u64>,
    /// The ticks since a poller last handled one.
    unhandled_ticks: u64,
}

impl Watchdog {
    pub(crate) fn new(config: &Config) -> Self {
        let election = config.election_ticks as u64;
        let without_service = election + election / 2;
        let without_progress = STALL_TICKS.max(STALL_TIMEOUTS * election);
        let limits = Limits {
            without_service,
            // The peer's own limit comes first, unless the peer is stuck.
            replica_read: config.read_wait_ticks.saturating_add(without_service),
            without_progress,
            total: LONGEST_WAIT * without_progress,
        };
        Self { limits, state: Mutex::default() }
    }

    /// Records that a poller runs.
    pub(crate) fn on_store_tick(&self) {
        lock(&self.state).unhandled_ticks = 0;
    }
}

impl<E: Engine> Router<E> {
    /// Registers a wait. `guard` is kept for as long as a snapshot could miss the write.
    ///
    /// # Errors
    /// The request would wait in vain.
    pub(crate) fn watch<T: Send + 'static>(
        &self,
        region_id: u64,
        kind: WaitKind,
        guard: Option<WriteGuard>,
    ) -> Result<(Arc<Responder<T>>, Response<T>), Refusal> {
        if kind == WaitKind::Keys {
            let statuses = self.statuses_mut();
            let status = statuses.get(&region_id);
            if !leads(status) {
                return Err(redirect(region_id, status));
            }
        }
        let (sender, response) = oneshot::channel();
        let responder = Arc::new(Responder(Mutex::new(Parts { guard, sender: Some(sender), lease: None })));
        let Watchdog { limits, state } = &self.ext().watchdog;
        let mut state = lock(state);
        if state.unhandled_ticks >= limits.without_progress {
            return Err(Refusal::NotLeader { region_id, leader: None });
        }
        let wait = Wait {
            responder: Arc::<Responder<T>>::downgrade(&responder),
            region_id,
            kind,
            led_in: if let WaitKind::Write { term: term @ 1.. } = kind { Some(term) } else { None },
            applied: 0,
            stall_limit: if state.slow.contains_key(&region_id) { limits.total } else { limits.without_progress },
            ticks: 0,
            ticks_without_progress: 0,
            ticks_without_service: 0,
        };
        // A read that needs a timestamp may still be served under the lease.
        if kind != WaitKind::Scheduler && state.stalled.contains(&region_id) {
            return Err(too_slow(region_id));
        }
        state.waits.push(wait);
        drop(state);
        if let WaitKind::Write { term: term @ 1.. } = kind {
            lock(&responder.0).lease = Some((self.ext().leases.clone(), region_id, term));
        }
        Ok((responder, response))
    }

    /// Whether the region has stalled recently, so that its new requests may wait longer for progress.
    pub fn has_stalled_recently(&self, region_id: u64) -> bool {
        lock(&self.ext().watchdog.state).slow.contains_key(&region_id)
    }

    /// Whether no poller has run for so long that clients should try other stores.
    pub fn is_blocked(&self) -> bool {
        let Watchdog { limits, state } = &self.ext().watchdog;
        lock(state).unhandled_ticks >= limits.without_progress
    }
}

/// Ends the waits that have reached a limit. Called at every tick, even while the disk hangs, so it must not use an
/// engine, the region map or a mailbox.
pub(crate) fn expire_waits<E: Engine>(router: &Router<E>) {
    let Watchdog { limits, state } = &router.ext().watchdog;
    let (mut waits, were_stalled) = {
        let mut state = lock(state);
        state.unhandled_ticks += 1;
        (std::mem::take(&mut state.waits), state.stalled.clone())
    };
    let (mut statuses, mut stalled, mut slow) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
    waits.retain_mut(|wait| {
        if wait.responder.strong_count() == 0 {
            return false;
        }
        let id = wait.region_id;
        let status = statuses.entry(id).or_insert_with(|| router.statuses_mut().get(&id).cloned()).as_ref();
        let must_end = wait.tick(status, were_stalled.contains(&id), limits);
        if leads(status) && wait.is_held_for(limits.without_progress) {
            slow.insert(id, limits.total);
            stalled.extend(wait.is_held_for(wait.stall_limit).then_some(id));
        }
        !(must_end && wait.end(status))
    });
    let mut state = lock(state);
    waits.append(&mut state.waits);
    (state.waits, state.stalled) = (waits, stalled);
    state.slow.append(&mut slow);
    state.slow.retain(|_, ticks| {
        *ticks -= 1;
        *ticks > 0
    });
}
