//! Tracks whether the region is oversized and has no split key.
//!
//! Invariant: [`Router::unsplittable_regions`](crate::Router::unsplittable_regions) lists the region while this peer
//! leads it and the peer's last scan had that result.

use storage::{Engine, boundary::EXACT_SPLITS_ARE_OFF};

use super::Peer;
use crate::{
    event::{Cause, Change, Event, What},
    refusal::Refusal,
    split::{Checked, Unsplittable, is_oversized},
};

impl<E: Engine> Peer<E> {
    pub(super) fn exact_splits(&self) -> bool {
        self.context.meta.features().exact_splits()
    }

    /// Whether the region should be scanned for its size.
    pub(super) fn is_split_check_due(&self) -> bool {
        let is_usually_due = self.splits.size.is_check_due(&self.context.config.split);
        let has_changed = |last: &Unsplittable| self.awaits_exact_split() || last.has_changed(is_usually_due);
        let has_shrunk = self.splits.size.is_shrink_check_due(&self.context.config.split);
        self.splits.unsplittable.as_ref().map_or(is_usually_due || has_shrunk, has_changed)
    }

    /// Whether the region could not be split, and exact splits have been allowed since.
    pub(super) fn awaits_exact_split(&self) -> bool {
        self.splits.unsplittable.as_ref().is_some_and(|last| last.may_split_now(self.exact_splits()))
    }

    /// Records a scan that found no split key.
    pub(super) fn note_no_split_key(&mut self, found: &Checked) {
        let was_exact = self.splits.scan_began_exact && self.exact_splits();
        let is_oversized = is_oversized(found, &self.context.config.split);
        self.splits.unsplittable = is_oversized.then(|| Unsplittable::new(found, was_exact));
        self.list_unsplittable(self.is_leader());
    }

    /// See [`Peer::take`].
    pub(super) fn tell_unsplittable(&mut self, event: &Event) {
        match event.what {
            What::Changed(Change { cause: Cause::Split(_) | Cause::Snapshot(_), .. }) | What::Removed => {
                self.splits.unsplittable = None;
            }
            What::Leads | What::Deposed => {}
            _ => return,
        }
        self.list_unsplittable(event.what == What::Leads);
    }

    fn list_unsplittable(&self, leads: bool) {
        self.context.meta.lock().set_unsplittable(self.region.id, leads && self.splits.unsplittable.is_some());
    }

    /// The response to a request to split in the middle, if the scan found no split key.
    pub(super) fn no_split_key(&self, found: &Checked) -> Refusal {
        let cause = "the region has no possible split key";
        let is_exact_possible = found.keys > 1 && proto::keyspace::of_region(&self.region).is_none();
        self.admin_refused(match is_exact_possible && !self.exact_splits() {
            true => format!("{cause}: {EXACT_SPLITS_ARE_OFF}"),
            false => cause.to_owned(),
        })
    }
}
