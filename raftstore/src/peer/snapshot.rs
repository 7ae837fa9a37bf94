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
mod tests {
    use crossbeam_channel::{Sender, unbounded};
    use proto::{eraftpb::SnapshotMetadata, raft_serverpb::SnapshotMeta};
    use storage::{Cf, MemEngine};

    use super::*;
    use crate::{
        event::EventSubscriber,
        fixture::{Fixture, REGION, envelope, epoch, message, region},
        keys,
        message::PersistTask,
        records::read,
    };

    /// A snapshot of `region` whose Raft configuration has the peers of `configured`.
    fn snapshot(region: Region, configured: &Region) -> Snapshot {
        let metadata = SnapshotMetadata { conf_state: Some(conf_state_of(configured)), index: 20, term: 6 };
        let data = RaftSnapshotData { region: Some(region), meta: Some(SnapshotMeta::default()), ..Default::default() };
        Snapshot { data: data.encode_to_vec().into(), metadata: Some(metadata) }
    }

    #[test]
    fn a_peer_accepts_only_a_current_snapshot_of_its_own_region_2c() {
        // The peer has only c..g, so that a reservation of c..t can be observed.
        let sent = region(&[11, 12, 13]);
        let own = Region { end_key: "g".into(), ..sent.clone() };
        let of = |region: Region| snapshot(region.clone(), &region);
        let at = |conf_ver, version| of(Region { region_epoch: epoch(conf_ver, version), ..sent.clone() });
        for (case, snapshot, is_valid) in [
            ("the same epoch", at(5, 5), true),
            ("a newer epoch", at(6, 6), true),
            ("an older conf_ver", at(4, 6), false),
            ("an older version", at(6, 4), false),
            ("data that does not decode", Snapshot { data: "?".into(), ..at(5, 5) }, false),
            ("another region id", of(Region { id: 9, start_key: "m".into(), ..sent.clone() }), false),
            ("another peer on this store", of(region(&[21, 12, 13])), false),
            ("a Raft configuration of other peers", snapshot(sent.clone(), &region(&[11, 12])), false),
            ("keys of another region", of(Region { start_key: "a".into(), ..sent.clone() }), false),
        ] {
            let store = Fixture::new();
            let peer = store.load(&own);
            let other = |id, start: &'static str, end: &'static str| {
                Arc::new(Region { id, start_key: start.into(), end_key: end.into(), ..Default::default() })
            };
            store.context.meta.lock().put(other(7, "a", "c"));
            assert_eq!(peer.accept(&snapshot), is_valid, "S-SNAP-RANGE: wrong result for a snapshot with {case}");
            let is_reserved = store.context.meta.lock().reserve(other(8, "p", "q")).is_err();
            assert_eq!(is_reserved, is_valid, "a snapshot with {case}: only an accepted one must reserve its range");
        }
    }

    /// A peer that has received a snapshot of `new` from the leader of term 7, and its task for the log writer.
    fn receiver(store: &Fixture, new: &Region) -> (Peer<MemEngine>, PersistTask) {
        let (mut peer, mut effects) = (store.load(&region(&[11, 12, 13])), Effects::default());
        let snapshot = Some(Box::new(snapshot(new.clone(), new)));
        let inner = eraftpb::Message { snapshot, ..message(MessageType::MsgSnapshot, 12, 11, 7) };
        let sent = RaftMessage { message: Some(inner.clone()), ..envelope(MessageType::MsgSnapshot, 12, 11, 5) };
        peer.on_snapshot_message(inner, store.snapshots.receive(sent).unwrap().finish().unwrap().tables);
        peer.handle_ready(&mut effects).unwrap();
        (peer, effects.persist.pop().expect("a snapshot needs a PersistTask"))
    }

    #[test]
    fn a_snapshot_is_persisted_with_the_new_raft_state_2c() {
        let store = Fixture::new();
        let (_, task) = receiver(&store, &region(&[11, 12, 13]));
        let records = task.restore.expect("the PersistTask has no restore; see the addition to peer::persist");
        store.write_kv(|batch| batch.append(records));
        let copy = read(&store.kv, Cf::Raft, &keys::snapshot_raft_state(REGION)).unwrap();
        for (name, state) in [("the task's Raft state", task.raft_state), ("begin_restore's copy", copy)] {
            let found = state.and_then(|state| state.hard_state.map(|hard| (hard.term, hard.commit, state.last_index)));
            assert_eq!(found, Some((7, 20, 20)), "wrong (term, commit, last index) in {name}");
        }
    }

    #[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
    #[test]
    fn a_finished_restore_emits_one_event_and_reloads_the_region_2c() {
        struct Recorder(Sender<RegionEvent>);
        impl EventSubscriber for Recorder {
            fn on_event(&self, event: &RegionEvent) {
                self.0.send(event.clone()).unwrap();
            }
        }
        let (store, (sender, events), old) = (Fixture::new(), unbounded(), region(&[11, 12, 13]));
        let new = Region { end_key: "m".into(), region_epoch: epoch(5, 6), ..old.clone() };
        let ((mut peer, task), mut effects) = (receiver(&store, &new), Effects::default());
        store.context.subscribers.subscribe(Arc::new(Recorder(sender)));
        peer.on_persisted(task.ready);
        peer.continue_restore(&mut effects).unwrap();
        peer.finish_restore(&mut effects).unwrap();
        assert!(peer.snapshots.restoring.is_none(), "snapshots.restoring must be None after the restore");
        peer.finish_restore(&mut effects).expect("without a restore, there is nothing to do");

        let cause = ChangeCause::Snapshot(SnapshotId { region_id: REGION, index: 20, term: 6 });
        let kind = EventKind::Changed(RegionChange::new(cause, old.into(), new.into()));
        assert_eq!(Vec::from_iter(events.try_iter()), [RegionEvent::new(REGION, 20, 6, kind)], "wrong events");
        let is_reloaded = effects.apply.iter().any(|work| matches!(work, ApplyWork::Reload(REGION)));
        assert!(is_reloaded, "effects.apply has no ApplyWork::Reload for the region");
    }
}
