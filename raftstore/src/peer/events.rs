//! Distributes a region's events ([`crate::event`]).
//!
//! Every event passes through `Peer::on_event`, which gives it to these components in order:
//!
//! | Component | Its state | Handler |
//! |---|---|---|
//! | raft-core | configuration, applied index, first index | `Peer::update_raft` |
//! | region map | the ranges of all regions | [`StoreMeta::on_event`](crate::meta::StoreMeta::on_event) |
//! | peer | its region and its role | `Peer::update_region` |
//! | new peers | the other parts of a split | `Peer::start_new_peers`, in `split.rs` |
//! | splits | the region's size, pending splits | `Peer::update_splits` |
//! | proposals | pending writes and epoch changes | `Proposals::on_event` |
//! | reads | pending reads | `ReadQueue::on_event` |
//! | extensions | their own | `hooks::on_event` |
//! | log GC | which entries can be deleted | `LogGc::on_event` |
//! | destruction | what remains to be deleted | `Peer::on_peer_removed`, in `destroy.rs` |
//! | reporting | heartbeats, status, metrics | `Peer::report`, in `report/` |
//! | subscribers | their own | [`EventSubscriber::on_event`](crate::event::EventSubscriber::on_event) |

use std::collections::BTreeSet;

use storage::Engine;

use super::{Effects, Peer};
use crate::{
    error::Result,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    ext::{self, hooks},
    message::ApplyReport,
    region::peer_on_store,
};

impl<E: Engine> Peer<E> {
    /// Handles a report from the apply worker.
    pub(crate) fn on_applied(&mut self, applied: ApplyReport, effects: &mut Effects<E>) -> Result<()> {
        hooks::before_applied(self, &applied);
        self.splits.size.grow(applied.growth);
        self.traffic.write(applied.growth.keys_written());
        self.node.advance_visible_to(applied.index);
        let has_events = !applied.events.is_empty();
        for event in applied.events {
            self.on_event(event, effects)?;
        }
        if self.is_serving() {
            self.node.advance_apply_to(applied.index);
            if has_events {
                self.assert_configuration();
            }
            self.proposals.changes.applied_to(applied.index);
            ext::lease::extend_by_writes(self, applied.index);
            self.update_commit_broadcast();
            self.leave_joint();
            ext::recovery::remove_lost_member(self);
        }
        Ok(())
    }

    /// An event that no entry caused, at the peer's current applied index and term.
    pub(crate) fn local_event(&self, kind: EventKind) -> RegionEvent {
        RegionEvent { region_id: self.region.id, index: self.applied_index(), term: self.leadership.term, kind }
    }

    /// Passes the region's next event to every component.
    pub(crate) fn on_event(&mut self, mut event: RegionEvent, effects: &mut Effects<E>) -> Result<()> {
        self.update_raft(&event);
        let uninitialized = self.update_region_map(&mut event)?;
        self.update_region(&event);
        let first_new = effects.created.len();
        self.start_new_peers(&event, &uninitialized, effects)?;
        let not_leader = self.not_leader();
        self.update_splits(&event, &not_leader);
        self.proposals.on_event(&event, &not_leader, &self.context.metrics);
        self.reads.on_event(&event, &not_leader);
        hooks::on_event(self, &event, &mut effects.created[first_new..])?;
        effects.tasks.extend(self.log_gc.on_event(&event));
        self.on_peer_removed(&event, effects);
        self.report(&event, effects);
        self.context.subscribers.notify(&event);
        Ok(())
    }

    fn update_raft(&mut self, event: &RegionEvent) {
        match &event.kind {
            EventKind::Changed(RegionChange { cause: ChangeCause::ConfChange(change), after, .. }) => {
                ext::recovery::update_lost_members(self, after);
                self.change_configuration(change);
            }
            EventKind::Changed(RegionChange { cause: ChangeCause::Snapshot(id), .. }) => {
                self.node.mut_store().finish_restore(*id);
                self.node.on_persisted(self.readies.persisted);
            }
            EventKind::SteppedDown => {
                self.node.mut_store().cancel_generation();
                self.node.set_skip_commit_broadcast(true);
            }
            _ => {}
        }
        if event.kind != EventKind::Removed {
            self.node.advance_apply_to(event.index);
        }
        if let EventKind::LogCompacted(truncated) = event.kind {
            let count = self.node.mut_store().compact(truncated, event.index);
            self.context.metrics.entries_compacted.add(count);
        }
    }

    /// Returns the parts of a split that have an uninitialised peer here.
    fn update_region_map(&self, event: &mut RegionEvent) -> Result<BTreeSet<u64>> {
        let mut meta = self.context.meta.lock();
        if let EventKind::Changed(RegionChange { cause: ChangeCause::Split(split), .. }) = &mut event.kind {
            self.skip_destroyed(split)?;
        }
        Ok(meta.on_event(event))
    }

    fn update_region(&mut self, event: &RegionEvent) {
        let EventKind::Changed(change) = &event.kind else { return };
        self.region = change.after.clone();
        self.peer = *peer_on_store(&self.region, self.context.store_id)
            .expect("invariant S-MEMBER: the changed region must contain this peer; its removal is a separate event");
        if matches!(change.cause, ChangeCause::ConfChange(_)) {
            // A removed peer must stay addressable, so that it can learn of the commit.
            let removed =
                change.before.peers.iter().filter(|before| self.region.peers.iter().all(|p| p.id != before.id));
            self.membership.peer_cache.extend(removed.map(|peer| (peer.id, *peer)));
        }
        if matches!(change.cause, ChangeCause::Snapshot(_)) {
            self.membership.peer_cache.clear();
        }
    }
}
