//! The interface between a test and what runs its stores: the simulator, or threads with a real clock.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proto::metapb::Region;
use proto::raft_cmdpb::{AdminRequest, AdminResponse};
use proto::raft_serverpb::{RaftApplyState, RegionLocalState};
use raftstore::peer::PeerStatus;
use raftstore::{Refusal, RequestHeader, Write};
use storage::{CasOutcome, Cf};

use super::work::Work;
use crate::network::LinkQuality;
use crate::show::outcome;
use crate::sim::SimScheduler;
use crate::verdict::{Failure, FailureKind};

/// The result of driving the cluster, which fails if an invariant is violated.
pub type Step<T = ()> = Result<T, Box<Failure>>;

/// The future response to a request that was sent to one store.
pub struct Pending<T>(Arc<Mutex<Slot<T>>>);

enum Slot<T> {
    Waiting,
    Answered(raftstore::Result<T, Refusal>),
    Dropped,
}

/// The state of a request to one store.
#[derive(Debug)]
pub enum Reaction<T> {
    /// There is no response yet.
    Silent,
    /// The store has responded.
    Answered(raftstore::Result<T, Refusal>),
    /// The store dropped the callback, as it does when it crashes.
    Dropped,
}

/// For reports: what the request has got.
impl<T> fmt::Display for Reaction<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent => formatter.write_str("no response"),
            Self::Answered(result) => formatter.write_str(&outcome(result)),
            Self::Dropped => formatter.write_str("no response, because the store dropped its callback"),
        }
    }
}

impl<T: Send + 'static> Pending<T> {
    /// A pending response, and the callback that completes it.
    #[allow(clippy::type_complexity, reason = "it is the type that raftstore's commands take")]
    pub fn new() -> (Self, Box<dyn FnOnce(raftstore::Result<T, Refusal>) + Send>) {
        let slot = Arc::new(Mutex::new(Slot::Waiting));
        let guard = Guard(Some(slot.clone()));
        (Self(slot), Box::new(move |result| guard.answer(result)))
    }

    /// Takes the answer, if there is one.
    pub fn take(&self) -> Reaction<T> {
        let mut slot = lock(&self.0);
        match std::mem::replace(&mut *slot, Slot::Waiting) {
            Slot::Waiting => Reaction::Silent,
            Slot::Answered(result) => Reaction::Answered(result),
            Slot::Dropped => Reaction::Dropped,
        }
    }
}

/// Notices a callback that is dropped instead of called.
struct Guard<T>(Option<Arc<Mutex<Slot<T>>>>);

impl<T> Guard<T> {
    fn answer(mut self, result: raftstore::Result<T, Refusal>) {
        if let Some(slot) = self.0.take() {
            *lock(&slot) = Slot::Answered(result);
        }
    }
}

impl<T> Drop for Guard<T> {
    fn drop(&mut self) {
        if let Some(slot) = self.0.take() {
            *lock(&slot) = Slot::Dropped;
        }
    }
}

/// A poisoned lock only means that a stage panicked, which is reported by itself.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// The counters of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Steps of the simulator.
    pub steps: u64,
    /// Ticks that passed.
    pub ticks: u64,
    /// Operations that ended ok, failed, unknown.
    pub outcomes: (usize, usize, usize),
    /// Stores that crashed.
    pub crashes: u64,
    /// Snapshots that have reached a store.
    pub snapshots: u64,
    /// Messages lost at random.
    pub lost: u64,
    /// Messages lost at a cut link.
    pub cut: u64,
    /// Hash over all that happened; 0 where it cannot be repeated.
    pub digest: u64,
}

/// Runs the stores of a test. Time is counted in ticks of the raft clock.
pub trait Driver {
    /// Lets time pass.
    ///
    /// # Errors
    /// The first violation of an invariant.
    fn advance(&mut self, ticks: u64) -> Step;

    /// Starts a client with this workload.
    fn start_client(&mut self, work: Work);

    /// Stops a client. Its request in flight may still take effect.
    fn abandon_client(&mut self, client: u64);

    /// Removes and returns the workloads that have finished.
    fn finished_clients(&mut self) -> Vec<Work>;

    /// The operation that each client waits for, for reports.
    fn describe_clients(&self) -> String;

    /// How every link between stores behaves from now on.
    fn set_links(&mut self, quality: LinkQuality);

    /// Cuts the links between the stores of `side` and the rest, and restores all other links.
    fn partition(&mut self, side: &BTreeSet<u64>);

    /// All faults of the network end.
    fn heal_network(&mut self);

    /// Crashes a store. Its unsynced writes may be lost.
    ///
    /// # Errors
    /// An invariant is violated.
    fn crash(&mut self, store: u64) -> Step;

    /// Restarts a store from its disks.
    ///
    /// # Errors
    /// An invariant is violated.
    fn start(&mut self, store: u64) -> Step;

    /// Whether a store runs.
    fn is_running(&self, store: u64) -> bool;

    /// The status of every running peer, at most one tick old.
    fn statuses(&self) -> Vec<PeerStatus>;

    /// What a store's data engine holds under a key, whether it runs or not.
    fn stored(&self, store: u64, cf: Cf, key: &[u8]) -> Option<Bytes>;

    /// Bytes of a region's keys and values in a store's data engine.
    fn bytes_in(&self, store: u64, region: &Region) -> u64;

    /// The records of a store's regions, in order of their ids.
    fn region_states(&self, store: u64) -> Vec<RegionLocalState>;

    /// A region's record of what is applied on a store.
    fn apply_state(&self, store: u64, region: u64) -> Option<RaftApplyState>;

    /// The scheduler.
    fn scheduler(&self) -> &SimScheduler;

    /// Milliseconds since the beginning, as the scheduler counts them.
    fn now_ms(&self) -> u64;

    /// Asks one store to read a key.
    ///
    /// # Errors
    /// An invariant is violated.
    fn read_at(&mut self, store: u64, header: RequestHeader, key: Bytes) -> Step<Pending<Option<Bytes>>>;

    /// Asks one store to write.
    ///
    /// # Errors
    /// An invariant is violated.
    fn write_at(&mut self, store: u64, header: RequestHeader, write: Write) -> Step<Pending<Option<CasOutcome>>>;

    /// Asks one store to change a region.
    ///
    /// # Errors
    /// An invariant is violated.
    fn admin_at(&mut self, store: u64, header: RequestHeader, request: AdminRequest) -> Step<Pending<AdminResponse>>;

    /// Whether all replicas have come to the same state and the scheduler knows it.
    fn has_settled(&self) -> bool;
    /// Whether every request has a response, as far as the driver can tell.
    fn has_answered(&self) -> bool {
        true
    }

    /// Checks that the replicas are equal, no callback is pending, and the history is linearizable.
    ///
    /// # Errors
    /// An invariant is violated.
    fn check_end(&mut self) -> Step;

    /// The counters so far.
    fn summary(&self) -> Summary;

    /// Who waits for whom.
    fn describe(&self) -> String;

    /// Builds a failure report for the current step.
    fn verdict(&self, kind: FailureKind, id: &'static str, details: String) -> Box<Failure>;
}

/// A header for a request to the peer of `region` on `store`.
pub(crate) fn header(region: &Region, store: u64) -> RequestHeader {
    let peer = region.peers.iter().find(|peer| peer.store_id == store).copied().unwrap_or_default();
    RequestHeader { region_id: region.id, epoch: region.region_epoch.unwrap_or_default(), peer, ..Default::default() }
}
