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
use crate::{Error, Storage};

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
}
