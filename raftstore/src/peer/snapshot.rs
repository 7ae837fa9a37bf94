//! A peer's part in snapshots: having them made, accepting them, restoring them.
//!
//! A received snapshot comes whole and verified, and takes this way: it is checked against the region, and its range reserved;
//! raft-core takes it in; when everything before it is applied, it goes to the log writer (kv {Applying}, then the raft log is
//! cleared); when that is durable, a worker replaces the data. Only then is raft-core told that the snapshot is durable: until then it
//! neither campaigns, appends nor hands out entries (R-SNAP-ONE). The leader hears of it then, too: as long as it has no answer, it keeps
//! the log after the snapshot.
//!
//! The peer owns the snapshot's tables until the worker gets them. A snapshot of which it makes no use goes by being dropped.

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
    event::{Cause, Change, Event, What},
    membership::conf_state as conf_state_of,
    message::{ApplyWork, SnapshotRequest, Task},
    records::put_applying,
    region::given_away,
    snapshot::{ReceivedTables, RestoreTask, SnapshotId, Ticket, decode_data},
};

/// Where the data of a snapshot comes from that raft-core has taken in.
pub(super) enum Origin {
    /// A received one.
    Received(ReceivedTables),
    /// The beginning of a region that a split has made; there is no data to move.
    Split { campaign: bool },
}

/// The snapshot on its way into a peer, if there is one.
#[derive(Default)]
pub(super) struct Snapshots {
    /// What raft-core has taken in and not handed out yet.
    pub(super) taken_in: Option<Origin>,
    /// What has replaced the log and not all of the rest yet.
    pub(super) restoring: Option<Restoring>,
}

impl Snapshots {
    pub(super) fn is_idle(&self) -> bool {
        self.taken_in.is_none() && self.restoring.is_none()
    }
}

/// A snapshot on its way into this peer.
pub(super) struct Restoring {
    id: SnapshotId,
    region: Region,
    /// The `Ready` that carries it.
    ready: u64,
    stage: Stage,
    /// What the leader is told in the end.
    answers: Vec<RaftMessage>,
}

/// How far it has come.
enum Stage {
    /// The log writer has it.
    Persisting(Origin),
    /// A worker has it.
    Replacing,
    /// Its tables turned out to be damaged when the old state was gone. The peer does nothing more.
    Failed,
}

impl<E: Engine> Peer<E> {
    /// Whether the peer has neither its old state nor a new one.
    pub(super) fn is_out_of_order(&self) -> bool {
        self.snapshots.restoring.as_ref().is_some_and(|restoring| matches!(restoring.stage, Stage::Failed))
    }

    /// Hands the wish of raft-core for a snapshot to the apply stage, after everything that waits there.
    pub(super) fn request_snapshot(&mut self, effects: &mut Effects<E>) {
        let Some(ticket) = self.node.mut_store().take_up_generation() else { return };
        let applied = self.applied_index();
        let term = self.node.raft.log_term(applied).unwrap_or_default();
        let request = SnapshotRequest { region_id: self.region.id, ticket, applied, term };
        effects.apply.push(ApplyWork::Snapshot(request));
    }

    /// A worker has made a snapshot, or not.
    pub(super) fn on_snapshot_generated(&mut self, ticket: &Ticket, snapshot: Option<Box<Snapshot>>) {
        self.node.mut_store().generated(ticket, snapshot);
    }

    /// A snapshot was received, whole. Raft hears of it if it is of use here.
    pub(super) fn on_snapshot_message(&mut self, message: eraftpb::Message, tables: ReceivedTables) {
        let Some(snapshot) = &message.snapshot else { return };
        let id = SnapshotId::of(self.region.id, snapshot);
        if id.index <= self.node.raft.committed() || self.snapshots.restoring.is_some() {
            debug!(self.logger, "ignored an unneeded snapshot"; "index" => id.index);
            // It has to be answered all the same: the leader learns how far this peer is.
            return self.step(message);
        }
        if self.node.raft.pending_snapshot().is_none() && self.accept(snapshot) {
            self.step(message);
            if self.node.raft.pending_snapshot() == Some((id.index, id.term)) {
                self.snapshots.taken_in = Some(Origin::Received(tables));
                return;
            }
            self.context.meta.lock().release(self.region.id);
        }
        self.context.metrics.snapshots_refused.inc();
    }

    /// Checks that a snapshot is for this peer and reserves its range (S-SNAP-RANGE).
    fn accept(&self, snapshot: &Snapshot) -> bool {
        // lab:begin 2C peer::accept  hint="is this peer a member? is it newer than what we know? whose keys does it cover?"
        let Some(region) = decode_data(snapshot).ok().map(|(region, _)| region) else { return false };
        let epoch = |region: &Region| region.region_epoch.unwrap_or_default();
        let (theirs, ours) = (epoch(&region), epoch(&self.region));
        let reason = if region.id != self.region.id || !region.peers.iter().any(|peer| peer.id == self.peer.id) {
            Some("this peer is not a member of the snapshot's region".to_owned())
        } else if !names_members(snapshot, &region) {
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

    /// Whether the next `Ready` may be taken: one with a snapshot only when nothing is left to apply that the snapshot replaces.
    pub(super) fn may_take_ready(&self) -> bool {
        let waits = self.node.raft.pending_snapshot().is_some() && self.snapshots.restoring.is_none();
        self.node.has_ready() && !(waits && self.node.raft.applied() < self.node.raft.handed_over())
    }

    /// A `Ready` carries a snapshot. Returns the records that the kv engine needs before the raft log is cleared for it: {Applying, a
    /// copy of the raft state}. A split has written its records already.
    pub(super) fn begin_restore(&mut self, snapshot: &Snapshot, ready: u64) -> Option<WriteBatch> {
        let id = SnapshotId::of(self.region.id, snapshot);
        let region = decode_region(snapshot);
        let source = self.snapshots.taken_in.take().expect("invariant R-SNAP-ONE: the snapshot was accepted first");
        self.node.mut_store().begin_restore(id);
        let kv = matches!(source, Origin::Received(_)).then(|| {
            let mut kv = WriteBatch::new();
            put_applying(&mut kv, &region, (id.index, id.term), self.node.store().raft_state());
            kv
        });
        self.snapshots.restoring =
            Some(Restoring { id, region, ready, stage: Stage::Persisting(source), answers: Vec::new() });
        kv
    }

    /// Keeps back what this round would tell the leader of the log. What later rounds would tell it is no more than that, and is asked for again.
    pub(super) fn hold_answers(&mut self, effects: &mut Effects<E>) {
        let Some(restoring) = &mut self.snapshots.restoring else { return };
        let is_answer = |message: &mut RaftMessage| {
            message.message.as_ref().is_some_and(|inner| inner.msg_type() == MessageType::MsgAppendResponse)
        };
        effects.messages.retain_mut(|message| !is_answer(message));
        for task in &mut effects.persist {
            let answers = task.messages.extract_if(.., is_answer);
            match task.ready == restoring.ready {
                true => restoring.answers.extend(answers),
                false => answers.for_each(drop),
            }
        }
    }

    /// Which `Ready`s raft-core may be told of: not the one whose snapshot is not restored yet.
    pub(super) fn persisted_for_raft(&self) -> u64 {
        let before = self.snapshots.restoring.as_ref().map_or(u64::MAX, |restoring| restoring.ready - 1);
        self.readies.persisted.min(before)
    }

    /// Has the data replaced, once the records of [`Peer::begin_restore`] are durable.
    pub(super) fn continue_restore(&mut self, effects: &mut Effects<E>) -> Result<()> {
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
                // What this store holds of the region: also if a split has made it behind this peer's back.
                let old_range = self
                    .context
                    .meta
                    .lock()
                    .region(id.region_id)
                    .map(|held| (held.start_key.clone(), held.end_key.clone()));
                let last_copies = match &old_range {
                    Some(old) if self.node.has_lost_majority() => given_away(old, &region),
                    _ => Vec::new(),
                };
                let task = Box::new(RestoreTask { id, region, old_range, tables });
                effects.tasks.push(Task::Restore { task, last_copies });
            }
            Origin::Split { campaign } => {
                effects.messages.append(&mut restoring.answers);
                self.context.metrics.peers_adopted.inc();
                self.finish_restore(effects)?;
                if campaign {
                    self.campaign();
                }
            }
        }
        Ok(())
    }

    /// A worker has replaced the data, or could not.
    pub(super) fn on_snapshot_restored(&mut self, id: SnapshotId, ok: bool, effects: &mut Effects<E>) -> Result<()> {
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
        effects.messages.append(&mut restoring.answers);
        self.context.metrics.snapshots_restored.inc();
        self.finish_restore(effects)
    }

    /// Everything on disk is that of the snapshot.
    fn finish_restore(&mut self, effects: &mut Effects<E>) -> Result<()> {
        // lab:begin 2C peer::finish_restore  hint="one event tells everybody who takes events; who has a copy of the region and takes none?"
        let Some(Restoring { id, region, .. }) = self.snapshots.restoring.take() else { return Ok(()) };
        effects.apply.push(ApplyWork::Reload(id.region_id));
        let (before, after) = (self.region.clone(), Arc::new(region));
        let what = What::Changed(Change { cause: Cause::Snapshot(id), before, after });
        self.take(Event { region_id: id.region_id, index: id.index, term: id.term, what }, effects)?;
        self.assert_configuration();
        Ok(())
        // lab:end
    }
}

/// Does a snapshot say the same of the members to raft and in its region?
fn names_members(snapshot: &Snapshot, region: &Region) -> bool {
    let conf_state = snapshot.metadata.as_ref().and_then(|metadata| metadata.conf_state.as_ref());
    conf_state.map(Configuration::from_conf_state) == Some(Configuration::from_conf_state(&conf_state_of(region)))
}

/// The region of a snapshot that was accepted, or made by a split.
fn decode_region(snapshot: &Snapshot) -> Region {
    let data = RaftSnapshotData::decode(snapshot.data.clone()).ok();
    data.and_then(|data| data.region).expect("invariant R-SNAP-ONE: an accepted snapshot has a region")
}
