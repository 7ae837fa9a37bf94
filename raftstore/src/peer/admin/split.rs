//! A peer's part in a split, from the size check to the new peers.
//!
//! 1. A background scan finds that the region is too large, or the leader receives a split request.
//! 2. The leader requests ids from the scheduler, and keeps serving (`split_ids.rs`).
//! 3. When they arrive, it proposes the split if that is still safe (`split_wait.rs`).
//! 4. The apply worker writes the states of all parts in one synced batch. On the event (see `events.rs`), each peer
//!    shrinks its region and creates the peers of the other parts. The leader makes them start elections at once, and
//!    reports all parts to the scheduler together, so that every key has a region.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use proto::{metapb::Region, raft_cmdpb::BatchSplitRequest, raft_serverpb::PeerState};
use storage::{Engine, boundary};

use super::{split_ids::IdRequests, split_wait::WaitEvent};
use crate::{
    command::AdminCallback,
    epoch::EpochRule,
    error::Result,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent, Split},
    ext,
    message::{SplitCheckTask, SplitChecked, Task, Waiting},
    peer::{Effects, Peer},
    records::region_state,
    refusal::Refusal,
    split::{CutPolicy, RegionSize, check_split_keys},
};

/// The most that an id takes in a log entry, with its share of the framing.
const MAX_ID_BYTES: usize = 16;

/// A peer's split state.
#[derive(Default)]
pub(crate) struct Splits {
    pub(crate) size: RegionSize,
    pub(super) ids: IdRequests,
    /// The callback of a request to split in the middle, which waits for the scan.
    halving: Option<AdminCallback>,
    /// All parts of the last split of this region that the peer has seen applied.
    last_parts: Vec<Arc<Region>>,
}

impl Splits {
    /// Whether a requested split is not yet proposed.
    pub(crate) fn is_pending(&self) -> bool {
        self.ids.is_waiting() || self.halving.is_some()
    }
}

impl<E: Engine> Peer<E> {
    /// Handles an event; see [`Peer::on_event`]. Splits that can no longer be proposed fail with `not_leader`.
    pub(crate) fn update_splits(&mut self, event: &RegionEvent, not_leader: &Refusal) {
        if let EventKind::Changed(change) = &event.kind
            && let Some(parts) = change.successors()
        {
            self.splits.size.reset();
            self.splits.last_parts = parts.to_vec();
            if let Some(callback) = self.splits.halving.take() {
                callback(Err(Refusal::EpochNotMatch { current: owned(parts) }));
            }
        }
        match &event.kind {
            EventKind::Changed(RegionChange { cause: ChangeCause::Snapshot(_), .. }) => {
                self.refuse_splits(not_leader);
                self.splits.size.reset();
                self.splits.last_parts.clear();
            }
            EventKind::SteppedDown => self.refuse_splits(not_leader),
            _ => {}
        }
    }

    /// Fails the splits that are not yet proposed.
    pub(crate) fn refuse_splits(&mut self, refusal: &Refusal) {
        self.on_wait_event(WaitEvent::Cancelled(refusal.clone()));
        if let Some(callback) = self.splits.halving.take() {
            callback(Err(refusal.clone()));
        }
    }

    /// Whether a split waits for its ids, or a change of the version is proposed and not yet applied.
    pub fn is_splitting(&self) -> bool {
        self.splits.ids.is_waiting() || self.proposals.changes.overtaking(EpochRule::DATA).is_some()
    }

    /// The region's approximate bytes and keys. As in TiKV's heartbeats, zero bytes mean that the size is unknown, and
    /// the scheduler keeps its previous value.
    pub(crate) fn approximate_size(&self) -> (u64, u64) {
        match self.splits.size.is_known() {
            true => (self.splits.size.bytes().max(1), self.splits.size.keys()),
            false => (0, 0),
        }
    }

    /// Upper bounds of the region's bytes and keys, if this peer has scanned it.
    pub fn size_bound(&self) -> Option<(u64, u64)> {
        self.splits.size.bound()
    }

    /// The regions for an `EpochNotMatch` response: this one, and the other parts of its last split.
    pub(crate) fn current_regions(&self) -> Vec<Region> {
        let siblings = self.splits.last_parts.iter().filter(|part| part.id != self.region.id);
        let meta = self.context.meta.lock();
        let newest = siblings.map(|part| meta.region(part.id).unwrap_or(&**part).clone());
        [(*self.region).clone()].into_iter().chain(newest).collect()
    }

    pub(crate) fn on_split_check_tick(&mut self, effects: &mut Effects<E>) {
        self.splits.size.on_check_tick();
        self.on_wait_event(WaitEvent::Tick);
        self.check_size(effects);
    }

    /// Checks the size between two periodic checks, which a bulk load would outrun.
    pub(crate) fn check_size_after_burst(&mut self, effects: &mut Effects<E>) {
        if self.splits.size.has_burst(&self.context.config.split) {
            self.check_size(effects);
        }
    }

    fn check_size(&mut self, effects: &mut Effects<E>) {
        if self.is_leader() && !self.is_splitting() && self.is_split_check_due() {
            self.start_scan(CutPolicy::Limits, effects);
        }
    }

    /// Whether the region should be scanned for its size.
    pub(crate) fn is_split_check_due(&self) -> bool {
        let (size, limits) = (&self.splits.size, &self.context.config.split);
        let has_grown = size.is_check_due(limits);
        ext::exact_split::is_rescan_due(self, has_grown)
            .unwrap_or_else(|| has_grown || size.is_shrink_check_due(limits))
    }

    /// Starts a scan of the region, unless one is running.
    pub(crate) fn start_scan(&mut self, policy: CutPolicy, effects: &mut Effects<E>) {
        if self.splits.size.is_scanning() {
            return;
        }
        let scan = self.splits.size.begin_scan();
        ext::exact_split::note_scan_start(self);
        let limits = self.context.config.split;
        effects.tasks.push(Task::SplitCheck(SplitCheckTask {
            region: self.region.clone(),
            walk: scan,
            limits,
            policy,
        }));
    }

    /// Handles a split request that has passed the checks common to all admin commands. A request without keys splits
    /// the region in the middle.
    pub(crate) fn on_split_request(
        &mut self,
        request: BatchSplitRequest,
        callback: AdminCallback,
        effects: &mut Effects<E>,
    ) {
        if self.is_splitting() || self.splits.halving.is_some() || self.splits.size.is_scanning() {
            let reason = format!("region {} already has a split or a split check in progress", self.region.id);
            return callback(Err(Refusal::ServerIsBusy { reason }));
        }
        if request.requests.is_empty() {
            self.splits.halving = Some(callback);
            return self.start_scan(CutPolicy::Half, effects);
        }
        let keys: Vec<_> = request.requests.into_iter().map(|new| new.split_key).collect();
        let checked = match check_split_keys(&self.region, &keys) {
            Ok(()) => Ok(keys),
            Err(refusal) => ext::exact_split::check_requested_keys(self, keys, refusal),
        };
        match checked.and_then(|keys| self.check_split_size(keys)) {
            Ok(keys) => self.request_ids(keys, Waiting::Admin(callback), effects),
            Err(error) => callback(Err(error)),
        }
    }

    /// Rejects a split that the scheduler or the transport would never accept, so that its client does not retry.
    fn check_split_size(&self, keys: Vec<Bytes>) -> Result<Vec<Bytes>, Refusal> {
        let id_bytes = MAX_ID_BYTES * (1 + self.region.peers.len());
        let (bytes, limit) =
            (keys.iter().map(|key| key.len() + id_bytes).sum::<usize>(), self.context.config.max_entry_bytes);
        let reason = if keys.iter().any(|key| key.len() > boundary::MAX_BYTES) {
            format!("a region boundary is limited to {} bytes; use shorter split keys", boundary::MAX_BYTES)
        } else if keys.len() > boundary::MAX_PER_SPLIT || (keys.len() > 1 && bytes as u64 > limit) {
            format!(
                "a split is limited to {} boundaries and {limit} bytes, but this one has {} and {bytes}; send fewer keys \
                 in each request",
                boundary::MAX_PER_SPLIT,
                keys.len()
            )
        } else {
            return Ok(keys);
        };
        Err(self.admin_refused(reason))
    }

    pub(crate) fn on_split_checked(&mut self, checked: SplitChecked, effects: &mut Effects<E>) {
        let SplitChecked { walk: scan, policy, found } = checked;
        if !self.splits.size.is_current(scan) {
            return; // its request failed when a split or a snapshot changed the region
        }
        let waiting = match self.splits.halving.take() {
            Some(callback) if policy == CutPolicy::Half => Waiting::Admin(callback),
            halving => {
                self.splits.halving = halving;
                Waiting::Nobody
            }
        };
        let was_known = self.splits.size.is_known();
        // A scan that found split keys may have ended early, so its size is not reliable.
        let keys = if found.cuts.is_empty() {
            self.splits.size.end_scan(found.bytes, found.keys);
            Err(ext::exact_split::on_no_split_key(self, &found))
        } else {
            self.splits.size.abandon_scan();
            Ok(found.cuts)
        };
        if !self.is_leader() {
            return waiting.refuse(self.not_leader());
        }
        if !was_known && self.splits.size.is_known() {
            effects.heartbeats.push(self.heartbeat());
        }
        if self.is_splitting() {
            return waiting.refuse(Refusal::ServerIsBusy { reason: "the region is already being split".to_owned() });
        }
        match keys {
            Ok(keys) => self.request_ids(keys, waiting, effects),
            Err(refusal) => waiting.refuse(refusal),
        }
    }

    /// Skips the parts whose uninitialised peer was destroyed after the split was applied. The caller holds the lock of
    /// the region map, which a destruction also takes.
    pub(crate) fn skip_destroyed(&self, split: &mut Split) -> Result<()> {
        for part in split.parts.iter().filter(|part| part.id != self.region.id) {
            let record = region_state(&self.context.engines.kv, part.id)?;
            if record.is_none_or(|record| record.state() == PeerState::Tombstone) {
                split.skipped.push(part.id);
            }
        }
        Ok(())
    }

    /// Starts the peers of a split's new regions. Those in `uninitialized` already have a peer.
    pub(crate) fn start_new_peers(
        &self,
        event: &RegionEvent,
        uninitialized: &BTreeSet<u64>,
        effects: &mut Effects<E>,
    ) -> Result<()> {
        let EventKind::Changed(RegionChange { cause: ChangeCause::Split(split), .. }) = &event.kind else {
            return Ok(());
        };
        // lab:begin 3B split::start_new_peers was=split::start_parts  hint="each new region that is not skipped is in effects.adopted if it has an uninitialised peer, else in effects.created; it campaigns only if this peer leads the parent"
        for part in split.taken().filter(|part| part.id != self.region.id) {
            if uninitialized.contains(&part.id) {
                effects.adopted.push((part.clone(), self.is_leader()));
                continue;
            }
            let mut peer = Peer::load(self.context.clone(), part.clone())?;
            if self.is_leader() {
                peer.campaign();
            }
            effects.created.push(Box::new(peer));
        }
        Ok(())
        // lab:end
    }
}

fn owned(regions: &[Arc<Region>]) -> Vec<Region> {
    regions.iter().map(|region| (**region).clone()).collect()
}
