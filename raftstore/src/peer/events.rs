//! A peer and the stream of its region ([`crate::event`]).
//!
//! What the apply stage has done comes in here, and what becomes of the leadership joins it. Whoever holds something of the region on this store takes
//! every event through one function, in this order:
//!
//! | who | what it holds | where it takes events |
//! |---|---|---|
//! | raft-core | the members as ids, the applied index, where the log begins | `Peer::tell_raft` |
//! | the store's map | the ranges of all regions | [`StoreMeta::take`](crate::meta::StoreMeta::take) |
//! | the peer | the region, and itself in it | `Peer::tell_peer` |
//! | new peers | the other parts of a split | `Peer::start_parts`, in `split.rs` |
//! | the same | which members of the region are lost | `Peer::pass_losses_on`, in `lost_majority.rs` |
//! | splits | the size of the region; who waits for a split | `Splits::take` |
//! | proposals | who waits for writes, and what changes the region | `Proposals::take` |
//! | reads | who waits for reads | `ReadQueue::take` |
//! | the lease | who reads without asking anybody | `LeaseHolder::take` |
//! | locks in memory | which keys are locked, without a word in the log | `Peer::tell_locks`, in `locks.rs` |
//! | the log on disk | what can be deleted | `LogGc::take` |
//! | the peer's life | what is still to be removed | `Peer::tell_end`, in `destroy.rs` |
//! | the scheduler, people | reports, the status page, counters | `Peer::report`, in `status.rs` |
//! | subscribers | whatever they like | [`Subscriber::take`](crate::event::Subscriber::take) |
//!
//! Whoever is new gets a file, and a line in `Peer::take`.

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
    /// The apply stage has worked.
    pub(super) fn on_applied(&mut self, applied: Applied, effects: &mut Effects<E>) -> Result<()> {
        self.splits.grow(applied.growth);
        self.traffic.write(applied.growth.keys_written());
        self.node.show_applied(applied.index);
        let has_events = !applied.events.is_empty();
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

    /// Somebody wants to know of the data that is written from now on. Not while a snapshot is on its way: that would end it at once.
    pub(super) fn on_follow(&mut self, interest: Interest, effects: &mut Effects<E>) -> Result<()> {
        if !self.is_initialized() || self.node.raft.pending_snapshot().is_some() {
            return Ok(());
        }
        effects.apply.push(ApplyWork::Follow { region_id: self.region.id, interest });
        self.take(self.happened(What::Followed { interest, after: self.node.raft.handed_over() }), effects)
    }

    /// Something has happened that is no entry: it takes its place after all that is known to be applied.
    pub(super) fn happened(&self, what: What) -> Event {
        Event { region_id: self.region.id, index: self.applied_index(), term: self.leadership.term, what }
    }

    /// The next event of the region, for everybody on this store.
    pub(super) fn take(&mut self, mut event: Event, effects: &mut Effects<E>) -> Result<()> {
        self.tell_raft(&event);
        let uninitialized = self.tell_store(&mut event)?;
        self.tell_peer(&event);
        let made = effects.created.len();
        self.start_parts(&event, &uninitialized, effects)?;
        self.pass_losses_on(&mut effects.created[made..]);
        let not_leader = self.not_leader();
        self.splits.take(&event, &not_leader);
        self.proposals.take(&event, &not_leader, &self.context.metrics);
        self.reads.take(&event, &not_leader);
        self.lease.take(&event, &self.context.leases);
        self.tell_locks(&event);
        effects.tasks.extend(self.log_gc.take(&event));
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
            // Who is removed has still to hear of it.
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
