//! What a store's peers have to tell the scheduler besides their heartbeats. The health report carries it.
//!
//! Owner: shared. Peers add, and the reporting task takes. Invariant: it holds at most one entry of each kind for a
//! region, and a lost report loses nothing that is not found again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard},
};

use proto::{healthpb::RejectedChange, raft_cmdpb::AdminRequest};
use storage::Engine;

use crate::{batch::Router, membership::changes_of, peer::Peer};

/// The findings since the last report.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// By region.
    pub(super) rejected: BTreeMap<u64, RejectedChange>,
    /// The regions whose replica here has committed entries that its leader lacks.
    pub(super) diverged: BTreeSet<u64>,
    /// The regions whose replica here lacks entries that it has acknowledged.
    pub(super) outdated: BTreeSet<u64>,
    /// The store has begun to shut down. That is never taken back.
    pub(super) is_stopping: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SharedFindings(Mutex<Findings>);

impl SharedFindings {
    pub(super) fn lock(&self) -> MutexGuard<'_, Findings> {
        self.0.lock().expect("invariant: the lock is not poisoned")
    }
}

impl<E: Engine> Peer<E> {
    /// Called at every tick.
    pub(in crate::ext) fn report_divergence(&mut self) {
        self.check_divergence();
        if self.has_diverged() || self.node.raft.conflicts_with_leader() {
            self.context.meta.ext.findings.lock().diverged.insert(self.region.id);
        }
    }

    /// Tells the scheduler that this replica's vote could lose acknowledged writes.
    pub(in crate::ext) fn report_outdated(&self) {
        self.context.meta.ext.findings.lock().outdated.insert(self.region.id);
    }
}

impl<E: Engine> Router<E> {
    /// Tells the scheduler, with every health report from now on, that no quorum can count on this store.
    pub fn announce_shutdown(&self) {
        self.meta().ext.findings.lock().is_stopping = true;
    }
}

/// The leader has rejected a conf change. The scheduler would otherwise repeat it until its operator times out.
pub(crate) fn report_rejection<E: Engine>(peer: &Peer<E>, request: &AdminRequest, reason: &str) {
    let mut rejected = RejectedChange::default();
    (rejected.region_id, rejected.reason) = (peer.region.id, reason.to_owned());
    rejected.conf_ver = peer.region.region_epoch.unwrap_or_default().conf_ver;
    rejected.peer_ids = changes_of(request).into_iter().flatten().filter_map(|it| Some(it.peer?.id)).collect();
    peer.context.meta.ext.findings.lock().rejected.insert(peer.region.id, rejected);
}
