//! Lets a follower whose state machine is unusable request a snapshot, even if its log would suffice. Owner: [`Raft`].

use eraftpb::{Message, MessageType};
use slog::{debug, info};

use crate::membership::Configuration;
use crate::progress::ProgressState;
use crate::raft::{Raft, Role};
use crate::{Error, Result, Storage};

impl<S: Storage> Raft<S> {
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
    pub(crate) fn handle_requested_snapshot(&mut self, mut message: Message) {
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
        self.log.restore(index, message.snapshot.take().unwrap_or_default());
        self.tracker.restore(&conf_state, index + 1);
        self.handle_snapshot(message); // The snapshot has been taken out, so this only responds.
    }
}
