//! When a leader has a lease (see [`crate::lease`]).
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

use super::Peer;
use crate::{
    event::{Event, What},
    lease::{Lease, Leases},
};

/// The lease of a peer.
#[derive(Default)]
pub(super) struct LeaseHolder {
    lease: Option<Arc<Lease>>,
    /// Index of a write that is not applied yet, and when it was about to be proposed.
    write: Option<(u64, u64)>,
    /// Somebody was ordered to campaign in this term.
    given_away: bool,
}

impl LeaseHolder {
    /// See [`Peer::take`].
    pub(super) fn take<E: Engine>(&mut self, event: &Event, leases: &Leases<E>) {
        match event.what {
            What::Leads => self.given_away = false,
            What::Deposed | What::Removed | What::Changed(_) => self.end(leases),
            _ => {}
        }
        if event.what == What::Deposed {
            self.write = None;
        }
    }

    /// May somebody rely on it at this moment? It is in use then.
    pub(super) fn allows<E: Engine>(&self, leases: &Leases<E>) -> bool {
        self.lease.as_ref().is_some_and(|lease| leases.allows(lease))
    }

    /// Has somebody read under it since it was renewed?
    pub(super) fn is_used(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.is_used())
    }

    /// Nobody reads under it from now on.
    pub(super) fn end<E: Engine>(&mut self, leases: &Leases<E>) {
        if let Some(lease) = self.lease.take() {
            lease.end();
            leases.close(lease.region_id());
        }
    }

    /// How many have read under it since the last call.
    pub(super) fn take_reads(&self) -> u64 {
        self.lease.as_ref().map_or(0, |lease| lease.take_reads())
    }

    /// An order to campaign is about to leave.
    pub(super) fn give_away<E: Engine>(&mut self, leases: &Leases<E>) {
        self.given_away = true;
        self.end(leases);
    }
}

impl<E: Engine> Peer<E> {
    /// A quorum has answered what was asked at this time, and what was committed by then is applied.
    pub(super) fn extend_lease(&mut self, asked: u64) {
        let Some(until) = self.lease_end(asked) else { return };
        if self.lease.given_away || !self.is_leader() || !self.proposals.changes.is_empty() || self.is_frozen() {
            return;
        }
        if let Some(lease) = &self.lease.lease {
            return lease.extend(until);
        }
        let lease = Arc::new(Lease::new(self.region.clone(), self.peer, self.leadership.term, until));
        self.context.leases.open(lease.clone());
        self.lease.lease = Some(lease);
    }

    /// Writes were proposed, the first of them after this time. One at a time is followed.
    pub(super) fn follow_write(&mut self, asked: u64) {
        if self.lease.write.is_none() {
            self.lease.write = Some((self.node.raft.last_index(), asked));
        }
    }

    /// Everything up to this index is applied.
    pub(super) fn extend_lease_by_writes(&mut self, applied: u64) {
        if let Some((_, asked)) = self.lease.write.take_if(|(index, _)| *index <= applied) {
            self.extend_lease(asked);
        }
    }

    /// Called before anything of a round leaves the peer.
    pub(super) fn end_lease_before_a_change(&mut self) {
        if !self.proposals.changes.is_empty() {
            self.lease.end(&self.context.leases);
        }
    }

    /// Asks again before the lease runs out, if somebody reads under it. Called with every tick.
    pub(super) fn renew_lease(&mut self) {
        let Some(lease) = &self.lease.lease else { return };
        if self.context.leases.runs_out(lease) && lease.take_use() {
            self.reads.ask_anyway();
        }
    }
}
