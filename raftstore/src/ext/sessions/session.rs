//! One session: the latest call of each slot, and the items of it that were applied.
//!
//! Invariant: [`Session::unite`] loses nothing that either side knows, so the order of splits and merges is irrelevant.

use std::{cmp::Ordering, ops::Range};

use proto::{
    extpb::{self, AppliedItems, WriteId},
    session::SLOTS,
};

/// Whether a write of `count` changes may have this id. A compare-and-swap needs one further item number.
pub(super) fn is_valid(id: &WriteId, count: usize) -> bool {
    let end = u128::from(id.first_item) + (u128::from(id.spare_items) + 1) * count as u128;
    id.slot < SLOTS && id.call > 0 && end < u64::MAX.into()
}

/// The item numbers of the change at `position` of a write with a valid id.
pub(super) fn items_of(id: &WriteId, position: usize) -> Range<u64> {
    let start = id.first_item + position as u64 * (id.spare_items + 1);
    start..start + id.spare_items + 1
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Session {
    pub(super) stamp: u64,
    slots: Vec<Slot>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Slot {
    call: u64,
    /// Sorted, and neither overlapping nor adjacent.
    applied: Vec<Range<u64>>,
}

impl Slot {
    pub(super) fn has_any(&self, items: &Range<u64>) -> bool {
        let next = self.applied.partition_point(|run| run.end <= items.start);
        self.applied.get(next).is_some_and(|run| run.start < items.end)
    }

    pub(super) fn insert(&mut self, items: Range<u64>) {
        if self.applied.is_empty() {
            return self.applied.push(items);
        }
        let first = self.applied.partition_point(|run| run.end < items.start);
        let end = self.applied.partition_point(|run| run.start <= items.end);
        let touched = self.applied.drain(first..end);
        let joined = touched.fold(items, |all, run| all.start.min(run.start)..all.end.max(run.end));
        self.applied.insert(first, joined);
    }
}

impl Session {
    /// Advances a slot to `call`. `None` if it already has a later one.
    pub(super) fn enter(&mut self, slot: usize, call: u64) -> Option<&mut Slot> {
        if self.slots.len() <= slot {
            self.slots.resize_with(slot + 1, Slot::default);
        }
        let slot = &mut self.slots[slot];
        match call.cmp(&slot.call) {
            Ordering::Less => return None,
            Ordering::Equal => {}
            Ordering::Greater => slot.applied.clear(),
        }
        slot.call = call;
        Some(slot)
    }

    pub(super) fn unite(&mut self, other: Self) {
        self.stamp = self.stamp.max(other.stamp);
        for (index, theirs) in other.slots.into_iter().enumerate() {
            if let Some(ours) = self.enter(index, theirs.call) {
                theirs.applied.into_iter().for_each(|run| ours.insert(run));
            }
        }
    }

    pub(super) fn to_record(&self) -> extpb::Session {
        let mut record = extpb::Session::default();
        (record.stamp, record.calls) = (self.stamp, self.slots.iter().map(|slot| slot.call).collect());
        for (index, slot) in (0..).zip(&self.slots) {
            if !matches!(slot.applied[..], [Range { start: 0, end: 1 }]) {
                record.items.extend(slot.applied.iter().map(|run| {
                    let mut items = AppliedItems::default();
                    (items.slot, items.start, items.end) = (index, run.start, run.end);
                    items
                }));
            }
        }
        record
    }

    /// Every recorded call has applied at least one item.
    pub(super) fn from_record(record: &extpb::Session) -> Self {
        let mut slots: Vec<_> = record.calls.iter().map(|&call| Slot { call, applied: Vec::new() }).collect();
        for items in record.items.iter().filter(|items| items.start < items.end) {
            if let Some(slot) = slots.get_mut(items.slot as usize) {
                slot.insert(items.start..items.end);
            }
        }
        slots.iter_mut().filter(|slot| slot.call > 0 && slot.applied.is_empty()).for_each(|slot| slot.insert(0..1));
        Self { stamp: record.stamp, slots }
    }
}
