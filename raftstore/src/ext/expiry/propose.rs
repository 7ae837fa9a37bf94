//! The leader's check before it proposes the deletion of expired keys; see [`crate::ext::expiry`].

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::{Cf, Engine, Modify};

use super::Condition;
use crate::{
    command::Write,
    entry::{self, Body},
    peer::Peer,
    refusal::Refusal,
};

/// The most bytes of log that one check reads.
const MAX_CHECKED_BYTES: u64 = 16 << 20;

/// The deletes of an [`expiry::deletion`](crate::ext::expiry::deletion) whose keys are unchanged since the scan. All
/// earlier writes must be in the log.
pub(crate) fn keep_unchanged<E: Engine>(
    peer: &Peer<E>,
    mut deletes: Vec<Modify>,
    condition: Condition,
) -> Result<Vec<Modify>, Refusal> {
    let Some(written) = raw_keys_put_after(peer, condition.snapshot_index) else {
        let reason = format!("region {} has changed too much since the scan for expired keys", peer.region.id);
        return Err(Refusal::ServerIsBusy { reason });
    };
    deletes.retain(|delete| !written.contains(delete.key()));
    Ok(deletes)
}

/// The raw keys that the entries after `index` may put, committed or not. `None` if those entries are compacted,
/// unreadable or too large.
fn raw_keys_put_after<E: Engine>(peer: &Peer<E>, index: u64) -> Option<BTreeSet<Bytes>> {
    let last = peer.node.raft.last_index();
    if index < peer.node.store().truncated().index || index > last {
        return None;
    }
    let entries = peer.node.raft.log_entries(index + 1, last + 1, MAX_CHECKED_BYTES).ok()?;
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
