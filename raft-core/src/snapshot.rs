//! Snapshots for followers that need entries which the leader has compacted (project 2C; Raft paper, section 7).
//!
//! Raft handles only a snapshot's metadata. The node's owner transfers and restores the data: it gets a received
//! snapshot in a Ready, and reports the result of sending one with [`crate::RawNode::report_snapshot`].
//!
//! Invariant R-SNAP-ONE: until a received snapshot is durable, the node accepts no other snapshot and no entries.

use eraftpb::{Message, MessageType, Snapshot};
use slog::{debug, info, warn};

use crate::membership::Configuration;
use crate::progress::ProgressState;
use crate::raft::{Raft, Role};
use crate::{Error, Result, Storage};

impl<S: Storage> Raft<S> {
    /// Sends a snapshot to a follower that needs compacted entries or has requested one. Returns false if nothing was
    /// sent; the follower's next heartbeat response then causes a retry.
    pub(crate) fn send_snapshot(&mut self, to: u64) -> bool {
        let Some(progress) = self.tracker.get_mut(to) else { return false };
        // lab:begin 2C snapshot::send_snapshot  hint="the follower is sent one snapshot, and nothing more while it is in flight; if none is available yet, nothing is sent, the result is false and a later heartbeat response retries"
        if !progress.recent_active {
            // A snapshot is expensive, and this follower may be down. Its next response causes a retry.
            debug!(self.logger, "not sending a snapshot to an inactive follower"; "to" => to);
            progress.paused = true;
            return false;
        }
        let snapshot = match self.log.snapshot(progress.requested_snapshot, to) {
            Ok(snapshot) => snapshot,
            Err(error) => {
                if !matches!(error, Error::SnapshotTemporarilyUnavailable) {
                    warn!(self.logger, "cannot get a snapshot"; "to" => to, "error" => %error);
                }
                progress.paused = true;
                return false;
            }
        };
        let index = snapshot.metadata.as_ref().map_or(0, |m| m.index);
        info!(self.logger, "sending a snapshot"; "to" => to, "index" => index, "next" => progress.next);
        progress.become_snapshot(index);
        let message = Message { snapshot: Some(snapshot.into()), ..self.message(MessageType::MsgSnapshot, to) };
        self.msgs.push(message);
        true
        // lab:end
    }

    /// Handles an acknowledgement from a follower in the Snapshot state. Replication resumes if the follower's log now
    /// connects to this one. If this log was compacted further in the meantime, a probe finds that another snapshot is
    /// needed.
    pub(crate) fn leave_snapshot(&mut self, id: u64) {
        let first_index = self.first_index();
        let Some(progress) = self.tracker.get_mut(id) else { return };
        if progress.matched + 1 >= first_index {
            progress.become_replicate();
        } else if progress.matched >= progress.pending_snapshot {
            progress.become_probe();
        }
    }

    /// Handles the owner's report of whether a snapshot was delivered.
    pub(crate) fn on_snapshot_status(&mut self, id: u64, ok: bool) {
        let Some(progress) = self.tracker.get_mut(id).filter(|p| p.state == ProgressState::Snapshot) else { return };
        if !ok {
            progress.pending_snapshot = 0;
        }
        progress.become_probe();
        // After a success, wait for the follower's acknowledgement. After a failure, wait for a heartbeat response.
        progress.paused = true;
    }

    /// Handles an InstallSnapshot from the leader of the current term.
    pub(crate) fn handle_snapshot(&mut self, message: Message) {
        let from = message.from;
        // lab:begin 2C snapshot::handle_snapshot  hint="the snapshot is restored if it is needed; in every case the leader gets one successful MsgAppendResponse with the commit index as it is afterwards"
        if let Some(snapshot) = message.snapshot {
            self.restore(snapshot);
        }
        let index = if self.log.unstable().snapshot().is_some() { self.log.last_index() } else { self.log.committed() };
        let response = Message { index, ..self.message(MessageType::MsgAppendResponse, from) };
        self.msgs.push(response);
        // lab:end
    }

    /// Replaces the log and the configuration with a snapshot's, if the snapshot is needed. Returns true if it did.
    pub(crate) fn restore(&mut self, snapshot: Box<Snapshot>) -> bool {
        let Some(metadata) = snapshot.metadata.clone() else { return false };
        let Some(conf_state) = metadata.conf_state.clone() else { return false };
        // lab:begin 2C snapshot::restore  hint="a follower that the snapshot lists takes its log and configuration, unless another is pending or an entry would be lost that is committed or that the leader may have counted; a node whose log can produce the snapshot's state keeps both, and still learns what is committed"
        let (index, term) = (metadata.index, metadata.term);
        if index <= self.log.committed() || self.log.unstable().snapshot().is_some() || self.role != Role::Follower {
            debug!(self.logger, "snapshot ignored"; "index" => index, "committed" => self.log.committed());
            return false;
        }
        if !Configuration::from_conf_state(&conf_state).members().contains(&self.id) {
            warn!(self.logger, "ignored a snapshot whose configuration lacks this node"; "index" => index);
            return false;
        }
        if self.log.match_term(index, term) {
            self.log.commit_to(index);
            return false;
        }
        info!(self.logger, "restoring a snapshot"; "index" => index, "term" => term);
        self.log.restore(index, snapshot);
        self.tracker.restore(&conf_state, index + 1);
        true
        // lab:end
    }

    /// Requests a snapshot from the leader. The request is repeated until one arrives.
    pub(crate) fn request_snapshot(&mut self) -> Result<()> {
        let reject = |reason| Err(Error::SnapshotRequestRefused { reason });
        if self.role != Role::Follower || self.leader_id == 0 {
            return reject("this node is not following a leader");
        }
        if self.log.unstable().snapshot().is_some() || self.requested_snapshot > 0 {
            return reject("a snapshot is already pending");
        }
        if self.log.last_term() != self.term {
            // The log's tail may conflict with the leader's, and the leader might never reach that index.
            return reject("the log has no entry of the current term yet");
        }
        self.requested_snapshot = self.log.last_index();
        self.send_snapshot_request();
        Ok(())
    }

    /// Sends the snapshot request, as a rejection of the leader's message.
    pub(crate) fn send_snapshot_request(&mut self) {
        let request = Message {
            reject: true,
            index: self.log.committed(),
            reject_hint: self.log.last_index(),
            log_term: self.log.last_term(),
            request_snapshot: self.requested_snapshot,
            ..self.message(MessageType::MsgAppendResponse, self.leader_id)
        };
        self.msgs.push(request);
    }

    /// Handles a follower's snapshot request. The request also counts as an acknowledgement: the follower sends no
    /// other until it has the snapshot, and the snapshot may have to wait until the follower's entries are committed.
    pub(crate) fn handle_snapshot_request(&mut self, request: Message) {
        let possible = request.request_snapshot <= self.log.last_index();
        let Some(progress) = self.tracker.get_mut(request.from).filter(|_| possible) else { return };
        progress.recent_active = true;
        let grew =
            self.log.match_term(request.reject_hint, request.log_term) && progress.maybe_update(request.reject_hint);
        if progress.state != ProgressState::Snapshot {
            progress.become_probe();
            progress.requested_snapshot = request.request_snapshot;
            self.send_snapshot(request.from);
        }
        if grew {
            self.maybe_commit();
            self.appends_due = true;
        }
    }

    /// Drops a follower's snapshot request after a heartbeat response. A follower that still wants the snapshot repeats
    /// the request at once. One that has restarted does not, and its acknowledgements may be needed to commit.
    pub(crate) fn clear_snapshot_request(&mut self, id: u64) {
        if let Some(progress) = self.tracker.get_mut(id) {
            progress.requested_snapshot = 0;
        }
    }

    /// Ends the Snapshot state of a follower that has acknowledged the snapshot. `matched` alone cannot show this for a
    /// requested snapshot, because the follower may already have had all of its entries.
    pub(crate) fn end_requested_snapshot(&mut self, id: u64, index: u64) {
        let Some(progress) = self.tracker.get_mut(id).filter(|p| p.state == ProgressState::Snapshot) else { return };
        if progress.pending_snapshot <= index && index <= progress.matched {
            self.leave_snapshot(id);
            self.appends_due = true;
        }
    }

    /// Restores a snapshot that this follower has requested, even if the log covers it. Nothing was appended since the
    /// request, so discarding the log loses no acknowledged entry.
    pub(crate) fn handle_requested_snapshot(&mut self, message: Message) {
        let metadata = message.snapshot.as_ref().and_then(|s| s.metadata.as_ref());
        let Some((index, conf_state)) = metadata.and_then(|m| Some((m.index, m.conf_state.clone()?))) else { return };
        let wanted = self.requested_snapshot.max(self.log.committed());
        let member = Configuration::from_conf_state(&conf_state).members().contains(&self.id);
        if index < wanted || !member {
            debug!(self.logger, "ignored a snapshot that does not satisfy the request"; "index" => index, "min_index" => wanted, "member" => member);
            return;
        }
        info!(self.logger, "restoring the requested snapshot"; "index" => index);
        self.requested_snapshot = 0;
        self.log.restore(index, message.snapshot.unwrap_or_default());
        self.tracker.restore(&conf_state, index + 1);
        let response = Message { index, ..self.message(MessageType::MsgAppendResponse, message.from) };
        self.msgs.push(response);
    }
}
