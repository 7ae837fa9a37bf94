//! Tracks whether the region is oversized and has no split key.
//!
//! Such a region can grow without limit, so a scan after every fixed amount of writes would take quadratic time in all.
//! It is scanned again when it has changed by a fraction of its size.
//!
//! Invariant: [`Router::unsplittable_regions`](crate::Router::unsplittable_regions) lists the region while this peer
//! leads it and the peer's last scan had that result.

use storage::{Engine, boundary::EXACT_SPLITS_ARE_OFF};

use super::checker::is_oversized;
use crate::{
    batch::Router,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    meta::StoreMeta,
    peer::Peer,
    refusal::Refusal,
    split::{Checked, Growth},
};

/// The region is scanned again when its size divided by this number has been written or deleted.
const CHANGE_FRACTION: u64 = 4;

/// A scan of fewer bytes is so cheap that it follows the usual schedule.
const CHEAP_SCAN_BYTES: u64 = 1 << 20;

/// The result of the last scan of such a region, and what happened since.
#[derive(Debug)]
pub(crate) struct Unsplittable {
    bytes: u64,
    keys: u64,
    /// Whether the scan could choose exact split keys.
    was_exact: bool,
    since: Growth,
}

impl Unsplittable {
    pub(crate) fn new(found: &Checked, was_exact: bool) -> Self {
        Self { bytes: found.bytes, keys: found.keys, was_exact, since: Growth::default() }
    }

    pub(crate) fn grow(&mut self, growth: Growth) {
        self.since.add(growth);
    }

    /// Whether exact splits have been allowed since the scan.
    pub(crate) fn may_split_now(&self, exact_splits: bool) -> bool {
        exact_splits && !self.was_exact
    }

    /// Whether the region has changed enough for another scan. `is_usually_due` is the rule for other regions.
    pub(crate) fn has_changed(&self, is_usually_due: bool) -> bool {
        let Growth { put_bytes, put_keys, deleted_keys, deleted_ranges, .. } = self.since;
        let has_grown = match self.bytes < CHEAP_SCAN_BYTES {
            true => is_usually_due,
            false => put_bytes * CHANGE_FRACTION >= self.bytes || put_keys * CHANGE_FRACTION >= self.keys,
        };
        has_grown || deleted_ranges > 0 || deleted_keys * CHANGE_FRACTION >= self.keys
    }
}

impl<E: Engine> Peer<E> {
    pub(in crate::ext) fn exact_splits(&self) -> bool {
        self.context.meta.features().exact_splits()
    }

    /// Whether the region could not be split, and exact splits have been allowed since.
    pub(in crate::ext) fn awaits_exact_split(&self) -> bool {
        self.ext.unsplittable.as_ref().is_some_and(|last| last.may_split_now(self.exact_splits()))
    }

    /// See [`Peer::on_event`].
    pub(in crate::ext) fn update_unsplittable(&mut self, event: &RegionEvent) {
        match &event.kind {
            EventKind::Changed(change) if change.successors().is_some() => self.ext.unsplittable = None,
            EventKind::Changed(RegionChange { cause: ChangeCause::Snapshot(_), .. }) | EventKind::Removed => {
                self.ext.unsplittable = None;
            }
            EventKind::BecameLeader | EventKind::SteppedDown => {}
            _ => return,
        }
        self.list_unsplittable(event.kind == EventKind::BecameLeader);
    }

    fn list_unsplittable(&self, leads: bool) {
        self.context.meta.lock().set_unsplittable(self.region.id, leads && self.ext.unsplittable.is_some());
    }
}

impl<E: Engine> Router<E> {
    /// The regions that this store leads which exceed a size limit and have no possible split key, in order.
    pub fn unsplittable_regions(&self) -> Vec<u64> {
        self.meta().lock().ext.unsplittable.iter().copied().collect()
    }
}

impl StoreMeta {
    pub(in crate::ext) fn set_unsplittable(&mut self, region_id: u64, is_unsplittable: bool) {
        match is_unsplittable {
            true => self.ext.unsplittable.insert(region_id),
            false => self.ext.unsplittable.remove(&region_id),
        };
    }
}

/// Whether a region whose last scan found no split key is to be scanned again. `None` for any other region.
pub(crate) fn is_rescan_due<E: Engine>(peer: &Peer<E>, has_grown: bool) -> Option<bool> {
    peer.ext.unsplittable.as_ref().map(|last| peer.awaits_exact_split() || last.has_changed(has_grown))
}

/// Records whether the scan that starts may choose exact split keys.
pub(crate) fn note_scan_start<E: Engine>(peer: &mut Peer<E>) {
    peer.ext.scan_began_exact = peer.exact_splits();
}

/// Records a scan that found no split key. Returns the error for a request that waited for it.
pub(crate) fn on_no_split_key<E: Engine>(peer: &mut Peer<E>, found: &Checked) -> Refusal {
    let was_exact = peer.ext.scan_began_exact && peer.exact_splits();
    let is_oversized = is_oversized(found, &peer.context.config.split);
    peer.ext.unsplittable = is_oversized.then(|| Unsplittable::new(found, was_exact));
    peer.list_unsplittable(peer.is_leader());

    let cause = "the region has no possible split key";
    let is_exact_possible = found.keys > 1 && proto::keyspace::of_region(&peer.region).is_none();
    peer.admin_refused(match is_exact_possible && !peer.exact_splits() {
        true => format!("{cause}: {EXACT_SPLITS_ARE_OFF}"),
        false => cause.to_owned(),
    })
}
