//! The consistency check: compares the data of a region's replicas at one applied index.
//!
//! 1. The caller tells every replica's store to [expect](Checks::expect) the check.
//! 2. The leader proposes the check's [`marker`]. When the apply worker reaches it, it takes an engine snapshot.
//! 3. The driver runs a [`Scan`] of each snapshot at its own pace, and the caller [`compare`]s the digests.
//!
//! Replicas at one index must be equal byte for byte, because GC, expiry and range deletions all go through the log.
//! A replica that receives a Raft snapshot instead of the marker has no digest.
//!
//! Owner: the router holds the expected checks, in memory only. Invariant: a check changes no data.

mod apply;
mod scan;
#[cfg(not(core_only))]
mod verdict;

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use futures_channel::oneshot;
use proto::raft_cmdpb::{AdminCmdType, AdminRequest, CompactLogRequest};
use storage::Engine;

use crate::batch::Router;

pub use scan::Scan;
#[cfg(not(core_only))]
pub use verdict::{Comparison, Verdict, compare};

/// The command that marks a check's position in the log. `check_id` must not be 0.
///
/// It is a compaction up to index 0, which every release applies as a no-op. TiKV's `ComputeHash` would need a new data
/// format.
pub fn marker(check_id: u64) -> AdminRequest {
    let compact_log = Some(CompactLogRequest { compact_index: 0, compact_term: check_id, ..Default::default() });
    AdminRequest { cmd_type: AdminCmdType::CompactLog as i32, compact_log, ..Default::default() }
}

/// Whether a compaction is a [`marker`], whose term is the check's id.
pub fn is_marker(request: &CompactLogRequest) -> bool {
    request.compact_index == 0 && request.compact_term != 0
}

/// The receivers of scans, by peer id and check id.
type Expected<S> = BTreeMap<(u64, u64), oneshot::Sender<Scan<S>>>;

/// The checks whose markers a store waits for. Any other marker, such as one replayed after a restart, has no effect.
pub struct Checks<S>(Mutex<Expected<S>>);

impl<S> Checks<S> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Requests a scan of a peer's data at the check's marker. The marker may never come, so the caller needs a
    /// timeout. Dropping the receiver cancels the request.
    pub fn expect(&self, peer_id: u64, check_id: u64) -> oneshot::Receiver<Scan<S>> {
        let (sender, receiver) = oneshot::channel();
        let mut expected = self.lock();
        expected.retain(|_, sender| !sender.is_canceled());
        expected.insert((peer_id, check_id), sender);
        receiver
    }

    pub(crate) fn take(&self, peer_id: u64, check_id: u64) -> Option<oneshot::Sender<Scan<S>>> {
        self.lock().remove(&(peer_id, check_id))
    }

    fn lock(&self) -> MutexGuard<'_, Expected<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<E: Engine> Router<E> {
    /// The consistency checks that wait for their markers.
    pub fn checks(&self) -> &Checks<E::Snapshot> {
        &self.ext().checks
    }
}
