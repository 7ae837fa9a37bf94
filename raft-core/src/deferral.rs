//! Lets a node's owner decide when a lagging follower gets entries, so that many groups can share one link and disk.
//!
//! A follower is *deferred* if the next entry that it needs is committed, or if the owner holds it. The leader then
//! reads no entries for it. It still sends empty AppendEntries, which find the match index and detect losses, and
//! snapshots.
//!
//! Owner: [`Raft`]. Off until the first call of [`RawNode::defer_entries`].

use eraftpb::{Entry, Message, MessageType};

use crate::progress::ProgressState;
use crate::{Raft, RawNode, Storage, entry_size};

/// A trait, so that a student's helper on [`Raft`] may have the same name as one of these.
pub(crate) trait Deferral {
    fn is_deferred(&self, to: u64) -> bool;

    /// What [`Raft::send_append`] does for a deferred follower.
    fn send_empty_append(&mut self, to: u64, if_empty: bool) -> bool;
}

impl<S: Storage> Deferral for Raft<S> {
    fn is_deferred(&self, to: u64) -> bool {
        let (Some(held), Some(progress)) = (&self.held_followers, self.tracker.get(to)) else { return false };
        (progress.next <= self.log.committed() || held.contains(&to))
            && (self.first_index()..=self.log.last_index()).contains(&progress.next)
            // The acknowledgement of an empty probe at index 0 would be ignored.
            && (progress.next > 1 || progress.state == ProgressState::Replicate)
    }

    fn send_empty_append(&mut self, to: u64, if_empty: bool) -> bool {
        let is_probe = self.tracker.get(to).is_some_and(|progress| progress.state == ProgressState::Probe);
        (if_empty || is_probe) && self.send_given(to, Vec::new())
    }
}

impl<S: Storage> Raft<S> {
    fn send_given(&mut self, to: u64, entries: Vec<Entry>) -> bool {
        let (commit, append) = (self.commit_to_send(), self.message(MessageType::MsgAppend, to));
        let Some(progress) = self.tracker.get_mut(to) else { return false };
        let index = progress.next - 1;
        let Ok(log_term) = self.log.term(index).inspect_err(|error| {
            slog::error!(self.logger, "cannot read the log"; "next" => index + 1, "error" => %error);
        }) else {
            return false;
        };
        progress.on_append_sent(entries.last().map(|entry| entry.index), entries.iter().map(entry_size).sum(), commit);
        self.msgs.push(Message { index, log_term, entries, commit, ..append });
        true
    }
}

impl<S: Storage> RawNode<S> {
    /// From now on a leader sends no committed entries by itself, and no entries at all to the `held` followers. The
    /// owner asks [`RawNode::deferred_index`] before each Ready, and calls [`RawNode::send_entries`] at its own pace.
    pub fn defer_entries(&mut self, held: Vec<u64>) {
        self.raft.appends_due |= self.raft.held_followers.as_ref().is_some_and(|before| *before != held);
        self.raft.held_followers = Some(held);
    }

    /// The index of the entry that a follower could be sent now, if that is left to the owner.
    pub fn deferred_index(&self, to: u64) -> Option<u64> {
        let progress = self.raft.tracker.get(to).filter(|_| self.raft.is_leader() && to != self.raft.id)?;
        let is_open = progress.state == ProgressState::Replicate && !progress.inflights.is_full();
        (is_open && Deferral::is_deferred(&self.raft, to)).then_some(progress.next)
    }

    /// Sends a follower consecutive entries of this node's log. Returns false, and sends nothing, unless they start at
    /// its [`RawNode::deferred_index`].
    pub fn send_entries(&mut self, to: u64, entries: Vec<Entry>) -> bool {
        let is_due = entries.first().is_some_and(|first| self.deferred_index(to) == Some(first.index));
        // The entries after these may not be deferred.
        self.raft.appends_due |= is_due;
        is_due && self.raft.send_given(to, entries)
    }
}
