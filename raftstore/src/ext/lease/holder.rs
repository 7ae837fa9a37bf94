//! When a leader has a lease (see [`crate::ext::lease`]).
//!
//! It opens and is extended when a read round is answered: a quorum has confirmed the leader since the round began, and everything that was
//! committed by then is applied here. A write that is applied here says the same, since it was proposed. So only a region that is read and not written
//! needs rounds: while somebody reads under the lease, the leader asks again in time. It ends
//!
//! - with the leadership, and with the peer;
//! - when somebody is ordered to campaign. The order may arrive late, and whoever gets it waits for no timeout; so there is no other
//!   lease in this term, whatever becomes of the order;
//! - when a change of the region is proposed, until that is applied: the region that the lease names is the one in the snapshots.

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
    /// Somebody was ordered to campaign in this term.
    is_revoked: bool,
}

impl LeaseHolder {
    /// See [`Peer::on_event`].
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

    /// May somebody rely on it at this moment? It is in use then.
    pub(crate) fn allows<E: Engine>(&self, leases: &Leases<E>) -> bool {
        self.lease.as_ref().is_some_and(|lease| leases.allows(lease))
    }

    /// Has somebody read under it since it was renewed?
    pub(crate) fn is_used(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.is_used())
    }

    /// Nobody reads under it from now on.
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

    /// An order to campaign is about to leave.
    pub(crate) fn revoke<E: Engine>(&mut self, leases: &Leases<E>) {
        self.is_revoked = true;
        self.end(leases);
    }
}

impl<E: Engine> Peer<E> {
    /// A quorum has answered what was asked at this time, and what was committed by then is applied.
    pub(crate) fn extend_lease(&mut self, asked: u64) {
        let Some(until) = self.lease_end(asked) else { return };
        if self.ext.lease.is_revoked || !self.is_leader() || !self.proposals.changes.is_empty() || self.is_frozen() {
            return;
        }
        if let Some(lease) = &self.ext.lease.lease {
            return lease.extend(until);
        }
        let lease = Arc::new(Lease::new(self.region.clone(), self.peer, self.leadership.term, until));
        self.context.leases.open(lease.clone());
        self.ext.lease.lease = Some(lease);
    }

    /// Writes were proposed, the first of them after this time. One at a time is followed.
    pub(crate) fn track_write(&mut self, asked: u64) {
        if self.ext.lease.write.is_none() {
            self.ext.lease.write = Some((self.node.raft.last_index(), asked));
        }
    }

    /// Everything up to this index is applied.
    pub(crate) fn extend_lease_by_writes(&mut self, applied: u64) {
        if let Some((_, asked)) = self.ext.lease.write.take_if(|(index, _)| *index <= applied) {
            self.extend_lease(asked);
        }
    }

    /// Called before anything of a round leaves the peer.
    pub(crate) fn end_lease_before_a_change(&mut self) {
        if !self.proposals.changes.is_empty() {
            self.ext.lease.end(&self.context.leases);
        }
    }

    /// Asks again before the lease runs out, if somebody reads under it. Called with every tick.
    pub(crate) fn renew_lease(&mut self) {
        let Some(lease) = &self.ext.lease.lease else { return };
        if self.context.leases.runs_out(lease) && lease.take_use() {
            self.reads.force_round();
        }
    }
}
