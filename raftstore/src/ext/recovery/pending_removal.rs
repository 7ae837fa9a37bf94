//! Cancels the removal of a region's only survivor.
//!
//! The lost members may have proposed it. As the next leader, the survivor would commit it, and so delete the region's
//! last copy on its own vote.
//!
//! Owner: the peer. Invariant: the log is rewritten only if no other replica is left to compare it with.

use proto::eraftpb::{ConfChangeType, Entry};
use storage::Engine;

use crate::{
    entry::{self, Body, Command},
    membership::changes_of,
    peer::Peer,
};

impl<E: Engine> Peer<E> {
    /// The entries that replace the log from this peer's uncommitted removal on; empty if nothing must be cancelled.
    ///
    /// Later commands that depend on the members become empty too: they have failed on the `lost` members, and other
    /// regions may have relied on that.
    pub(super) fn entries_without_removal(&self, lost: &[u64]) -> raft_core::Result<Vec<Entry>> {
        let (raft, own) = (&self.node.raft, self.peer.id);
        if self.region.peers.iter().any(|member| member.id != own && !lost.contains(&member.id)) {
            return Ok(Vec::new());
        }
        let mut rewritten = Vec::new();
        for entry in raft.log_entries(raft.committed() + 1, raft.last_index() + 1, u64::MAX)? {
            if let Ok(Command { body: Body::Admin(request, _), rule, .. }) = entry::decode(&entry)
                && rule.checks_conf_ver
            {
                let removes_self = changes_of(&request).unwrap_or_default().iter().any(|change| {
                    change.change_type() == ConfChangeType::RemoveNode && change.peer.is_some_and(|it| it.id == own)
                });
                if removes_self || !rewritten.is_empty() {
                    rewritten.push(Entry { index: entry.index, ..Entry::default() });
                }
            } else if !rewritten.is_empty() {
                rewritten.push(entry);
            }
        }
        Ok(rewritten)
    }
}
