//! Distributes a region's events ([`crate::event`]).
//!
//! Every event passes through `Peer::take`, which gives it to these components in order:
//!
//! | Component | Its state | Handler |
//! |---|---|---|
//! | raft-core | configuration, applied index, first index | `Peer::tell_raft` |
//! | region map | the ranges of all regions | [`StoreMeta::take`](crate::meta::StoreMeta::take) |
//! | peer | its region and its role | `Peer::tell_peer` |
//! | new peers | the other parts of a split | `Peer::start_parts`, in `split.rs` |
//! | new peers | which members are lost | `Peer::pass_losses_on`, in `lost_majority.rs` |
//! | splits | the region's size, pending splits | `Splits::take` |
//! | merges | whether the region is frozen | `Peer::tell_merge`, in `merge.rs` |
//! | proposals | pending writes and epoch changes | `Proposals::take` |
//! | reads | pending reads | `ReadQueue::take` |
//! | lease | whether reads may skip ReadIndex | `LeaseHolder::take` |
//! | in-memory locks | locks that are not in the log | `Peer::tell_locks`, in `locks.rs` |
//! | log GC | which entries can be deleted | `LogGc::take` |
//! | unsplittable regions | whether the store lists this one | `Peer::tell_unsplittable`, in `unsplittable.rs` |
//! | destruction | what remains to be deleted | `Peer::tell_end`, in `destroy.rs` |
//! | reporting | heartbeats, status, metrics | `Peer::report`, in `status.rs` |
//! | subscribers | their own | [`Subscriber::take`](crate::event::Subscriber::take) |
//!
//! A new component gets its own file and a call in `Peer::take`.

use std::collections::BTreeSet;

use storage::Engine;

use super::{Effects, Peer};
use crate::{
    error::Result,
    event::{Cause, Change, Event, Interest, What},
    message::{Applied, ApplyWork},
    region::peer_on_store,
};

impl<E: Engine> Peer<E> {
    /// Handles a report from the apply worker.
    pub(super) fn on_applied(&mut self, applied: Applied, effects: &mut Effects<E>) -> Result<()> {
        self.splits.grow(applied.growth);
        self.traffic.write(applied.growth.keys_written());
        self.node.show_applied(applied.index);
        let has_events = !applied.events.is_empty();
        self.context.meta.new_expiries.note(self.region.id, applied.growth.earliest_expiry);
        for event in applied.events {
            self.take(event, effects)?;
        }
        if self.is_serving() {
            self.node.advance_apply_to(applied.index);
            if has_events {
                self.assert_configuration();
            }
            self.proposals.changes.applied_to(applied.index);
            self.extend_lease_by_writes(applied.index);
            self.hurry_changes();
            self.leave_joint();
            self.remove_gone();
        }
        Ok(())
    }

    /// Starts a subscription to the region's writes, unless a pending snapshot would end it at once.
    pub(super) fn on_follow(&mut self, interest: Interest, effects: &mut Effects<E>) -> Result<()> {
        if !self.is_initialized() || self.node.raft.pending_snapshot().is_some() {
            return Ok(());
        }
        effects.apply.push(ApplyWork::Follow { region_id: self.region.id, interest });
        self.take(self.happened(What::Followed { interest, after: self.node.raft.handed_over() }), effects)
    }

    /// An event that no entry caused, at the peer's current applied index and term.
    pub(super) fn happened(&self, what: What) -> Event {
        Event { region_id: self.region.id, index: self.applied_index(), term: self.leadership.term, what }
    }

    /// Passes the region's next event to every component.
    pub(super) fn take(&mut self, mut event: Event, effects: &mut Effects<E>) -> Result<()> {
        self.tell_raft(&event);
        let uninitialized = self.tell_store(&mut event)?;
        self.tell_peer(&event);
        let made = effects.created.len();
        self.start_parts(&event, &uninitialized, effects)?;
        self.pass_losses_on(&mut effects.created[made..]);
        let not_leader = self.not_leader();
        self.splits.take(&event, &not_leader);
        self.tell_merge(&event)?;
        self.proposals.take(&event, &not_leader, &self.context.metrics);
        self.reads.take(&event, &not_leader);
        self.lease.take(&event, &self.context.leases);
        self.tell_locks(&event);
        effects.tasks.extend(self.log_gc.take(&event));
        self.tell_unsplittable(&event);
        self.tell_end(&event, effects);
        self.report(&event, effects);
        self.context.subscribers.tell(&event);
        Ok(())
    }

    fn tell_raft(&mut self, event: &Event) {
        match &event.what {
            What::Changed(Change { cause: Cause::Members(change), after, .. }) => {
                self.count_lost_in(after);
                self.change_configuration(change);
            }
            What::Changed(Change { cause: Cause::Snapshot(id), .. }) => {
                self.node.mut_store().finish_restore(*id);
                self.node.on_persisted(self.readies.persisted);
            }
            What::Deposed => {
                self.node.mut_store().cancel_generation();
                self.node.set_skip_commit_broadcast(true);
            }
            _ => {}
        }
        if event.what != What::Removed {
            self.node.advance_apply_to(event.index);
        }
        if let What::LogCompacted(truncated) = event.what {
            let count = self.node.mut_store().compact(truncated, event.index);
            self.context.metrics.entries_compacted.add(count);
        }
    }

    /// Returns the parts of a split that have an uninitialised peer here.
    fn tell_store(&self, event: &mut Event) -> Result<BTreeSet<u64>> {
        let mut meta = self.context.meta.lock();
        if let What::Changed(Change { cause: Cause::Split(split), .. }) = &mut event.what {
            self.skip_ended(split)?;
        }
        Ok(meta.take(event))
    }

    fn tell_peer(&mut self, event: &Event) {
        let What::Changed(change) = &event.what else { return };
        self.region = change.after.clone();
        self.peer = *peer_on_store(&self.region, self.context.store_id)
            .expect("invariant S-MEMBER: the changed region must contain this peer; its removal is a separate event");
        if matches!(change.cause, Cause::Members(_)) {
            // A removed peer must stay addressable, so that it can learn of the commit.
            let removed =
                change.before.peers.iter().filter(|before| self.region.peers.iter().all(|p| p.id != before.id));
            self.membership.strangers.extend(removed.map(|peer| (peer.id, *peer)));
        }
        if matches!(change.cause, Cause::Snapshot(_)) {
            self.membership.strangers.clear();
            self.end_damage();
        }
    }
}
