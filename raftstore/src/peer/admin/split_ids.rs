//! A leader's requests to the scheduler for the ids of a split.
//!
//! Owner: the peer. Invariant: the ids exceed all that this store knew at the time of the request. Otherwise the
//! scheduler has lost state, for example by a restore from a backup, and is reusing ids.

use bytes::Bytes;
use proto::metapb::Region;
use slog::error;
use storage::Engine;

use super::split_wait::{SplitWait, WaitEvent};
use crate::{
    env::SplitIds,
    message::Waiting,
    peer::{Effects, Peer},
};

/// A request to the scheduler for the ids of a split.
pub struct SplitQuestion {
    /// The peer's sequence number of this request.
    pub number: u64,
    /// The region at the time of the request.
    pub region: Region,
    /// How many new regions there will be.
    pub new_regions: u32,
}

/// The state of a peer's requests, of which at most one is awaited.
#[derive(Default)]
pub(super) struct IdRequests {
    last_number: u64,
    /// The largest id that the store knew at the time of the last request.
    known_id: u64,
    is_waiting: bool,
    pub(super) wait: SplitWait,
}

impl IdRequests {
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting
    }
}

impl<E: Engine> Peer<E> {
    pub(super) fn request_ids(&mut self, keys: Vec<Bytes>, waiting: Waiting, effects: &mut Effects<E>) {
        let ids = &mut self.splits.ids;
        ids.last_number += 1;
        ids.known_id = self.context.meta.lock().largest_id();
        ids.is_waiting = true;
        let (number, new_regions) = (ids.last_number, keys.len() as u32);
        effects.questions.push(SplitQuestion { number, region: (*self.region).clone(), new_regions });
        self.on_wait_event(WaitEvent::Requested { number, keys, waiting });
    }

    /// Handles the scheduler's response to the request with this number.
    pub(crate) fn on_split_ids(&mut self, number: u64, ids: SplitIds) {
        let is_awaited = self.splits.ids.is_waiting && self.splits.ids.last_number == number;
        let ids = if is_awaited { self.check_allocated_ids(ids) } else { ids };
        self.on_wait_event(WaitEvent::Response { number, ids });
    }

    pub(super) fn on_wait_event(&mut self, event: WaitEvent) {
        if self.splits.ids.is_waiting {
            self.splits.ids.is_waiting = self.wait_for_ids(event);
        }
    }

    /// Rejects ids that this store knows to be in use. The scheduler learns the other stores' ids before it allocates
    /// any.
    fn check_allocated_ids(&self, ids: SplitIds) -> SplitIds {
        let (ids, known_id) = (ids?, self.splits.ids.known_id);
        let each = || ids.iter().flat_map(|ids| ids.new_peer_ids.iter().chain([&ids.new_region_id]).copied());
        if let Some(used) = each().find(|id| *id <= known_id) {
            error!(self.logger, "the scheduler allocated an id twice; was it restored from an old backup?";
                "id" => used, "largest_known_id" => known_id);
            return Err(format!("allocated id {used}, but ids up to {known_id} are in use"));
        }
        let mut meta = self.context.meta.lock();
        each().for_each(|id| meta.note_id(id));
        drop(meta);
        Ok(ids)
    }
}
