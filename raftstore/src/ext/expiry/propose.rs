//! The leader's check before it proposes the deletion of expired keys; see [`crate::ext::expiry`].

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::{Cf, Engine, Modify};

use super::Condition;
use crate::{
    command::{Write, WriteCallback},
    entry::{self, Body},
    peer::Peer,
    refusal::Refusal,
};

/// The most bytes of log that one check reads.
const MAX_CHECKED_BYTES: u64 = 16 << 20;

impl<E: Engine> Peer<E> {
    /// Proposes the deletes of an [`expiry::deletion`](crate::ext::expiry::deletion) whose keys are unchanged. All
    /// earlier writes must be in the log.
    pub(in crate::ext) fn propose_expiry(
        &mut self,
        mut changes: Vec<Modify>,
        condition: Condition,
        callback: WriteCallback,
    ) {
        let Some(written) = self.raw_keys_put_after(condition.snapshot_index) else {
            let reason = format!("region {} has changed too much since the scan for expired keys", self.region.id);
            return callback(Err(Refusal::ServerIsBusy { reason }));
        };
        changes.retain(|change| !written.contains(change.key()));
        match changes.is_empty() {
            true => callback(Ok(None)),
            false => self.propose(Write::Changes(changes), vec![callback]),
        }
    }

    /// The raw keys that the entries after `index` may put, committed or not. `None` if those entries are compacted,
    /// unreadable or too large.
    fn raw_keys_put_after(&self, index: u64) -> Option<BTreeSet<Bytes>> {
        let last = self.node.raft.last_index();
        if index < self.node.store().truncated().index || index > last {
            return None;
        }
        let entries = self.node.raft.log_entries(index + 1, last + 1, MAX_CHECKED_BYTES).ok()?;
        if entries.len() as u64 != last - index {
            return None;
        }
        let mut keys = BTreeSet::new();
        for entry in entries.iter().filter(|entry| !entry.data.is_empty()) {
            match entry::decode(entry).ok()?.body {
                Body::Write(Write::Changes(changes)) => {
                    let puts = changes.iter().filter(|change| matches!(change, Modify::Put { cf: Cf::Raw, .. }));
                    keys.extend(puts.map(|put| put.key().clone()));
                }
                Body::Write(Write::CompareAndSwap(swap)) => keys.extend([swap.key]),
                // One that changes the region's data also changes its version, which fails the deletion.
                Body::Admin(..) => {}
            }
        }
        Some(keys)
    }
}
