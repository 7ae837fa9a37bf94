//! Opens, extends and ends a leader's lease.
//!
//! A completed ReadIndex round or an applied write extends it: both show that a quorum has confirmed the leader, and
//! that all earlier commits are applied. A region that is only read renews its lease with extra rounds. The lease ends:
//!
//! - when the leader steps down or is destroyed;
//! - for the rest of the term, when the leader sends `MsgTimeoutNow`, which may arrive late and bypasses all timeouts;
//! - from the proposal of an epoch change until it is applied;
//! - when the replica cannot apply an entry, or a failed stage drops a write ([`Leases::halt`]).

use std::sync::Arc;

use storage::Engine;

use super::{Lease, Leases};
use crate::{
    event::{EventKind, RegionEvent},
    peer::Peer,
};

/// The lease of a peer.
#[derive(Default)]
pub(crate) struct LeaseHolder {
    lease: Option<Arc<Lease>>,
    /// Index of a write that is not applied yet, and when it was about to be proposed.
    write: Option<(u64, u64)>,
    /// Whether the leader has sent `MsgTimeoutNow` in this term.
    is_revoked: bool,
}

impl LeaseHolder {
    /// Handles an event; see [`Peer::on_event`].
    pub(crate) fn on_event<E: Engine>(&mut self, event: &RegionEvent, leases: &Leases<E>) {
        match event.kind {
            EventKind::BecameLeader => self.is_revoked = false,
            EventKind::SteppedDown | EventKind::Removed | EventKind::Changed(_) => self.end(leases),
            _ => {}
        }
        if event.kind == EventKind::SteppedDown {
            self.write = None;
        }
    }

    /// Whether the lease is valid now. Marks it as used.
    pub(crate) fn allows<E: Engine>(&self, leases: &Leases<E>) -> bool {
        self.lease.as_ref().is_some_and(|lease| leases.allows(lease))
    }

    /// Whether a read has used the lease since its renewal.
    pub(crate) fn is_used(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.is_used())
    }

    /// Ends the lease.
    pub(crate) fn end<E: Engine>(&mut self, leases: &Leases<E>) {
        if let Some(lease) = self.lease.take() {
            lease.end();
            leases.close(lease.region_id());
        }
    }

    /// How many have read under it since the last call.
    pub(crate) fn take_reads(&self) -> u64 {
        self.lease.as_ref().map_or(0, |lease| lease.take_reads())
    }

    /// Ends the lease for this term, before `MsgTimeoutNow` is sent.
    pub(crate) fn revoke<E: Engine>(&mut self, leases: &Leases<E>) {
        self.is_revoked = true;
        self.end(leases);
    }
}

impl<E: Engine> Peer<E> {
    /// Called before anything of a round leaves the peer.
    pub(in crate::ext) fn end_lease_before_a_change(&mut self) {
        if !self.proposals.changes.is_empty() {
            self.ext.lease.end(&self.context.leases);
        }
    }

    /// Requests a ReadIndex round if a lease in use is about to expire. Called at every tick.
    pub(in crate::ext) fn renew_lease(&mut self) {
        let Some(lease) = &self.ext.lease.lease else { return };
        if self.context.leases.runs_out(lease) && lease.take_use() {
            self.reads.force_round();
        }
    }
}

/// Extends the lease: a quorum has confirmed a request sent at `started`, and all that was committed by then is
/// applied.
pub(crate) fn extend<E: Engine>(peer: &mut Peer<E>, started: u64) {
    let Some(until) = peer.lease_end(started) else { return };
    if peer.ext.lease.is_revoked || !peer.is_leader() || !peer.proposals.changes.is_empty() || peer.is_frozen() {
        return;
    }
    if let Some(lease) = &peer.ext.lease.lease {
        return lease.extend(until);
    }
    let lease = Arc::new(Lease::new(peer.region.clone(), peer.peer, peer.leadership.term, until));
    peer.context.leases.open(lease.clone());
    peer.ext.lease.lease = Some(lease);
}

/// Remembers that writes were proposed after `started`, so that their commit extends the lease. Tracks one at a time.
pub(crate) fn track_write<E: Engine>(peer: &mut Peer<E>, started: u64) {
    if peer.ext.lease.write.is_none() {
        peer.ext.lease.write = Some((peer.node.raft.last_index(), started));
    }
}

/// Extends the lease if the tracked write is applied. Nothing may have been proposed since the events up to `applied`.
pub(crate) fn extend_by_writes<E: Engine>(peer: &mut Peer<E>, applied: u64) {
    if let Some((_, started)) = peer.ext.lease.write.take_if(|(index, _)| *index <= applied) {
        extend(peer, started);
    }
}
