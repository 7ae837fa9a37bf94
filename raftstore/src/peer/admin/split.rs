//! A peer's part in a split, from the size check to the new peers.
//!
//! 1. A background scan finds that the region is too large, or the leader receives a split request.
//! 2. The leader requests ids from the scheduler, and keeps serving. The ids must exceed all that this store knew at
//!    that time. Otherwise the scheduler has lost state, for example by a restore from a backup, and is reusing ids.
//! 3. The leader proposes the split, unless the epoch has changed since it requested the ids.
//! 4. The apply worker writes the states of all parts in one synced batch. On the event (see `events.rs`), each peer
//!    shrinks its region and creates the peers of the other parts. The leader makes them start elections at once, and
//!    reports all parts to the scheduler together, so that every key has a region.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use proto::{
    metapb::Region,
    raft_cmdpb::{AdminCmdType, AdminRequest, BatchSplitRequest, SplitRequest},
    raft_serverpb::PeerState,
};
use slog::error;
use storage::Engine;

use crate::{
    command::AdminCallback,
    env::SplitIds,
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

/// A request to the scheduler for the ids of a split.
pub struct SplitQuestion {
    /// The peer's sequence number of this request.
    pub number: u64,
    /// The region at the time of the request.
    pub region: Region,
    /// How many new regions there will be.
    pub new_regions: u32,
}

/// A split that waits for its ids.
struct PendingSplit {
    sequence: u64,
    region: Arc<Region>,
    request: BatchSplitRequest,
    waiting: Waiting,
    deadline: u64,
    /// The largest id that the store knew at the time of the request.
    known_id: u64,
}

/// A peer's split state.
#[derive(Default)]
pub(crate) struct Splits {
    pub(crate) size: RegionSize,
    pending: Option<PendingSplit>,
    last_sequence: u64,
    /// The callback of a request to split in the middle, which waits for the scan.
    halving: Option<AdminCallback>,
    /// All parts of the last split of this region that the peer has seen applied.
    last_parts: Vec<Arc<Region>>,
}

impl Splits {
    /// Handles an event; see [`Peer::on_event`]. Splits that can no longer be proposed fail with `not_leader`.
    pub(crate) fn on_event(&mut self, event: &RegionEvent, not_leader: &Refusal) {
        if let EventKind::Changed(change) = &event.kind
            && let Some(parts) = change.successors()
        {
            self.size.reset();
            self.last_parts = parts.to_vec();
            if let Some(callback) = self.halving.take() {
                callback(Err(Refusal::EpochNotMatch { current: owned(parts) }));
            }
        }
        match &event.kind {
            EventKind::Changed(RegionChange { cause: ChangeCause::Snapshot(_), .. }) => {
                self.refuse(not_leader);
                self.size.reset();
                self.last_parts.clear();
            }
            EventKind::SteppedDown => self.refuse(not_leader),
            _ => {}
        }
    }

    /// Fails the splits that are not yet proposed.
    pub(crate) fn refuse(&mut self, refusal: &Refusal) {
        if let Some(pending) = self.pending.take() {
            pending.waiting.refuse(refusal.clone());
        }
        if let Some(callback) = self.halving.take() {
            callback(Err(refusal.clone()));
        }
    }

    /// Whether a requested split is not yet proposed.
    pub(crate) fn is_pending(&self) -> bool {
        self.pending.is_some() || self.halving.is_some()
    }
}

impl<E: Engine> Peer<E> {
    /// Whether a split waits for its ids, or a change of the version is proposed and not yet applied.
    pub fn is_splitting(&self) -> bool {
        self.splits.pending.is_some() || self.proposals.changes.overtaking(EpochRule::DATA).is_some()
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
        let now = self.ticks.now();
        if let Some(late) = self.splits.pending.take_if(|pending| pending.deadline <= now) {
            let reason = "timed out waiting for the scheduler to allocate ids for the split";
            late.waiting.refuse(Refusal::ServerIsBusy { reason: reason.to_owned() });
        }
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
        match checked {
            Ok(keys) => self.request_ids(keys, Waiting::Admin(callback), effects),
            Err(error) => callback(Err(error)),
        }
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

    fn request_ids(&mut self, keys: Vec<Bytes>, waiting: Waiting, effects: &mut Effects<E>) {
        let requests: Vec<_> =
            keys.into_iter().map(|split_key| SplitRequest { split_key, ..Default::default() }).collect();
        self.splits.last_sequence += 1;
        let (sequence, new_regions) = (self.splits.last_sequence, requests.len() as u32);
        effects.questions.push(SplitQuestion { number: sequence, region: (*self.region).clone(), new_regions });
        let request =
            BatchSplitRequest { requests, right_derive: self.context.config.right_derive, ..Default::default() };
        let deadline = self.ticks.now() + self.context.config.split_wait_ticks;
        let (region, known_id) = (self.region.clone(), self.context.meta.lock().largest_id());
        self.splits.pending = Some(PendingSplit { sequence, region, request, waiting, deadline, known_id });
    }

    /// Rejects ids that this store knows to be in use. The scheduler learns the other stores' ids before it allocates
    /// any.
    pub(crate) fn check_allocated_ids(&self, sequence: u64, ids: SplitIds) -> SplitIds {
        let ids = ids?;
        let Some(pending) = self.splits.pending.as_ref().filter(|pending| pending.sequence == sequence) else {
            return Ok(ids);
        };
        let each = || ids.iter().flat_map(|ids| ids.new_peer_ids.iter().chain([&ids.new_region_id]).copied());
        if let Some(used) = each().find(|id| *id <= pending.known_id) {
            error!(self.logger, "the scheduler allocated an id twice; was it restored from an old backup?";
                "id" => used, "largest_known_id" => pending.known_id);
            return Err(format!("allocated id {used}, but ids up to {} are in use", pending.known_id));
        }
        let mut meta = self.context.meta.lock();
        each().for_each(|id| meta.note_id(id));
        drop(meta);
        Ok(ids)
    }

    /// Handles the scheduler's response to the request with the number `sequence`.
    pub(crate) fn on_split_ids(&mut self, sequence: u64, ids: SplitIds) {
        // lab:begin 3B split::on_split_ids  hint="a late response changes nothing; otherwise the waiting split is proposed with these ids, or fails if the ids are unusable, the peer is deposed or the epoch has changed"
        let Some(pending) = self.splits.pending.take_if(|pending| pending.sequence == sequence) else { return };
        let PendingSplit { region, mut request, waiting, .. } = pending;
        let ids = match ids {
            Ok(ids) if ids.len() == request.requests.len() => ids,
            Ok(ids) => {
                let (given, wanted) = (ids.len(), request.requests.len());
                return waiting.refuse(self.admin_refused(format!("got ids for {given} of {wanted} new regions")));
            }
            Err(reason) => return waiting.refuse(Refusal::ServerIsBusy { reason: format!("scheduler: {reason}") }),
        };
        if !self.is_leader() {
            return waiting.refuse(self.not_leader());
        }
        if region.region_epoch != self.region.region_epoch {
            return waiting.refuse(Refusal::EpochNotMatch { current: self.current_regions() });
        }
        for (new, ids) in request.requests.iter_mut().zip(ids) {
            new.new_region_id = ids.new_region_id;
            new.new_peer_ids = ids.new_peer_ids;
        }
        let cmd_type = AdminCmdType::BatchSplit as i32;
        self.propose_admin(AdminRequest { cmd_type, splits: Some(request), ..Default::default() }, waiting);
        // lab:end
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
