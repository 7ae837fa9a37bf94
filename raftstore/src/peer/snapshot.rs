//! A peer's part in requesting, accepting and restoring snapshots.
//!
//! A received snapshot is complete and verified. It passes through these steps:
//!
//! 1. The peer checks it against the region, reserves its range and gives it to raft-core.
//! 2. After all earlier entries are applied, the log writer syncs the state `Applying` and then deletes the log.
//! 3. A background worker replaces the data.
//! 4. The peer reports to raft-core that the snapshot is durable, and responds to the leader.
//!
//! Until step 4, raft-core starts no election, and neither appends nor returns entries (R-SNAP-ONE). The leader keeps
//! the entries after the snapshot while it waits for the response.
//!
//! The peer owns the snapshot's SST files until the worker takes them. Dropping an unused snapshot deletes them.

mod covered;

use std::sync::Arc;

use prost::Message;
use proto::{
    eraftpb::{self, MessageType, Snapshot},
    metapb::Region,
    raft_serverpb::{RaftMessage, RaftSnapshotData},
};
use raft_core::membership::Configuration;
use slog::{debug, info};
use storage::{Engine, WriteBatch};

use super::{Effects, Peer};
use crate::{
    error::Result,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    ext::{self, hooks},
    membership::conf_state as conf_state_of,
    message::{ApplyWork, SnapshotRequest, Task},
    records::put_applying,
    snapshot::{ReceivedTables, RestoreTask, SnapshotId, Ticket, decode_data},
};

/// The source of the data of a snapshot that raft-core has accepted.
pub(crate) enum Origin {
    /// SST files from the leader.
    Received(ReceivedTables),
    /// The initial state of a region that a split created. Its data is already in the engine.
    Split { campaign: bool },
}

/// The snapshot that a peer is receiving, if any.
#[derive(Default)]
pub(crate) struct Snapshots {
    /// A snapshot that raft-core has accepted and not yet returned in a `Ready`.
    pub(crate) accepted: Option<Origin>,
    /// A snapshot from a `Ready` whose restore is not finished.
    pub(crate) restoring: Option<Restoring>,
}

impl Snapshots {
    pub(crate) fn is_idle(&self) -> bool {
        self.accepted.is_none() && self.restoring.is_none()
    }
}

/// A restore in progress.
pub(crate) struct Restoring {
    id: SnapshotId,
    region: Region,
    /// The `Ready` that carries it.
    ready: u64,
    stage: Stage,
    /// The responses that the leader gets when the restore is finished.
    responses: Vec<RaftMessage>,
}

/// The progress of a restore.
enum Stage {
    /// The log writer is persisting the snapshot's records.
    Persisting(Origin),
    /// A background worker is replacing the data.
    Replacing,
    /// The SST files were corrupted, and the old state is already gone. The peer is unavailable.
    Failed,
}

impl<E: Engine> Peer<E> {
    /// Whether a restore has failed, which leaves the peer with neither its old state nor a new one.
    pub(crate) fn restore_failed(&self) -> bool {
        self.snapshots.restoring.as_ref().is_some_and(|restoring| matches!(restoring.stage, Stage::Failed))
    }

    /// Passes raft-core's request for a snapshot to the apply worker, after the entries that are queued there.
    pub(crate) fn request_snapshot(&mut self, effects: &mut Effects<E>) {
        if !ext::catch_up::admit_snapshot(self) {
            return;
        }
        let Some(ticket) = self.node.mut_store().take_up_generation() else { return };
        let applied = self.applied_index();
        let term = self.node.raft.log_term(applied).unwrap_or_default();
        let request = SnapshotRequest { region_id: self.region.id, ticket, applied, term };
        effects.apply.push(ApplyWork::Snapshot(request));
    }

    /// A worker has generated a snapshot, or has failed to.
    pub(crate) fn on_snapshot_generated(&mut self, ticket: &Ticket, snapshot: Option<Box<Snapshot>>) {
        ext::merge::note_generated_snapshot(self, snapshot.as_deref());
        self.node.mut_store().generated(ticket, snapshot);
    }

    /// Handles a completely received snapshot.
    pub(crate) fn on_snapshot_message(&mut self, message: eraftpb::Message, tables: ReceivedTables) {
        let Some(snapshot) = &message.snapshot else { return };
        let id = SnapshotId::of(self.region.id, snapshot);
        if id.index <= self.node.raft.committed() || self.snapshots.restoring.is_some() {
            debug!(self.logger, "ignored an unneeded snapshot"; "index" => id.index);
            // Raft still responds, so that the leader learns this peer's commit index.
            return self.step(message);
        }
        if self.node.raft.pending_snapshot().is_none() && ext::merge::reserve_sources(self, snapshot) {
            if self.accept(snapshot) && hooks::may_restore(self) {
                self.step(message);
            }
            if self.node.raft.pending_snapshot() == Some((id.index, id.term)) {
                self.snapshots.accepted = Some(Origin::Received(tables));
                return;
            }
            let mut meta = self.context.meta.lock();
            meta.release(self.region.id);
            ext::merge::release_sources(&mut self.ext, &mut meta);
        }
        self.context.metrics.snapshots_refused.inc();
    }

    /// Checks that a snapshot is valid for this peer, and if so reserves its range (S-SNAP-RANGE).
    fn accept(&self, snapshot: &Snapshot) -> bool {
        // lab:begin 2C peer::accept  hint="true, with the range reserved, only if the snapshot is of this region, contains this peer, matches its Raft configuration, has no older epoch and overlaps no other region"
        let Some(region) = decode_data(snapshot).ok().map(|(region, _)| region) else { return false };
        let epoch = |region: &Region| region.region_epoch.unwrap_or_default();
        let (theirs, ours) = (epoch(&region), epoch(&self.region));
        let reason = if region.id != self.region.id || !region.peers.iter().any(|peer| peer.id == self.peer.id) {
            Some("this peer is not a member of the snapshot's region".to_owned())
        } else if !conf_state_matches(snapshot, &region) {
            Some("its Raft configuration does not match its region's peers".to_owned())
        } else if theirs.version < ours.version || theirs.conf_ver < ours.conf_ver {
            Some("its region epoch is stale".to_owned())
        } else {
            let reserved = self.context.meta.lock().reserve(Arc::new(region));
            reserved.err().map(|other| format!("its range overlaps region {other}"))
        };
        if let Some(reason) = &reason {
            info!(self.logger, "rejected a snapshot"; "reason" => reason);
        }
        reason.is_none()
        // lab:end
    }

    /// Whether the next `Ready` may be taken. One with a snapshot waits until all earlier entries are applied.
    pub(crate) fn may_take_ready(&self) -> bool {
        let waits = self.node.raft.pending_snapshot().is_some() && self.snapshots.restoring.is_none();
        self.node.has_ready() && !(waits && self.node.raft.applied() < self.node.raft.applying())
    }

    /// Starts to restore the snapshot of a `Ready`. Returns the records that the KV engine needs before the log is
    /// deleted, or `None` if a split has already written the region's records.
    pub(crate) fn begin_restore(&mut self, snapshot: &Snapshot, ready: u64) -> Option<WriteBatch> {
        let id = SnapshotId::of(self.region.id, snapshot);
        let region = decode_region(snapshot);
        let mut source = self.snapshots.accepted.take().expect("invariant R-SNAP-ONE: the snapshot was accepted first");
        self.node.mut_store().begin_restore(id);
        let kv = matches!(source, Origin::Received(_)).then(|| {
            let mut kv = WriteBatch::new();
            put_applying(&mut kv, &region, (id.index, id.term), self.node.store().raft_state());
            hooks::before_restore(self, snapshot, &mut kv);
            kv
        });
        // A store that fails or stops drops its peers and tasks, while another worker may still collect files.
        if let Origin::Received(tables) = &mut source {
            tables.keep();
        }
        self.snapshots.restoring =
            Some(Restoring { id, region, ready, stage: Stage::Persisting(source), responses: Vec::new() });
        kv
    }

    /// Delays the response to a snapshot until it is restored. Later AppendEntries responses add nothing and are
    /// dropped.
    pub(crate) fn hold_responses(&mut self, effects: &mut Effects<E>) {
        let Some(restoring) = &mut self.snapshots.restoring else { return };
        let is_response = |message: &mut RaftMessage| {
            message.message.as_ref().is_some_and(|inner| inner.msg_type() == MessageType::MsgAppendResponse)
        };
        effects.messages.retain_mut(|message| !is_response(message));
        for task in &mut effects.persist {
            let responses = task.messages.extract_if(.., is_response);
            match task.ready == restoring.ready {
                true => restoring.responses.extend(responses),
                false => responses.for_each(drop),
            }
        }
    }

    /// The last `Ready` that may be reported to raft-core as durable. It excludes a snapshot that is not yet restored.
    pub(crate) fn persisted_for_raft(&self) -> u64 {
        let before = self.snapshots.restoring.as_ref().map_or(u64::MAX, |restoring| restoring.ready - 1);
        self.readies.persisted.min(before)
    }

    /// Starts to replace the data, once the records of [`Peer::begin_restore`] are durable.
    pub(crate) fn continue_restore(&mut self, effects: &mut Effects<E>) -> Result<()> {
        let persisted = self.readies.persisted;
        let Some(restoring) = self.snapshots.restoring.as_mut().filter(|restoring| restoring.ready <= persisted) else {
            return Ok(());
        };
        let source = match std::mem::replace(&mut restoring.stage, Stage::Replacing) {
            Stage::Persisting(source) => source,
            later => {
                restoring.stage = later;
                return Ok(());
            }
        };
        let (id, region) = (restoring.id, restoring.region.clone());
        match source {
            Origin::Received(tables) => {
                // The region map has the old range even if a split created the region without this peer's knowledge.
                let old_range = self
                    .context
                    .meta
                    .lock()
                    .region(id.region_id)
                    .map(|held| (held.start_key.clone(), held.end_key.clone()));
                let last_copies = ext::recovery::last_copies(self, old_range.as_ref(), &region);
                let task = Box::new(RestoreTask { id, region, old_range, tables });
                effects.tasks.push(Task::Restore { task, last_copies });
            }
            Origin::Split { campaign } => {
                effects.messages.append(&mut restoring.responses);
                self.context.metrics.peers_adopted.inc();
                self.finish_restore(effects)?;
                if campaign {
                    self.campaign();
                }
            }
        }
        Ok(())
    }

    /// A worker has replaced the data, or has failed to.
    pub(crate) fn on_snapshot_restored(&mut self, id: SnapshotId, ok: bool, effects: &mut Effects<E>) -> Result<()> {
        let Some(restoring) = &mut self.snapshots.restoring else { return Ok(()) };
        if !ok {
            restoring.stage = Stage::Failed;
            self.context.meta.lock().put_damaged(id.region_id);
            return Ok(());
        }
        assert!(
            restoring.id == id && matches!(restoring.stage, Stage::Replacing),
            "invariant R-SNAP-ONE: region {} peer {}: restored snapshot {id}, expected snapshot {}",
            self.region.id,
            self.peer.id,
            restoring.id
        );
        effects.messages.append(&mut restoring.responses);
        self.context.metrics.snapshots_restored.inc();
        self.finish_restore(effects)
    }

    /// Updates the state in memory after the snapshot is restored on disk.
    fn finish_restore(&mut self, effects: &mut Effects<E>) -> Result<()> {
        // lab:begin 2C peer::finish_restore  hint="the restore is no longer pending, Peer::on_event has handled a Changed event at the snapshot's index and term, and the apply worker will reload the region"
        let Some(Restoring { id, region, .. }) = self.snapshots.restoring.take() else { return Ok(()) };
        effects.apply.push(ApplyWork::Reload(id.region_id));
        let (before, after) = (self.region.clone(), Arc::new(region));
        let kind = EventKind::Changed(RegionChange { cause: ChangeCause::Snapshot(id), before, after });
        self.on_event(RegionEvent { region_id: id.region_id, index: id.index, term: id.term, kind }, effects)?;
        self.assert_configuration();
        Ok(())
        // lab:end
    }
}

/// Whether a snapshot's Raft configuration matches its region's peers.
fn conf_state_matches(snapshot: &Snapshot, region: &Region) -> bool {
    let conf_state = snapshot.metadata.as_ref().and_then(|metadata| metadata.conf_state.as_ref());
    conf_state.map(Configuration::from_conf_state) == Some(Configuration::from_conf_state(&conf_state_of(region)))
}

/// The region of a snapshot that was accepted, or made by a split.
fn decode_region(snapshot: &Snapshot) -> Region {
    let data = RaftSnapshotData::decode(snapshot.data.clone()).ok();
    data.and_then(|data| data.region).expect("invariant R-SNAP-ONE: an accepted snapshot has a region")
}

#[cfg(test)]
mod tests;
